//! Sums the excess time of a write by cause, and selects the cause to name. Times are in microseconds.

use std::collections::BTreeMap;
use std::time::Duration;

use quorum::NodeId;

use super::cause::Cause;
use super::evidence::Evidence;

/// The rate at which a healthy link, disk or applier handles batches at least.
const BYTES_PER_MICROSECOND: u64 = 20;
/// A batch of this size needs several round trips on a link that has been idle.
const LARGE_BATCH_BYTES: u64 = 64 << 10;

/// The number of tasks that run in turn for one step of a write at one node.
const TASKS_PER_STEP: u64 = 3;

/// Returns the time that the size of a batch may add to its commit on healthy links and disks.
#[must_use]
pub fn transfer_time(bytes: u64, round_trip: Duration) -> Duration {
    // In slow start, the congestion window doubles with each round trip.
    let round_trips = (bytes / LARGE_BATCH_BYTES).checked_ilog2().map_or(0, |log| log + 2);
    round_trip * round_trips + Duration::from_micros(bytes / BYTES_PER_MICROSECOND)
}

/// Excess time by cause.
#[derive(Clone, Debug, Default)]
pub(super) struct Attribution(BTreeMap<Cause, u64>);

impl Attribution {
    pub(super) fn add(&mut self, cause: Cause, time: u64) {
        if time > 0 {
            let sum = self.0.entry(cause).or_default();
            *sum = sum.saturating_add(time);
        }
    }

    pub(super) fn merge(&mut self, other: &Attribution) {
        self.add_scaled(other, other.total());
    }

    /// Adds `time`, divided among the causes as in `other`.
    pub(super) fn add_scaled(&mut self, other: &Attribution, time: u64) {
        let total = other.total();
        if total == 0 {
            self.add(Cause::Unknown, time);
        }
        for (cause, part) in &other.0 {
            self.add(cause.clone(), scale(*part, time, total));
        }
    }

    /// Removes up to `time` that has no known cause.
    pub(super) fn excuse(&mut self, time: u64) {
        let unknown = self.0.remove(&Cause::Unknown).unwrap_or(0);
        self.add(Cause::Unknown, unknown.saturating_sub(time));
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().copied().fold(0, u64::saturating_add)
    }

    /// Returns the largest cause of the largest kind, if that has a third of the time. Causes are summed by kind first,
    /// because one fault can affect all links of a node.
    pub(super) fn select(&self) -> (Cause, u64) {
        let of_kind = |kind: &'static str| self.0.iter().filter(move |(cause, _)| cause.kind() == kind);
        let sum = |kind| of_kind(kind).map(|(_, time)| *time).fold(0, u64::saturating_add);
        let total = self.total();
        let largest = self.0.keys().map(Cause::kind).max_by_key(|&kind| sum(kind));
        let main = largest.filter(|&kind| sum(kind) >= total.div_ceil(3));
        match main.and_then(|kind| of_kind(kind).max_by_key(|(_, time)| **time)) {
            Some((cause, time)) => (cause.clone(), *time),
            None => (Cause::Unknown, total),
        }
    }
}

/// Returns `value · over / under`, for a `value` of at most `under`.
pub(super) fn scale(value: u64, over: u64, under: u64) -> u64 {
    let scaled = u128::from(value) * u128::from(over) / u128::from(under.max(1));
    u64::try_from(scaled).unwrap_or(over)
}

/// The effect of the amount of data on a write.
pub(super) struct Load {
    /// The time that a healthy link, disk or applier may need for this batch and those just before it.
    pub(super) time: u64,
    pub(super) is_large_batch: bool,
    pub(super) cause: Cause,
}

impl Evidence<'_> {
    /// Returns the load that `node` had when it saw the proposal.
    pub(super) fn load(&self, node: NodeId) -> Load {
        let proposal = self.record(node).and_then(|record| record.proposal);
        let (bytes, recent_bytes) = proposal.map_or((0, 0), |proposal| (proposal.bytes, proposal.recent_bytes));
        let cause = if self.request.bytes >= LARGE_BATCH_BYTES {
            Cause::LargeValue
        } else {
            Cause::Queueing { node: self.name(node) }
        };
        Load {
            time: recent_bytes / BYTES_PER_MICROSECOND,
            is_large_batch: bytes >= LARGE_BATCH_BYTES,
            cause,
        }
    }

    /// Returns the time that a step at `node` may lose because the node's CPUs are busy.
    pub(super) fn cpu_wait(&self, node: NodeId) -> u64 {
        let delay = self.reports.get(&node).map_or(0, |report| report.node.task_delay);
        delay.saturating_mul(TASKS_PER_STEP)
    }

    /// Attributes the `duration` before `end` at `node` to its pauses, then to its load, and the rest to `cause`.
    pub(super) fn attribute_local(&self, node: NodeId, end: u64, duration: u64, cause: Cause) -> Attribution {
        let (load, name) = (self.load(node), self.name(node));
        let claims = [
            (Cause::Paused { node: name.clone() }, self.paused(node, end, duration)),
            (load.cause, load.time),
            (Cause::Queueing { node: name }, self.cpu_wait(node)),
            (cause, duration),
        ];

        let mut attribution = Attribution::default();
        for (cause, claim) in claims {
            attribution.add(cause, claim.min(duration - attribution.total()));
        }
        attribution
    }
}
