//! Leader leases and leadership transfers: the administrator's requests, and the checks.

use paxos::effect::Input;
use paxos::{Event as ReplicaEvent, Replica, RequestId, Slot, TransferRejection};
use quorum::Epoch;
use test_common::random::{Random, nanos};

use crate::node_index::NodeIndex;
use crate::verification::checker::lease::LeaseHolder;
use crate::verification::checker::{CheckResult, lease};
use crate::verification::coverage::CoveragePoint;
use crate::world::clock::TrueTime;

use super::Cluster;

/// The maximum length of `Cluster::seen`, which records the time at which clients first saw each slot.
const MAX_SEEN_ENTRIES: usize = 4096;

impl Cluster {
    /// Requests a leadership transfer, to a random node or to one that the leader picks.
    pub(super) fn request_transfer(&mut self, target: NodeIndex, random: &mut Random) -> CheckResult {
        let to = random
            .chance(600)
            .then(|| NodeIndex(random.index(self.nodes.len()) as u8).node());
        self.request_transfer_to(target, to)
    }

    /// Asks a leader, or `target` if there is none, to transfer leadership.
    pub(super) fn request_transfer_to(&mut self, target: NodeIndex, to: Option<quorum::NodeId>) -> CheckResult {
        let mut hosts = NodeIndex::all(self.nodes.len());
        let leader = hosts.find(|host| self.nodes[host.index()].leads()).unwrap_or(target);
        let node = &self.nodes[leader.index()];
        if node.process.is_none() || node.paused {
            return Ok(());
        }
        let id = RequestId::non_command(0);
        self.step(leader, Input::TransferLeadership { id, to });
        self.drain(leader)
    }

    /// Returns the nodes that would serve a read under a lease at `now`.
    fn lease_holders(&self, now: TrueTime) -> Vec<LeaseHolder> {
        let held = NodeIndex::all(self.nodes.len()).filter_map(|host| {
            let process = self.nodes[host.index()].process.as_ref()?;
            let ballot = process.leads?;
            let holds = process.replica.holds_lease(process.clock.read(now));
            holds.then(|| LeaseHolder {
                host,
                ballot,
                open: first_open(&process.replica),
            })
        });
        held.collect()
    }

    /// I15: checks that no other node holds a conflicting lease when a node becomes the leader, or completes phase 1
    /// for another configuration (R3).
    pub(super) fn check_lease(&mut self, host: NodeIndex, note: &ReplicaEvent) -> CheckResult {
        let Some(process) = &self.nodes[host.index()].process else {
            return Ok(());
        };
        let (ballot, opened) = match (note, process.leads) {
            (ReplicaEvent::Leading(ballot), _) => (*ballot, first_open(&process.replica)),
            (ReplicaEvent::ConfigurationOpened { epoch }, Some(ballot)) => (ballot, *epoch),
            _ => return Ok(()),
        };
        if self.plan.leader_leases.lease.is_none() {
            return Ok(());
        }
        let holders = self.lease_holders(self.now);
        self.oracle.filter(lease::on_leading(host, ballot, opened, &holders))
    }

    /// Returns whether a node would serve a read under a lease at the given time.
    pub(super) fn holds_lease(&self, host: NodeIndex, at: TrueTime) -> bool {
        let process = self.nodes[host.index()].process.as_ref();
        process.is_some_and(|process| process.replica.holds_lease(process.clock.read(at)))
    }

    /// Counts a read that the leader serves, with or without a lease.
    pub(super) fn count_leader_read(&mut self, host: NodeIndex) {
        if self.plan.leader_leases.lease.is_some() {
            let leased = self.holds_lease(host, self.now);
            let seen = if leased {
                CoveragePoint::LeaseRead
            } else {
                CoveragePoint::ReadWithoutLease
            };
            self.tally.coverage.hit(seen);
        }
    }

    /// Records the newest slot that clients have seen, after a reply.
    pub(super) fn record_seen_slot(&mut self) {
        let seen = self.oracle.on_begin();
        let news = self.seen.back().is_none_or(|(_, slot)| *slot < seen);
        if news && self.plan.checks_staleness() {
            self.seen.push_back((self.now, seen));
            if self.seen.len() > MAX_SEEN_ENTRIES {
                self.seen.pop_front();
            }
        }
    }

    /// D6: checks the staleness that a node reports for its state.
    pub(super) fn check_staleness(&mut self, host: NodeIndex) -> CheckResult {
        let Some(process) = self.nodes[host.index()]
            .process
            .as_ref()
            .filter(|_| self.plan.checks_staleness())
        else {
            return Ok(());
        };
        let Some(stale) = process.replica.staleness(process.clock.read(self.now)) else {
            return Ok(());
        };
        // Allow for the rounding of the clocks.
        let slack = 1_000;
        let then = TrueTime(self.now.0.saturating_sub(nanos(stale).saturating_add(slack)));
        let seen = self.seen.iter().rev().find(|(at, _)| *at <= then);
        let seen = seen.map_or(Slot::ZERO, |(_, slot)| *slot);
        self.tally.coverage.hit(CoveragePoint::StalenessChecked);
        let applied = process.machine.applied();
        self.oracle.filter(lease::on_stale(host, applied, stale, seen))
    }

    /// Counts the coverage points of a replica's events about leases and leadership transfers.
    pub(super) fn count_lease_event(&mut self, note: &ReplicaEvent) {
        let seen = match note {
            ReplicaEvent::PrepareWithheld { .. } => CoveragePoint::PrepareWithheld,
            ReplicaEvent::ReadsTaken { by, .. } => return self.count_local_read(*by),
            ReplicaEvent::HandedOver { .. } => CoveragePoint::LeadershipTransferred,
            ReplicaEvent::HandOverFailed { reason, .. } => match reason {
                TransferRejection::TimedOut | TransferRejection::Overtaken => CoveragePoint::TransferFailed,
                _ => CoveragePoint::TransferRejected,
            },
            _ => return,
        };
        self.tally.coverage.hit(seen);
    }
}

/// Returns the epoch of the configuration that governs the slot after a replica's chosen prefix.
fn first_open(replica: &Replica) -> Epoch {
    let status = replica.status();
    let entries = status.configurations.entries();
    let governing = entries.iter().rev().find(|(from, _)| *from <= status.chosen.next());
    governing.unwrap_or(&entries[0]).1.epoch()
}
