//! The interface through which the [`keyspaces`](crate::world::keyspaces) simulation controls a `Cluster` as one of
//! several logs on the same nodes. It provides queries about the log's state, and injects the faults that affect all
//! logs of a node together.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use paxos::{Input, MemberId, RequestId, RiskWaivers};
use quorum::{Configuration, NodeSet};
use storage::machine::{AdoptedPlacement, Keyspaces};

use crate::node_index::NodeIndex;
use crate::verification::checker::placement::Adoption;
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::Fault;
use crate::verification::ledger::Ledger;
use crate::world::clock::TrueTime;
use crate::world::node::DiskCopy;

use super::lease_clients::TaskRequest;
use super::{Cluster, RunPhase};

/// The state of one log's running process, as visible to the other components of its node.
pub(crate) struct ProcessView {
    pub(crate) boot: u64,
    /// Whether the process is the leader and is in contact with a phase-2 quorum.
    pub(crate) leads: bool,
    pub(crate) newest: Configuration,
    /// Whether the previous configuration is not retired yet.
    pub(crate) changing: bool,
    /// R6: whether the process was told that it is no longer a member and may stop.
    pub(crate) dismissed: bool,
    /// A10: whether peers have confirmed that the disk was not rolled back.
    pub(crate) trusted: bool,
    /// Whether the state has applied every slot that the process knows to be chosen.
    pub(crate) has_applied_all: bool,
    pub(crate) keyspaces: Arc<Keyspaces>,
    pub(crate) placement: Option<Arc<AdoptedPlacement>>,
}

impl Cluster {
    // ---- time ----

    /// Returns the time of this log's next event.
    pub(crate) fn next_at(&self) -> TrueTime {
        self.schedule.next_at()
    }

    /// Advances this log's time to `now`, the time of an event that occurred outside this log.
    pub(crate) fn advance_to(&mut self, now: TrueTime) {
        self.now = now.max(self.now);
    }

    /// Begins the run. With `bootstrap`, all nodes start now; otherwise each is started individually later.
    pub(crate) fn begin_run(&mut self, bootstrap: bool) -> CheckResult {
        self.oracle.on_begin_run()?;
        for host in NodeIndex::all(self.nodes.len()) {
            if bootstrap {
                self.start(host)?;
            } else {
                self.nodes[host.index()].lost = true;
            }
        }
        self.begin_load();
        Ok(())
    }

    // ---- queries ----

    /// Returns the view of a node's process, unless it is stopped or paused.
    pub(crate) fn view(&self, host: NodeIndex) -> Option<ProcessView> {
        let node = &self.nodes[host.index()];
        let process = node.process.as_ref().filter(|_| !node.paused)?;
        let status = process.replica.status();
        Some(ProcessView {
            boot: process.boot,
            leads: process.leads.is_some() && status.healthy,
            newest: status.configurations.newest().clone(),
            changing: status.configurations.entries().len() > 1,
            dismissed: status.may_stop.is_some(),
            trusted: status.trusted,
            has_applied_all: process.machine.applied() >= status.chosen,
            keyspaces: process.machine.keyspaces(),
            placement: process.machine.placement(),
        })
    }

    /// Returns the node's member ID in this log.
    pub(crate) fn id(&self, host: NodeIndex) -> MemberId {
        self.member(host)
    }

    /// Returns whether the node has the directory of this log.
    pub(crate) fn has_directory(&self, host: NodeIndex) -> bool {
        !self.nodes[host.index()].disk.store().missing
    }

    /// Returns whether the node does not participate in this log because it has lost its data.
    pub(crate) fn is_lost(&self, host: NodeIndex) -> bool {
        self.nodes[host.index()].lost
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        self.oracle.ledger()
    }

    /// Returns the initial configuration.
    pub(crate) fn genesis(&self) -> Configuration {
        self.plan.genesis().clone()
    }

    /// Returns the keyspace catalogue after all chosen slots, which no node may know yet.
    pub(crate) fn chosen_keyspaces(&self) -> Arc<Keyspaces> {
        self.oracle.keyspaces()
    }

    /// Returns the placements that the chosen slots have adopted.
    pub(crate) fn adoptions(&self) -> &[Adoption] {
        self.oracle.reference().keyspace.adoptions()
    }

    /// Returns the numbers of operations that clients began and that succeeded.
    pub(crate) fn ops(&self) -> (u64, u64) {
        (self.ops, self.done)
    }

    /// Discards a violation if its property is not checked in this run.
    pub(crate) fn filter(&self, verdict: CheckResult) -> CheckResult {
        self.oracle.filter(verdict)
    }

    // ---- requests ----

    /// Makes a node propose the command of a keyspace change, whose result is stored under `number`.
    pub(crate) fn propose_keyspace_change(&mut self, host: NodeIndex, number: u64, payload: Bytes) -> CheckResult {
        self.on_task(host, TaskRequest::Keyspace { number, payload });
        self.drain(host)
    }

    /// Takes the result of the keyspace change `number`: whether it was applied, or `None` while it is pending.
    pub(crate) fn take_change_result(&mut self, number: u64) -> Option<bool> {
        self.change_results.remove(&number)
    }

    /// Makes a node request a configuration change. Returns the ID of the request.
    pub(crate) fn reconfigure(
        &mut self,
        host: NodeIndex,
        configuration: Configuration,
        waivers: RiskWaivers,
    ) -> Result<RequestId, Violation> {
        let (now, timeout) = (self.now, self.plan.load.timeout);
        self.tally.faults.hit(Fault::Change);
        self.oracle.on_change_requested(&configuration);
        let boot = self.nodes[host.index()].boot().unwrap_or_default();
        let id = self.oracle.on_request(boot, None);
        self.trace
            .line(|| format!("{now:?} {host} asks for {:?}", configuration.proposal()));
        if let Some(process) = self.process(host) {
            process.changes.insert(id.0);
            let input = Input::Reconfigure {
                id,
                configuration,
                waivers,
                deadline: process.clock.read(now) + timeout,
            };
            self.step(host, input);
        }
        self.drain(host)?;
        Ok(id)
    }

    /// Returns whether this process is still waiting for the outcome of a configuration change.
    pub(crate) fn awaits(&self, host: NodeIndex, boot: u64, id: RequestId) -> bool {
        let process = self.nodes[host.index()].process.as_ref();
        process.is_some_and(|process| process.boot == boot && process.changes.contains(&id.0))
    }

    /// Makes a leader transfer leadership to any other node.
    pub(crate) fn transfer_leadership(&mut self, host: NodeIndex) -> CheckResult {
        let id = RequestId::non_command(0);
        self.step(host, Input::HandOver { id, to: None });
        self.drain(host)
    }

    // ---- departures ----

    /// S7: stops a replica. It stays down until [`Cluster::reopen_replica`].
    pub(crate) fn stop_replica(&mut self, host: NodeIndex) -> CheckResult {
        self.nodes[host.index()].shut_down = true;
        self.crash(host)
    }

    /// Starts a stopped replica again, unless it has been erased.
    pub(crate) fn reopen_replica(&mut self, host: NodeIndex) -> CheckResult {
        self.nodes[host.index()].shut_down = false;
        self.restart(host)
    }

    /// S8: stops a replica and erases its directory.
    pub(crate) fn erase_replica(&mut self, host: NodeIndex) -> CheckResult {
        self.lose_disk(host)?;
        let node = &mut self.nodes[host.index()];
        (node.lost, node.rolled_back) = (true, false);
        self.oracle.audit(self.holders())
    }

    // ---- faults ----

    /// Returns whether the log can tolerate the loss of this node's disk. Besides its votes, the node would lose the
    /// watermarks that it remembers for other nodes' disks.
    pub(crate) fn can_lose(&self, host: NodeIndex) -> bool {
        self.can_spare(host) && self.may_forget(host)
    }

    /// A10: returns whether this node may lose the disk watermarks that it remembers. It may not while another member
    /// has an undetected disk rollback, because a new incarnation could not detect that rollback.
    pub(crate) fn may_forget(&self, host: NodeIndex) -> bool {
        let mut others = NodeIndex::all(self.nodes.len()).filter(|other| *other != host);
        !others.any(|other| self.nodes[other.index()].rolled_back && self.ledger().is_member(self.member(other)))
    }

    /// Crashes this log's process as part of a machine failure, and schedules its restart.
    pub(crate) fn crash_machine(&mut self, host: NodeIndex) -> CheckResult {
        if self.nodes[host.index()].process.is_some() {
            self.tally.faults.hit(Fault::Crash);
            self.crash(host)?;
            self.restart_later(host);
        }
        Ok(())
    }

    /// Erases this log's directory on a node, with all its promises and votes.
    pub(crate) fn lose_directory(&mut self, host: NodeIndex) -> CheckResult {
        self.tally.faults.hit(Fault::Wiped);
        self.erase_replica(host)
    }

    /// Returns a copy of this log's data on a node's disk, or `None` if the node does not participate in the log.
    pub(crate) fn copy_disk(&mut self, host: NodeIndex) -> Option<DiskCopy> {
        let node = &mut self.nodes[host.index()];
        if node.lost || node.rolled_back {
            return None;
        }
        if let Some(process) = &node.process {
            process.machine.flush();
            node.flushed = process.machine.applied();
            self.oracle.on_flushed(host, node.flushed);
        }
        Some(DiskCopy {
            store: node.disk.store().clone(),
            tables: node.tables.copy(),
            flushed: node.flushed,
        })
    }

    /// Returns whether every peer that may contact the node could detect a rollback to `copy`.
    pub(crate) fn detects_rollback(&self, host: NodeIndex, copy: &DiskCopy) -> bool {
        !self.nodes[host.index()].lost && self.is_rollback_detectable(host, copy)
    }

    /// Crashes the node, and rolls its disk back to the copy.
    pub(crate) fn roll_back_to(&mut self, host: NodeIndex, copy: DiskCopy) -> CheckResult {
        self.crash(host)?;
        self.restore_disk(host, copy);
        self.oracle.audit(self.holders())
    }

    // ---- recovery ----

    /// Stops all faults. Returns the time within which the log must recover.
    pub(crate) fn heal(&mut self) -> Result<Duration, Violation> {
        self.stop_faults(RunPhase::Recovery, NodeSet::first(self.nodes.len() as u8))?;
        Ok(self.recovery_timeout())
    }

    /// Returns the liveness violation to report when this log does not recover in time.
    pub(crate) fn liveness_failure(&self, what: &str) -> CheckResult {
        self.oracle.filter(self.liveness_violation(what))
    }
}
