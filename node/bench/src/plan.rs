//! The checked plan of a measurement.

use std::path::PathBuf;
use std::time::Duration;

use super::keep_alives::KeepAlive;

/// The kind of request that is repeated.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) enum Work {
    Put,
    Range {
        serializable: bool,
    },
    List {
        serializable: bool,
        limit: i64,
    },
    Count {
        serializable: bool,
    },
    TxnPut {
        ops: usize,
    },
    Mixed {
        serializable: bool,
        reads: f64,
    },
    Watch {
        watchers: u64,
        prefix: bool,
        streams: usize,
        silent: usize,
    },
    KeepAlive(KeepAlive),
}

impl Work {
    pub(super) fn name(self) -> &'static str {
        match self {
            Work::Put => "put",
            Work::Range { serializable: false } => "range (linearizable)",
            Work::Range { serializable: true } => "range (serializable)",
            Work::List { .. } => "range (all keys, with a limit)",
            Work::Count { .. } => "range (count)",
            Work::TxnPut { .. } => "txn-put",
            Work::Mixed { .. } => "mixed",
            Work::Watch { prefix: false, .. } => "watch (one key each)",
            Work::Watch { prefix: true, .. } => "watch (all keys)",
            Work::KeepAlive(_) => "keep-alive",
        }
    }

    /// Keys that one successful request of this work touches.
    pub(super) fn keys_per_request(self) -> u64 {
        match self {
            Work::TxnPut { ops } => ops as u64,
            _ => 1,
        }
    }

    /// The number of keys to draw from: each key that is put is watched.
    pub(super) fn keys(self, key_space: u64) -> u64 {
        match self {
            Work::Watch {
                watchers,
                prefix: false,
                ..
            } => key_space.min(watchers.max(1)),
            _ => key_space,
        }
    }

    /// Refuses a workload that does not fit the number of keys or the size of values.
    pub(super) fn check(self, key_space: u64, value_size: usize) -> Result<(), String> {
        if key_space == 0 {
            return Err("--key-space is 0; at least 1 is needed".to_owned());
        }
        match self {
            Work::TxnPut { ops } if ops == 0 || ops as u64 > key_space => Err(format!(
                "--ops {ops} is not between 1 and --key-space {key_space}: a transaction sets a key once"
            )),
            Work::Mixed { reads, .. } if !(0.0..=1.0).contains(&reads) => {
                Err(format!("--reads {reads} is not between 0 and 1"))
            }
            Work::Watch {
                watchers, streams: 0, ..
            } if watchers > 0 => Err("--streams is 0; at least 1 is needed".to_owned()),
            Work::Watch { .. } if value_size < 8 => Err(format!(
                "--value-size {value_size} is too small: a watched value contains 8 bytes of time"
            )),
            Work::KeepAlive(KeepAlive { leases, every, ttl }) if leases == 0 || every.is_zero() || ttl <= 0 => {
                Err("--leases, --every and --ttl must be more than 0".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// How long the measurement is.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) enum Length {
    Time(Duration),
    Requests(u64),
}

/// Checked arguments.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) work: Work,
    pub(super) endpoints: Vec<String>,
    pub(super) target_leader: bool,
    pub(super) clients: usize,
    pub(super) connections: usize,
    pub(super) threads: usize,
    pub(super) length: Length,
    pub(super) warm_up: Duration,
    pub(super) key_space: u64,
    pub(super) key_size: usize,
    pub(super) value_size: usize,
    pub(super) rate: Option<f64>,
    pub(super) timeout: Duration,
    pub(super) seed: u64,
    pub(super) prefill: bool,
    pub(super) series: Option<PathBuf>,
}
