//! Local reads: enables and disables them at each node, and checks the guarantee of every read lease.

use paxos::effect::Input;
use paxos::{ReadLeaseOptions, ReadSource, Slot};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, lease};
use crate::verification::coverage::CoveragePoint;

use super::event::NodeEvent;
use super::{Cluster, RunPhase};

impl Cluster {
    pub(super) fn read_lease_options(&self, host: NodeIndex) -> ReadLeaseOptions {
        let (Some(lending), Some(lease)) = (self.plan.local_reads, self.plan.leader_leases.lease) else {
            return ReadLeaseOptions::default();
        };
        ReadLeaseOptions {
            lease,
            heartbeat_interval: self.plan.tuning.heartbeat_interval * 3 / 4,
            margin: lending.margin,
            farthest: lending.farthest,
            has_lent: self.nodes[host.index()].had_local_reads,
        }
    }

    /// Schedules the moment at which a new process learns from its state that local reads are enabled.
    pub(super) fn start_local_reads(&mut self, host: NodeIndex) {
        if self.plan.local_reads.is_some() {
            let span = self.random.lending.exponential(self.plan.tuning.heartbeat_interval);
            self.schedule_at_node(span, host, NodeEvent::SetLocalReads { everywhere: true });
        }
    }

    pub(super) fn set_local_reads(&mut self, host: NodeIndex, everywhere: bool) {
        let Some(lending) = self.plan.local_reads else { return };
        self.nodes[host.index()].had_local_reads = true;
        self.step(host, Input::LocalReads(everywhere.then_some(lending.write_within)));
        if let Some(mean) = lending.switch.filter(|_| self.phase == RunPhase::Faults) {
            let span = self
                .random
                .lending
                .exponential(if everywhere { mean } else { mean / 4 });
            let everywhere = !everywhere;
            self.schedule_at_node(span, host, NodeEvent::SetLocalReads { everywhere });
        }
    }

    /// Records that some node may now apply `slot`, and checks that no node holds a read lease for an earlier slot.
    pub(super) fn check_visible_slot(&mut self, slot: Slot) -> CheckResult {
        if slot <= self.shown {
            return Ok(());
        }
        self.shown = slot;
        if self.plan.targets_transitions() {
            NodeIndex::all(self.nodes.len()).try_for_each(|host| self.check_confirmable_reads(host, slot))?;
        }
        NodeIndex::all(self.nodes.len()).try_for_each(|host| self.check_read_lease(host))
    }

    /// D10: checks that a node's read lease, if it has one, would not serve stale data to a client that read now.
    /// Paused processes are checked too.
    pub(super) fn check_read_lease(&mut self, host: NodeIndex) -> CheckResult {
        let process = self.nodes[host.index()].process.as_ref();
        match process.and_then(|process| process.replica.read_lease(process.clock.read(self.now))) {
            Some(prefix) => self.oracle.filter(lease::on_read_lease(host, prefix, self.shown)),
            None => Ok(()),
        }
    }

    pub(super) fn count_local_read(&mut self, by: ReadSource) {
        self.tally.coverage.hit(match by {
            ReadSource::Itself => CoveragePoint::LocalRead,
            ReadSource::ItselfLater => CoveragePoint::LocalReadWaited,
            ReadSource::Leader => CoveragePoint::NoReadLease,
        });
    }
}
