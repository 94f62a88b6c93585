//! Counts rejected connections, and limits how often they are logged.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// The maximum number of rejections that a port logs per [`LOG_WINDOW`].
const LINES: u32 = 10;
/// The time window of the log's rate limit.
const QUIET: Duration = Duration::from_secs(10);

/// Why a connection was rejected.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// The client's certificate is missing, expired, or issued by an untrusted CA.
    Certificate,
    /// The client does not trust the node's certificate.
    Distrusted,
    /// The TLS handshake failed for another reason.
    Handshake,
    /// The client used plain text on a TLS port.
    Plain,
    /// The client used TLS on a plain-text port.
    Encrypted,
    /// The client sent nothing before the timeout.
    Silent,
}

const REASONS: [&str; 6] = ["certificate", "distrusted", "handshake", "plain_text", "tls", "silent"];

/// The counters of rejected connections for all ports of a node.
#[derive(Clone)]
pub struct Doors(IntCounterVec);

impl Doors {
    /// Registers the metric.
    ///
    /// # Panics
    /// If it is registered already.
    #[must_use]
    pub fn new(registry: &Registry) -> Doors {
        let options = Opts::new(
            "synod_connections_refused_total",
            "TCP connections refused before a request, by port and reason: invalid client certificate, node certificate not trusted, other TLS error, plain text on a TLS port or the reverse, timeout.",
        );
        let counter = IntCounterVec::new(options, &["port", "reason"]).expect("the names are constants that are valid");
        let registered = registry.register(Box::new(counter.clone()));
        registered.expect("the metric is registered only once");
        Doors(counter)
    }

    /// Returns the counter for one port.
    #[must_use]
    pub fn at(&self, port: &str) -> TurnedAway {
        TurnedAway {
            counters: Arc::new(REASONS.map(|reason| self.0.with_label_values(&[port, reason]))),
            log_window: Arc::default(),
        }
    }
}

/// Counts the rejected connections of one port. Cheap to clone.
#[derive(Clone)]
pub struct TurnedAway {
    counters: Arc<[IntCounter; 6]>,
    log_window: Arc<Mutex<Logged>>,
}

#[derive(Default)]
struct Logged {
    lines: u32,
    first: Option<Instant>,
    since: u64,
}

impl TurnedAway {
    /// Returns a counter that is not exported, for tests.
    #[must_use]
    pub fn uncounted() -> TurnedAway {
        Doors::new(&Registry::new()).at("test")
    }

    /// Counts a rejection. If it should be logged, returns the number of rejections that were suppressed since the last
    /// log line.
    pub fn count(&self, why: Why) -> Option<u64> {
        self.counters[why as usize].inc();
        let mut log_window = self.log_window.lock().unwrap_or_else(PoisonError::into_inner);
        let quiet = log_window.first.map_or(QUIET, |first| first.elapsed());
        if quiet >= QUIET {
            (log_window.lines, log_window.first) = (0, Some(Instant::now()));
        }
        if log_window.lines == LINES {
            log_window.since += 1;
            return None;
        }
        log_window.lines += 1;
        Some(std::mem::take(&mut log_window.since))
    }
}
