//! S10: asks the peers which keyspaces are purged, while a full disk keeps this node from applying the log of `default`.

use std::collections::{BTreeMap, BTreeSet};

use control::replicas::PurgeQuery;
use quorum::NodeId;
use tokio::task::JoinHandle;
use tracing::debug;

use crate::calls;
use crate::cluster_logs::ClusterLogs;

/// Calls the peers in the background. Each has at most one outstanding call, so a peer that is down delays no other.
pub(super) struct PurgePoller {
    logs: ClusterLogs,
    calls: BTreeMap<NodeId, JoinHandle<BTreeSet<u64>>>,
}

impl PurgePoller {
    pub(super) fn new(logs: ClusterLogs) -> PurgePoller {
        let calls = BTreeMap::new();
        PurgePoller { logs, calls }
    }

    /// Asks every member of the cluster that has no outstanding call about these keyspaces.
    pub(super) fn query(&mut self, numbers: BTreeSet<u64>) {
        let (status, cluster_id) = (self.logs.default.status(), self.logs.cluster_id.0);
        let call = calls::Purges(PurgeQuery { cluster_id, numbers });
        for peer in self.logs.caller.peers(status.newest_members()) {
            self.calls.entry(peer.node).or_insert_with(|| {
                let caller = self.logs.caller.clone();
                let call = call.clone();
                tokio::spawn(async move {
                    caller.call(&peer, call).await.unwrap_or_else(|error| {
                        debug!(peer = %peer.node, %error, "failed to query purged keyspaces");
                        BTreeSet::new()
                    })
                })
            });
        }
    }

    /// Returns the numbers that peers have reported as purged since the last call.
    pub(super) async fn take_purged(&mut self) -> BTreeSet<u64> {
        let finished: Vec<_> = self.calls.extract_if(.., |_, call| call.is_finished()).collect();
        let mut purged = BTreeSet::new();
        for (_, call) in finished {
            purged.extend(call.await.unwrap_or_default());
        }
        purged
    }
}
