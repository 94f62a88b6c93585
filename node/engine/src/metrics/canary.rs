//! Metrics for the canary, a periodic no-op write.

use std::time::Instant;

use prometheus::{Histogram, IntCounter, Registry};
use storage::machine::reply::CommandResult;

use super::{GEO_BUCKETS, counters, registered};
use crate::requests::RequestError;

/// Counts and times the canary.
#[derive(Clone)]
pub struct CanaryMetrics {
    ok: IntCounter,
    failed: IntCounter,
    duration: Histogram,
}

impl CanaryMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> CanaryMetrics {
        let probes = counters(
            registry,
            "synod_probe_requests_total",
            "Canary writes by result: no-op writes with which the node checks that writes succeed.",
            &["result"],
        );
        let options = prometheus::HistogramOpts::new(
            "synod_probe_duration_seconds",
            "Latency of successful canary writes, until applied on this node.",
        );
        let duration = Histogram::with_opts(options.buckets(GEO_BUCKETS.to_vec()));
        CanaryMetrics {
            ok: probes.with_label_values(&["ok"]),
            failed: probes.with_label_values(&["fail"]),
            duration: registered(registry, duration),
        }
    }

    /// Counts and times one canary write, and passes its error on. A write that is cancelled is not counted.
    pub async fn probe(
        &self,
        write: impl Future<Output = Result<CommandResult, RequestError>>,
    ) -> Result<(), RequestError> {
        let begin = Instant::now();
        let written = write.await;
        match &written {
            Ok(_) => {
                self.ok.inc();
                self.duration.observe(begin.elapsed().as_secs_f64());
            }
            Err(_) => self.failed.inc(),
        }
        written.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use paxos::RejectionReason;
    use storage::machine::reply::Reply;
    use storage::machine::{PutReply, Revision};

    use super::*;

    #[tokio::test]
    async fn what_fails_is_counted_and_not_timed() {
        let registry = Registry::new();
        let metrics = CanaryMetrics::new(&registry);
        let done = CommandResult {
            revision: Revision(1),
            result: Ok(Reply::Put(PutReply::default())),
        };
        metrics.probe(async { Ok(done) }).await.expect("it is done");
        let refused = RequestError::Refused(RejectionReason::NoQuorum);
        assert_eq!(metrics.probe(async { Err(refused) }).await, Err(refused));
        drop(metrics.probe(std::future::pending()));
        assert_eq!((metrics.ok.get(), metrics.failed.get()), (1, 1));
        assert_eq!(metrics.duration.get_sample_count(), 1);
    }
}
