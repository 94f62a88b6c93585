//! A node's durable data.
//!
//! A node has two databases, in two folders of its data folder, because they are used in opposite ways.
//!
//! * The [`journal`] (`DIR/journal`) has the protocol's data: promises, votes, chosen values. It is written ahead of
//!   every answer, synced, read only at start and by peers that are behind, and trimmed at its old end. An undetected loss
//!   could lose a client's write, so it is checked completely: a journal that may be damaged is not opened (A6), and the
//!   first failed write is final (A5).
//! * The **state** (`DIR/state`) has the clients' data: the [`machine`], an MVCC key-value store with etcd's semantics, on ordered [`tables`].
//!   It follows the log, has no log of its own, and is flushed from time to time. After a crash, lost changes are applied again, because effects
//!   and applied slot are one write (C2), and the journal is trimmed only below the flushed slot.
//!
//! So every byte is synced once, and a large value is also written only once: both name its place in a file of [`values`]. [`Store`] opens both together and checks that they fit.
//!
//! | module | content |
//! |---|---|
//! | [`journal`] | one thread, one batch, one sync; replies leave behind it (A3–A7) |
//! | [`machine`] | commands, revisions, transactions, reads of the past, compaction; one digest on all nodes |
//! | [`tables`] | ordered bytes: RocksDB, or a map for the simulator; one contract |
//! | [`values`] | the files with large values, which journal and state share (A11, A12, C6, C7) |
//! | [`snapshot`] | the transfer of a complete state to another node, in checked pieces (C3) |
//! | [`Store`] | a data folder: its owner, and its checks |
//! | [`Inspection`] | the check of a stopped node's data folder, with a verdict |
//! | [`Survivor`] | a remaining disk of a cluster that lost too many, for recovery |
//! | [`step`] | the places between two effects on the disk, for tests that stop the process there |
//!
//! Journal, [`Store`] and RocksDB are behind the feature `rocks`, which is on unless it is turned off: the simulator runs the
//! real state machine without compiling RocksDB.
//!
//! Not here: decisions about writes, which the core makes; sockets, clocks, async.

#[cfg(feature = "rocks")]
mod background;
#[cfg(feature = "rocks")]
mod inspect;
#[cfg(feature = "rocks")]
pub mod journal;
pub mod machine;
#[cfg(feature = "rocks")]
mod manifest;
#[cfg(feature = "rocks")]
mod records;
pub mod snapshot;
pub mod step;
#[cfg(feature = "rocks")]
mod store;
#[cfg(feature = "rocks")]
mod survivor;
pub mod tables;
#[cfg(feature = "rocks")]
mod values;

#[cfg(feature = "rocks")]
pub use inspect::{InspectError, Inspection, Leftover, Looked, Verdict};
#[cfg(feature = "rocks")]
pub use store::{Content, Store, StoreError, StoreSettings};
#[cfg(feature = "rocks")]
pub use survivor::{Survivor, SurvivorError};
