//! Steps of writing, at which a test may stop the process.
//!
//! A crash between any two steps must lose no acknowledged write. Random kills rarely hit short steps, so tests name them. Only test code can
//! set a watcher, with [`watch`], not a variable, flag or setting. In a node each batch costs one read from memory.

use std::sync::OnceLock;

/// A point between two changes on the disk.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// A new data folder is written, but its parts are not renamed.
    Made,
    /// The state of a new data folder is renamed, the journal is not.
    StateNamed,
    /// All of a new data folder is renamed, but the temporary folder still exists.
    JournalNamed,
    /// The journal is about to write and sync a batch.
    Commit,
    /// The entries of a batch are durable in a file of values, and RocksDB has not heard of them.
    Appended,
    /// The batch is durable, but not reported.
    Synced,
    /// The messages of the batch are released, but the core is not notified.
    Released,
    /// The core is notified that the batch is durable.
    Persisted,
    /// The batch removed old slots.
    Trimmed,
    /// The disk space of removed slots is about to be released.
    Reclaim,
    /// The disk space of removed slots is released.
    Reclaimed,
    /// Chosen entries are about to be applied.
    Apply,
    /// The changes are collected, and about to be written to the tables.
    TableWrite,
    /// The changes are in the tables, but no client is answered.
    TableWritten,
    /// The tables are about to be made durable.
    Flush,
    /// The tables are durable, but the core is not notified.
    Flushed,
    /// No row refers to some files of values any more, but this is not durable.
    Moved,
    /// The state has removed its name of a file of values.
    Unlinked,
    /// A file with rows of a peer's state is written, and more are to come.
    RowsWritten,
    /// All rows of a peer's state are in tables, and these are not synced.
    Built,
    /// The tables are complete and synced, but not renamed.
    BuiltSynced,
    /// They are renamed: the next start installs them.
    Staged,
    /// A staged state is about to replace the present one.
    Exchange,
    /// It has replaced it, but this is not synced.
    Exchanged,
    /// It has replaced it durably, and the old state still exists.
    Installed,
}

impl Step {
    /// All steps.
    pub const ALL: [Step; 25] = [
        Step::Made,
        Step::StateNamed,
        Step::JournalNamed,
        Step::Commit,
        Step::Appended,
        Step::Synced,
        Step::Released,
        Step::Persisted,
        Step::Trimmed,
        Step::Reclaim,
        Step::Reclaimed,
        Step::Apply,
        Step::TableWrite,
        Step::TableWritten,
        Step::Flush,
        Step::Flushed,
        Step::Moved,
        Step::Unlinked,
        Step::RowsWritten,
        Step::Built,
        Step::BuiltSynced,
        Step::Staged,
        Step::Exchange,
        Step::Exchanged,
        Step::Installed,
    ];
}

static WATCHER: OnceLock<fn(Step)> = OnceLock::new();

/// Reports every step of every store in this process to `watcher`, on the thread of the step. For tests.
///
/// # Panics
/// If there is a watcher already.
pub fn watch(watcher: fn(Step)) {
    assert!(WATCHER.set(watcher).is_ok(), "a process has one watcher of steps");
}

/// Reports a step.
pub(crate) fn reached(step: Step) {
    if let Some(watcher) = WATCHER.get() {
        watcher(step);
    }
}
