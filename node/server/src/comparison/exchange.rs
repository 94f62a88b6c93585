//! Exchanges the reports of replicas. A node asks only the members of a log about that log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use control::comparison::StateReport;
use engine::comparison::LogComparison;
use tokio::task::JoinSet;
use transport::PeerAddress;

use super::{LocalReplica, list_replicas};
use crate::calls::{self, CallClient};
use crate::directory::AdminState;

/// A report has about 1 KiB, and up to 8 KiB during a dispute, so this keeps a response below the limit of a call.
const LOGS_PER_CALL: usize = 125;

/// Returns this node's reports on the logs with these IDs.
pub(crate) fn collect_reports(default: &Arc<AdminState>, logs: &BTreeSet<u64>) -> BTreeMap<u64, StateReport> {
    let replicas = list_replicas(default)
        .into_iter()
        .filter(|replica| logs.contains(&replica.status.cluster_id));
    replicas
        .map(|replica| (replica.status.cluster_id, replica.comparison.comparator().report()))
        .collect()
}

/// Gives each replica the reports that it needs, or between full rounds, those that it is waiting for.
pub(super) async fn fetch_reports(caller: &CallClient, replicas: &[LocalReplica], is_full_round: bool) {
    let mut batches = BTreeMap::new();
    for LocalReplica { status, comparison, .. } in replicas {
        let mut comparator = comparison.comparator();
        for peer in caller.peers(status.newest_members()) {
            if !status.member(peer.node).is_some_and(|member| member.connected) {
                comparator.on_report(peer.node, None);
            } else if comparator.awaits_report(peer.node) || (is_full_round && comparator.needs_report(peer.node)) {
                let (_, logs) = batches.entry(peer.node).or_insert((peer, Vec::new()));
                logs.push((status.cluster_id, comparison.clone()));
            }
        }
    }
    let calls = batches
        .into_values()
        .map(|(peer, logs)| fetch_from(caller.clone(), peer, logs));
    JoinSet::from_iter(calls).join_all().await;
}

async fn fetch_from(caller: CallClient, peer: PeerAddress, logs: Vec<(u64, Arc<LogComparison>)>) {
    for logs in logs.chunks(LOGS_PER_CALL) {
        let call = calls::States(logs.iter().map(|(id, _)| *id).collect());
        // A missing report counts as no agreement.
        let mut reports = caller.call(&peer, call).await.unwrap_or_default();
        for (id, comparison) in logs {
            comparison.comparator().on_report(peer.node, reports.remove(id));
        }
    }
}
