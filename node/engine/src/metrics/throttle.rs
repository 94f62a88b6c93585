//! Metrics for requests that are delayed by throttling or by a write rate limit.

use std::time::Duration;

use prometheus::{Counter, CounterVec, IntCounter, Opts, Registry};

use super::registered;

/// The reason why a request is delayed.
#[derive(Copy, Clone, Debug)]
pub(crate) enum DelayReason {
    /// The keyspace is busy, and is throttled in favour of a quiet one.
    Throttled,
    /// The keyspace has reached its write rate limit.
    RateLimited,
}

/// Counts the delays of one keyspace.
pub(crate) struct ThrottleMetrics {
    turn: Counter,
    limit: Counter,
    refused: IntCounter,
}

impl ThrottleMetrics {
    pub(crate) fn new(registry: &Registry) -> ThrottleMetrics {
        let held = Opts::new(
            "synod_requests_held_seconds_total",
            "Time that requests were delayed, by reason: throttling in favour of quieter keyspaces (turn), or the write rate limit (limit).",
        );
        let held = registered(registry, CounterVec::new(held, &["reason"]));
        let refused = IntCounter::new(
            "synod_writes_over_limit_total",
            "Writes rejected because their keyspace was far above its write rate limit.",
        );
        ThrottleMetrics {
            turn: held.with_label_values(&["turn"]),
            limit: held.with_label_values(&["limit"]),
            refused: registered(registry, refused),
        }
    }

    pub(crate) fn held(&self, why: DelayReason, wait: Duration) {
        let counter = match why {
            DelayReason::Throttled => &self.turn,
            DelayReason::RateLimited => &self.limit,
        };
        counter.inc_by(wait.as_secs_f64());
    }

    pub(crate) fn refused(&self) {
        self.refused.inc();
    }
}
