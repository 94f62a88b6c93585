//! A summary of the last minute's requests for `/v1/status`, so that these figures are available without Prometheus.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use status::{LatencyQuantiles, RequestSummary};

use super::GEO_BUCKETS;
use super::api::{ApiMetrics, RequestTotals};
use crate::requests::RequestHandle;

/// The period that the summary covers.
const WINDOW: Duration = Duration::from_secs(60);
/// How often the counters are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// No log makes this many revisions between two samples, so such a step is the bump of a recovery or a rollback.
const MIN_REVISION_BUMP: i64 = 10_000_000;

/// Samples of the request counters over the last minute, one per second.
pub struct RecentStats {
    metrics: ApiMetrics,
    requests: RequestHandle,
    samples: Mutex<VecDeque<(Instant, RequestTotals)>>,
}

impl RecentStats {
    /// Creates the statistics with the current counter values as the first sample.
    #[must_use]
    pub fn new(metrics: ApiMetrics, requests: RequestHandle) -> RecentStats {
        let recent = RecentStats {
            metrics,
            requests,
            samples: Mutex::default(),
        };
        let first = (Instant::now(), recent.totals());
        recent.samples.lock().push_back(first);
        recent
    }

    fn totals(&self) -> RequestTotals {
        let status = self.requests.status();
        RequestTotals {
            revision: if status.restoring { 0 } else { status.revision },
            ..self.metrics.totals()
        }
    }

    /// Takes a sample every second, for as long as the future is polled.
    pub async fn run_sampler(&self) {
        let mut ticks = base::timer::coalesced_interval(SAMPLE_INTERVAL);
        loop {
            ticks.tick().await;
            let now = Instant::now();
            let totals = self.totals();
            let mut samples = self.samples.lock();
            samples.push_back((now, totals));
            // Keep one sample from before the window as the baseline.
            while samples.len() > 2 && now - samples[1].0 >= WINDOW {
                samples.pop_front();
            }
        }
    }

    /// Returns the summary of the last minute, or of the time since the start if that is shorter.
    #[must_use]
    pub fn summary(&self) -> RequestSummary {
        let totals = self.totals();
        let samples = self.samples.lock();
        let Some((since, before)) = samples.front() else {
            return RequestSummary::default();
        };
        RequestSummary {
            writes_per_second: write_rate(&samples, totals.revision, Instant::now()),
            ..summarize(before, &totals, since.elapsed())
        }
    }
}

/// Returns the write rate in revisions per second. The baseline is the first sample in which the store has data.
/// Earlier samples would inflate the rate: a starting node knows no revision until it has read its disk, and an empty
/// store may jump to the revision of a backup.
fn write_rate(samples: &VecDeque<(Instant, RequestTotals)>, revision: i64, now: Instant) -> f64 {
    let mut known = samples.iter().filter(|(_, totals)| totals.revision > 1);
    let Some((since, first)) = known.next() else {
        return 0.0;
    };
    let (mut previous, mut writes) = (first.revision, 0);
    for next in known.map(|(_, totals)| totals.revision).chain([revision]) {
        let step = next - std::mem::replace(&mut previous, next);
        if (0..MIN_REVISION_BUMP).contains(&step) {
            writes += step;
        }
    }
    writes as f64 / (now - *since).max(SAMPLE_INTERVAL).as_secs_f64()
}

fn summarize(before: &RequestTotals, after: &RequestTotals, span: Duration) -> RequestSummary {
    let (ok, failed) = (after.ok - before.ok, after.failed - before.failed);
    let (proposals, rejected) = (after.proposals - before.proposals, after.rejected - before.rejected);
    let share = |part: u64, all: u64| if all == 0 { 0.0 } else { part as f64 / all as f64 };
    let counts: Vec<u64> = after
        .consensus
        .iter()
        .zip(&before.consensus)
        .map(|(after, before)| after - before)
        .collect();
    RequestSummary {
        throughput_rps: ok as f64 / span.as_secs_f64().max(1e-3),
        consensus_latency_ms: quantile(&counts, 0.5)
            .zip(quantile(&counts, 0.99))
            .map(|(p50, p99)| LatencyQuantiles { p50, p99 }),
        proposal_rejection_rate: share(rejected, proposals),
        availability_pct: if ok + failed == 0 {
            100.0
        } else {
            100.0 * share(ok, ok + failed)
        },
        writes_per_second: 0.0,
    }
}

/// The quantile in milliseconds by linear interpolation within its bucket, as Prometheus does; `None` without samples.
fn quantile(cumulative: &[u64], quantile: f64) -> Option<f64> {
    let all = cumulative.last().copied().filter(|all| *all > 0)?;
    let rank = quantile * all as f64;
    let bucket = cumulative.iter().position(|count| *count as f64 >= rank)?;
    let upper = GEO_BUCKETS.get(bucket).or(GEO_BUCKETS.last())?;
    let (lower, below) = match bucket.checked_sub(1) {
        Some(previous) => (GEO_BUCKETS[previous], cumulative[previous]),
        None => (0.0, 0),
    };
    let inside = (cumulative[bucket] - below) as f64;
    Some(1000.0 * (lower + (upper - lower) * (rank - below as f64) / inside.max(1.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_is_the_difference_of_two_moments() {
        let mut after = vec![0; GEO_BUCKETS.len() + 1];
        // A hundred samples between 10 and 12.5 ms.
        for count in &mut after[7..] {
            *count = 100;
        }
        let before = RequestTotals {
            ok: 10,
            failed: 0,
            proposals: 10,
            rejected: 0,
            consensus: vec![0; after.len()],
            revision: 0,
        };
        let after = RequestTotals {
            ok: 100,
            failed: 10,
            proposals: 110,
            rejected: 25,
            consensus: after,
            revision: 0,
        };
        let summary = summarize(&before, &after, Duration::from_secs(9));
        assert!((summary.throughput_rps - 10.0).abs() < 1e-9);
        assert!((summary.availability_pct - 90.0).abs() < 1e-9);
        assert!((summary.proposal_rejection_rate - 0.25).abs() < 1e-9);
        let latency = summary.consensus_latency_ms.expect("there are samples");
        assert!((latency.p50 - 11.25).abs() < 1e-9, "{latency:?}");
        assert_eq!(summarize(&after, &after, WINDOW).consensus_latency_ms, None);
    }

    #[test]
    fn revisions_count_from_the_first_one_that_is_known() {
        let begin = Instant::now();
        let sample = |second, revision| {
            let totals = RequestTotals {
                revision,
                ..RequestTotals::default()
            };
            (begin + Duration::from_secs(second), totals)
        };
        let samples = VecDeque::from([sample(0, 0), sample(10, 1_000_000), sample(20, 1_000_050)]);
        let rate = write_rate(&samples, 1_000_060, begin + Duration::from_secs(30));
        assert!((rate - 3.0).abs() < 1e-9, "{rate}");
        let bumped = VecDeque::from([sample(0, 100), sample(10, 150), sample(20, 1_000_000_150)]);
        let rate = write_rate(&bumped, 1_000_000_160, begin + Duration::from_secs(30));
        assert!((rate - 2.0).abs() < 1e-9, "{rate}");
        let nothing = VecDeque::from([sample(0, 0)]);
        assert!(write_rate(&nothing, 5, begin).abs() < 1e-9);
    }
}
