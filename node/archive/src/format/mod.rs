//! The names and contents of the objects in an archive.
//!
//! ```text
//! CLUSTER-ID/KEYSPACE-ID/keyspace.json                                the descriptor
//!                        bases/SLOT-REVISION-TIME.snap                a backup file
//!                        bases/SLOT-REVISION-TIME.descriptor          a copy of the descriptor
//!                        bases/importing, SLOT-REVISION-TIME.imported the start and end of an import
//!                        chain/SLOT.json                              a link, which only uploaders read
//!                        chain/continues-ID                           names the directory that has all of these
//!                        log/LAST-FIRST[-SLOT-REVISION-TIME].seg      a segment, and its last mark
//! ```

mod descriptor;
mod names;
mod secret;
mod segment;

use thiserror::Error;

pub use descriptor::Descriptor;
pub use names::{HistoryId, Point, SegmentName};
pub use segment::{Mark, Segment, SegmentBuilder};

/// The version of the archive format that this build writes, and the newest that it reads.
pub const FORMAT: u8 = 1;

/// The content of an object is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FormatError {
    /// A newer build wrote the object.
    #[error("it is in format {0}, and this build reads formats up to {FORMAT}: use a newer build")]
    Newer(u8),
    /// The end of the object is missing.
    #[error("it is truncated after {0} bytes")]
    Truncated(u64),
    /// The object is damaged.
    #[error("it is damaged: {0}")]
    Damaged(String),
    /// The object is intact, but it belongs under another name.
    #[error("it does not belong here: {0}")]
    Foreign(String),
}
