//! Snapshots: the complete state for another node or a file (C3).
//!
//! A snapshot is the state of one applied slot: every row of the tables that is not [local](crate::tables::LOCAL) and
//! that compaction keeps, in key order, split into pieces that are sent, checked and repeated separately. It does not depend on the
//! implementation of the tables, so the simulator runs the same code, and equal slots give equal snapshots on all nodes.
//!
//! ```text
//! tables ─ freeze ─▶ Source ─ piece 0, 1, … last ─▶ Verifier ─ rows ─▶ Sink: a new state, beside the old one
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`Source`] | reads the pieces of a frozen state, in any order and repeatedly |
//! | [`Composer`] | makes the same pieces from rows of another source |
//! | `piece` | the bytes of a piece, with a checksum |
//! | [`Slicer`], [`Joiner`] | cut a piece that is too long for a message between nodes, and join it again |
//! | [`Header`], [`Summary`] | the first and the last data of a snapshot: its slot and its sums |
//! | [`Verifier`] | checks the pieces in order: version, checksum, number, order, and the sums at the end |
//! | [`Staging`] | verifies pieces and builds the new state from them, in memory or as a RocksDB folder (`rocks`) |
//! | [`installed()`] | the mark of an installed snapshot |
//!
//! Not here: the exchange of pieces between nodes (the core has it), files, threads.

mod composer;
mod error;
mod header;
pub(crate) mod installed;
mod piece;
#[cfg(feature = "rocks")]
pub(crate) mod rocks;
mod slices;
mod source;
mod staging;
mod verifier;

pub use composer::Composer;
pub use error::SnapshotError;
pub use header::{Header, Origin, Summary};
pub use installed::installed;
pub use piece::{FORMAT, Piece};
#[cfg(feature = "rocks")]
pub use rocks::{RocksSink, RocksSinkOptions, discard_staged};
pub use slices::{Joiner, LONGEST_PIECE, Slicer};
pub use source::{PIECE_BYTES, Source};
pub use staging::{MemorySink, Sink, Staging};
pub use verifier::{TakeRow, Taken, Verifier};
