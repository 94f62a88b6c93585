//! The journal's interface to a storage engine.

use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use paxos::{Ballot, Configurations, DiskWatermark, JournalEntry, MemberId, Slot};
use thiserror::Error;

use crate::background::BackgroundError;
use crate::values::ValueLogError;

/// An operation of the storage engine failed.
#[derive(Debug, Error)]
pub(super) enum EngineError {
    #[error(transparent)]
    Rocks(#[from] rocksdb::Error),
    #[error(transparent)]
    Background(#[from] BackgroundError),
    /// A file outside RocksDB cannot be written.
    #[error("{target}: {error}")]
    Io { target: &'static str, error: io::Error },
    /// A value log file cannot be read.
    #[error(transparent)]
    ValueLog(#[from] ValueLogError),
    /// A row passed RocksDB's checksum, but cannot be decoded.
    #[error("invalid row \"{}\": {reason}", key.escape_ascii())]
    InvalidRow { key: Vec<u8>, reason: String },
}

impl EngineError {
    pub(super) fn invalid_row(key: &[u8], reason: impl ToString) -> EngineError {
        EngineError::InvalidRow {
            key: key.to_vec(),
            reason: reason.to_string(),
        }
    }

    /// Returns whether stored data is missing or fails a checksum, so that a retry cannot succeed.
    pub(super) fn is_corruption(&self) -> bool {
        match self {
            EngineError::Rocks(error) => error.kind() == rocksdb::ErrorKind::Corruption,
            EngineError::ValueLog(error) => matches!(error, ValueLogError::Damaged(_)),
            EngineError::Background(_) | EngineError::Io { .. } | EngineError::InvalidRow { .. } => false,
        }
    }
}

/// Ordered, durable storage for log entries and the journal's metadata.
pub(super) trait StorageEngine: Send + Sync + 'static {
    /// Returns the last committed metadata.
    fn metadata(&self) -> Result<JournalMetadata, EngineError>;

    /// Visits the entries of the slots `from..=to` in slot order.
    fn scan(
        &self,
        from: Slot,
        to: Slot,
        visit: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError>;

    /// Makes all changes durable, atomically and after all earlier commits. If these changes are lost after this call
    /// has returned, the loss is detected when the journal is next opened (A6).
    fn commit(&self, changes: &WriteSet) -> Result<(), EngineError>;

    /// Frees the disk space of the slots up to `to`, as far as possible. An earlier commit must have trimmed those
    /// slots.
    fn reclaim(&self, to: Slot) -> Result<(), EngineError>;

    /// Does background work that must not delay the sending of messages. Called after every commit. `last` is set for
    /// the final call, at shutdown. If work remains, returns the time after which to call again even without a commit.
    fn run_maintenance(&self, last: bool) -> Result<Option<Duration>, EngineError>;

    /// Returns the approximate size on disk.
    fn size(&self) -> u64;

    /// Checks that all writes of the engine's background threads have succeeded. Never waits for the disk.
    fn check_health(&self) -> Result<(), EngineError>;
}

/// Everything that the journal stores besides log entries.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct JournalMetadata {
    /// The highest ballot promised.
    pub(super) promised: Ballot,
    /// The end of the chosen prefix: the entry of every slot up to this one is its chosen value.
    pub(super) chosen: Slot,
    /// The last trimmed slot.
    pub(super) trimmed: Slot,
    /// The log's configurations, or `None` if the first configuration was never changed.
    pub(super) configurations: Option<Configurations>,
    /// A10: the known watermarks of the other members' disks.
    pub(super) peer_watermarks: Vec<(MemberId, DiskWatermark)>,
    /// The newest process number of this node (X1), or 0 if none was assigned.
    pub(super) process: u64,
}

/// The changes of one commit.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct WriteSet {
    /// Entries, in order; later ones replace earlier ones.
    pub(super) entries: Vec<(Slot, JournalEntry)>,
    /// The new promised ballot, if it changed.
    pub(super) promised: Option<Ballot>,
    pub(super) chosen: Option<Slot>,
    /// The configurations, if they changed.
    pub(super) configurations: Option<Configurations>,
    /// The known watermarks of the other members' disks, if they changed.
    pub(super) peer_watermarks: Option<Vec<(MemberId, DiskWatermark)>>,
    /// The last slot to trim.
    pub(super) trimmed: Option<Slot>,
    /// The new process number (X1), if one was assigned.
    pub(super) process: Option<u64>,
}

impl WriteSet {
    /// Returns whether only entries and the chosen prefix change.
    pub(super) fn has_only_entries(&self) -> bool {
        matches!(
            self,
            WriteSet {
                entries: _,
                chosen: _,
                promised: None,
                configurations: None,
                peer_watermarks: None,
                trimmed: None,
                process: None,
            }
        )
    }
}
