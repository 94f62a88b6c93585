//! The checked plan of a measurement.

use std::path::PathBuf;
use std::time::Duration;

use super::error::UsageError;
use super::keep_alives::KeepAliveWorkload;

/// The kind of request that is repeated.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) enum WorkloadKind {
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
    KeepAlive(KeepAliveWorkload),
}

impl WorkloadKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            WorkloadKind::Put => "put",
            WorkloadKind::Range { serializable: false } => "range (linearizable)",
            WorkloadKind::Range { serializable: true } => "range (serializable)",
            WorkloadKind::List { .. } => "range (all keys, with a limit)",
            WorkloadKind::Count { .. } => "range (count)",
            WorkloadKind::TxnPut { .. } => "txn-put",
            WorkloadKind::Mixed { .. } => "mixed",
            WorkloadKind::Watch { prefix: false, .. } => "watch (one key each)",
            WorkloadKind::Watch { prefix: true, .. } => "watch (all keys)",
            WorkloadKind::KeepAlive(_) => "keep-alive",
        }
    }

    /// Returns the number of keys that one successful request touches.
    pub(super) fn keys_per_request(self) -> u64 {
        match self {
            WorkloadKind::TxnPut { ops } => ops as u64,
            _ => 1,
        }
    }

    /// Returns the number of keys to draw from. It is capped so that every written key has a watcher.
    pub(super) fn keys(self, key_space: u64) -> u64 {
        match self {
            WorkloadKind::Watch {
                watchers,
                prefix: false,
                ..
            } => key_space.min(watchers.max(1)),
            _ => key_space,
        }
    }

    /// Rejects a workload that does not fit the number of keys or the size of values.
    pub(super) fn check(self, key_space: u64, value_size: usize) -> Result<(), UsageError> {
        if key_space == 0 {
            return Err(UsageError::Zero("key-space"));
        }
        match self {
            WorkloadKind::TxnPut { ops } if ops == 0 || ops as u64 > key_space => {
                Err(UsageError::InvalidOps { ops, key_space })
            }
            WorkloadKind::Mixed { reads, .. } if !(0.0..=1.0).contains(&reads) => {
                Err(UsageError::InvalidReadRatio(reads))
            }
            WorkloadKind::Watch {
                watchers, streams: 0, ..
            } if watchers > 0 => Err(UsageError::Zero("streams")),
            WorkloadKind::Watch { .. } if value_size < 8 => Err(UsageError::ValueTooSmall(value_size)),
            WorkloadKind::KeepAlive(KeepAliveWorkload { leases, every, ttl })
                if leases == 0 || every.is_zero() || ttl <= 0 =>
            {
                Err(UsageError::InvalidLeaseOptions)
            }
            _ => Ok(()),
        }
    }
}

/// The length of the measurement.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) enum RunLength {
    Time(Duration),
    Requests(u64),
}

/// The validated arguments of a benchmark.
#[derive(Clone, Debug)]
pub(super) struct BenchPlan {
    pub(super) work: WorkloadKind,
    pub(super) endpoints: Vec<String>,
    pub(super) target_leader: bool,
    pub(super) clients: usize,
    pub(super) connections: usize,
    pub(super) threads: usize,
    pub(super) length: RunLength,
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
