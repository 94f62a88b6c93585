//! The memory budget of a node.

use serde::{Deserialize, Serialize};

/// The memory budget that all keyspaces of a node share, and its use.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemoryStatus {
    /// The size of the budget.
    pub budget_bytes: u64,
    /// The sum of the uses below.
    pub used_bytes: u64,
    /// Data, index and filter blocks of RocksDB.
    pub block_cache_bytes: u64,
    /// Writes of journals and states that are not in an SST file yet.
    pub write_buffer_bytes: u64,
    /// The metadata and values of recently used keys.
    pub key_cache_bytes: u64,
    /// Recent events, for watches that lag.
    pub watch_history_bytes: u64,
    /// Applied log entries, for peers that lag.
    pub log_cache_bytes: u64,
    /// Requests and responses of clients.
    pub in_flight_bytes: u64,
    /// An estimate of the fixed memory of the node and its keyspaces.
    pub overhead_bytes: u64,
}
