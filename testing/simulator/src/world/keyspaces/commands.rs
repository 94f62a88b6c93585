//! Turns an administrator's command into a request, if [`assess`] admits it.

use std::collections::BTreeSet;

use control::assessment::{Change, Reconfiguration, Risk, SEAL_COMMITS, assess, check_deletion, may_affect};
use control::recovery::follow_demotions;
use control::system_chooser::SystemChooser;
use control::view::{ClusterView, LogView};
use quorum::goal::{SurvivalGoal, Survive};
use quorum::{Configuration, Member, Proposal, Role, SystemSpec};
use storage::machine::{Command, DeletionCommand, GoalCommand, KeyspaceChange, PlacementCommand};

use super::operations::{Actor, Decision};
use super::placements::placement_rule;
use super::polling::select;
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::{Violation, assessment};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;

/// Simulated regions are small, so the administrator accepts any loss of fault tolerance.
const ACCEPTED_RISKS: &[Risk] = &[Risk::OneDisk];
/// The risks that the administrator accepts in an emergency.
const FORCED_RISKS: &[Risk] = &[Risk::OneDisk, Risk::NoQuorum, Risk::KeyspaceStuck];

/// A command about one log.
#[derive(Clone, Debug)]
pub(super) struct AdminCommand {
    pub(super) log: usize,
    pub(super) kind: CommandKind,
}

#[derive(Clone, Debug)]
pub(super) enum CommandKind {
    Member(NodeIndex, MemberEdit),
    SetSystem(SystemSpec),
    /// Applies a configuration with majorities, and without the nodes that have left the cluster. After the faults, it
    /// also omits the voters without a working replica, if a majority would need them.
    DropRemoved,
    Place(BTreeSet<String>),
    SetGoal {
        survive: Survive,
        adapt: bool,
    },
    EndGoal,
    SetHome(String),
    /// `seals` counts the seals that the command has committed (M13).
    Delete {
        seals: u8,
    },
    /// Restores the entry in the catalogue, or else removes the seal.
    Undelete,
    Purge,
}

#[derive(Clone, Debug)]
pub(super) enum MemberEdit {
    Add,
    Remove,
    /// Removes the member, and makes this node a voter in the same change. It need not be a member yet.
    ExchangeFor(NodeIndex),
    ReplaceDisk,
    SetRole(Role),
    Relabel {
        region: String,
        zone: String,
    },
}

impl CommandKind {
    pub(super) fn of(self, log: usize) -> AdminCommand {
        AdminCommand { log, kind: self }
    }
}

impl MultiLogCluster {
    pub(super) fn decide_command(
        &mut self,
        actor: Actor,
        view: &ClusterView,
        command: &AdminCommand,
        is_forced: bool,
    ) -> Decision {
        let (log, number, name) = (command.log, command.log as u64, keyspace_name(command.log));
        let Some(subject) = view.log(name) else {
            self.stepped_commands.remove(&actor);
            return Ok(None);
        };
        let propose = |log, change| Ok(Some((log, LogRequest::Propose(Command::Keyspace(change).encode()))));
        let (change, target, request) = match command.kind.clone() {
            CommandKind::Delete { seals } => {
                let cluster = view.default.newest().map_or(&[][..], Configuration::members);
                let Some(row) = &subject.row else { return Ok(None) };
                let check = check_deletion(row, &subject.configurations, cluster, subject.is_sealed, |node| {
                    subject.votes(node)
                });
                // Without a leader, the server cannot seal the log.
                if check.is_err() || (subject.voting.is_none() && !subject.is_deleted()) {
                    if !is_forced && self.has_intact_quorums(log) {
                        return Ok(None);
                    }
                    self.records[log].is_sacrificed = true;
                } else if seals < SEAL_COMMITS && !subject.is_deleted() {
                    return propose(log, KeyspaceChange::Seal { sealed: true });
                }
                let (at, revision) = (self.now.0, 0);
                return Ok(Some(deletion_request(DeletionCommand::Delete { number, at, revision })));
            }
            CommandKind::Purge => {
                let deleted = subject.row.as_ref().and_then(|row| row.deleted);
                return Ok(deleted.map(|at| deletion_request(DeletionCommand::Purge { number, at })));
            }
            CommandKind::Undelete if !subject.is_deleted() => {
                return propose(log, KeyspaceChange::Seal { sealed: false });
            }
            CommandKind::Undelete => {
                self.tally.coverage.hit(CoveragePoint::Undeleted);
                return propose(DEFAULT_LOG, KeyspaceChange::Undelete { number });
            }
            _ if subject.is_deleted() => {
                self.stepped_commands.remove(&actor);
                return Ok(None);
            }
            CommandKind::SetHome(region) => return propose(log, KeyspaceChange::Home { region }),
            // The command begins with a linearizable read, and ends only a goal that it has seen.
            CommandKind::EndGoal if subject.voting.is_none() && subject.goal.is_none() => return Ok(None),
            CommandKind::EndGoal => {
                self.announce_end_of_goal(view, subject);
                return Ok(Some((log, LogRequest::Propose(GoalCommand::End.encode()))));
            }
            CommandKind::SetGoal { survive, adapt } => {
                let home = None;
                let goal = SurvivalGoal { survive, home, adapt };
                let request = LogRequest::Propose(GoalCommand::Set { survive, adapt }.encode());
                (Change::SetGoal { log: name.into(), goal }, log, request)
            }
            CommandKind::Place(regions) => {
                let rule = placement_rule(regions);
                let payload = PlacementCommand::Place {
                    number,
                    rule: rule.clone(),
                }
                .encode();
                (
                    Change::Place { log: name.into(), rule },
                    DEFAULT_LOG,
                    LogRequest::Propose(payload),
                )
            }
            CommandKind::Member(..) | CommandKind::SetSystem(_) | CommandKind::DropRemoved => {
                let next = if self.plan.uses_cli() {
                    self.next_step(actor, view, command, is_forced)
                } else {
                    self.next_configuration(view, subject, &command.kind)
                };
                let Some(next) = next else { return Ok(None) };
                let request = LogRequest::Reconfigure(next.clone(), Risk::waivers(ACCEPTED_RISKS));
                let change = Reconfiguration {
                    destroys_removed: self.plan.destroys_removed(),
                    ..Reconfiguration::new(name, next)
                };
                (Change::Reconfigure(change), log, request)
            }
        };
        if !self.admit(view, command, &change, is_forced)? {
            self.stepped_commands.remove(&actor);
            return Ok(None);
        }
        if let Change::Reconfigure(_) = change {
            self.announce_goal(log, subject.goal.as_ref().map(|goal| goal.survive));
        }
        let is_removed = |host: NodeIndex| match &change {
            Change::Reconfigure(change) => change.next.member(host.node()).is_none(),
            _ => false,
        };
        match command.kind {
            CommandKind::Member(_, MemberEdit::Relabel { .. }) => self.tally.coverage.hit(CoveragePoint::Relabelled),
            CommandKind::Member(host, MemberEdit::ReplaceDisk) => self.record_repair(view, log, host, false),
            CommandKind::Member(host, MemberEdit::Remove | MemberEdit::ExchangeFor(_)) if is_removed(host) => {
                let keeps_replica = log != DEFAULT_LOG || !self.plan.destroys_removed();
                self.record_repair(view, log, host, keeps_replica);
            }
            _ => {}
        }
        Ok(Some((target, request)))
    }

    fn admit(
        &mut self,
        view: &ClusterView,
        command: &AdminCommand,
        change: &Change,
        is_forced: bool,
    ) -> Result<bool, Violation> {
        let polled = select(view, |row| match (change, view.default.newest()) {
            (Change::Reconfigure(change), Some(present)) if command.log == DEFAULT_LOG => {
                may_affect(row, present, &change.next, &view.failed_links)
            }
            _ => row.number == command.log as u64,
        });
        let assessment = assess(&polled, change);
        let Err(refusal) = assessment.admit(ACCEPTED_RISKS) else {
            self.check_down_voters(view, command.log, change, &assessment)?;
            self.announce_risks(&assessment);
            return Ok(true);
        };
        self.log_control(|| format!("findings: {refusal}"));
        let is_affected = |log: &LogView| is_affected(view, command, change, log);
        self.logs[DEFAULT_LOG].filter(assessment::on_refused(view, &refusal, is_affected))?;
        if !is_forced || assessment.admit(FORCED_RISKS).is_err() {
            if refusal
                .findings
                .iter()
                .all(|finding| finding.log != keyspace_name(command.log))
            {
                self.tally.coverage.hit(CoveragePoint::RefusedForKeyspace);
            }
            return Ok(false);
        }
        self.tally.coverage.hit(CoveragePoint::RiskAccepted);
        self.check_down_voters(view, command.log, change, &assessment)?;
        self.announce_risks(&assessment);
        for (log, record) in self.records.iter_mut().enumerate() {
            record.is_sacrificed |= refusal.findings.iter().any(|finding| finding.log == keyspace_name(log));
        }
        Ok(true)
    }

    /// Returns the configuration that a command asks for, if it is valid and changes something.
    pub(super) fn next_configuration(
        &self,
        view: &ClusterView,
        subject: &LogView,
        kind: &CommandKind,
    ) -> Option<Configuration> {
        let present = subject.newest()?;
        let next = match kind {
            CommandKind::Member(host, edit) => {
                let mut members = self.edit_members(present, *host, edit)?;
                if let (MemberEdit::ReplaceDisk, Some(row)) = (edit, &subject.row) {
                    let member = members.iter_mut().find(|member| member.node == host.node())?;
                    control::assessment::adopt_current_region(member, view.default.newest()?, |region| {
                        row.allows(region)
                    });
                }
                let chooser = SystemChooser::of(subject, &view.round_trips);
                if self.plan.uses_cli() {
                    chooser.with_named_members(present, members).ok()?
                } else {
                    chooser.with_members(present, members).ok()?
                }
            }
            CommandKind::SetSystem(system) => {
                let proposal = Proposal {
                    system: system.clone(),
                    members: (self.without_lost_voters(view, subject)).unwrap_or_else(|| present.members().to_vec()),
                    ..present.proposal().clone()
                };
                present.followed_by(proposal).ok()?
            }
            CommandKind::DropRemoved => {
                let (mut proposal, cluster) = (present.proposal().clone(), view.default.newest()?);
                proposal.system = SystemSpec::Majority;
                proposal.members.retain(|member| cluster.member(member.node).is_some());
                let voters = proposal.members.iter().filter(|member| member.role.votes());
                let working = voters.clone().filter(|member| subject.votes(member.node)).count();
                if self.is_recovering && subject.voting.is_some() && 2 * working <= voters.count() {
                    proposal.members.retain(|member| subject.votes(member.node));
                }
                present.followed_by(proposal).ok()?
            }
            _ => return None,
        };
        (!next.is_same(present)).then_some(next)
    }

    /// Returns the members that `synod quorum apply --system` gives a blocked keyspace after a recovery. These runs
    /// have no record of one, so the nodes that do not vote in `default` stand for its lost nodes.
    fn without_lost_voters(&self, view: &ClusterView, subject: &LogView) -> Option<Vec<Member>> {
        let blocker = self.blocker(subject.row.as_ref()?.number as usize)?;
        if !self.plan.uses_cli() || !blocker.needs_administrator() {
            return None;
        }

        let (cluster, voting) = (view.default.newest()?.members(), view.default.voting.as_ref()?);
        let lost = cluster.iter().filter(|member| !voting.contains(&member.node));
        let lost = Vec::from_iter(lost.map(|member| member.name.clone()));
        follow_demotions(subject.newest()?.members(), cluster, &lost)
    }

    fn edit_members(&self, present: &Configuration, host: NodeIndex, edit: &MemberEdit) -> Option<Vec<Member>> {
        let mut members = present.members().to_vec();
        let at = members.iter().position(|member| member.node == host.node());
        let incarnation = present.next_incarnation(host.node());
        match edit.clone() {
            MemberEdit::Add => members.push(Member {
                incarnation,
                role: Role::Learner,
                ..self.plan.configuration.members()[host.index()].clone()
            }),
            MemberEdit::Remove => drop(members.remove(at?)),
            MemberEdit::ExchangeFor(new) => {
                members.remove(at?);
                match members.iter_mut().find(|member| member.node == new.node()) {
                    Some(member) => member.role = Role::Voter,
                    None => members.push(Member {
                        incarnation: present.next_incarnation(new.node()),
                        ..self.plan.configuration.members()[new.index()].clone()
                    }),
                }
            }
            MemberEdit::ReplaceDisk => members[at?].incarnation = incarnation,
            MemberEdit::SetRole(role) => members[at?].role = role,
            MemberEdit::Relabel { region, zone } => (members[at?].region, members[at?].zone) = (region, zone),
        }
        Some(members)
    }
}

fn deletion_request(command: DeletionCommand) -> (usize, LogRequest) {
    (DEFAULT_LOG, LogRequest::Propose(command.encode()))
}

/// M2: returns whether a command can affect a log. A change of a cluster member affects the keyspaces that have a
/// replica on it, or may get one.
fn is_affected(view: &ClusterView, command: &AdminCommand, change: &Change, log: &LogView) -> bool {
    match (&command.kind, change, &log.row) {
        (CommandKind::Member(host, edit), Change::Reconfigure(change), Some(row)) if command.log == DEFAULT_LOG => {
            let concerns = |host: &NodeIndex| {
                let configurations = view.default.newest().into_iter().chain([&change.next]);
                let mut entries = configurations.filter_map(|cluster| cluster.member(host.node()));
                assessment::has_replica(log, host.node()) || entries.any(|member| row.allows(&member.region))
            };
            concerns(host) || matches!(edit, MemberEdit::ExchangeFor(new) if concerns(new))
        }
        _ => log.name() == keyspace_name(command.log),
    }
}
