//! The measurements of one thread, which are merged at the end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::connection::CallError;
use super::report::Latencies;
use super::workload::Kind;

#[derive(Default)]
pub(super) struct Tally {
    measured_from: Option<Instant>,
    /// The time of the last response.
    last: Option<Instant>,
    pub(super) latencies: Latencies,
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) rejections: u64,
}

impl Tally {
    /// Creates empty statistics for a measurement that starts at `measured_from`.
    pub(super) fn from(measured_from: Instant) -> Tally {
        Tally {
            measured_from: Some(measured_from),
            ..Tally::default()
        }
    }

    /// Records the result of a request that started at `begin`.
    pub(super) fn note(&mut self, kind: Kind, begin: Instant, result: &Result<Bytes, CallError>) {
        match result {
            Ok(_) => self.record(kind, begin.elapsed()),
            Err(error) => {
                self.rejections += u64::from(error.is_rejection());
                self.fail(&error.label());
            }
        }
    }

    /// Records the latency of a successful request.
    pub(super) fn record(&mut self, kind: Kind, latency: Duration) {
        self.last = Some(Instant::now());
        self.latencies.of(kind).record(latency);
    }

    pub(super) fn fail(&mut self, label: &str) {
        self.fail_often(label, 1);
    }

    pub(super) fn fail_often(&mut self, label: &str, times: u64) {
        self.last = Some(Instant::now());
        *self.errors.entry(label.to_owned()).or_default() += times;
    }

    pub(super) fn merge(&mut self, other: Tally) {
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
            (Some(last), Some(from)) => last.saturating_duration_since(from),
            _ => Duration::ZERO,
        }
    }
}
