//! The network paths to other nodes, as measured by the transport.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::NodeId;

use crate::context::Context;
use crate::message::MemberId;
use crate::time::Time;

/// The round trip that is assumed before the first measurement.
const ASSUMED_ROUND_TRIP: Duration = Duration::from_millis(50);

/// A peer is distant if its round trip exceeds this many batch intervals.
const DISTANT_BATCH_INTERVALS: u32 = 4;

/// The paths to all peers.
#[derive(Clone, Hash, Debug)]
pub(crate) struct PeerPaths {
    /// The smoothed round trip of each measured peer.
    known: Vec<(NodeId, Duration)>,
    /// E14: the known peers that have stopped responding since their last measurement.
    down: Vec<NodeId>,
    /// N1: the last time at which a message may have been lost. It starts as the process's start time.
    last_loss: Time,
}

impl PeerPaths {
    pub(crate) fn new(now: Time) -> PeerPaths {
        PeerPaths {
            known: Vec::new(),
            down: Vec::new(),
            last_loss: now,
        }
    }

    pub(crate) fn update(&mut self, node: NodeId, round_trip: Duration) {
        self.down.retain(|peer| *peer != node);
        match self.known.iter_mut().find(|(peer, _)| *peer == node) {
            Some(entry) => entry.1 = round_trip,
            None => self.known.push((node, round_trip)),
        }
    }

    /// Forgets a removed member, so that its round trip no longer affects timeouts.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.known.retain(|(peer, _)| *peer != node);
        self.down.retain(|peer| *peer != node);
    }

    /// E14: excludes a path from timeouts until it is measured again. Returns whether it was included. Its round trip
    /// is kept, because the distance to a lost leader ranks the successors (E8).
    pub(crate) fn mark_down(&mut self, node: NodeId) -> bool {
        let was_live = self.to(node).is_some() && !self.down.contains(&node);
        if was_live {
            self.down.push(node);
        }
        was_live
    }

    /// Returns whether the node has stopped responding.
    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        self.down.contains(&node)
    }

    fn to(&self, node: NodeId) -> Option<Duration> {
        self.known
            .iter()
            .find(|(peer, _)| *peer == node)
            .map(|(_, round_trip)| *round_trip)
    }

    /// N1: records that a connection has closed.
    pub(crate) fn record_loss(&mut self, now: Time) {
        self.last_loss = now;
    }

    /// N1: returns whether a message may have been lost after `moment`.
    pub(crate) fn has_loss_after(&self, moment: Time) -> bool {
        moment < self.last_loss
    }

    /// Returns the time since a message may last have been lost.
    pub(crate) fn time_since_loss(&self, now: Time) -> Duration {
        now.since(self.last_loss)
    }
}

impl Context {
    /// Returns the last measured round trip to a peer.
    pub(crate) fn round_trip(&self, node: NodeId) -> Duration {
        self.paths.to(node).unwrap_or(ASSUMED_ROUND_TRIP)
    }

    /// N6: returns whether `node` may be a relay, or be served by one. That needs a measured path.
    pub(crate) fn relays_to(&self, node: NodeId) -> bool {
        self.uses_relays && self.paths.to(node).is_some()
    }

    /// Returns whether a round trip to `peer` takes so long that it pays to save one with extra messages (C5, D17).
    pub(crate) fn is_distant(&self, peer: MemberId) -> bool {
        let threshold = self.options.batch_interval * DISTANT_BATCH_INTERVALS;
        self.relays_to(peer.node) && self.round_trip(peer.node) > threshold
    }

    /// E14: returns the longest round trip to a peer that responds. A phase that needs all of them takes this long.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        let PeerPaths { known, down, .. } = &self.paths;
        let live = known.iter().filter(|(peer, _)| !down.contains(peer));
        live.map(|(_, round_trip)| *round_trip)
            .max()
            .unwrap_or(ASSUMED_ROUND_TRIP)
    }

    /// Returns how long to wait for a response that is not delayed by a disk or a queue.
    pub(crate) fn response_timeout(&self) -> Duration {
        (self.longest_round_trip() * 2).max(self.options.heartbeat_interval)
    }
}
