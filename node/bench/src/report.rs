//! The result, as text or as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::workload::RequestKind;

/// Latencies of the successful requests of one kind.
pub(super) struct LatencyHistogram(Histogram<u64>);

impl Default for LatencyHistogram {
    fn default() -> LatencyHistogram {
        // The range is one microsecond to ten minutes, with three significant digits.
        LatencyHistogram(
            Histogram::new_with_bounds(1_000, 600_000_000_000, 3).expect("the bounds are constants that fit"),
        )
    }
}

impl LatencyHistogram {
    pub(super) fn record(&mut self, latency: Duration) {
        self.0
            .saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub(super) fn merge(&mut self, other: &LatencyHistogram) {
        self.0.add(&other.0).expect("all samples have the same bounds");
    }

    /// Returns the number of requests.
    pub(super) fn count(&self) -> u64 {
        self.0.len()
    }

    fn quantile_ms(&self, quantile: f64) -> f64 {
        milliseconds(self.0.value_at_quantile(quantile))
    }

    fn to_json(&self) -> Value {
        json!({
            "requests": self.count(),
            "mean": rounded(self.0.mean() / 1e6),
            "p50": self.quantile_ms(0.5),
            "p90": self.quantile_ms(0.9),
            "p99": self.quantile_ms(0.99),
            "p99_9": self.quantile_ms(0.999),
            "max": milliseconds(self.0.max()),
        })
    }

    fn line(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "\n{name}: {} answers; ms: p50 {:.3}, p90 {:.3}, p99 {:.3}, p99.9 {:.3}, max {:.3}",
            self.count(),
            self.quantile_ms(0.5),
            self.quantile_ms(0.9),
            self.quantile_ms(0.99),
            self.quantile_ms(0.999),
            milliseconds(self.0.max())
        )
    }
}

/// The latencies of each kind of request.
#[derive(Default)]
pub(super) struct Latencies {
    reads: LatencyHistogram,
    writes: LatencyHistogram,
    keep_alives: LatencyHistogram,
    events: LatencyHistogram,
}

impl Latencies {
    pub(super) fn of(&mut self, kind: RequestKind) -> &mut LatencyHistogram {
        match kind {
            RequestKind::Read => &mut self.reads,
            RequestKind::Write => &mut self.writes,
            RequestKind::KeepAlive => &mut self.keep_alives,
            RequestKind::Event => &mut self.events,
        }
    }

    fn all(&self) -> [(&'static str, &LatencyHistogram); 4] {
        [
            ("reads", &self.reads),
            ("writes", &self.writes),
            ("keep-alives", &self.keep_alives),
            ("events", &self.events),
        ]
    }

    pub(super) fn merge(&mut self, other: &Latencies) {
        self.reads.merge(&other.reads);
        self.writes.merge(&other.writes);
        self.keep_alives.merge(&other.keep_alives);
        self.events.merge(&other.events);
    }

    /// Returns reads and writes, and the other kinds only if they occurred.
    fn to_json(&self) -> Value {
        let kinds = self.all().into_iter().enumerate();
        let kinds = kinds.filter(|(place, (_, sample))| *place < 2 || sample.count() > 0);
        kinds
            .map(|(_, (name, sample))| (name.replace('-', "_"), sample.to_json()))
            .collect()
    }
}

fn milliseconds(nanoseconds: u64) -> f64 {
    rounded(nanoseconds as f64 / 1e6)
}

fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// The result of one run.
pub struct BenchReport {
    pub(super) operation: &'static str,
    pub(super) keys_per_request: u64,
    pub(super) endpoints: Vec<String>,
    pub(super) clients: usize,
    pub(super) connections: usize,
    pub(super) key_size: usize,
    pub(super) value_size: usize,
    /// The time from the end of the warm-up to the last response.
    pub(super) elapsed: Duration,
    pub(super) latencies: Latencies,
    pub(super) errors: BTreeMap<String, u64>,
    /// The number of requests that the server rejected.
    pub(super) rejections: u64,
    /// CPU time of the generator itself over the whole run.
    pub(super) generator_cpu: Duration,
}

impl BenchReport {
    /// Returns the number of successful requests.
    #[must_use]
    pub fn succeeded(&self) -> u64 {
        let Latencies {
            reads,
            writes,
            keep_alives,
            ..
        } = &self.latencies;
        reads.count() + writes.count() + keep_alives.count()
    }

    fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    fn throughput(&self) -> f64 {
        let seconds = self.elapsed.as_secs_f64();
        if seconds > 0.0 {
            self.succeeded() as f64 / seconds
        } else {
            0.0
        }
    }

    fn share(&self, part: u64) -> f64 {
        let all = self.succeeded() + self.failed();
        if all == 0 { 0.0 } else { part as f64 / all as f64 }
    }

    /// Returns the report as JSON. `consensus_latency_ms` is the write latency that clients see, including the network
    /// and the API.
    #[must_use]
    pub fn to_json(&self) -> String {
        let writes = &self.latencies.writes;
        let consensus = json!({ "p50": writes.quantile_ms(0.5), "p99": writes.quantile_ms(0.99) });
        let report = json!({
            "operation": self.operation,
            "endpoints": self.endpoints,
            "clients": self.clients,
            "connections": self.connections,
            "key_size": self.key_size,
            "value_size": self.value_size,
            "seconds": rounded(self.elapsed.as_secs_f64()),
            "throughput_rps": rounded(self.throughput()),
            "keys_per_second": rounded(self.throughput() * self.keys_per_request as f64),
            "latency_ms": self.latencies.to_json(),
            "consensus_latency_ms": if writes.count() > 0 { consensus } else { Value::Null },
            "availability_pct": rounded(100.0 * self.share(self.succeeded())),
            "proposal_rejection_rate": rounded(self.share(self.rejections)),
            "errors": self.errors,
            "generator_cpu_seconds": self.generator_cpu.as_secs_f64(),
        });
        format!("{report:#}")
    }
}

impl fmt::Display for BenchReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints = self.endpoints.join(", ");
        write!(
            f,
            "{}: {} clients on {} connections to {endpoints}",
            self.operation, self.clients, self.connections
        )?;
        write!(f, ", {}-byte keys, {}-byte values", self.key_size, self.value_size)?;
        write!(
            f,
            "\n{:.0} requests/s over {:.2} s",
            self.throughput(),
            self.elapsed.as_secs_f64()
        )?;
        if self.keys_per_request > 1 {
            write!(f, " ({:.0} keys/s)", self.throughput() * self.keys_per_request as f64)?;
        }
        write!(f, ", generator used {:.2} s of CPU", self.generator_cpu.as_secs_f64())?;
        for (name, sample) in self.latencies.all() {
            if sample.count() > 0 {
                sample.line(name, f)?;
            }
        }
        for (label, count) in &self.errors {
            write!(f, "\n{count} failed with {label}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_and_shares_are_those_of_the_samples() {
        let mut latencies = Latencies::default();
        for milliseconds in 1..=100 {
            latencies
                .of(RequestKind::Write)
                .record(Duration::from_millis(milliseconds));
        }
        let report = BenchReport {
            operation: "put",
            keys_per_request: 1,
            endpoints: vec!["a:1".to_owned()],
            clients: 1,
            connections: 1,
            key_size: 16,
            value_size: 256,
            elapsed: Duration::from_secs(10),
            latencies,
            errors: BTreeMap::from([("Unavailable: etcdserver: no leader".to_owned(), 100)]),
            rejections: 50,
            generator_cpu: Duration::from_millis(120),
        };
        let parsed: Value = serde_json::from_str(&report.to_json()).expect("it is JSON");
        assert_eq!(parsed["throughput_rps"], 10.0);
        assert_eq!(parsed["availability_pct"], 50.0);
        assert_eq!(parsed["proposal_rejection_rate"], 0.25);
        let p99 = parsed["latency_ms"]["writes"]["p99"].as_f64().expect("a number");
        assert!((98.9..=99.2).contains(&p99), "{p99}");
        assert!(report.to_string().contains("100 failed with Unavailable"));
    }
}
