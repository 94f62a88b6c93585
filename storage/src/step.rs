//! Named points between disk operations, at which a test can crash the process.
//!
//! A crash at any of these points must lose no acknowledged write. Random kills rarely hit short windows, so tests
//! select the points by name. Only code can install an observer, with [`set_observer`]; no environment variable, flag
//! or setting can. Without an observer, as in a production node, the cost is one memory read for each batch.

use std::sync::OnceLock;

/// A point between two changes on the disk.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CrashPoint {
    /// A new data directory is written, but its parts are not yet renamed into place.
    Made,
    /// The state of a new data directory is renamed, the journal is not.
    StateNamed,
    /// All of a new data directory is renamed, but the temporary directory still exists.
    JournalNamed,
    /// The journal is about to write and sync a batch.
    Commit,
    /// The entries of a batch are durable in the value log, but not yet recorded in RocksDB.
    Appended,
    /// The batch is durable, but not reported.
    Synced,
    /// The messages of the batch are sent, but the core is not notified yet.
    Released,
    /// The core is notified that the batch is durable.
    Persisted,
    /// A batch that trims old slots is durable.
    Trimmed,
    /// The disk space of removed slots is about to be released.
    Reclaim,
    /// The disk space of removed slots is released.
    Reclaimed,
    /// Chosen entries are about to be applied.
    Apply,
    /// The changes are collected, and about to be written to the tables.
    TableWrite,
    /// The changes are in the tables, but no client has a reply yet.
    TableWritten,
    /// The tables are about to be made durable.
    Flush,
    /// The tables are durable, but the core is not notified.
    Flushed,
    /// No row refers to some value log files any more, but the rows that replaced those references are not durable yet.
    Moved,
    /// The state has removed its link to a value log file.
    Unlinked,
    /// One file with rows of a snapshot is written, and more follow.
    RowsWritten,
    /// All rows of a snapshot are in the new tables, which are not synced.
    Built,
    /// The tables are complete and synced, but not renamed.
    BuiltSynced,
    /// The tables are renamed, so the next start installs them.
    Staged,
    /// A staged state is about to replace the current one.
    Exchange,
    /// The staged state has replaced the current one, but the rename is not synced.
    Exchanged,
    /// The replacement is durable, and the old state still exists.
    Installed,
}

impl CrashPoint {
    /// All crash points.
    pub const ALL: [CrashPoint; 25] = [
        CrashPoint::Made,
        CrashPoint::StateNamed,
        CrashPoint::JournalNamed,
        CrashPoint::Commit,
        CrashPoint::Appended,
        CrashPoint::Synced,
        CrashPoint::Released,
        CrashPoint::Persisted,
        CrashPoint::Trimmed,
        CrashPoint::Reclaim,
        CrashPoint::Reclaimed,
        CrashPoint::Apply,
        CrashPoint::TableWrite,
        CrashPoint::TableWritten,
        CrashPoint::Flush,
        CrashPoint::Flushed,
        CrashPoint::Moved,
        CrashPoint::Unlinked,
        CrashPoint::RowsWritten,
        CrashPoint::Built,
        CrashPoint::BuiltSynced,
        CrashPoint::Staged,
        CrashPoint::Exchange,
        CrashPoint::Exchanged,
        CrashPoint::Installed,
    ];
}

static OBSERVER: OnceLock<fn(CrashPoint)> = OnceLock::new();

/// Installs a function that is called at every crash point of every store in this process, on the thread that reaches
/// the point. For tests.
///
/// # Panics
/// Panics if an observer is already installed.
pub fn set_observer(observer: fn(CrashPoint)) {
    assert!(
        OBSERVER.set(observer).is_ok(),
        "a crash point observer is already installed"
    );
}

/// Reports a crash point to the observer, if there is one.
pub(crate) fn reached(step: CrashPoint) {
    if let Some(observer) = OBSERVER.get() {
        observer(step);
    }
}
