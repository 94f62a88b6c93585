//! Errors of reading a snapshot.

use thiserror::Error;

use super::chunk::FORMAT;
use crate::tables::TablesError;

/// A snapshot is invalid. Discard everything that was built from it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SnapshotError {
    /// A newer build wrote the snapshot.
    #[error("the snapshot is in format {found}, and this build reads formats up to {FORMAT}: upgrade this node first")]
    Newer {
        /// The snapshot's format version.
        found: u16,
    },
    /// A chunk is damaged.
    #[error("piece {number} of the snapshot is damaged: {what}")]
    Damaged {
        /// The number of the expected chunk.
        number: u64,
        /// A description of the damage.
        what: String,
    },
    /// A chunk is out of order.
    #[error("received piece {found} of the snapshot, but expected piece {expected}")]
    Misplaced {
        /// The expected number.
        expected: u64,
        /// The received number.
        found: u64,
    },
    /// The snapshot belongs to another cluster, or its slot is not the announced one.
    #[error("this is not the snapshot that was requested: {what}")]
    Foreign {
        /// The differences.
        what: String,
    },
    /// The new state cannot be written, or the old state cannot be read.
    #[error(transparent)]
    Tables(#[from] TablesError),
}
