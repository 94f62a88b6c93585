//! A simulated administrator who changes members and quorum systems (R1 to R9) while all other faults occur. The
//! administrator trusts the cluster's replies, and may shut down a removed member as soon as it is reported as no
//! longer needed. A node that is added again gets an empty disk.
//!
//! The administrator knows which disks are damaged, and never requests a configuration in which the intact nodes could
//! not make progress.

use std::time::Duration;

use paxos::effect::Input;
use paxos::{Event as ReplicaEvent, Outcome, RequestId, RiskWaivers, Slot};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeSet, Proposal, Role};
use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::plan::membership;
use crate::verification::checker::{CheckResult, configurations};
use crate::verification::coverage::{CoveragePoint, CrashPoint, Fault};

use super::event::Event;
use super::{Cluster, RunPhase};

impl Cluster {
    /// Asks a node to change from the newest configuration that it knows to a random one.
    pub(super) fn request_change(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        // The live set must hold quorums of every requested configuration, so many open requests would heal every node.
        if self.plan.targets_transitions() && self.is_in_transition() && random.chance(900) {
            return Ok(());
        }
        let Some(newest) = self
            .process(host)
            .map(|process| process.replica.configuration().clone())
        else {
            return Ok(());
        };
        let configuration = self.random_configuration(&newest, random);
        let Some(configuration) = configuration.filter(|next| self.could_survive_damage(next)) else {
            return Ok(());
        };
        let accepts = random.chance(700);
        let waivers = RiskWaivers {
            behind: random.chance(300),
            one_disk: accepts,
            one_zone: accepts,
        };
        self.maybe_crash_leader(random);
        self.submit_change(host, configuration, waivers)
    }

    /// Returns whether a change or an election is in progress.
    fn is_in_transition(&self) -> bool {
        self.oracle.ledger().unretired().count() > 1 || self.nodes_where(|node| node.leads()).is_empty()
    }

    /// Returns whether the nodes with intact disks could make progress in this configuration.
    pub(super) fn could_survive_damage(&self, configuration: &Configuration) -> bool {
        let whole = self.nodes_where(|node| !node.is_damaged() && !node.shut_down);
        self.oracle.ledger().could_make_progress(configuration, whole)
    }

    /// Asks a node to change to this configuration.
    pub(super) fn submit_change(
        &mut self,
        host: NodeIndex,
        configuration: Configuration,
        waivers: RiskWaivers,
    ) -> CheckResult {
        let now = self.now;
        let Some(process) = &mut self.nodes[host.index()].process else {
            return Ok(());
        };
        let deadline = process.clock.read(now) + self.plan.load.timeout;
        self.tally.faults.hit(Fault::Change);
        let id = self.oracle.on_request(process.boot, None);
        self.oracle.on_change_requested(&configuration);
        self.trace
            .line(|| format!("{now:?} {host} is asked for {:?}", configuration.proposal()));
        process.changes.insert(id.0);
        if !waivers.behind {
            self.change_facts.unforced.insert(paxos::CommandId {
                origin: host.node(),
                boot: process.number,
                sequence: id.0,
            });
        }
        self.step(
            host,
            Input::Reconfigure {
                id,
                configuration,
                waivers,
                deadline,
            },
        );
        self.drain(host)
    }

    /// Sometimes makes the leader crash during a change. The next leader must then complete the change, and may not
    /// know all chosen values until it has done so (D2).
    fn maybe_crash_leader(&mut self, random: &mut Random) {
        let doom = (
            *random.pick(&[CrashPoint::Queued, CrashPoint::Sent, CrashPoint::Synced]),
            random.magnitude(1, 32) as u32,
        );
        let leader = NodeIndex::all(self.nodes.len()).find(|host| self.nodes[host.index()].leads());
        if random.chance(300)
            && let Some(process) = leader.and_then(|host| self.process(host))
        {
            process.crash_point = Some(doom);
        }
    }

    /// Returns a random configuration that may follow `newest`.
    fn random_configuration(&self, newest: &Configuration, random: &mut Random) -> Option<Configuration> {
        let mut members: Vec<Member> = newest.members().to_vec();
        if self.plan.targets_transitions() && random.chance(250) {
            // The old and the new quorums often do not intersect after such a change.
            for member in &mut members {
                member.role = *random.pick(&[Role::Voter, Role::Learner]);
            }
        } else if self.plan.targets_transitions() {
            for _ in 0..random.below(4) {
                self.edit_members(&mut members, newest, random);
            }
        } else {
            self.edit_members(&mut members, newest, random)?;
        }
        let voters = members.iter().filter(|member| member.role.votes()).count();
        if !members.iter().any(|member| member.role.leads()) {
            return None;
        }
        let system = if random.chance(300) || self.plan.keeps_majorities() {
            newest.spec().clone()
        } else {
            membership::system(random, voters as u32)
        };
        let proposal = Proposal {
            epoch: Epoch(newest.epoch().0 + 1),
            alpha: newest.alpha() as u32,
            system,
            members,
        };
        Configuration::new(proposal).ok()
    }

    /// Adds, removes or replaces a member, or changes its role. Returns `None` if there is no node to add.
    fn edit_members(&self, members: &mut Vec<Member>, newest: &Configuration, random: &mut Random) -> Option<()> {
        let at = random.index(members.len());
        match random.below(7) {
            0 | 1 => {
                let all = self.plan.configuration.members();
                let absent = all
                    .iter()
                    .find(|member| members.iter().all(|known| known.node != member.node))?;
                let role = *random.pick(&[Role::Learner, Role::Voter, Role::Acceptor]);
                let mut member = Member { role, ..absent.clone() };
                // One run in four adds the node with its old incarnation, which the cluster must reject (R9).
                if !self.plan.seed.is_multiple_of(4) {
                    member.incarnation = newest.least_incarnation(member.node);
                }
                members.push(member);
            }
            2 => members[at].role = Role::Voter,
            3 => members[at].role = Role::Learner,
            4 => members[at].role = Role::Acceptor,
            5 if members.len() > 2 => drop(members.remove(at)),
            6 if self.plan.targets_transitions() => members[at].incarnation = newest.next_incarnation(members[at].node),
            _ => {}
        }
        Some(())
    }

    /// Handles an outcome if it belongs to a configuration change. Returns whether it does.
    pub(super) fn deliver_change_outcome(&mut self, host: NodeIndex, id: RequestId, outcome: &Outcome) -> bool {
        let asked = self.process(host).is_some_and(|process| process.changes.remove(&id.0));
        if asked {
            self.tally.coverage.hit(match outcome {
                Outcome::Reconfigured { .. } => CoveragePoint::ChangeDone,
                Outcome::Unknown(_) => CoveragePoint::ChangeUnknown,
                _ => CoveragePoint::ChangeRefused,
            });
        }
        asked
    }

    /// R6: when a leader reports that it retired the old configuration, checks that enough nodes have, or once had, the
    /// old slots on disk.
    pub(super) fn check_retirement(&self, host: NodeIndex, note: &ReplicaEvent) -> CheckResult {
        match note {
            ReplicaEvent::ConfigurationRetired { epoch, .. } if self.nodes[host.index()].leads() => {
                let keepers = |from: Slot| self.nodes_where(|node| node.max_durable_chosen().next() >= from);
                configurations::on_retired(self.oracle.ledger(), host, *epoch, keepers)
            }
            ReplicaEvent::MayStop { .. } => self.check_dispensable(host),
            _ => Ok(()),
        }
    }

    /// R6: shuts down the members that the leader has reported as no longer needed.
    pub(super) fn shut_down_removed(&mut self, left: &[paxos::MemberId]) {
        if self.plan.keyspaces > 0 || self.outage.is_active() {
            // Other logs, or a recovery, may still need the node.
            return;
        }
        for member in left {
            let host = NodeIndex::of(member.node);
            if *member != self.member(host) && self.oracle.ledger().is_member(self.member(host)) {
                // The report is about a disk that this node has replaced.
                continue;
            }
            // Keep a node running if it was added again, or if a requested change may need it.
            let wanted = self.oracle.ledger().is_in_newest(host) || !self.can_spare(host);
            if !self.nodes[host.index()].shut_down && !wanted {
                self.nodes[host.index()].shut_down = true;
                self.tally.coverage.hit(CoveragePoint::ShutDown);
                // Shut it down immediately, or some time later.
                let at_once = self.random.faults.chance(500);
                let span = self.random.faults.exponential(self.plan.faults.mean_duration);
                let span = if at_once { Duration::ZERO } else { span };
                self.schedule_in(span, Event::ShutDown { host });
            }
        }
    }

    /// Schedules the start of the nodes that were added again.
    pub(super) fn start_added(&mut self) {
        if self.plan.keyspaces > 0 {
            // With keyspaces, a new disk is installed for all logs together.
            return;
        }
        for host in NodeIndex::all(self.nodes.len()) {
            if let Some(incarnation) = self.pending_incarnation(host) {
                let node = host.node();
                self.maybe_start_replacement(paxos::MemberId { node, incarnation });
                let span = self.random.process.exponential(self.plan.faults.mean_duration);
                self.schedule_in(span, Event::Rejoin { host });
            }
        }
    }

    /// Returns the node's incarnation in the newest configuration, if the node has not yet started as that incarnation.
    fn pending_incarnation(&self, host: NodeIndex) -> Option<Incarnation> {
        let ledger = self.oracle.ledger();
        let life = ledger.newest().member(host.node())?.incarnation;
        (life != ledger.incarnation(host)).then_some(life)
    }

    /// Starts a node that was added to the cluster again, with an empty disk. After the fault phase, this is skipped
    /// for nodes outside the live set.
    pub(super) fn rejoin(&mut self, host: NodeIndex) -> CheckResult {
        let left_out = self.phase != RunPhase::Faults && !self.live_set.contains(host.0);
        let Some(life) = self.pending_incarnation(host).filter(|_| !left_out) else {
            return Ok(());
        };
        // A disk that is being replaced stays until the cluster can do without it.
        let others = self
            .nodes_where(|node| !node.is_damaged() && !node.shut_down)
            .minus(host.set());
        let others = if self.phase == RunPhase::Faults {
            others
        } else {
            others & self.live_set
        };
        let is_needed = self.oracle.ledger().is_member(self.member(host)) && !self.can_make_progress(others);
        let member = paxos::MemberId {
            node: host.node(),
            incarnation: life,
        };
        if is_needed || (self.phase == RunPhase::Faults && self.is_absent_since_rollback(member)) {
            self.schedule_in(self.plan.tuning.election_timeout, Event::Rejoin { host });
            return Ok(());
        }
        self.tally.coverage.hit(CoveragePoint::Rejoined);
        self.start_as(host, life, self.oracle.ledger().newest().clone())
    }

    /// Returns whether these nodes contain quorums of every configuration that is active or may still be chosen.
    pub(super) fn can_make_progress(&self, hosts: NodeSet) -> bool {
        self.oracle.ledger().can_make_progress(hosts)
    }

    /// Returns whether every live member knows the newest configuration and has no change in progress.
    pub(super) fn is_configuration_stable(&self) -> bool {
        let newest = self.oracle.ledger().newest();
        self.live_members().all(|host| {
            let process = self.nodes[host.index()].process.as_ref();
            process.is_some_and(|process| {
                let status = process.replica.status();
                status.configurations.entries().len() == 1 && status.configurations.newest() == newest
            })
        })
    }

    /// Returns the nodes of the live set that are members of the newest configuration.
    pub(super) fn live_members(&self) -> impl Iterator<Item = NodeIndex> {
        NodeIndex::all(self.nodes.len())
            .filter(|host| self.live_set.contains(host.0) && self.oracle.ledger().is_in_newest(*host))
    }
}
