//! The recent past of a log's writes: the nearest leader, and the share of slow writes. Times are in microseconds.

use std::collections::BTreeMap;

use quorum::NodeId;

use super::expectation::slow_limit;

/// A nearer leader is remembered for as long as it has served this node's writes, within these limits. The lower one is
/// too short for a cause to persist.
const MIN_LEADER_MEMORY: u64 = 25_000_000;
const LEADER_MEMORY: u64 = 900_000_000;
/// A leader is remembered only if it has served this node's writes for this long.
const MIN_LEADER_TERM: u64 = 3_000_000;

/// The age at which a write has half of its weight in [`LatencyBaseline::is_often_slow`].
const HALF_LIFE: f64 = 10_000_000.0;
/// The share of the writers' waiting time from which slow writes are frequent.
const FREQUENT_SHARE: f64 = 0.15;

/// The recent past of one log's writes at one node.
#[derive(Clone, Debug, Default)]
pub struct LatencyBaseline {
    /// The leader, and the time of its first writes.
    current: Option<(NodeId, Option<u64>)>,
    /// When it was first seen.
    elected_at: u64,
    /// The nodes that have led within [`LEADER_MEMORY`], without the present term.
    tenures: BTreeMap<NodeId, Tenure>,
    best: Option<LeaderLatency>,
    /// The decaying sums of the durations of all writes and of the slow ones.
    total: f64,
    slow: f64,
    summed_at: u64,
}

#[derive(Copy, Clone, Debug)]
struct LeaderLatency {
    leader: NodeId,
    latency: u64,
    remembered_until: u64,
}

#[derive(Copy, Clone, Debug, Default)]
struct Tenure {
    /// The sum of the node's terms.
    duration: u64,
    ended_at: u64,
}

impl LatencyBaseline {
    /// Records who leads, even in an idle log. A leader that returns after a shorter absence than its earlier terms is
    /// the usual one, however near its substitute was.
    pub fn record_term(&mut self, now: u64, leader: NodeId) {
        if let Some((previous, _)) = self.current.take_if(|(current, _)| *current != leader) {
            self.tenures.retain(|_, tenure| now < tenure.ended_at + LEADER_MEMORY);
            let tenure = self.tenures.entry(previous).or_default();
            tenure.duration += now.saturating_sub(self.elected_at);
            tenure.ended_at = now;

            let duration = |node| self.tenures.get(&node).map_or(0, |tenure| tenure.duration);
            self.best.take_if(|best| duration(best.leader) < duration(leader));
        }
        if self.current.is_none() {
            (self.current, self.elected_at) = (Some((leader, None)), now);
        }
    }

    /// Records that `leader` has just served writes, with an expected `latency`.
    pub fn record_leader(&mut self, now: u64, leader: NodeId, latency: u64) {
        self.record_term(now, leader);
        let since = self
            .current
            .as_mut()
            .map_or(now, |(_, since)| *since.get_or_insert(now));
        let is_best = self.earlier_latency(now, leader).is_none_or(|best| latency <= best);
        if is_best && now >= since + MIN_LEADER_TERM {
            self.best = Some(LeaderLatency {
                leader,
                latency,
                remembered_until: now + (now - since).clamp(MIN_LEADER_MEMORY, LEADER_MEMORY),
            });
        }
    }

    /// Returns the latency that was expected under the best recent leader, unless that is `leader`.
    #[must_use]
    pub fn earlier_latency(&self, now: u64, leader: NodeId) -> Option<u64> {
        let best = self.best?;
        (best.leader != leader && now < best.remembered_until).then_some(best.latency)
    }

    /// Returns the duration above which a write is slow, if `latency` is expected under `leader`. An earlier leader
    /// lowers it only if it was so much nearer that [`explain`](super::explain) names the present one.
    #[must_use]
    pub fn slow_limit(&self, now: u64, leader: NodeId, latency: u64, read_lease_wait: u64) -> u64 {
        let expected = latency + read_lease_wait;
        let earlier = self.earlier_latency(now, leader);
        let earlier_limit = earlier.map(|earlier| slow_limit(earlier + read_lease_wait));
        earlier_limit
            .filter(|limit| *limit < expected)
            .unwrap_or(slow_limit(expected))
    }

    /// Records the summed durations of the writes since the last call, and those of the slow ones among them.
    pub fn record_durations(&mut self, now: u64, total: u64, slow: u64) {
        let weight = 0.5_f64.powf(now.saturating_sub(self.summed_at) as f64 / HALF_LIFE);
        self.total = self.total * weight + total as f64;
        self.slow = self.slow * weight + slow as f64;
        self.summed_at = now;
    }

    /// Returns whether slow writes are more than outliers.
    #[must_use]
    pub fn is_often_slow(&self) -> bool {
        self.slow > self.total * FREQUENT_SHARE
    }
}
