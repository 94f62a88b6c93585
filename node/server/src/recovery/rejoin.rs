//! Executes `synod recover --rejoin`. Each request derives the next step from the state of the cluster, so any member
//! can continue what another has begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin_api::recovery::{RejoinRequest, RejoinResponse};
use control::recovery::{RecoveryPhase, RecoveryRecord, Request, awaited_keyspace, readmit};
use control::system_chooser::MemberFitError;
use control::view::{ClusterView, LogView};
use paxos::RiskWaivers;
use quorum::{Configuration, Member, NodeId};
use storage::machine::Keyspace;
use tokio::time::timeout;
use tracing::warn;

use super::coordinator::COMMAND_TIMEOUT;
use super::{ExecutionError, RecoveryService, select_nodes};
use crate::cluster_logs::LEADER_TIMEOUT;
use crate::recovery_messages::{Readmission, RecoveryCall, RecoveryReply};

impl RecoveryService {
    /// Takes the steps that are possible now.
    pub(crate) async fn rejoin(self: Arc<Self>, request: RejoinRequest) -> Result<RejoinResponse, ExecutionError> {
        let _command = timeout(COMMAND_TIMEOUT, self.command.lock())
            .await
            .map_err(|_elapsed| ExecutionError::Busy)?;
        let not_lost = || ExecutionError::NotLost(request.nodes.join(","));
        let record = self.state.record().ok_or_else(not_lost)?;
        if record.phase == RecoveryPhase::Installing {
            return Err(ExecutionError::Unfinished);
        }
        self.logs.default.read_barrier(LEADER_TIMEOUT).await?;
        let cluster = self.cluster()?;
        let named = select_nodes(&cluster, &request.nodes)?;
        let was_lost = |node: &NodeId| record.lost.iter().any(|lost| lost.node == *node);
        let mut waiting = self.readmit_fenced(&record, &cluster, &named).await?;
        let is_excluded = |member: &&Member| record.excludes(member.node, member.incarnation);
        let (still_lost, returned): (Vec<&Member>, Vec<&Member>) = cluster
            .members()
            .iter()
            .filter(|member| was_lost(&member.node))
            .partition(is_excluded);
        if waiting.is_empty() && !still_lost.is_empty() && !named.iter().any(was_lost) {
            return Err(not_lost());
        }
        let mut deleted = Vec::new();
        if waiting.is_empty() && !returned.is_empty() {
            let view = self.logs.view().await.map_err(|_incomplete| ExecutionError::Starting)?;
            waiting = self.restore_members(&record, &view, &returned).await;
            let lacks_disk = |row: &Keyspace, disk: &Member| {
                row.newest().is_some_and(|newest| {
                    newest
                        .member(disk.node)
                        .is_some_and(|member| row.disk_of(member) != Some(disk.incarnation))
                })
            };
            let rows = view
                .keyspaces
                .into_iter()
                .filter(LogView::is_deleted)
                .filter_map(|log| log.row);
            deleted.extend(
                rows.filter(|row| returned.iter().any(|disk| lacks_disk(row, disk)))
                    .map(|row| row.name),
            );
        }
        if waiting.is_empty() && still_lost.is_empty() {
            // Members that are down learn of this from their peers.
            let end = RecoveryCall::Step(Box::new(Request::Advance(record.id(), RecoveryPhase::Rejoined)));
            self.call(self.logs.me, end.clone()).await?;
            self.call_each(Vec::from_iter(
                cluster.members().iter().map(|member| (member.node, end.clone())),
            ))
            .await;
        }
        let still_lost = still_lost.into_iter().filter(|member| !named.contains(&member.node));
        Ok(RejoinResponse {
            waiting,
            deleted,
            still_lost: still_lost.map(|member| member.name.clone()).collect(),
        })
    }

    /// Gives new identities to those of the `named` nodes that are fenced. Returns what the nodes wait for.
    async fn readmit_fenced(
        self: &Arc<Self>,
        record: &RecoveryRecord,
        cluster: &Configuration,
        named: &BTreeSet<NodeId>,
    ) -> Result<Vec<String>, ExecutionError> {
        let (mut waiting, mut fenced) = (Vec::new(), BTreeSet::new());
        for (node, reply) in self
            .call_each(Vec::from_iter(named.iter().map(|node| (*node, RecoveryCall::Record))))
            .await
        {
            let Some(Member { name, incarnation, .. }) = cluster.member(node) else {
                continue;
            };
            match reply {
                // That call and the command of R20 were added in the same release.
                Ok(RecoveryReply::Fenced) if record.skips_revisions && self.fetch_fence_id(node).await.is_none() => {
                    waiting.push(format!(
                        "{name} must run this version to apply the recovered log: upgrade it"
                    ));
                }
                Ok(RecoveryReply::Fenced) => {
                    waiting.push(format!("{name} is starting with an empty store"));
                    fenced.insert(node);
                }
                _ if !record.excludes(node, *incarnation) => {}
                Ok(RecoveryReply::Record(Some(other)))
                    if other.phase > RecoveryPhase::Installing && other.is_rival_of(record) =>
                {
                    return Err(ExecutionError::SplitBrain(name.clone()));
                }
                Ok(_) => waiting.push(format!("{name} has not learned of the recovery yet")),
                Err(error) => waiting.push(format!(
                    "{error}. Start it, with this version. If its disk is empty: synod member replace {name}"
                )),
            }
        }
        if fenced.is_empty() {
            return Ok(waiting);
        }
        if !record.survivors.contains(&self.logs.me) {
            return Err(ExecutionError::NotSurvivor);
        }
        // A6: each incarnation is sent once, and only if the change that has created it is this one (R2).
        let next = readmit(cluster, &fenced).map_err(MemberFitError::from)?;
        let readmission = RecoveryCall::Readmit(Box::new(Readmission {
            genesis: self.settings.genesis.proposal().clone(),
            introduced: next.proposal().clone(),
            record: record.clone(),
        }));
        self.logs
            .default
            .reconfigure(next, RiskWaivers::NONE, self.default.request_timeout)
            .await?;
        warn!(nodes = ?fenced, "rejoin: assigned new identities to fenced nodes");
        for reply in self
            .call_each(Vec::from_iter(fenced.iter().map(|node| (*node, readmission.clone()))))
            .await
            .into_values()
        {
            reply.map_err(|error| ExecutionError::NotReadmitted(error.into()))?;
        }
        Ok(waiting)
    }

    /// Restores `default` once the nodes have caught up everywhere, and then the other logs. Returns what they wait for.
    async fn restore_members(
        self: &Arc<Self>,
        record: &RecoveryRecord,
        view: &ClusterView,
        returned: &[&Member],
    ) -> Vec<String> {
        let mut waiting = Vec::from_iter(returned.iter().filter_map(|member| {
            let keyspace = awaited_keyspace(view, record, member.node)?;
            Some(format!("{} is catching up in {keyspace}", member.name))
        }));
        let returned = BTreeSet::from_iter(returned.iter().map(|member| member.node));
        // S4: a keyspace would undo roles that the cluster does not have.
        for logs in [std::slice::from_ref(&view.default), &view.keyspaces] {
            if waiting.is_empty() {
                waiting = self.restore_logs(logs, &returned).await;
            }
        }
        waiting
    }

    async fn restore_logs(self: &Arc<Self>, logs: &[LogView], returned: &BTreeSet<NodeId>) -> Vec<String> {
        let mut assigned = BTreeMap::<NodeId, Vec<u64>>::new();
        for log in logs {
            if let Some(node) = log
                .voting
                .as_ref()
                .and_then(|voting| log.leader.or(voting.first().copied()))
            {
                assigned
                    .entry(node)
                    .or_default()
                    .push(log.row.as_ref().map_or(self.logs.cluster_id.0, |row| row.id));
            }
        }
        let calls = Vec::from_iter(assigned.into_iter().map(|(node, logs)| {
            (
                node,
                RecoveryCall::Restore {
                    logs,
                    returned: returned.clone(),
                },
            )
        }));
        let replies = self.call_each(calls).await.into_values();
        Vec::from_iter(replies.flat_map(|reply| {
            match reply {
                Ok(RecoveryReply::Pending(pending)) => pending
                    .iter()
                    .map(|(name, reason)| format!("{name}: {reason}"))
                    .collect(),
                other => vec![other.err().unwrap_or(ExecutionError::UnexpectedResponse).to_string()],
            }
        }))
    }
}
