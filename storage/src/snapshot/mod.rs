//! Snapshots: the complete state for another node or a file (C3).
//!
//! A snapshot is the state at one applied slot. It has every row of the tables that is not
//! [local](crate::tables::LOCAL_PREFIX) and that compaction keeps, in key order. The rows are split into chunks, which
//! are sent, verified and retried separately. The format does not depend on the implementation of the tables, so the
//! simulator runs the same code, and all nodes produce the same snapshot for the same slot.
//!
//! ```text
//! tables ─ freeze ─▶ SnapshotSource ─ chunk 0, 1, … last ─▶ Verifier ─ rows ─▶ Sink: a new state, beside the old one
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`SnapshotSource`] | reads the chunks of a snapshot of the tables, in any order and repeatedly |
//! | [`SnapshotBuilder`] | builds the same chunks from rows that are not in tables |
//! | `chunk` | the encoding of a chunk, with a checksum |
//! | [`ChunkSlicer`], [`ChunkJoiner`] | cut a chunk that is too long for a message between nodes, and join it again |
//! | [`SnapshotHeader`], [`SnapshotSummary`] | the slot at the start of a snapshot, and the totals at its end |
//! | [`SnapshotVerifier`] | checks the chunks in order: version, checksum, number, order, and the final totals |
//! | [`SnapshotStager`] | verifies chunks and builds the new state from them, in memory or as a RocksDB directory (`rocks`) |
//! | [`installed()`] | the mark of an installed snapshot |
//!
//! The core handles the exchange of chunks between nodes. Backup files and threads are in the node's crates.

mod builder;
mod chunk;
mod error;
mod header;
pub(crate) mod installed;
#[cfg(feature = "rocks")]
pub(crate) mod rocks;
mod slices;
mod source;
#[cfg(feature = "rocks")]
mod sst_files;
mod staging;
mod verifier;

pub use builder::SnapshotBuilder;
pub use chunk::{FORMAT, SnapshotChunk};
pub use error::SnapshotError;
pub use header::{SnapshotHeader, SnapshotOrigin, SnapshotSummary};
pub use installed::installed;
#[cfg(feature = "rocks")]
pub use rocks::{RocksSink, RocksSinkOptions, discard_staged};
pub use slices::{ChunkJoiner, ChunkSlicer, MAX_CHUNK_BYTES};
pub use source::{CHUNK_BYTES, SnapshotSource};
pub use staging::{MemorySink, Sink, SnapshotStager};
pub use verifier::{AcceptedChunk, RowVisitor, SnapshotVerifier};
