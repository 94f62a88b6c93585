//! Makes the calls of the archivers.

use archive::Timestamp;
use archiver::{BoxFuture, ClockSample, PeerClient, RelayRequest, RelayResponse};
use engine::steady_clock::ClockReading;
use quorum::NodeId;
use status::NodeStatus;

use super::{ArchiveRelay, CallClient, Clock};

impl PeerClient for CallClient {
    fn read_clocks(&self, log: &NodeStatus) -> BoxFuture<'_, Vec<ClockSample>> {
        let peers = self.connected_peers(log);
        Box::pin(async move {
            let earliest = ClockReading::now().monotonic;
            let mut responses = self.gather(&peers, Clock);

            let mut samples = Vec::new();
            while let Some((_, unix_millis)) = responses.next().await {
                let time = Timestamp(unix_millis);
                let latest = ClockReading::now().monotonic;
                samples.push(ClockSample { time, earliest, latest });
            }
            samples
        })
    }

    fn relay_peers(&self, log: &NodeStatus) -> Vec<NodeId> {
        let peers = self.connected_peers(log);
        peers.iter().map(|peer| peer.node).collect()
    }

    fn call_relay(
        &self,
        log: &NodeStatus,
        node: NodeId,
        request: RelayRequest,
    ) -> BoxFuture<'_, Option<RelayResponse>> {
        let peers = self.connected_peers(log);
        let peer = peers.into_iter().find(|peer| peer.node == node);
        Box::pin(async move { self.call(&peer?, ArchiveRelay(request)).await.ok() })
    }
}
