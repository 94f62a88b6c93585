//! Tells the administrator when a node that has left the cluster can be shut down.

use std::time::Duration;

use control::assessment::{LocalReplica, logs_needing_node};
use control::view::DEFAULT_KEYSPACE;
use engine::requests::RequestHandle;
use status::NodeStatus;
use tokio::time::sleep;
use tracing::warn;

use crate::directory::{KeyspaceDirectory, UnservedReason};

/// How often a removed node checks which keyspaces still need it.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the logs that need this node. `default` is the status of that log.
pub(crate) fn needed_by(default: &NodeStatus, directory: &KeyspaceDirectory) -> Vec<String> {
    let keyspaces = directory.all().into_iter().filter_map(|(log, entry)| {
        let is_retired = match entry {
            Ok(open) => open.requests.status().may_stop.is_some(),
            Err(UnservedReason::Opening | UnservedReason::Leaving) => false,
            Err(_) => return None,
        };
        Some(LocalReplica { log, is_retired })
    });
    logs_needing_node(keyspaces.chain([LocalReplica {
        log: DEFAULT_KEYSPACE.to_owned(),
        is_retired: default.may_stop.is_some(),
    }]))
}

/// Once this node is removed, logs which keyspaces still need it, until none does.
pub(crate) async fn log_until_dispensable(default: RequestHandle, directory: KeyspaceDirectory) {
    let mut logged = Vec::new();
    loop {
        default.wait_for_status(|status| status.may_stop.is_some()).await;
        sleep(CHECK_INTERVAL).await;
        let keyspaces = needed_by(&default.status(), &directory);
        if keyspaces.is_empty() {
            warn!(
                "this node was removed from the cluster and from all keyspaces, and can be shut down. If it was added again \
                 or replaced, its data directory belongs to the earlier membership: start it on an empty one"
            );
            return;
        }
        if keyspaces != logged {
            warn!(
                ?keyspaces,
                "this node was removed from the cluster, but keyspaces still need it: keep it running"
            );
            logged = keyspaces;
        }
    }
}
