//! Counts rejected connections, and limits how often they are logged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// The maximum number of rejections that a port logs per [`LOG_WINDOW`].
const MAX_LOG_LINES: u32 = 10;
/// The time window of the log's rate limit.
const LOG_WINDOW: Duration = Duration::from_secs(10);

/// Why a connection was rejected.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RejectReason {
    /// The client's certificate is missing, expired, or issued by an untrusted CA.
    Certificate,
    /// The client does not trust the node's certificate.
    Distrusted,
    /// The TLS handshake failed for another reason.
    Handshake,
    /// The client used plain text on a TLS port.
    TlsRequired,
    /// The client used TLS on a plain-text port.
    UnexpectedTls,
    /// The client sent nothing before the timeout.
    Timeout,
    /// The node's memory for clients is used up.
    Memory,
}

const REASONS: [&str; 7] = [
    "certificate",
    "distrusted",
    "handshake",
    "plain_text",
    "tls",
    "silent",
    "memory",
];

/// The counters of rejected connections for all ports of a node.
#[derive(Clone)]
pub struct RejectionMetrics(IntCounterVec);

impl RejectionMetrics {
    /// Registers the metric.
    ///
    /// # Panics
    /// If it is registered already.
    #[must_use]
    pub fn new(registry: &Registry) -> RejectionMetrics {
        let options = Opts::new(
            "synod_connections_refused_total",
            "TCP connections refused before a request, by port and reason: invalid client certificate, node certificate not trusted, other TLS error, plain text on a TLS port or the reverse, timeout, lack of memory.",
        );
        let counter = IntCounterVec::new(options, &["port", "reason"]).expect("the names are constants that are valid");
        let registered = registry.register(Box::new(counter.clone()));
        registered.expect("the metric is registered only once");
        RejectionMetrics(counter)
    }

    /// Returns the counter for one port.
    #[must_use]
    pub fn for_port(&self, port: &str) -> RejectionCounter {
        RejectionCounter {
            counters: Arc::new(REASONS.map(|reason| self.0.with_label_values(&[port, reason]))),
            log_window: Arc::default(),
        }
    }
}

/// Counts the rejected connections of one port. Cheap to clone.
#[derive(Clone)]
pub struct RejectionCounter {
    counters: Arc<[IntCounter; 7]>,
    log_window: Arc<Mutex<LogWindow>>,
}

#[derive(Default)]
struct LogWindow {
    lines: u32,
    started_at: Option<Instant>,
    suppressed: u64,
}

impl RejectionCounter {
    /// Returns a counter that is not exported, for tests.
    #[must_use]
    pub fn unregistered() -> RejectionCounter {
        RejectionMetrics::new(&Registry::new()).for_port("test")
    }

    /// Counts a rejection. If it should be logged, returns the number of rejections that were suppressed since the last
    /// log line.
    pub fn count(&self, why: RejectReason) -> Option<u64> {
        self.counters[why as usize].inc();
        let mut log_window = self.log_window.lock();
        let quiet = log_window.started_at.map_or(LOG_WINDOW, |first| first.elapsed());
        if quiet >= LOG_WINDOW {
            (log_window.lines, log_window.started_at) = (0, Some(Instant::now()));
        }
        if log_window.lines == MAX_LOG_LINES {
            log_window.suppressed += 1;
            return None;
        }
        log_window.lines += 1;
        Some(std::mem::take(&mut log_window.suppressed))
    }
}
