//! A node's durable data.
//!
//! A node has two databases, in two subdirectories of its data directory, because their access patterns are opposite.
//!
//! * The [`journal`] (`DIR/journal`) stores the protocol's data: promises, votes and chosen values. It is written and
//!   synced before every response, read only at startup and for lagging peers, and trimmed at its old end. An
//!   undetected loss could lose a client's write, so the journal is checked completely: a journal that may be damaged
//!   is not opened (A6), and the first failed write is fatal (A5).
//! * The **state** (`DIR/state`) stores the clients' data: the [`machine`], an MVCC key-value store with etcd's
//!   semantics, on ordered [`tables`]. It follows the log, has no write-ahead log of its own, and is flushed from time
//!   to time. After a crash, lost changes are applied again. That works because the changes and the applied slot are
//!   written atomically (C2), and the journal is trimmed only below the flushed slot.
//!
//! Every byte is therefore synced only once. A large value is also written only once, because both databases point to
//! it in the value log ([`values`]). [`Store`] opens both databases and checks that they are consistent.
//!
//! | module | content |
//! |---|---|
//! | [`journal`] | group commit on one thread; messages are sent after the sync (A3–A7) |
//! | [`machine`] | commands, revisions, transactions, reads at past revisions, compaction; a digest that is equal on all nodes |
//! | [`tables`] | an ordered key-value interface over RocksDB, or over a map for the simulator |
//! | [`values`] | the value log for large values, which journal and state share (A11, A12, C6, C7) |
//! | [`snapshot`] | the transfer of a complete state to another node, in checked chunks (C3) |
//! | [`memory`] | one memory budget for the caches and write buffers of many stores |
//! | [`Store`] | creates, opens and checks a data directory |
//! | [`Inspection`] | the offline check of a stopped node's data directory |
//! | [`RecoveredDisk`] | read-only access to a surviving disk, for disaster recovery |
//! | [`files`] | checks for files that do not mistake an I/O error for absence (C12) |
//! | [`step`] | named points between disk operations, at which tests crash the process |
//!
//! The journal, [`Store`] and RocksDB require the default feature `rocks`. The simulator disables it, to run the real
//! state machine without compiling RocksDB.
//!
//! This crate uses no sockets, clocks or async code, and leaves all protocol decisions to the core.

#[cfg(feature = "rocks")]
mod background;
mod cluster_identity;
#[cfg(feature = "rocks")]
mod cursor;
mod encoding;
pub mod files;
#[cfg(feature = "rocks")]
mod info_log;
#[cfg(feature = "rocks")]
mod inspect;
#[cfg(test)]
#[cfg(all(feature = "rocks", target_os = "linux"))]
mod io_errors;
#[cfg(feature = "rocks")]
pub mod journal;
pub mod machine;
#[cfg(feature = "rocks")]
mod manifest;
pub mod memory;
#[cfg(feature = "rocks")]
mod records;
#[cfg(feature = "rocks")]
mod recovered_disk;
pub mod snapshot;
pub mod step;
#[cfg(feature = "rocks")]
mod store;
pub mod tables;
#[cfg(feature = "rocks")]
mod values;

pub use cluster_identity::{ClusterIdentity, ClusterRestore};
#[cfg(feature = "rocks")]
pub use inspect::{DiskHealth, ExtraEntry, InspectError, Inspection, InspectionProgress};
#[cfg(feature = "rocks")]
pub use recovered_disk::{RecoveredDisk, RecoveredDiskError};
#[cfg(feature = "rocks")]
pub use store::{DirectoryStatus, Store, StoreError, StoreSettings};
