//! Metrics for client requests and their proposals.

mod reads;
mod streams;

use std::sync::Arc;
use std::time::Instant;

use paxos::{RejectionReason, UnknownOutcome};
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};

use super::{counters, gauge, geo_histograms};
use crate::requests::RequestError;
use reads::ReadMetrics;
pub use streams::StreamGuard;
use streams::StreamMetrics;

/// The kind of a client request.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ClientOperation {
    /// A read.
    Range,
    /// A write of one key.
    Put,
    /// A deletion of a key range.
    Delete,
    /// A transaction.
    Txn,
    /// A compaction.
    Compact,
}

impl ClientOperation {
    const ALL: [(ClientOperation, &'static str); 5] = [
        (ClientOperation::Range, "range"),
        (ClientOperation::Put, "put"),
        (ClientOperation::Delete, "delete"),
        (ClientOperation::Txn, "txn"),
        (ClientOperation::Compact, "compact"),
    ];
}

/// The consistency of a request.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Linearizable: the read sees every write that was acknowledged before it.
    Linearizable,
    /// Serializable: the read is served from this node's own state.
    Stale,
}

impl Consistency {
    const ALL: [(Consistency, &'static str); 2] = [
        (Consistency::Linearizable, "linearizable"),
        (Consistency::Stale, "stale"),
    ];

    /// Returns the consistency of a read with this `serializable` flag.
    #[must_use]
    pub fn of(serializable: bool) -> Consistency {
        if serializable {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        }
    }
}

/// The result of a request. The last three variants count as service failures.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ResultCode {
    /// The request succeeded.
    Ok,
    /// The request is invalid and can never succeed.
    Invalid,
    /// There is no leader or no quorum, the node is stopping, or the alarm CORRUPT is raised.
    Unavailable,
    /// The request timed out.
    Timeout,
    /// A queue was full.
    Overloaded,
}

/// The prefix of etcd's timeout errors. etcd's API reports them as `UNAVAILABLE`, so only this fixed text identifies them.
const ETCD_TIMEOUT: &str = "etcdserver: request timed out";

impl ResultCode {
    const ALL: [(ResultCode, &'static str); 5] = [
        (ResultCode::Ok, "ok"),
        (ResultCode::Invalid, "invalid"),
        (ResultCode::Unavailable, "unavailable"),
        (ResultCode::Timeout, "timeout"),
        (ResultCode::Overloaded, "overloaded"),
    ];

    fn of(status: &tonic::Status) -> ResultCode {
        match status.code() {
            tonic::Code::Unavailable if status.message().starts_with(ETCD_TIMEOUT) => ResultCode::Timeout,
            tonic::Code::DeadlineExceeded => ResultCode::Timeout,
            tonic::Code::Unavailable | tonic::Code::Internal | tonic::Code::DataLoss => ResultCode::Unavailable,
            tonic::Code::ResourceExhausted => ResultCode::Overloaded,
            _ => ResultCode::Invalid,
        }
    }
}

/// Reasons for refused proposals. `stale_ballot`, `epoch_mismatch` and `draining` are reserved.
const REJECTION_REASONS: [&str; 9] = [
    "no_leader",
    "not_leader",
    "no_quorum",
    "overloaded",
    "too_large",
    "no_space",
    "stale_ballot",
    "epoch_mismatch",
    "draining",
];

fn rejection(refusal: RejectionReason) -> &'static str {
    match refusal {
        RejectionReason::NoLeader => "no_leader",
        RejectionReason::NotLeader => "not_leader",
        RejectionReason::NoQuorum => "no_quorum",
        RejectionReason::Overloaded => "overloaded",
        RejectionReason::TooLarge => "too_large",
        RejectionReason::NoSpace => "no_space",
        RejectionReason::Change(_) => "epoch_mismatch",
    }
}

/// The metrics of the client API. Cheap to clone.
#[derive(Clone)]
pub struct ApiMetrics {
    inner: Arc<ApiMetricsInner>,
}

struct ApiMetricsInner {
    /// Indexed by operation, then by result code.
    requests: [[IntCounter; 5]; 5],
    /// Indexed by operation, then by consistency.
    durations: [[Histogram; 2]; 5],
    inflight: IntGauge,
    /// Indexed by operation, then by path: 0 if this node was the leader, 1 if it forwarded the proposal.
    consensus: [[Histogram; 2]; 5],
    committed: IntCounter,
    rejected: IntCounter,
    timed_out: IntCounter,
    abandoned: IntCounter,
    rejections: IntCounterVec,
    logins: [IntCounter; 2],
    reads: ReadMetrics,
    streams: StreamMetrics,
}

impl ApiMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> ApiMetrics {
        let requests = counters(
            registry,
            "synod_client_requests_total",
            "Client requests by operation and result.",
            &["op", "code"],
        );
        let durations = geo_histograms(
            registry,
            "synod_client_request_duration_seconds",
            "Latency of client requests, measured at the server.",
            &["op", "consistency"],
        );
        let inflight = gauge(registry, "synod_client_inflight_requests", "Client requests in flight.");
        let consensus = geo_histograms(
            registry,
            "synod_consensus_duration_seconds",
            "Time from proposing a write until it is applied on the node that received it.",
            &["path", "op"],
        );
        let proposals = counters(
            registry,
            "synod_proposals_total",
            "Proposals of this node's clients by outcome; abandoned means that the client disconnected first.",
            &["outcome"],
        );
        let rejections = counters(
            registry,
            "synod_proposal_rejections_total",
            "Proposals that were rejected without being executed, by reason.",
            &["reason"],
        );
        let logins = counters(
            registry,
            "synod_logins_refused_total",
            "Rejected logins by reason: wrong name or password, or too many logins waiting.",
            &["reason"],
        );
        for reason in REJECTION_REASONS {
            rejections.with_label_values(&[reason]);
        }
        let duration = |(operation, op): (ClientOperation, &'static str)| {
            Consistency::ALL.map(|(consistency, name)| {
                // Only reads may be stale.
                let reads = matches!(operation, ClientOperation::Range | ClientOperation::Txn);
                let possible = reads || consistency == Consistency::Linearizable;
                if possible {
                    durations.with_label_values(&[op, name])
                } else {
                    unregistered()
                }
            })
        };
        let outcome = |outcome: &str| proposals.with_label_values(&[outcome]);
        let inner = ApiMetricsInner {
            requests: ClientOperation::ALL
                .map(|(_, op)| ResultCode::ALL.map(|(_, code)| requests.with_label_values(&[op, code]))),
            durations: ClientOperation::ALL.map(duration),
            inflight,
            consensus: ClientOperation::ALL.map(|(operation, op)| consensus_pair(&consensus, operation, op)),
            committed: outcome("committed"),
            rejected: outcome("rejected"),
            timed_out: outcome("timeout"),
            abandoned: outcome("abandoned"),
            rejections,
            logins: ["password", "busy"].map(|reason| logins.with_label_values(&[reason])),
            reads: ReadMetrics::new(registry),
            streams: StreamMetrics::new(registry),
        };
        ApiMetrics { inner: Arc::new(inner) }
    }

    /// The metrics of large reads.
    #[must_use]
    pub fn reads(&self) -> &ReadMetrics {
        &self.inner.reads
    }

    /// The metrics of streams.
    #[must_use]
    pub fn streams(&self) -> &StreamMetrics {
        &self.inner.streams
    }

    /// Counts a rejected login. `busy` means that too many logins were waiting; otherwise the name or password was
    /// wrong.
    pub fn login_refused(&self, busy: bool) {
        self.inner.logins[usize::from(busy)].inc();
    }

    /// Starts to measure a request.
    ///
    /// This returns a guard because a wrapper around the request's future would copy that large future several times.
    #[must_use]
    pub fn start_request(&self, operation: ClientOperation, consistency: Consistency) -> RequestGuard<'_> {
        self.inner.inflight.inc();
        RequestGuard {
            metrics: &self.inner,
            operation,
            consistency,
            begin: Instant::now(),
        }
    }

    /// Starts to measure a proposal.
    #[must_use]
    pub fn start_proposal(&self, operation: ClientOperation, forwarded: bool) -> ProposalGuard<'_> {
        ProposalGuard {
            metrics: &self.inner,
            duration: &self.inner.consensus[operation as usize][usize::from(forwarded)],
            outcome: &self.inner.abandoned,
            begin: Instant::now(),
        }
    }

    /// Returns the current counter values, from which the summary of the last minute is computed.
    pub(super) fn totals(&self) -> RequestTotals {
        let inner = &*self.inner;
        let sum = |code: ResultCode| {
            inner
                .requests
                .iter()
                .map(|codes| codes[code as usize].get())
                .sum::<u64>()
        };
        let failed = sum(ResultCode::Unavailable) + sum(ResultCode::Timeout) + sum(ResultCode::Overloaded);
        let proposals = inner.committed.get() + inner.rejected.get() + inner.timed_out.get() + inner.abandoned.get();
        RequestTotals {
            ok: sum(ResultCode::Ok),
            failed,
            proposals,
            rejected: inner.rejected.get(),
            consensus: cumulative(inner.consensus.iter().flatten()),
            revision: 0,
        }
    }
}

fn consensus_pair(consensus: &HistogramVec, operation: ClientOperation, op: &str) -> [Histogram; 2] {
    // Reads are not proposed.
    if operation == ClientOperation::Range {
        return [unregistered(), unregistered()];
    }
    ["leader", "forwarded"].map(|path| consensus.with_label_values(&[path, op]))
}

/// Returns a histogram that is not exported, for label combinations that cannot occur.
fn unregistered() -> Histogram {
    let options = prometheus::HistogramOpts::new("synod_unused", "Never observed.");
    Histogram::with_opts(options.buckets(super::GEO_BUCKETS.to_vec())).expect("name and buckets are valid constants")
}

/// Sums the cumulative bucket counts of several histograms, which must all use [`super::GEO_BUCKETS`].
fn cumulative<'a>(histograms: impl Iterator<Item = &'a Histogram>) -> Vec<u64> {
    use prometheus::core::Metric;
    let mut counts = vec![0; super::GEO_BUCKETS.len() + 1];
    // Reading the buckets is slow, and most histograms of most keyspaces are empty.
    for histogram in histograms.filter(|histogram| histogram.get_sample_count() > 0) {
        let metric = histogram.metric();
        let sampled = metric.get_histogram();
        for (count, bucket) in counts.iter_mut().zip(sampled.get_bucket()) {
            *count += bucket.cumulative_count();
        }
        if let Some(all) = counts.last_mut() {
            *all += sampled.get_sample_count();
        }
    }
    counts
}

/// The values of the request counters at one point in time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RequestTotals {
    pub(super) ok: u64,
    pub(super) failed: u64,
    pub(super) proposals: u64,
    pub(super) rejected: u64,
    pub(super) consensus: Vec<u64>,
    /// The store's revision; 0 while it is unknown.
    pub(super) revision: i64,
}

/// A request in flight. If its client disconnects before [`RequestGuard::finish`], nothing else is recorded.
pub struct RequestGuard<'a> {
    metrics: &'a ApiMetricsInner,
    operation: ClientOperation,
    consistency: Consistency,
    begin: Instant,
}

impl RequestGuard<'_> {
    /// Records the request's result and duration.
    pub fn finish<T>(self, result: &Result<T, tonic::Status>) {
        let code = result.as_ref().map_or_else(ResultCode::of, |_| ResultCode::Ok);
        let (operation, seconds) = (self.operation as usize, self.begin.elapsed().as_secs_f64());
        self.metrics.requests[operation][code as usize].inc();
        self.metrics.durations[operation][self.consistency as usize].observe(seconds);
    }
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.metrics.inflight.dec();
    }
}

/// A pending proposal. It counts as abandoned if its client disconnects before [`ProposalGuard::finish`].
pub struct ProposalGuard<'a> {
    metrics: &'a ApiMetricsInner,
    duration: &'a Histogram,
    /// The counter that is incremented when the guard is dropped.
    outcome: &'a IntCounter,
    begin: Instant,
}

impl ProposalGuard<'_> {
    /// Records the proposal's outcome, and its duration if it was committed.
    pub fn finish<T>(mut self, result: &Result<T, RequestError>) {
        let metrics = self.metrics;
        self.outcome = match result {
            Ok(_) => {
                self.duration.observe(self.begin.elapsed().as_secs_f64());
                &metrics.committed
            }
            Err(RequestError::Refused(refusal)) => {
                metrics.rejections.with_label_values(&[rejection(*refusal)]).inc();
                &metrics.rejected
            }
            Err(
                RequestError::MemberNotReady(_)
                | RequestError::OutsidePlacement(_)
                | RequestError::StateIncomplete
                | RequestError::ChangeInProgress
                | RequestError::PeerUnchecked(_)
                | RequestError::ChangeLockLost,
            ) => &metrics.rejected,
            Err(RequestError::Unknown(UnknownOutcome::TimedOut)) => &metrics.timed_out,
            Err(RequestError::Unknown(UnknownOutcome::LeaderChanged) | RequestError::Stopping) => &metrics.abandoned,
        };
    }
}

impl Drop for ProposalGuard<'_> {
    fn drop(&mut self) {
        self.outcome.inc();
    }
}

#[cfg(test)]
mod tests {
    use storage::machine::KvError;

    use super::*;

    #[test]
    fn requests_and_proposals_are_counted_by_how_they_end() {
        let registry = Registry::new();
        let metrics = ApiMetrics::new(&registry);
        let start = |operation| metrics.start_request(operation, Consistency::Linearizable);
        start(ClientOperation::Put).finish(&Ok(()));
        let late = tonic::Status::unavailable("etcdserver: request timed out");
        metrics
            .start_request(ClientOperation::Range, Consistency::Stale)
            .finish::<()>(&Err(late));
        let mut corrupt = tonic::Status::data_loss(KvError::Corrupt.to_string());
        corrupt.set_source(std::sync::Arc::new(KvError::Corrupt));
        start(ClientOperation::Delete).finish::<()>(&Err(corrupt));
        let disconnected = start(ClientOperation::Txn);
        assert_eq!(metrics.inner.inflight.get(), 1);
        drop(disconnected);

        let propose = || metrics.start_proposal(ClientOperation::Put, true);
        propose().finish(&Ok(()));
        propose().finish::<()>(&Err(RequestError::Refused(RejectionReason::NoQuorum)));
        drop(propose());
        let totals = metrics.totals();
        assert_eq!(
            (totals.ok, totals.failed, totals.proposals, totals.rejected),
            (1, 2, 3, 1)
        );
        let text = prometheus::TextEncoder::new()
            .encode_to_string(&registry.gather())
            .expect("it encodes");
        for line in [
            "synod_client_requests_total{code=\"ok\",op=\"put\"} 1",
            "synod_client_requests_total{code=\"timeout\",op=\"range\"} 1",
            "synod_client_requests_total{code=\"unavailable\",op=\"delete\"} 1",
            "synod_proposal_rejections_total{reason=\"no_quorum\"} 1",
            "synod_proposal_rejections_total{reason=\"draining\"} 0",
            "synod_proposals_total{outcome=\"committed\"} 1",
            "synod_proposals_total{outcome=\"abandoned\"} 1",
            "synod_consensus_duration_seconds_count{op=\"put\",path=\"forwarded\"} 1",
            "synod_client_inflight_requests 0",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
