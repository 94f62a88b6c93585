//! One memory budget for all stores of a process.
//!
//! Every cache and write buffer reports its size to its own [`MemoryAccount`]. The owner of the `MemoryBudget` calls
//! `rebalance` several times per second, which gives each account a limit, and gives the unused memory to RocksDB's
//! block cache, which all stores share. A cache above its limit evicts entries, and a write buffer is flushed.
//!
//! The limits are soft: no write ever waits for memory. RocksDB can enforce one limit for the memtables of several
//! databases, but then a database whose flush is stuck stalls or keeps flushing all others. Here such a database counts
//! only up to its fair share when the limits of the others are computed. Its excess is taken from the block cache.

mod account;
#[cfg(feature = "rocks")]
mod budget;
mod resizable_cache;
#[cfg(feature = "rocks")]
mod shares;

pub use account::MemoryAccount;
#[cfg(feature = "rocks")]
pub use budget::{MemoryBudget, MemoryKind, MemoryUsage};
pub(crate) use resizable_cache::ResizableCache;
