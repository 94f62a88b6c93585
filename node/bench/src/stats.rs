//! The measurements of one thread, which are merged at the end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::connection::CallError;
use super::report::Latencies;
use super::workload::RequestKind;

#[derive(Default)]
pub(super) struct RunStats {
    measured_from: Option<Instant>,
    /// The time of the last response.
    last: Option<Instant>,
    pub(super) latencies: Latencies,
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) rejections: u64,
}

impl RunStats {
    /// Creates empty statistics for a measurement that starts at `measured_from`.
    pub(super) fn starting_at(measured_from: Instant) -> RunStats {
        RunStats {
            measured_from: Some(measured_from),
            ..RunStats::default()
        }
    }

    /// Records the result of a request that started at `begin`.
    pub(super) fn record_result(&mut self, kind: RequestKind, begin: Instant, result: &Result<Bytes, CallError>) {
        match result {
            Ok(_) => self.record(kind, begin.elapsed()),
            Err(error) => {
                self.rejections += u64::from(error.is_rejection());
                self.record_error(&error.label());
            }
        }
    }

    /// Records the latency of a successful request.
    pub(super) fn record(&mut self, kind: RequestKind, latency: Duration) {
        self.last = Some(Instant::now());
        self.latencies.of(kind).record(latency);
    }

    pub(super) fn record_error(&mut self, label: &str) {
        self.record_errors(label, 1);
    }

    pub(super) fn record_errors(&mut self, label: &str, times: u64) {
        self.last = Some(Instant::now());
        *self.errors.entry(label.to_owned()).or_default() += times;
    }

    pub(super) fn merge(&mut self, other: RunStats) {
        self.measured_from = match (self.measured_from, other.measured_from) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        self.last = self.last.max(other.last);
        self.latencies.merge(&other.latencies);
        for (label, count) in other.errors {
            *self.errors.entry(label).or_default() += count;
        }
        self.rejections += other.rejections;
    }

    /// Returns the time from the start of the measurement to the last response.
    pub(super) fn elapsed(&self) -> Duration {
        match (self.last, self.measured_from) {
            (Some(last), Some(starting_at)) => last.saturating_duration_since(starting_at),
            _ => Duration::ZERO,
        }
    }
}
