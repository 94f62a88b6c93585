//! The peers that a node with an empty disk calls.
//!
//! All seeds in the settings may have been removed since those were written. The present members keep connecting to a
//! member that has lost its disk, so that node can call them back. It does not know which certificates are revoked, so
//! it asks such a peer for admission only after a long silence of all configured seeds.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorum::NodeId;
use settings::Settings;
use transport::{PeerAddress, Transport};

use crate::calls::CallError;

/// How long all configured seeds must be silent before other peers are asked for admission. It outlasts a failed DNS
/// lookup or the restart of a seed.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Selects the peers for each round of calls.
pub(crate) struct Seeds {
    configured: Vec<PeerAddress>,
    transport: Transport,
    /// When a configured seed last responded, or else when the calls began.
    silent_since: Instant,
}

impl Seeds {
    pub(crate) fn new(settings: &Settings, transport: Transport) -> Seeds {
        let seeds = settings.seeds().into_iter();
        Seeds {
            configured: seeds.map(|(node, address)| PeerAddress { node, address }).collect(),
            transport,
            silent_since: Instant::now(),
        }
    }

    pub(crate) fn configured_nodes(&self) -> BTreeSet<NodeId> {
        self.configured.iter().map(|peer| peer.node).collect()
    }

    pub(crate) fn is_configured(&self, peer: &PeerAddress) -> bool {
        self.configured.contains(peer)
    }

    /// Returns the peers that have just connected to this node, and are not configured seeds.
    pub(crate) fn inbound(&self) -> Vec<PeerAddress> {
        let inbound = self.transport.inbound_peers().into_iter();
        inbound.filter(|peer| !self.is_configured(peer)).collect()
    }

    /// Returns the configured seeds and the inbound peers.
    pub(crate) fn all(&self) -> Vec<PeerAddress> {
        [self.configured.clone(), self.inbound()].concat()
    }

    /// Returns the peers that may be asked for admission now.
    pub(crate) fn for_admission(&self) -> Vec<PeerAddress> {
        if self.configured.is_empty() || self.silent_since.elapsed() >= SILENCE_TIMEOUT {
            self.all()
        } else {
            self.configured.clone()
        }
    }

    /// Records the last response of `peer` in a round.
    pub(crate) fn record<R>(&mut self, peer: &PeerAddress, response: &Result<R, CallError>) {
        let is_useless =
            |error: &CallError| !error.is_response() || error.is_starting() || matches!(error, CallError::Removed);
        let is_silent = response.as_ref().is_err_and(is_useless);
        if self.is_configured(peer) && !is_silent {
            self.silent_since = Instant::now();
        }
    }
}
