//! Continuous backup to object storage, and point-in-time restore.
//!
//! An *archive* holds one [`History`] for each keyspace: *bases*, which are ordinary backup files, and *segments* of
//! the chosen log entries. A restore applies segments to a base with the real state machine.
//!
//! | module | responsibility |
//! |---|---|
//! | `bucket` | access to S3, Google Cloud Storage, Azure Blob Storage and directories |
//! | `format` | the names and contents of objects |
//! | `history` | the objects of one keyspace |
//! | `descriptors` | the copies of its descriptor |
//! | `content` | telling an unreadable object from an unreadable store |
//! | `records` | checksums, and the markers of forks and of clock skew |
//! | `lineage` | which history was continued after a recovery |
//! | `continuation` | the directory of a keyspace that has lost nothing in a recovery |
//! | `damage` | the records that identify damaged objects |
//! | `timeline` | what can be restored, computed from the names of objects |
//! | `restore` | replays a history into a backup file, and verifies it |
//!
//! The node's uploader is in the crate `archiver`. `docs/reference/archive-format.md` specifies the format.

mod bucket;
mod content;
mod continuation;
mod damage;
mod descriptors;
mod format;
mod history;
mod lineage;
mod recipients;
mod records;
mod restore;
mod temporary;
#[cfg(test)]
mod tests;
mod timeline;
mod timestamp;

pub use bucket::{
    Bucket, BucketError, BucketErrorKind, BucketOptions, BucketUrl, OutagePolicy, Upload, UrlError, WriteTest,
};
pub use content::Content;
pub use damage::Damage;
pub use format::{Descriptor, FORMAT, FormatError, HistoryId, Mark, Point, Segment, SegmentBuilder, SegmentName};
pub use history::History;
pub use lineage::{Lineage, LineageState, RunningCluster};
pub use restore::{
    ArchiveReader, ArchivedSettings, Catalogue, Comparison, Progress, RestoreError, RestoredKeyspace, StateHash,
    Target, Verification, private_directory,
};
pub use temporary::remove_temporary_files_and_exit;
pub use timeline::{Import, StoredObject, Timeline, Window};
pub use timestamp::{TimeError, Timestamp};
