//! Collects the members' fenced data for the verdict, and executes `synod recover --delete-fenced`.
//!
//! A running node gains no fenced data, so a member that has reported none is asked again only when it reconnects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use admin_api::recovery::{DeleteFencedRequest, DeleteFencedResponse};
use control::recovery::RecoveryRisk;
use control::verdict::{FencedData, FencedMember, FencedReport, FencedReports};
use quorum::NodeId;
use tokio::time::{Instant, sleep};

use super::{ExecutionError, RecoveryService, select_nodes};
use crate::recovery_messages::{RecoveryCall, RecoveryReply};

/// How often a node looks for members that it has not reached yet, and how often it asks those with data again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

impl RecoveryService {
    /// Starts the task that keeps the reports current. It is idle in a cluster that was never recovered.
    pub(crate) fn start_fenced_reports(self: &Arc<Self>) {
        let service = self.clone();
        let mut recovery = service.expect_reports(0);
        tokio::spawn(async move {
            // The wait cannot fail, because `service` owns the sender.
            let _ = service
                .state
                .subscribe()
                .wait_for(|state| state.record().is_some())
                .await;
            // The incarnation that each member had when it responded, and when to ask it again.
            let mut answered = BTreeMap::<NodeId, (u64, Option<Instant>)>::new();
            loop {
                let latest = service.expect_reports(recovery);
                if std::mem::replace(&mut recovery, latest) != latest {
                    answered.clear();
                }
                service.poll_members(&mut answered).await;
                sleep(RETRY_INTERVAL).await;
            }
        });
    }

    /// Marks the nodes that recoveries may have fenced as unknown, unless the last one is `known`. Returns its ID.
    fn expect_reports(&self, known: u64) -> u64 {
        let state = self.state.subscribe();
        let Some(record) = state.borrow().record().filter(|record| record.id() != known).cloned() else {
            return known;
        };
        let has_survived = |node, id| {
            record
                .earlier_survivors
                .get(id)
                .is_some_and(|nodes| nodes.contains(node))
        };
        let earlier = record.generation.split_last().map_or(&[][..], |(_, earlier)| earlier);
        let rejoined = record
            .survivors
            .iter()
            .filter(|node| !earlier.iter().all(|id| has_survived(*node, id)));
        let nodes = record.lost.iter().map(|lost| &lost.node).chain(rejoined);
        self.update_reports(|reports| {
            for &node in nodes {
                let logs = record
                    .logs
                    .values()
                    .filter(|log| log.roles.is_empty() || log.role(node).is_some());
                let mut names = BTreeSet::from_iter(logs.map(|log| log.keyspace.name.clone()));
                if let Some(FencedReport::Expected(keyspaces) | FencedReport::Received(FencedData { keyspaces, .. })) =
                    reports.remove(&node)
                {
                    names.extend(keyspaces);
                }
                reports.insert(node, FencedReport::Expected(names));
            }
        });
        record.id()
    }

    async fn poll_members(self: &Arc<Self>, answered: &mut BTreeMap<NodeId, (u64, Option<Instant>)>) {
        let (status, now) = (self.logs.default.status(), Instant::now());
        let connected = status.members.iter().filter(|member| member.connected);
        let mut due = BTreeMap::from_iter(connected.map(|member| (NodeId(member.node), member.incarnation)));
        answered.retain(|node, (disk, again)| due.get(node) == Some(disk) && again.is_none_or(|again| now < again));
        due.retain(|node, _| !answered.contains_key(node));
        for (node, data) in self.fetch_fenced_data(due.keys().copied()).await {
            let again = match data {
                Err(ExecutionError::Unreachable { .. }) => continue,
                Ok(data) if data.directories.is_empty() => None,
                _ => Some(now + REFRESH_INTERVAL),
            };
            answered.insert(node, (due[&node], again));
        }
    }

    /// Asks these nodes, and records their responses.
    pub(super) async fn fetch_fenced_data(
        self: &Arc<Self>,
        nodes: impl Iterator<Item = NodeId>,
    ) -> BTreeMap<NodeId, Result<FencedData, ExecutionError>> {
        let replies = self
            .call_each(nodes.map(|node| (node, RecoveryCall::FencedData)).collect())
            .await;
        let record = |node, reply| {
            let RecoveryReply::FencedData(data) = reply else {
                return Err(ExecutionError::UnexpectedResponse);
            };
            self.update_reports(|reports| match data.directories.is_empty() {
                true => _ = reports.remove(&node),
                false => _ = reports.insert(node, FencedReport::Received(data.clone())),
            });
            Ok(data)
        };
        (replies
            .into_iter()
            .map(|(node, reply)| (node, reply.and_then(|reply| record(node, reply)))))
        .collect()
    }

    fn update_reports(&self, change: impl FnOnce(&mut FencedReports)) {
        if let Some(others) = &self.default.others {
            others.observer.fenced.send_modify(change);
        }
    }

    /// Deletes nothing unless all named nodes respond.
    pub(crate) async fn delete_fenced(
        self: Arc<Self>,
        request: DeleteFencedRequest,
    ) -> Result<DeleteFencedResponse, ExecutionError> {
        let cluster = self.cluster()?;
        let nodes = select_nodes(&cluster, &request.nodes)?;
        let (mut members, mut deletions) = (Vec::new(), Vec::new());
        for (node, data) in self.fetch_fenced_data(nodes.clone().into_iter()).await {
            let data = data.map_err(|error| ExecutionError::NotDeleted(error.into()))?;
            if let Some(member) = cluster.member(node).filter(|_| !data.directories.is_empty()) {
                deletions.push((node, RecoveryCall::DeleteFenced(data.directories.clone())));
                let name = member.name.clone();
                members.push(FencedMember { name, data });
            }
        }
        if !request.dry_run {
            let lossy = members.iter().find(|member| member.data.may_have_lost_writes);
            if let Some(member) = lossy.filter(|_| !request.accept.contains(&RecoveryRisk::LostWrites)) {
                return Err(ExecutionError::HasLostWrites(member.name.clone()));
            }
            let replies = self.call_each(deletions).await;
            self.fetch_fenced_data(nodes.into_iter()).await;
            replies.into_values().try_for_each(|reply| reply.map(drop))?;
        }
        Ok(DeleteFencedResponse { members })
    }
}
