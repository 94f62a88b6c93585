//! The paths to other nodes, as the transport measures them.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::NodeId;

use crate::context::Context;
use crate::time::Time;

/// What the core assumes of a round trip before the first measurement.
const ASSUMED_ROUND_TRIP: Duration = Duration::from_millis(50);

/// The path to a peer.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub struct Path {
    /// Smoothed round trip.
    pub round_trip: Duration,
    /// N6: whether the peer's build passes on what it is sent for others, and takes what others pass on.
    pub relays: bool,
}

/// The paths to all peers.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Paths {
    known: Vec<(NodeId, Path)>,
    /// N1: when something may have been lost last. Before this process began, everything was.
    broken: Time,
}

impl Paths {
    pub(crate) fn new(now: Time) -> Paths {
        Paths {
            known: Vec::new(),
            broken: now,
        }
    }

    pub(crate) fn measured(&mut self, node: NodeId, path: Path) {
        match self.known.iter_mut().find(|(peer, _)| *peer == node) {
            Some(entry) => entry.1 = path,
            None => self.known.push((node, path)),
        }
    }

    /// The node is no member any more: no phase waits for it.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.known.retain(|(peer, _)| *peer != node);
    }

    fn to(&self, node: NodeId) -> Option<Path> {
        self.known.iter().find(|(peer, _)| *peer == node).map(|(_, path)| *path)
    }

    /// N6: whether that node and this one's messages for others may go together.
    pub(crate) fn relays(&self, node: NodeId) -> bool {
        self.to(node).is_some_and(|path| path.relays)
    }

    /// N1: a connection has ended.
    pub(crate) fn note_break(&mut self, now: Time) {
        self.broken = now;
    }

    /// N1: whether something may have been lost after that moment.
    pub(crate) fn broke_after(&self, moment: Time) -> bool {
        moment < self.broken
    }

    /// For how long nothing can have been lost.
    pub(crate) fn whole_for(&self, now: Time) -> Duration {
        now.since(self.broken)
    }
}

impl Context {
    /// The last measured round trip to a peer.
    pub(crate) fn round_trip(&self, node: NodeId) -> Duration {
        self.paths.to(node).map_or(ASSUMED_ROUND_TRIP, |path| path.round_trip)
    }

    /// The longest measured round trip to any peer: what a phase that needs every member would take.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        let all = self.paths.known.iter().map(|(_, path)| path.round_trip);
        all.max().unwrap_or(ASSUMED_ROUND_TRIP)
    }

    /// How long an answer may take that nothing delays.
    pub(crate) fn patience(&self) -> Duration {
        (self.longest_round_trip() * 2).max(self.options.heartbeat_interval)
    }
}
