//! Executes `synod recover --rejoin`. Each request derives the next step from the state of the cluster and the recorded
//! progress, so any member can continue what another has begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin_api::recovery::{RejoinRequest, RejoinResponse};
use control::recovery::{LogProgress, RecoveryPhase, RecoveryRecord, RejoinProgress, Request, SupersededError};
use control::view::{ClusterView, LogView};
use engine::requests::RequestError;
use paxos::RejectionReason;
use quorum::{Member, NodeId};
use storage::machine::Keyspace;
use tokio::time::timeout;

use super::coordinator::COMMAND_TIMEOUT;
use super::{ExecutionError, RecoveryService, select_nodes};
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::cluster_logs::LEADER_TIMEOUT;

impl RecoveryService {
    /// Takes the steps that are possible now.
    pub(crate) async fn rejoin(self: Arc<Self>, request: RejoinRequest) -> Result<RejoinResponse, ExecutionError> {
        let _command = timeout(COMMAND_TIMEOUT, self.command.lock())
            .await
            .map_err(|_elapsed| ExecutionError::Busy)?;
        self.ensure_member()?;
        let not_lost = || ExecutionError::NotLost(request.nodes.join(","));
        let record = self.state.record().ok_or_else(not_lost)?;
        if record.phase == RecoveryPhase::Installing {
            return Err(ExecutionError::Unfinished);
        }
        self.logs.default.read_barrier(LEADER_TIMEOUT).await?;
        let cluster = self.cluster()?;
        let named = select_nodes(cluster.members(), &request.nodes)?;
        if request.keep_quorums && named.iter().any(|node| record.has_lost(*node)) {
            let decision = RejoinProgress {
                keeps_systems: true,
                ..RejoinProgress::default()
            };
            self.add_progress(record.id(), &decision).await?;
        }
        let lost = cluster.members().iter().filter(|member| record.has_lost(member.node));
        // A node that was readmitted earlier and is down again must not delay the named ones.
        let connected = self.logs.default.status().connected_nodes();
        let is_away =
            |node| !named.contains(&node) && !connected.contains(&node) && record.awaits_node(record.cluster_id, node);
        let (still_lost, returned): (Vec<&Member>, Vec<&Member>) =
            lost.partition(|member| record.excludes(member.node, member.incarnation) || is_away(member.node));
        let others = Vec::from_iter(
            still_lost
                .iter()
                .filter(|member| !named.contains(&member.node))
                .map(|member| member.name.clone()),
        );
        let mut response = RejoinResponse {
            waiting: self.readmit_fenced(&record, &cluster, &named).await?,
            still_lost: others,
            ..RejoinResponse::default()
        };
        if !response.waiting.is_empty() {
            return Ok(response);
        }
        if !still_lost.is_empty() && !named.iter().any(|node| record.has_lost(*node)) {
            return Err(not_lost());
        }
        if !returned.is_empty() {
            let view = self.logs.view().await.map_err(|_incomplete| ExecutionError::Starting)?;
            let restored = self.restore_members(&view, &returned, still_lost.is_empty()).await;
            response.waiting = restored.unwrap_or_else(|error| vec![error.to_string()]);
            response.deleted = deleted_without(&view, &returned);
            let stopped = view.logs().filter_map(|log| record.describe_missing_replicas(log));
            response.risks = stopped.collect();
            if response.waiting.is_empty() && still_lost.is_empty() {
                response.kept = view.logs().flat_map(|log| record.describe_kept(log)).collect();
                let risks = view.logs().filter_map(|log| record.describe_region_risk(&view, log));
                response.risks.extend(risks);
            }
        }
        if response.waiting.is_empty() && still_lost.is_empty() {
            // Members that are down learn of this from their peers.
            let end = RecoveryCall::Step(Box::new(Request::Advance(record.id(), RecoveryPhase::Rejoined)));
            self.call(self.logs.me, end.clone()).await?;
            self.call_each(Vec::from_iter(
                cluster.members().iter().map(|member| (member.node, end.clone())),
            ))
            .await;
        }
        Ok(response)
    }

    /// Restores `default` once the nodes have caught up everywhere, and then the other logs. Returns what they wait for.
    async fn restore_members(
        self: &Arc<Self>,
        view: &ClusterView,
        returned: &[&Member],
        is_complete: bool,
    ) -> Result<Vec<String>, ExecutionError> {
        let (mut record, mut waiting) = (self.exchange_progress(view).await?, Vec::new());
        for Member { node, name, .. } in returned {
            if let Some(keyspace) = record.awaited_keyspace(view, *node) {
                let call = self.call(*node, RecoveryCall::CatchUpProblem(keyspace.to_owned()));
                waiting.push(match call.await {
                    Ok(RecoveryReply::CatchUpProblem(Some(problem))) => {
                        format!("{name} cannot catch up in {keyspace}: {problem}")
                    }
                    Err(error @ ExecutionError::Unreachable { .. }) => error.to_string(),
                    _ => format!("{name} is catching up in {keyspace}"),
                });
            }
        }
        let restored = returned.iter().map(|member| member.node).collect();
        let target = LogProgress { restored, is_complete };
        // S4: a keyspace would undo roles that the cluster does not have.
        for logs in [std::slice::from_ref(&view.default), &view.keyspaces] {
            if waiting.is_empty() {
                waiting = self.restore_logs(&record, logs, &target).await?;
                record = self.exchange_progress(view).await?;
            }
        }
        if waiting.is_empty() && record.phase == RecoveryPhase::Finished {
            let unsettled = view
                .logs()
                .filter(|log| log.voting.is_some() && log.configurations.len() > 1);
            waiting.extend(unsettled.map(|log| format!("{}: {}", log.name(), ExecutionError::Changing)));
        }
        Ok(waiting)
    }

    /// Has a replica take the next step in each log that has not reached `target`.
    async fn restore_logs(
        self: &Arc<Self>,
        record: &RecoveryRecord,
        logs: &[LogView],
        target: &LogProgress,
    ) -> Result<Vec<String>, ExecutionError> {
        let mut assigned = BTreeMap::<NodeId, Vec<u64>>::new();
        for log in logs {
            let id = record.id_of(log);
            let has_work = (target.is_complete && record.awaits_rejoin(id))
                || target.restored.iter().any(|node| record.awaits_node(id, *node));
            let replica = log
                .voting
                .as_ref()
                .and_then(|voting| log.leader.or(voting.first().copied()));
            if let Some(node) = replica.filter(|_| has_work) {
                assigned.entry(node).or_default().push(id);
            }
        }
        let calls = Vec::from_iter(assigned.iter().map(|(node, logs)| {
            let (logs, returned) = (logs.clone(), target.restored.clone());
            (*node, RecoveryCall::Restore { logs, returned })
        }));
        let (mut waiting, mut progress) = (Vec::new(), RejoinProgress::default());
        for (node, reply) in self.call_each(calls).await {
            match reply {
                // Release 0.5 does not record its progress.
                Ok(RecoveryReply::Pending(pending)) if pending.is_empty() => {
                    assigned[&node].iter().for_each(|log| progress.add(*log, target));
                    progress.cluster_epoch = self.cluster()?.epoch().0;
                }
                Ok(RecoveryReply::Pending(pending)) => {
                    waiting.extend(pending.iter().map(|(name, reason)| format!("{name}: {reason}")));
                }
                other => waiting.push(other.err().unwrap_or(ExecutionError::UnexpectedResponse).to_string()),
            }
        }
        self.add_progress(record.id(), &progress).await?;
        Ok(waiting)
    }

    /// R21: merges the progress of all members that vote in a log, and gives them the result. Returns the record.
    async fn exchange_progress(self: &Arc<Self>, view: &ClusterView) -> Result<RecoveryRecord, ExecutionError> {
        view.default
            .voting
            .as_ref()
            .ok_or(RequestError::Refused(RejectionReason::NoLeader))?;
        let cluster = self.cluster()?;
        let mut nodes = BTreeSet::from_iter(view.logs().flat_map(|log| log.voting.iter().flatten().copied()));
        nodes.retain(|node| cluster.member(*node).is_some());
        let calls = Vec::from_iter(nodes.into_iter().map(|node| (node, RecoveryCall::Record)));
        let mut known = BTreeMap::new();
        for (node, reply) in self.call_each(calls).await {
            if let RecoveryReply::Record(Some(peer)) = reply? {
                self.state.lock().await.update(|participant| {
                    participant.add_progress(peer.id(), &peer.progress);
                    participant.advance(peer.id(), peer.phase)
                })??;
                known.insert(node, peer.progress);
            }
        }
        let record = self.state.record().ok_or(SupersededError)?;
        known.retain(|_, progress| *progress != record.progress);
        let call = RecoveryCall::Progress(record.id(), record.progress.clone());
        let calls = Vec::from_iter(known.into_keys().map(|node| (node, call.clone())));
        for reply in self.call_each(calls).await.into_values() {
            match reply {
                Ok(_) => {}
                // Such a node would restore the earlier system of a log that it leads.
                Err(error @ ExecutionError::Peer { .. }) if record.progress.keeps_systems => {
                    return Err(ExecutionError::NotKept(error.into()));
                }
                // A node that cannot store the progress gets it from the others later.
                Err(ExecutionError::Peer { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(record)
    }

    pub(super) async fn add_progress(&self, recovery: u64, progress: &RejoinProgress) -> Result<(), ExecutionError> {
        Ok(self
            .state
            .lock()
            .await
            .update(|participant| participant.add_progress(recovery, progress))?)
    }
}

/// Returns the deleted keyspaces that lack the new disk of a `returned` node.
fn deleted_without(view: &ClusterView, returned: &[&Member]) -> Vec<String> {
    let lacks_disk = |row: &&Keyspace| {
        let newest = row.newest();
        returned.iter().any(|disk| {
            let member = newest.as_ref().and_then(|newest| newest.member(disk.node));
            member.is_some_and(|member| row.disk_of(member) != Some(disk.incarnation))
        })
    };
    let rows = view
        .keyspaces
        .iter()
        .filter(|log| log.is_deleted())
        .flat_map(|log| &log.row);
    rows.filter(lacks_disk).map(|row| row.name.clone()).collect()
}
