//! R14: the generation, which separates the survivors of a recovery from the nodes that it has excluded.
//!
//! A hello carries the cluster ID combined with the generation. So the check of the cluster ID also rejects the nodes
//! of another generation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quinn::ConnectionError;
use quorum::NodeId;
use tokio::sync::watch;

use super::Transport;
use super::handle::SharedState;
use super::quic::CLOSE_REFUSED;
use super::rejection::PeerRejection;

/// This node's generation.
#[derive(Debug, Default)]
pub(super) struct Generation {
    id: AtomicU64,
    /// The nodes whose streams from an earlier generation stay open.
    survivors: watch::Sender<BTreeSet<NodeId>>,
    pub(super) mismatches: watch::Sender<()>,
    pub(super) notice: watch::Sender<Option<Arc<FenceNotice>>>,
}

/// The only call that a revoked certificate may make, and its response.
#[derive(Debug)]
pub(super) struct FenceNotice {
    pub(super) request: Vec<u8>,
    pub(super) response: Vec<u8>,
}

impl Transport {
    /// Returns the ID of the last recovery, or 0.
    pub fn generation(&self) -> u64 {
        self.shared.generation.id.load(Ordering::Acquire)
    }

    /// Accepts only connections of this generation from now on, and closes those with all nodes but the `survivors`.
    /// Theirs deliver frames until a later call omits them.
    pub fn set_generation(&self, id: u64, survivors: &BTreeSet<NodeId>) {
        let generation = &self.shared.generation;
        generation.survivors.send_replace(survivors.clone());
        if generation.id.swap(id, Ordering::AcqRel) == id {
            return;
        }
        let inbound = self.shared.accepted().clone();
        let guests = inbound.keys().filter_map(|node| self.shared.link(*node));
        let links = Vec::from_iter(self.shared.members().into_iter().chain(guests));
        let outbound = links
            .iter()
            .filter_map(|link| Some((link.node, link.outbound_connection()?)));
        for (_, connection) in outbound.chain(inbound).filter(|(node, _)| !survivors.contains(node)) {
            connection.close(CLOSE_REFUSED, b"excluded by a recovery");
        }
    }

    /// Answers exactly this call even if the caller's certificate is revoked. Such a node is rejected before the hello,
    /// and would otherwise never learn that it is fenced.
    pub fn set_fence_notice(&self, request: Vec<u8>, response: Vec<u8>) {
        self.shared
            .generation
            .notice
            .send_replace(Some(Arc::new(FenceNotice { request, response })));
    }

    /// Returns a watch that changes whenever this node or a peer finds that they have different cluster IDs or
    /// generations, or a peer rejects this node as revoked.
    pub fn watch_generation_mismatches(&self) -> watch::Receiver<()> {
        self.shared.generation.mismatches.subscribe()
    }
}

impl SharedState {
    /// Returns the cluster ID for a hello.
    pub(super) fn hello_id(&self) -> u64 {
        self.settings.cluster_id ^ self.generation.id.load(Ordering::Acquire)
    }

    /// Rejects a hello whose cluster ID differs from this node's.
    pub(super) fn check_cluster(&self, cluster_id: u64) -> Result<(), PeerRejection> {
        let own = self.hello_id();
        if cluster_id == own {
            return Ok(());
        }
        self.generation.mismatches.send_replace(());
        Err(PeerRejection::WrongCluster(format!(
            "its cluster id is {cluster_id:016x}, but this node's is {own:016x}. Either two clusters have the same \
             name, or `synod recover` has excluded one of the two nodes: see `synod status`"
        )))
    }

    /// Reports a mismatch if a peer has closed its connection because of this node's welcome. A node that cannot dial
    /// the survivors, for example because they are behind a NAT, learns of a recovery only in this way.
    pub(super) fn check_close_reason(&self, error: &ConnectionError) {
        if let Some(rejection) = PeerRejection::from_connection(error).filter(PeerRejection::is_wrong_cluster_for_peer)
        {
            self.metrics.rejected(&rejection);
            self.generation.mismatches.send_replace(());
        }
    }

    /// Returns whether a stream that `peer` has opened with this cluster ID may still deliver frames.
    pub(super) fn is_stream_current(&self, peer: NodeId, cluster_id: u64) -> bool {
        cluster_id == self.hello_id() || self.generation.survivors.borrow().contains(&peer)
    }
}
