//! The faults that follow a step.

use std::time::Duration;

use paxos::{RiskWaivers, Slot};
use quorum::{Configuration, NodeSet, Proposal, Role, SystemSpec};
use test_common::random::Random;

use super::message_filters::{FilterAction, MessageFilter, MessageKinds};
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::Fault;
use crate::world::cluster::Cluster;

/// The faults of ordinary runs that also follow steps. Repeated entries are more likely.
const FAULT_KINDS: &[FaultKind] = &[
    FaultKind::Crash,
    FaultKind::Crash,
    FaultKind::CrashAtStep,
    FaultKind::Pause,
    FaultKind::SlowDisk,
    FaultKind::FullDisk,
    FaultKind::FullDisk,
    FaultKind::LostState,
    FaultKind::Change,
];

impl Cluster {
    /// Injects one fault that is aimed at `target`.
    pub(super) fn inject_step_fault(&mut self, target: NodeIndex, random: &mut Random) -> CheckResult {
        let (all, now) = (NodeSet::first(self.nodes.len() as u8), self.now);
        let some = NodeSet::from_bits(random.next_u64()) & all;
        match random.below(42) {
            0..5 => {
                let kind = *random.pick(FAULT_KINDS);
                self.trace
                    .line(|| format!("{now:?} fault: {} (aimed at {target})", kind.name()));
                return self.apply_fault(kind, target, random);
            }
            5..8 => {
                // The new process receives the messages that are in flight to the old one.
                self.tally.faults.hit(Fault::Crash);
                self.crash(target)?;
                return self.restart(target);
            }
            8..11 => {
                let side = *random.pick(&[target.set(), some | target.set()]);
                let rest = all.minus(side);
                self.filter_messages(&[(side, rest), (rest, side)], MessageKinds::ALL, random);
            }
            11..18 => {
                let peers = random.pick(&[all, all, some]).minus(target.set());
                let links = *random.pick(&[(target.set(), peers), (peers, target.set())]);
                self.filter_messages(&[links], MessageKinds::draw(random), random);
            }
            18..22 => {
                let side = self.minimal_quorum(target, random);
                let rest = all.minus(side);
                let unreachable = *random.pick(&[side, all, all]);
                self.filter_messages(&[(side, rest), (rest, unreachable)], MessageKinds::ALL, random);
            }
            22..25 => return self.change_member(target, random),
            25..28 => return self.request_transfer_to(target, Some(target.node())),
            28..31 => {
                // The machine fails with its unsent messages, and stays down until it is restarted or replaced.
                self.tally.faults.hit(Fault::Crash);
                self.crash(target)?;
                NodeIndex::all(self.nodes.len()).for_each(|peer| self.network.reset(target, peer));
                if random.chance(600) {
                    return self.change_member(target, random);
                }
            }
            31..34 => return self.cut_power(*random.pick(&[all, all, some | target.set()])),
            34 => return self.make_sole_voter(target),
            35..37 => {
                self.add_filter(MessageFilter {
                    from: all.minus(target.set()),
                    to: target.set(),
                    kinds: MessageKinds::RAISING_PROMISES,
                    until: now + self.plan.tuning.election_timeout * 32,
                    ends_at_campaign: false,
                    action: FilterAction::Drop,
                });
            }
            37..39 => self.repeat_old_heartbeats(target),
            _ => {
                self.trace.line(|| format!("{now:?} all links heal"));
                self.filters.clear();
            }
        }
        Ok(())
    }

    /// Restarts these machines at the same moment, so that no process or message remembers what their disks lack.
    fn cut_power(&mut self, machines: NodeSet) -> CheckResult {
        for host in machines.iter().map(NodeIndex) {
            self.tally.faults.hit(Fault::Crash);
            self.crash(host)?;
            NodeIndex::all(self.nodes.len()).for_each(|peer| self.network.reset(host, peer));
        }
        machines.iter().try_for_each(|host| self.restart(NodeIndex(host)))
    }

    /// Delivers a late duplicate of the last heartbeat that `target` has received from each node, which may no longer lead.
    fn repeat_old_heartbeats(&mut self, target: NodeIndex) {
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} fault: the last heartbeats to {target} arrive again"));
        for (from, (_, frame)) in self.nodes[target.index()].last_heartbeats.clone() {
            self.deliver_at(now, from, target, frame);
        }
    }

    /// Returns `target` and as few other nodes as it needs to make progress in some configuration that it knows.
    fn minimal_quorum(&self, target: NodeIndex, random: &mut Random) -> NodeSet {
        let status = self.nodes[target.index()]
            .process
            .as_ref()
            .map(|process| process.replica.status());
        let slot = status.map_or(Slot(u64::MAX), |status| {
            *random.pick(&[status.chosen.next(), status.configurations.newest_from()])
        });
        let mut others: Vec<_> = NodeIndex::all(self.nodes.len())
            .filter(|other| *other != target)
            .collect();
        random.shuffle(&mut others);
        others.sort_by_key(|other| !self.nodes[other.index()].leads());
        others
            .iter()
            .fold(NodeSet::first(self.nodes.len() as u8), |side, other| {
                let smaller = side.minus(other.set());
                if self.oracle.ledger().quorums(slot).can_make_progress(smaller) {
                    smaller
                } else {
                    side
                }
            })
    }

    /// Asks a leader to replace the disk of `target`, or to change its role.
    fn change_member(&mut self, target: NodeIndex, random: &mut Random) -> CheckResult {
        let newest = self.oracle.ledger().newest();
        let mut proposal = newest.proposal().clone();
        proposal.epoch.0 += 1;
        for member in proposal
            .members
            .iter_mut()
            .filter(|member| member.node == target.node())
        {
            match member.role {
                _ if random.chance(600) => member.incarnation = newest.next_incarnation(member.node),
                Role::Voter => member.role = *random.pick(&[Role::Acceptor, Role::Acceptor, Role::Learner]),
                _ => member.role = Role::Voter,
            }
        }
        self.propose_at_leader(proposal, false)
    }

    /// Asks a leader to move the log to `target`, however little that node knows. Its elections then need no other node.
    fn make_sole_voter(&mut self, target: NodeIndex) -> CheckResult {
        let mut proposal = self.oracle.ledger().newest().proposal().clone();
        proposal.epoch.0 += 1;
        proposal.system = SystemSpec::Majority;
        for member in &mut proposal.members {
            let votes = member.node == target.node();
            member.role = if votes { Role::Voter } else { Role::Learner };
        }
        self.propose_at_leader(proposal, true)
    }

    /// Submits a change to a leader, if there is one and the change is valid. `behind` waives R5.
    fn propose_at_leader(&mut self, proposal: Proposal, behind: bool) -> CheckResult {
        let leader = self.nodes_where(|node| node.leads() && !node.paused).iter().next();
        match (leader, Configuration::new(proposal)) {
            (Some(leader), Ok(next)) if self.could_survive_damage(&next) => {
                let waivers = RiskWaivers {
                    behind,
                    ..RiskWaivers::required_by(&next)
                };
                self.submit_change(NodeIndex(leader), next, waivers)
            }
            _ => Ok(()),
        }
    }

    /// Drops or delays messages, for a time between one network delay and many election timeouts.
    fn filter_messages(&mut self, links: &[(NodeSet, NodeSet)], kinds: MessageKinds, random: &mut Random) {
        let longest = self.plan.tuning.election_timeout * *random.pick(&[1, 8, 32, 64, 64]) / 4;
        let (now, action) = (
            self.now,
            *random.pick(&[FilterAction::Delay, FilterAction::DropAndReport, FilterAction::Drop]),
        );
        let until = now + random.duration_between(Duration::ZERO, longest);
        let ends_at_campaign = random.chance(400);
        for &(from, to) in links {
            self.add_filter(MessageFilter {
                from,
                to,
                kinds,
                until,
                ends_at_campaign,
                action,
            });
        }
    }

    fn add_filter(&mut self, filter: MessageFilter) {
        let now = self.now;
        self.trace.line(|| format!("{now:?} fault: {filter:?}"));
        self.filters.add(filter);
    }
}
