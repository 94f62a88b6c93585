//! The usual round trips. Measurements adapt to a slow link, so the shortest recent one counts. Times are in
//! microseconds.

use std::collections::BTreeMap;

use quorum::NodeId;

/// For how long the shortest round trip of a link is remembered after it was last measured.
const ROUND_TRIP_MEMORY: u64 = 3_600_000_000;
/// Longer measurements are cut to this, so that sums of round trips cannot overflow.
const MAX_ROUND_TRIP: u64 = 60_000_000;

/// The usual round trip between each two nodes.
#[derive(Clone, Debug, Default)]
pub struct UsualRoundTrips {
    /// The round trip, and when it was measured.
    shortest: BTreeMap<(NodeId, NodeId), (u64, u64)>,
}

impl UsualRoundTrips {
    /// Records the round trips that are measured `now`, in either direction.
    pub fn record(&mut self, now: u64, measured: impl IntoIterator<Item = (NodeId, NodeId, u64)>) {
        self.shortest.retain(|_, (_, at)| now < *at + ROUND_TRIP_MEMORY);
        for (from, to, round_trip) in measured {
            let sample = (round_trip.min(MAX_ROUND_TRIP), now);
            let known = self.shortest.entry((from.min(to), from.max(to))).or_insert(sample);
            if sample.0 <= known.0 {
                *known = sample;
            }
        }
    }

    /// Returns half of the usual round trip.
    pub(super) fn one_way(&self, from: NodeId, to: NodeId) -> Option<u64> {
        if from == to {
            return Some(0);
        }
        let (round_trip, _) = self.shortest.get(&(from.min(to), from.max(to)))?;
        Some(round_trip / 2)
    }

    /// Returns the usual time from a proposal until the vote of `voter` reaches `collector`.
    pub(super) fn vote(&self, leader: NodeId, voter: NodeId, collector: NodeId) -> Option<u64> {
        Some(self.one_way(leader, voter)? + self.one_way(voter, collector)?)
    }
}
