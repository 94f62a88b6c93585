//! Detects message losses that the transport reports, so that the core can retransmit (N1).

use std::collections::BTreeMap;

use quorum::NodeId;
use transport::Transport;

/// For each peer, the transport's loss count that was last reported to the core.
#[derive(Default)]
pub struct LossCounts(BTreeMap<NodeId, u64>);

impl LossCounts {
    /// Returns those `peers` whose loss count has changed since the last call.
    pub(super) fn take_changed(&mut self, transport: &Transport, peers: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        peers
            .filter(|peer| {
                let now = transport.loss_count(*peer);
                self.0.insert(*peer, now).unwrap_or_default() != now
            })
            .collect()
    }
}
