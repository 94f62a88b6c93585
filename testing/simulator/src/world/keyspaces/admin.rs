//! The simulated administrator, who creates the keyspaces, runs random commands, and repairs what the cluster reports.
//! The commands are not checked here: the control plane has to refuse the harmful ones.

use std::collections::BTreeSet;

use control::controller::Blocker;
use quorum::goal::Survive;
use quorum::{Configuration, Member, Role, SystemSpec};
use storage::machine::{Command, Keyspace, KeyspaceChange, PlacementCommand};
use test_common::random::Random;

use super::commands::{AdminCommand, CommandKind, MemberEdit};
use super::operations::{Actor, Operation};
use super::placements::placement_rule;
use super::{DEFAULT_LOG, MultiLogCluster, catalogue_row, keyspace_name};
use crate::node_index::NodeIndex;
use crate::plan::keyspaces::ControlFeature;
use crate::plan::membership;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;
use crate::world::cluster::logs::ProcessView;

/// The mean number of rounds before the administrator looks for something to repair.
const REPAIR_INTERVAL_ROUNDS: u64 = 8;
/// The share of the commands that are forced, per mille.
const FORCED_PER_MILLE: u32 = 100;
/// The share of the CLI's member commands that exchange a voter while some node has no vote, per mille.
const EXCHANGE_PER_MILLE: u32 = 400;

impl MultiLogCluster {
    pub(super) fn administer(&mut self) -> CheckResult {
        let last = u8::from(self.plan.driver.has_two_administrators);
        (0..=last).try_for_each(|number| self.run_administrator(Actor::Administrator(number)))
    }

    fn run_administrator(&mut self, actor: Actor) -> CheckResult {
        if self.operations.contains_key(&actor) {
            return Ok(());
        }
        if let Some(operation) = self.resume_command(actor) {
            return self.begin_operation(actor, self.all_hosts(), operation);
        }
        let Some((host, default)) = self.leader(DEFAULT_LOG) else {
            return Ok(());
        };
        if (default.keyspaces.issued as usize) < self.plan.keyspaces {
            return self.create_keyspace(host, default.keyspaces.issued as usize + 1);
        }
        let (command, is_forced) = if let Some(end) = self.last_commands_end {
            (self.draw_last_command(&default).filter(|_| self.now < end), false)
        } else if self.is_recovering || self.random.below(REPAIR_INTERVAL_ROUNDS) == 0 {
            let repairs = self.repairs(&default);
            ((!repairs.is_empty()).then(|| self.random.pick(&repairs).clone()), false)
        } else if let Some(command) = self.queued_command.take() {
            (Some(command), false)
        } else if self.random.below(self.control.command_interval) == 0 {
            (self.draw_command(&default), self.random.chance(FORCED_PER_MILLE))
        } else {
            return Ok(());
        };
        let Some(command) = command else { return Ok(()) };
        self.begin_operation(actor, self.all_hosts(), Operation::Admin { command, is_forced })
    }

    /// Proposes the next keyspace, which thus gets the index of its log as its number. A repetition has no effect.
    fn create_keyspace(&mut self, host: NodeIndex, log: usize) -> CheckResult {
        let genesis = self.logs[log].genesis();
        let is_placed = genesis.members().len() < self.plan.nodes();
        let rule = placement_rule(genesis.members().iter().map(|member| member.region.clone()).collect());
        let keyspace = Keyspace::new(keyspace_name(log).to_owned(), log as u64, String::new(), genesis);
        let payload = if is_placed {
            self.tally.coverage.hit(CoveragePoint::CreatedWithPlacement);
            PlacementCommand::Create { keyspace, rule }.encode()
        } else {
            Command::Keyspace(KeyspaceChange::Create(keyspace)).encode()
        };
        self.submit(DEFAULT_LOG, host, LogRequest::Propose(payload)).map(drop)
    }

    pub(super) fn draw_command(&mut self, default: &ProcessView) -> Option<AdminCommand> {
        let random = &mut self.random.fork();
        let host = NodeIndex(random.index(self.plan.nodes()) as u8);
        let (log, keyspace) = (random.index(self.logs.len()), 1 + random.index(self.plan.keyspaces));
        let region = random.pick(self.plan.configuration.members()).region.clone();
        let feature = self.plan.features.get(random.index(self.plan.features.len().max(1)))?;
        Some(match feature {
            ControlFeature::Members | ControlFeature::SelfJoin => {
                if self.plan.uses_cli()
                    && let Some(exchange) = draw_exchange(default.newest(), self.hosts(), random)
                {
                    return Some(exchange.of(DEFAULT_LOG));
                }
                let edit = match (default.newest().member(host.node()), random.below(8)) {
                    (None, _) => MemberEdit::Add,
                    (Some(member), 0..6) if member.role != Role::Voter => MemberEdit::SetRole(Role::Voter),
                    (_, 0) => MemberEdit::SetRole(*random.pick(&[Role::Learner, Role::Acceptor])),
                    (_, 1..5) => MemberEdit::ReplaceDisk,
                    _ => MemberEdit::Remove,
                };
                CommandKind::Member(host, edit).of(DEFAULT_LOG)
            }
            ControlFeature::Labels => {
                let zone = format!("z{}", random.below(3));
                CommandKind::Member(host, MemberEdit::Relabel { region, zone }).of(DEFAULT_LOG)
            }
            ControlFeature::Systems => {
                let (_, own) = self.leader(log)?;
                let voters = own.newest().members().iter().filter(|member| member.role.votes());
                CommandKind::SetSystem(membership::system(random, voters.count() as u32)).of(log)
            }
            ControlFeature::Placements => self.draw_placement(&catalogue_row(keyspace, &default.keyspaces)?),
            ControlFeature::Goals => match random.below(8) {
                0 => CommandKind::EndGoal.of(log),
                1 | 2 => CommandKind::SetHome(region).of(log),
                _ => {
                    let (survive, adapt) = (*random.pick(&[Survive::Zone, Survive::Region]), random.chance(850));
                    CommandKind::SetGoal { survive, adapt }.of(log)
                }
            },
            ControlFeature::Deletion => match catalogue_row(keyspace, &default.keyspaces)?.deleted {
                None => random
                    .chance(500)
                    .then_some(CommandKind::Delete { seals: 0 })?
                    .of(keyspace),
                Some(_) if random.chance(100) => CommandKind::Purge.of(keyspace),
                Some(_) => CommandKind::Undelete.of(keyspace),
            },
            ControlFeature::Permits => return None,
        })
    }

    /// Returns the commands that the state of the cluster calls for.
    fn repairs(&mut self, default: &ProcessView) -> Vec<AdminCommand> {
        let mut repairs = Vec::new();
        for log in 0..self.logs.len() {
            let row = catalogue_row(log, &default.keyspaces);
            let is_deleted = row.as_ref().is_some_and(|row| row.deleted.is_some());
            if self.is_recovering && row.is_some() && !self.has_intact_quorums(log) {
                repairs.push(
                    if is_deleted {
                        CommandKind::Purge
                    } else {
                        CommandKind::Delete { seals: 0 }
                    }
                    .of(log),
                );
            } else if (self.is_recovering && is_deleted)
                || (!is_deleted && self.leader(log).is_some_and(|(_, own)| own.keyspaces.sealed))
            {
                repairs.push(CommandKind::Undelete.of(log));
            }
            for host in self.hosts().filter(|host| self.needs_replacement(log, *host)) {
                repairs.push(CommandKind::Member(host, MemberEdit::ReplaceDisk).of(log));
                // S6 refuses the replacement if the keyspace has an old region of the node, and advises this update.
                let listed = row.as_ref().and_then(Keyspace::newest);
                if let Some(listed) = &listed
                    && let Some(own) = listed.member(host.node())
                    && let Some(current) = default.newest().member(host.node())
                    && own.region != current.region
                {
                    let (region, zone) = (current.region.clone(), current.zone.clone());
                    repairs.push(CommandKind::Member(host, MemberEdit::Relabel { region, zone }).of(log));
                    // Both commands then fail, and advise another quorum system.
                    if !system_fits_labels(listed, current) {
                        repairs.push(CommandKind::SetSystem(SystemSpec::Majority).of(log));
                    }
                }
            }
            if let Some(blocker) = self.blocker(log).filter(|blocker| blocker.needs_administrator()) {
                repairs.extend(remedies(blocker).into_iter().map(|kind| kind.of(log)));
                if blocker.lacks_voter() {
                    repairs.extend(self.acceptor_promotions(log));
                }
                self.tally.coverage.hit(CoveragePoint::BlockerPublished);
            }
        }
        repairs
    }

    /// Returns the commands that let one of a log's acceptors lead.
    fn acceptor_promotions(&self, log: usize) -> Vec<AdminCommand> {
        let leader = self.leader(log);
        let members = leader.iter().flat_map(|(_, own)| own.newest().members());
        members
            .filter(|member| member.role == Role::Acceptor)
            .map(|member| CommandKind::Member(NodeIndex::of(member.node), MemberEdit::SetRole(Role::Voter)).of(log))
            .collect()
    }

    /// Returns whether a member of a log reports that its data is lost, and will not be replaced automatically.
    fn needs_replacement(&self, log: usize, host: NodeIndex) -> bool {
        let (cluster, machine) = (&self.logs[log], &self.machines[host.index()]);
        let is_automatic = match log {
            DEFAULT_LOG => self.plan.uses(ControlFeature::SelfJoin) && !machine.is_join_rejected,
            _ => machine.roster[log].is_none(),
        };
        let is_member = |own: ProcessView| {
            own.newest()
                .index_of(host.node(), cluster.id(host).incarnation)
                .is_some()
        };
        cluster.is_lost(host) && !is_automatic && self.leader(log).is_some_and(|(_, own)| is_member(own))
    }
}

/// Returns whether a keyspace's quorum system remains valid if its member gets the labels of `current`.
fn system_fits_labels(keyspace: &Configuration, current: &Member) -> bool {
    let mut proposal = keyspace.proposal().clone();
    for member in proposal.members.iter_mut().filter(|member| member.node == current.node) {
        (member.region, member.zone) = (current.region.clone(), current.zone.clone());
    }
    Configuration::new(proposal).is_ok()
}

/// Sometimes returns a command that gives one of the `hosts` without a vote the place of a random voter.
fn draw_exchange(
    cluster: &Configuration,
    hosts: impl Iterator<Item = NodeIndex>,
    random: &mut Random,
) -> Option<CommandKind> {
    let old = random.pick(cluster.members());
    let lacks_vote = |host: &NodeIndex| cluster.member(host.node()).is_none_or(|member| !member.role.votes());
    let candidates = Vec::from_iter(hosts.filter(lacks_vote));
    if !old.role.votes() || candidates.is_empty() || !random.chance(EXCHANGE_PER_MILLE) {
        return None;
    }
    let new = *random.pick(&candidates);
    Some(CommandKind::Member(
        NodeIndex::of(old.node),
        MemberEdit::ExchangeFor(new),
    ))
}

/// Returns the commands that can remove a blocker.
fn remedies(blocker: &Blocker) -> Vec<CommandKind> {
    match blocker {
        Blocker::GoalUnmet { .. } => vec![CommandKind::EndGoal],
        _ => vec![
            CommandKind::EndGoal,
            CommandKind::SetSystem(SystemSpec::Majority),
            CommandKind::DropRemoved,
            CommandKind::Place(BTreeSet::new()),
        ],
    }
}
