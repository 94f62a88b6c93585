//! Counts of refused clients.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// Maximum number of log lines about refused clients of a port
const LINES: u32 = 10;
/// within this time.
const QUIET: Duration = Duration::from_secs(10);

/// Why a client was refused.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// Its certificate is missing, has expired, or is of another authority.
    Certificate,
    /// It does not accept the node's certificate.
    Distrusted,
    /// Another fault of TLS.
    Handshake,
    /// Plain text at a port with TLS.
    Plain,
    /// TLS at a port without.
    Encrypted,
    /// It sent nothing in time.
    Silent,
}

const REASONS: [&str; 6] = ["certificate", "distrusted", "handshake", "plain_text", "tls", "silent"];

/// Counts them for all ports of a node.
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
            "TCP connections refused before a request, by port and reason: a bad certificate of the client, distrust of the node's certificate, another fault of TLS, plain text at a TLS port or the reverse, silence.",
        );
        let counter = IntCounterVec::new(options, &["port", "reason"]).expect("the names are constants that are valid");
        let registered = registry.register(Box::new(counter.clone()));
        registered.expect("a node has one such metric");
        Doors(counter)
    }

    /// Counts them at one port.
    #[must_use]
    pub fn at(&self, port: &str) -> TurnedAway {
        TurnedAway {
            counters: Arc::new(REASONS.map(|reason| self.0.with_label_values(&[port, reason]))),
            told: Arc::default(),
        }
    }
}

/// Counts them at one port. Cheap to clone.
#[derive(Clone)]
pub struct TurnedAway {
    counters: Arc<[IntCounter; 6]>,
    told: Arc<Mutex<Logged>>,
}

#[derive(Default)]
struct Logged {
    lines: u32,
    first: Option<Instant>,
    since: u64,
}

impl TurnedAway {
    /// Without a metric: for ports of tests.
    #[must_use]
    pub fn uncounted() -> TurnedAway {
        Doors::new(&Registry::new()).at("test")
    }

    /// Counts one. If another line in the log is due, returns the number since the last one.
    pub fn count(&self, why: Why) -> Option<u64> {
        self.counters[why as usize].inc();
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        let quiet = told.first.map_or(QUIET, |first| first.elapsed());
        if quiet >= QUIET {
            (told.lines, told.first) = (0, Some(Instant::now()));
        }
        if told.lines == LINES {
            told.since += 1;
            return None;
        }
        told.lines += 1;
        Some(std::mem::take(&mut told.since))
    }
}
