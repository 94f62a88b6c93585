//! The expectation of one log's writes at this node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use control::write_path::{Expectation, LatencyBaseline, UsualRoundTrips};
use parking_lot::Mutex;
use paxos::{ClusterId, Time};
use quorum::{Configuration, NodeId};
use settings::Settings;
use settings::keyspace::DEFAULT;

use super::marks::{as_micros, micros};
use crate::requests::RequestHandle;

/// What a log's timers, its driver and the explanations share. Durations are in microseconds.
pub(super) struct LogState {
    pub(super) id: ClusterId,
    pub(super) me: NodeId,
    pub(super) keyspace: String,
    pub(super) requests: RequestHandle,
    /// `log.slow_request`.
    threshold: Duration,
    /// The durations above which a write is slow, and from which it is logged as a warning.
    slow_above: AtomicU64,
    warn_from: AtomicU64,
    /// The summed durations of the writes since the last refresh, and those of the slow ones.
    total: AtomicU64,
    slow: AtomicU64,
    pub(super) baseline: Mutex<LatencyBaseline>,
    /// The driver's configuration. Verifying a custom quorum system again could take a second.
    pub(super) configuration: Mutex<Option<Configuration>>,
}

impl LogState {
    pub(super) fn new(settings: &Settings, requests: RequestHandle) -> LogState {
        let log = LogState {
            id: settings.cluster_id(),
            me: settings.node,
            keyspace: settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            requests,
            threshold: settings.log.slow_request,
            slow_above: u64::MAX.into(),
            warn_from: u64::MAX.into(),
            total: 0.into(),
            slow: 0.into(),
            baseline: Mutex::default(),
            configuration: Mutex::default(),
        };
        log.set_warning_limit(0);
        log
    }

    fn set_warning_limit(&self, read_lease_wait: u64) {
        if self.is_logged() {
            let limit = as_micros(self.threshold).saturating_add(read_lease_wait);
            self.warn_from.store(limit, Ordering::Relaxed);
        }
    }

    pub(super) fn is_logged(&self) -> bool {
        !self.threshold.is_zero()
    }

    #[inline]
    pub(super) fn deserves_warning(&self, took: u64) -> bool {
        took >= self.warn_from.load(Ordering::Relaxed)
    }

    /// Returns for how long local reads may delay a write on purpose.
    pub(super) fn read_lease_wait(&self) -> u64 {
        self.requests.status().reads.write_within_ms.saturating_mul(1000)
    }

    /// Counts a write, and returns whether it needs an explanation.
    #[inline]
    pub(super) fn count(&self, took: u64) -> bool {
        self.total.fetch_add(took, Ordering::Relaxed);
        let is_slow = took > self.slow_above.load(Ordering::Relaxed);
        if is_slow {
            self.slow.fetch_add(took, Ordering::Relaxed);
        }
        is_slow || self.deserves_warning(took)
    }

    pub(super) fn has_new_writes(&self) -> bool {
        self.total.load(Ordering::Relaxed) > 0
    }

    /// Computes the expectation under `leader`. Returns whether the needed round trips are known.
    pub(super) fn refresh(
        &self,
        now: Time,
        configuration: &Configuration,
        round_trips: &UsualRoundTrips,
        leader: NodeId,
        is_witness: bool,
    ) -> bool {
        let (mut baseline, now) = (self.baseline.lock(), micros(now));
        let [slow, total] = [&self.slow, &self.total].map(|sum| sum.swap(0, Ordering::Relaxed));
        baseline.record_durations(now, total, slow);
        baseline.record_term(now, leader);
        let read_lease_wait = self.read_lease_wait();
        self.set_warning_limit(read_lease_wait);

        let Some(expectation) = Expectation::of(configuration, round_trips, self.me, leader, is_witness) else {
            self.slow_above.store(u64::MAX, Ordering::Relaxed);
            return false;
        };
        if total > 0 {
            baseline.record_leader(now, leader, expectation.latency);
        }
        let limit = baseline.slow_limit(now, leader, expectation.latency, read_lease_wait);
        self.slow_above.store(limit, Ordering::Relaxed);
        true
    }
}
