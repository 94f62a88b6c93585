//! M15: waits until no keyspace needs a node that etcd's `MemberRemove` has removed.

use std::collections::BTreeSet;
use std::time::Duration;

use control::assessment::Removal;
use control::view::{ClusterView, LogView};
use storage::machine::Keyspace;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::info;

use super::removal::needed_by;
use crate::cluster_logs::ClusterLogs;

/// How often this node's own replicas are examined.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The pause between two polls of the keyspaces' leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns once the node may be destroyed. The caller sets the deadline.
pub(super) async fn wait_for_release(logs: &ClusterLogs, removal: Removal) {
    // A poll takes seconds if a keyspace changes its leader, while this node's replicas may know the answer earlier.
    let check_replicas = async {
        while find_candidates(logs, removal).is_none_or(|names| !names.is_empty()) {
            sleep(CHECK_INTERVAL).await;
        }
    };
    let poll_leaders = async {
        let mut logged = Vec::new();
        loop {
            match poll_awaited(logs, removal).await {
                Some(keyspaces) if keyspaces.is_empty() => return,
                Some(keyspaces) if keyspaces != logged => {
                    info!(node = %removal.node, ?keyspaces, "the removal of a member waits for keyspaces");
                    logged = keyspaces;
                }
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    };

    tokio::select! {
        biased;
        () = check_replicas => {}
        () = poll_leaders => {}
    }
}

/// Returns the keyspaces that may need the node, or `None` while this node lacks the catalogue.
fn find_candidates(logs: &ClusterLogs, removal: Removal) -> Option<BTreeSet<String>> {
    let status = logs.default.status();
    let cluster = status.active_configurations().pop()?;
    let keyspaces = logs.state.keyspaces()?;

    let may_need = |row: &&Keyspace| {
        let replica = logs.directory.open(&row.name);
        let unretired = replica.map_or_else(|_| Vec::new(), |open| open.requests.status().active_configurations());
        removal.may_be_needed_by(row, &cluster, &unretired)
    };
    let rows = keyspaces.catalogue.values().filter(may_need);
    let mut names: BTreeSet<String> = rows.map(|row| row.name.clone()).collect();

    // The removed node gets no updates from a log that has retired it.
    if logs.me == removal.node {
        let unretired = needed_by(&status, &logs.directory);
        names.retain(|name| unretired.contains(name));
    }
    Some(names)
}

/// Returns the keyspaces that need the node, or `None` if this node cannot tell.
async fn poll_awaited(logs: &ClusterLogs, removal: Removal) -> Option<Vec<String>> {
    let candidates = find_candidates(logs, removal)?;
    let keyspaces = logs.poll_keyspaces(|row| candidates.contains(&row.name)).await.ok()?;

    // `default` is not polled, because this may be the removed node, to which its leader no longer responds.
    let status = logs.default.status();
    let nodes = status.members.iter().map(|member| member.node);
    let view = ClusterView {
        default: LogView {
            configurations: status.active_configurations(),
            voting: (logs.me != removal.node).then(|| nodes.filter(|node| status.votes(*node)).collect()),
            ..LogView::default()
        },
        keyspaces,
        permits: logs.state.permits()?.as_ref().clone(),
        round_trips: status.round_trips(),
        failed_links: logs.failed_links(),
    };
    // Predicting the steps of many keyspaces takes too long for the runtime's threads.
    spawn_blocking(move || removal.awaited_keyspaces(&view)).await.ok()
}
