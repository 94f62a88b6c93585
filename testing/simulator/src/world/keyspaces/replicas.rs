//! Executes the decisions of each node's [`ReplicaController`]: starts, stops and erases replicas (S1 to S3, S7 to S10).

use std::collections::BTreeSet;

use control::replicas::{
    LocalReplica, PurgeQuery, ReplicaAction, ReplicaController, ReplicaView, RunningReplica, opens_at_start,
};
use paxos::{ClusterId, MemberId, Slot};
use storage::machine::{Keyspace, KeyspaceDiskState, Participation, replica_may_stop};

use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure, placement};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::{LogRequest, RequestHandle};
use crate::world::cluster::logs::ProcessView;

/// A process's controller, and its outstanding request to `default`.
pub(super) struct ReplicaExecutor {
    controller: ReplicaController,
    request: Option<RequestHandle>,
    /// As in the server, the state of `default` is complete once it has applied what was chosen at the start.
    complete_at: Slot,
}

impl MultiLogCluster {
    pub(super) fn run_replica_controller(&mut self, host: NodeIndex, default: &ProcessView) -> CheckResult {
        let mut executor = match self.machines[host.index()].process.replicas.take() {
            Some(executor) => executor,
            None => self.open_replicas(host, default)?,
        };
        if default.status.applied < executor.complete_at {
            self.machines[host.index()].process.replicas = Some(executor);
            return Ok(());
        }
        if let Some(response) = self.take_response(DEFAULT_LOG, &mut executor.request) {
            executor.controller.on_outcome(response.is_success());
        }
        let view = ReplicaView {
            keyspaces: &default.keyspaces,
            is_trusted: default.status.trusted,
            is_disk_full: default.is_disk_full,
            recovery: None,
            replicas: self
                .keyspace_logs()
                .filter_map(|log| self.local_replica(log, host))
                .collect(),
        };
        for action in executor.controller.step(default.now, &view) {
            self.perform_replica_action(host, default, &mut executor, action)?;
        }
        for log in self.keyspace_logs() {
            let cluster = &self.logs[log];
            if executor.controller.is_left_out(log as u64)
                && (cluster.view(host)).is_some_and(|own| replica_may_stop(true, own.status.may_stop.is_some()))
            {
                cluster.filter(placement::on_stop(cluster.ledger(), cluster.id(host)))?;
                self.tally.coverage.hit(CoveragePoint::ReplicaStopped);
                self.in_log(log, |cluster| cluster.stop_replica(host))?;
            }
        }
        self.machines[host.index()].process.replicas = Some(executor);
        Ok(())
    }

    /// Opens the directories that a new process finds.
    fn open_replicas(&mut self, host: NodeIndex, default: &ProcessView) -> Result<ReplicaExecutor, Violation> {
        for log in self.keyspace_logs() {
            self.open_directory(log, host, default)?;
        }
        let ages = self.machines[host.index()].deletion_ages.clone();
        let mut controller = ReplicaController::new(host.node(), self.control.replica_timings, ages);
        controller.set_named_purges(true);
        Ok(ReplicaExecutor {
            controller,
            request: None,
            complete_at: default.status.chosen,
        })
    }

    fn open_directory(&mut self, log: usize, host: NodeIndex, default: &ProcessView) -> CheckResult {
        let (member, joined_as) = (Some(self.logs[log].id(host)), self.machines[host.index()].roster[log]);
        let is_stopped = !self.logs[log].is_lost(host) && !self.logs[log].is_open(host);
        if is_stopped && opens_at_start(&default.keyspaces, log as u64, member, joined_as, false) {
            self.in_log(log, |cluster| cluster.reopen_replica(host))?;
        }
        Ok(())
    }

    fn local_replica(&self, log: usize, host: NodeIndex) -> Option<(u64, LocalReplica<'static>)> {
        let replica = LocalReplica {
            joined_as: Some(self.machines[host.index()].roster[log]?),
            running: self.logs[log].is_open(host).then(|| RunningReplica {
                name: keyspace_name(log),
                member: Some(self.logs[log].id(host)),
            }),
        };
        Some((log as u64, replica))
    }

    fn perform_replica_action(
        &mut self,
        host: NodeIndex,
        default: &ProcessView,
        executor: &mut ReplicaExecutor,
        action: ReplicaAction,
    ) -> CheckResult {
        match action {
            ReplicaAction::Start(row) => self.start_replica(host, default, &row)?,
            ReplicaAction::Reopen(number) => self.open_directory(number as usize, host, default)?,
            ReplicaAction::Stop(number) => self.in_log(number as usize, |cluster| cluster.stop_replica(host))?,
            ReplicaAction::Erase { row, member } => {
                self.erase_replica(row.number as usize, member)?;
                executor.controller.on_erased(row.number);
            }
            ReplicaAction::Remove(number) => {
                self.machines[host.index()].roster[number as usize] = None;
                self.erase_purged_replica(number as usize, host)?;
            }
            ReplicaAction::QueryPurges(numbers) => executor.controller.on_purged(&self.query_purges(numbers)),
            ReplicaAction::ErasePurged { row, member } => {
                self.machines[host.index()].roster[row.number as usize] = Some(member);
                self.erase_purged_replica(row.number as usize, host)?;
                executor.controller.on_erased(row.number);
            }
            ReplicaAction::SaveDeletionAges(ages) => self.machines[host.index()].deletion_ages = ages,
            ReplicaAction::ReadBarrier => {
                self.tally.coverage.hit(CoveragePoint::GracePeriodEnded);
                executor.request = Some(self.submit(DEFAULT_LOG, host, LogRequest::ReadBarrier)?);
            }
            ReplicaAction::Propose(command) => {
                executor.request = Some(self.submit(DEFAULT_LOG, host, LogRequest::Propose(command))?);
            }
        }
        Ok(())
    }

    /// S10: returns the numbers that any running node reports as purged, as if every call succeeded.
    fn query_purges(&self, numbers: BTreeSet<u64>) -> BTreeSet<u64> {
        let query = PurgeQuery { cluster_id: 1, numbers };
        let views = NodeIndex::all(self.machines.len()).filter_map(|peer| self.logs[DEFAULT_LOG].view(peer));
        views
            .flat_map(|view| query.answer(ClusterId(query.cluster_id), &view.keyspaces))
            .collect()
    }

    fn erase_purged_replica(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        ensure!(
            self.is_purged(log),
            ErasedRetired,
            "{host} erases keyspace {log}, which is not purged"
        );
        self.tally.coverage.hit(CoveragePoint::PurgedReplicaErased);
        self.in_log(log, |cluster| cluster.erase_replica(host))
    }

    fn start_replica(&mut self, host: NodeIndex, default: &ProcessView, row: &Keyspace) -> CheckResult {
        let log = row.number as usize;
        let begun = self.machines[host.index()].roster[log];
        let found = KeyspaceDiskState {
            begun,
            folder: begun.is_some() && self.logs[log].has_directory(host),
        };
        let point = match row.participation(self.logs[DEFAULT_LOG].id(host), default.status.trusted, found) {
            Participation::Continues => return self.in_log(log, |cluster| cluster.reopen_replica(host)),
            Participation::Begins(member) if self.logs[log].may_start_empty(member) => {
                self.create_replica(row, member)?;
                begun.map_or(CoveragePoint::KeyspaceJoined, |_| CoveragePoint::KeyspaceRejoined)
            }
            Participation::FolderLost => CoveragePoint::DirectoryLost,
            Participation::DiskReplaced => CoveragePoint::DiskReplaced,
            Participation::Unproven => CoveragePoint::DiskUnproven,
            Participation::Begins(_) | Participation::Outside => return Ok(()),
        };
        self.tally.coverage.hit(point);
        Ok(())
    }

    fn create_replica(&mut self, row: &Keyspace, member: MemberId) -> CheckResult {
        let (log, host) = (row.number as usize, NodeIndex::of(member.node));
        self.logs[log].filter(self.records[log].placement.on_begin(member))?;
        if self.records[log].placement.has_erased(member.node) {
            self.tally.coverage.hit(CoveragePoint::ErasedNodeReturned);
        }
        self.machines[host.index()].roster[log] = Some(member);
        self.records[log].started.insert(host.0);
        let introduced = row.newest().expect("the row names this member");
        self.in_log(log, |cluster| cluster.start_as(host, member.incarnation, introduced))
    }

    fn erase_replica(&mut self, log: usize, member: MemberId) -> CheckResult {
        let (host, cluster) = (NodeIndex::of(member.node), &self.logs[log]);
        self.machines[host.index()].roster[log] = Some(member);
        if cluster.is_lost(host) {
            return Ok(());
        }
        cluster.filter(self.records[log].placement.on_erase(cluster.ledger(), cluster.id(host)))?;
        self.tally.coverage.hit(CoveragePoint::ReplicaErased);
        self.in_log(log, |cluster| cluster.erase_replica(host))
    }
}
