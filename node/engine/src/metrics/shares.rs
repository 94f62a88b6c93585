//! Requests that wait at the edge, for their keyspace's turn or its limit.

use std::time::Duration;

use prometheus::{Counter, CounterVec, IntCounter, Opts, Registry};

use super::registered;

/// Why a request waits.
#[derive(Copy, Clone, Debug)]
pub(crate) enum Hold {
    /// Its keyspace is busy beside a quiet one.
    Turn,
    /// Its keyspace has a limit of writes.
    Limit,
}

/// Counts the waits of one keyspace.
pub(crate) struct ShareMetrics {
    turn: Counter,
    limit: Counter,
    refused: IntCounter,
}

impl ShareMetrics {
    pub(crate) fn new(registry: &Registry) -> ShareMetrics {
        let held = Opts::new(
            "synod_requests_held_seconds_total",
            "Time for which requests have waited before they began: for a turn beside quieter keyspaces, or for the limit of writes.",
        );
        let held = registered(registry, CounterVec::new(held, &["reason"]));
        let refused = IntCounter::new(
            "synod_writes_over_limit_total",
            "Writes that were refused because their keyspace was far above its limit.",
        );
        ShareMetrics {
            turn: held.with_label_values(&["turn"]),
            limit: held.with_label_values(&["limit"]),
            refused: registered(registry, refused),
        }
    }

    pub(crate) fn held(&self, why: Hold, wait: Duration) {
        let counter = match why {
            Hold::Turn => &self.turn,
            Hold::Limit => &self.limit,
        };
        counter.inc_by(wait.as_secs_f64());
    }

    pub(crate) fn refused(&self) {
        self.refused.inc();
    }
}
