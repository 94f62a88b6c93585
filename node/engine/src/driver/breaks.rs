//! Losses that the transport reports, for the core (N1).

use std::collections::BTreeMap;

use quorum::NodeId;
use transport::Transport;

/// The number of losses between this node and each peer that the core knows.
#[derive(Default)]
pub struct Breaks(BTreeMap<NodeId, u64>);

impl Breaks {
    /// The `peers` with new losses since the last call.
    pub(super) fn news(&mut self, transport: &Transport, peers: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        peers
            .filter(|peer| {
                let now = transport.breaks(*peer);
                self.0.insert(*peer, now).unwrap_or_default() != now
            })
            .collect()
    }
}
