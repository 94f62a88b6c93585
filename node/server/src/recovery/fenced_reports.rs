//! Collects the members' fenced data for the verdict.
//!
//! A running node gains no fenced data, so a member that has reported none is asked again only when it reconnects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::verdict::{FencedData, FencedReport, FencedReports};
use quorum::NodeId;
use tokio::time::{Instant, sleep};

use super::{ExecutionError, RecoveryService};
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};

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
        let holders = record.list_fenced_keyspaces();
        self.update_reports(|reports| {
            for (node, mut names) in holders {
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
        let mut due = BTreeMap::from_iter(connected.map(|member| (member.node, member.incarnation)));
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
}
