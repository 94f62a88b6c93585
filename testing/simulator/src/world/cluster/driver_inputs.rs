//! The optional inputs that a server gives its core: paused values, retained slots, scarce disk space, paths
//! that are down, and what an earlier process has recorded.

use paxos::effect::Input;
use paxos::{DiskSpace, Replica, Slot, Time};

use super::event::NodeEvent;
use super::{Cluster, RunPhase};
use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;

impl Cluster {
    /// Configures a new replica, before its first input.
    pub(super) fn prepare_replica(&mut self, replica: &mut Replica, now: Time) {
        if self.plan.omits_hiding_rules {
            replica.handle_input(now, Input::LeaveOldWindowOpen);
            replica.handle_input(now, Input::RetireWithoutDrain);
        }
        // The TLA+ model has neither relays nor witnesses.
        if self.spec.is_some() {
            replica.handle_input(now, Input::DisableRelays);
        }
        if self.draws_driver_input(100) {
            replica.handle_input(now, Input::EarlierLease(self.plan.tuning.election_timeout * 2));
        }
        if self.draws_driver_input(50) {
            replica.handle_input(now, Input::ClockDifference(500_000));
        }
    }

    /// Returns true with this probability per mille, while the run has optional inputs.
    pub(super) fn draws_driver_input(&mut self, per_mille: u32) -> bool {
        self.phase == RunPhase::Faults
            && self.plan.driver.input_interval.is_some()
            && self.random.driver.chance(per_mille)
    }

    pub(super) fn schedule_driver_inputs(&mut self, host: NodeIndex) {
        if let Some(mean) = self
            .plan
            .driver
            .input_interval
            .filter(|_| self.phase == RunPhase::Faults)
        {
            let delay = self.random.driver.duration_between(mean / 8, mean * 2);
            self.schedule_at_node(delay, host, NodeEvent::DriverInputs);
        }
    }

    /// Draws all optional inputs again. After the faults, this resets them.
    pub(super) fn on_driver_inputs(&mut self, host: NodeIndex) {
        self.schedule_driver_inputs(host);
        let [is_paused, retains, is_scarce] = [150, 300, 150].map(|per_mille| self.draws_driver_input(per_mille));
        let mut down = Vec::from_iter(NodeIndex::all(self.nodes.len()).filter(|peer| *peer != host));
        down.retain(|peer| self.draws_driver_input(if self.network.is_open(*peer, host) { 20 } else { 900 }));
        for peer in &down {
            self.change_facts.live_paths.remove(&(host, *peer));
        }
        let retained = Slot(self.random.driver.below(self.nodes[host.index()].flushed.0 + 1));
        let now = self.now;
        let Some(process) = self.process(host) else { return };
        process.replica.handle_input(
            process.clock.read(now),
            Input::RetainLogAfter(retains.then_some(retained)),
        );
        for peer in down {
            process
                .replica
                .handle_input(process.clock.read(now), Input::PathDown(peer.node()));
        }
        if process.may_write {
            self.step(
                host,
                Input::Space(if is_scarce { DiskSpace::Scarce } else { DiskSpace::Ample }),
            );
        }
        if let Some(condition) = self.condition(host) {
            condition.is_disk_full = is_scarce;
        }
        self.pause_values(host, is_paused);
    }

    pub(super) fn pause_values(&mut self, host: NodeIndex, is_paused: bool) {
        let now = self.now;
        let Some(process) = self
            .process(host)
            .filter(|process| process.has_paused_values != is_paused)
        else {
            return;
        };
        process.has_paused_values = is_paused;
        process
            .replica
            .handle_input(process.clock.read(now), Input::PauseValues(is_paused));
        self.tally.coverage.hit(CoveragePoint::ValuesPaused);
        self.trace.line(|| format!("{now:?} {host} pauses values: {is_paused}"));
        self.step(host, Input::Tick);
    }

    /// Returns whether `host` fails to supply a snapshot to `receiver`, which can get it from another member.
    pub(super) fn fails_as_source(&self, host: NodeIndex, receiver: NodeIndex) -> bool {
        let process = |host: NodeIndex| self.nodes[host.index()].process.as_ref();
        let applied = |host| process(host).map(|process| process.machine.applied());
        let is_known = |other: NodeIndex| {
            let id = self.member(other);
            process(receiver).is_some_and(|own| own.replica.configuration().index_of(id.node, id.incarnation).is_some())
        };
        let mut others = self.live_members().filter(|other| ![host, receiver].contains(other));
        self.plan.driver.failing_source == Some(host)
            && (self.phase == RunPhase::Faults
                || others.any(|other| is_known(other) && applied(other) >= applied(host)))
    }
}
