//! Finds the nodes of other clusters with this one's name and CA, whose links the transport rejects (A17).
//!
//! Such a node is left over from a lost cluster, or comes from a repeated bootstrap. Its clients may take it for this
//! cluster, and only an administrator can tell which of the two to keep.

use std::sync::Arc;
use std::time::Duration;

use engine::requests::RequestHandle;
use parking_lot::Mutex;
use quorum::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::calls::{self, CallClient, CallError};

/// How long a node is reported after its last call or response. It connects again every few seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// The minimum time between two rounds of calls.
const MIN_INTERVAL: Duration = Duration::from_secs(2);

/// The warning about the last such node, and when it was seen. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Namesakes(Arc<Mutex<Option<(Instant, String)>>>);

impl Namesakes {
    pub(crate) fn record(&self, peer: NodeId, address: &str) {
        if self.warning().is_none() {
            warn!(%peer, address, "a peer belongs to another cluster with the same name");
        }
        *self.0.lock() = Some((Instant::now(), status::describe_namesake(peer, address)));
    }

    /// Returns the warning for the status, if there is one.
    pub(crate) fn warning(&self) -> Option<String> {
        let (seen, warning) = self.0.lock().clone()?;
        (seen.elapsed() < SILENCE_TIMEOUT).then_some(warning)
    }

    /// After each rejected link, calls the peers without one. A link's cluster ID also differs after a recovery, but a
    /// call tells both nodes whether they belong to different clusters.
    pub(crate) async fn watch(self, default: RequestHandle, caller: CallClient, mut mismatches: watch::Receiver<()>) {
        while mismatches.changed().await.is_ok() {
            let status = default.status();
            let mut peers = [caller.peers(status.newest_members()), caller.inbound_peers()].concat();
            let connected = caller.connected_peers(&status);
            peers.retain(|peer| !connected.contains(peer));

            let mut calls = caller.call_all(&peers, calls::Locks);
            while let Some(Ok((peer, response))) = calls.join_next().await {
                if let Err(CallError::OtherCluster) = response {
                    self.record(peer.node, &peer.address);
                }
            }
            sleep(MIN_INTERVAL).await;
        }
    }
}
