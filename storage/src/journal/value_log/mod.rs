//! The journal's side of the [value log](crate::values), to which commits with large values are appended.
//!
//! Such a commit costs one sync, like any other commit, but it syncs the value log file instead of RocksDB's log.
//! Pointers to the commit's entries are written to RocksDB later, with the next commit that goes to RocksDB. Until then
//! the entries are [`UnindexedCommits`], which a restart recovers by reading the file from the end of the
//! [`ValueLogIndex`] (A11). A commit must sync both the value log and RocksDB if it starts a new file, or changes
//! anything besides entries and the chosen prefix.
//!
//! Each process starts a new file, so bytes that a state refers to are never overwritten with different content.

mod commit;
mod index;

pub(super) use index::{RecoveredValueLog, UnindexedCommits};

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use paxos::{JournalEntry, Slot, Value};
use rocksdb::WriteBatch;
use serde::{Deserialize, Serialize};

use super::engine::WriteSet;
use super::preallocation::PreallocatedSpace;
use super::rows::VALUE_FILES;
use super::synced::SyncedMark;
use crate::values::{self, SharedValueLog, ValueLocation};
use commit::ValueLogCommit;
use index::ValueLogIndex;

/// The name of the value log's synced mark, which stores a [`LogPosition`].
const MARK_FILE: &str = "VALUES-SYNCED";

/// A byte position in the value log. Positions sort in write order.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct LogPosition {
    file: u64,
    offset: u32,
}

impl LogPosition {
    fn number(self) -> u64 {
        self.file << 32 | u64::from(self.offset)
    }

    fn from_number(number: u64) -> LogPosition {
        LogPosition {
            file: number >> 32,
            offset: number as u32,
        }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "byte {} of {}", self.offset, values::name(self.file))
    }
}

/// The value log. Only the journal thread writes it.
pub(super) struct ValueLog {
    shared: Arc<SharedValueLog>,
    /// The size after which a new file is started.
    file_bytes: u32,
    /// The index of all commits, including those that are not yet recorded in RocksDB.
    index: ValueLogIndex,
    /// Whether the index row in RocksDB is up to date.
    indexed: bool,
    mark: SyncedMark,
    /// The file that is being appended to, or `None` if the next commit must start a new file.
    newest: Option<ActiveFile>,
    /// The files that were removed from the index, but are not deleted yet.
    trimmed: Vec<u64>,
}

struct ActiveFile {
    file: File,
    /// The offset of the end of the last commit.
    end: u64,
    /// The length of the file, including preallocated zeros.
    length: u64,
    zeros: PreallocatedSpace,
}

impl Drop for ActiveFile {
    fn drop(&mut self) {
        // Leftover zeros are harmless, so an error is ignored.
        let _ = self.file.set_len(self.end);
    }
}

/// A commit that is durable in its file.
pub(super) struct AppendedCommit(ValueLogCommit);

impl AppendedCommit {
    /// Returns whether the commit needs no additional write to RocksDB.
    pub(super) fn is_complete(&self) -> bool {
        self.0.complete
    }

    /// Returns the locations of the commit's entries, in order.
    pub(super) fn entries(&self) -> &[(Slot, ValueLocation)] {
        &self.0.entries
    }

    pub(super) fn add_to(&self, unindexed: &mut UnindexedCommits) {
        unindexed.add(&self.0);
    }
}

/// Returns the size of an entry's batch, if the batch has a command of at least `large_bytes`. The batch is the last
/// part of the encoded entry.
pub(super) fn large_batch(logged: &JournalEntry, large_bytes: usize) -> Option<usize> {
    let Value::Commands(batch) = logged.value() else {
        return None;
    };
    let bytes = batch.as_bytes().len();
    (bytes >= large_bytes && batch.iter().any(|command| command.payload.len() >= large_bytes)).then_some(bytes)
}

impl ValueLog {
    /// Returns whether the journal in `dir` appears to have had a value log.
    pub(super) fn exists_in(dir: &Path) -> io::Result<bool> {
        Ok(dir.join(MARK_FILE).try_exists()? || !values::list(dir)?.is_empty())
    }

    /// Creates the value log of a journal that has had none.
    pub(super) fn begin(shared: Arc<SharedValueLog>, file_bytes: u32, owner: u32) -> io::Result<ValueLog> {
        let mark = SyncedMark::create(&shared.dir.join(MARK_FILE), owner, 0)?;
        ValueLog::new(shared, file_bytes, ValueLogIndex::new(), mark)
    }

    /// Reopens the value log that was recovered at startup.
    pub(super) fn resume(
        shared: Arc<SharedValueLog>,
        file_bytes: u32,
        owner: u32,
        found: RecoveredValueLog,
    ) -> io::Result<ValueLog> {
        let end = found.index.end;
        let (marked, cell) = found.mark;
        if !found.unsynced_tail.is_empty() {
            // Write the bytes again, because after a failed sync the kernel keeps pages in its cache that it never
            // writes back.
            let file = File::options()
                .write(true)
                .open(shared.dir.join(values::name(end.file)))?;
            file.write_all_at(
                &found.unsynced_tail,
                u64::from(end.offset) - found.unsynced_tail.len() as u64,
            )?;
            file.sync_data()?;
        }

        let mark = SyncedMark::open(&shared.dir.join(MARK_FILE), owner, marked, cell, end.number())?;
        ValueLog::new(shared, file_bytes, found.index, mark)
    }

    /// Opens the value log, and deletes the files that a crash left behind: trimmed files, and a file whose first
    /// commit is not in RocksDB.
    fn new(
        shared: Arc<SharedValueLog>,
        file_bytes: u32,
        index: ValueLogIndex,
        mark: SyncedMark,
    ) -> io::Result<ValueLog> {
        let mut trimmed = values::list(&shared.dir)?;
        trimmed.retain(|file| !index.files.contains_key(file));

        let mut log = ValueLog {
            shared,
            file_bytes,
            index,
            indexed: false,
            mark,
            newest: None,
            trimmed,
        };
        log.reclaim(Slot::ZERO)?;
        Ok(log)
    }

    /// Makes the entries and the chosen prefix of these changes durable.
    pub(super) fn append(&mut self, changes: &WriteSet) -> io::Result<AppendedCommit> {
        let mut active = self.newest.take();
        if self.index.end.offset >= self.file_bytes {
            active = None;
        }

        // A11: a start deletes every file that the index lacks, so the first commit of a file also needs RocksDB.
        let complete = active.is_some() && changes.has_only_entries();
        let (at, newest) = match active {
            Some(newest) => (self.index.end, newest),
            None => self.create()?,
        };
        let newest = self.newest.insert(newest);

        let (commit, chunks) = ValueLogCommit::encode(changes, complete, self.index.salt, at);
        commit::write(&newest.file, &chunks)?;
        newest.end = commit.end.offset.into();
        newest.length = newest.length.max(newest.end);

        if let Some(zeros) = newest.zeros.record_commit((commit.end.offset - at.offset) as usize) {
            newest.file.write_all_at(zeros, newest.length)?;
            newest.length += zeros.len() as u64;
        }

        newest.file.sync_data()?;

        assert!(
            commit.end > self.index.end,
            "A12: a commit ends at {}, and the value log at {}",
            commit.end,
            self.index.end
        );
        self.index.add(&commit);
        self.indexed = false;
        Ok(AppendedCommit(commit))
    }

    fn create(&self) -> io::Result<(LogPosition, ActiveFile)> {
        let at = LogPosition {
            file: self.index.end.file + 1,
            offset: 0,
        };

        let newest = ActiveFile {
            file: File::create_new(self.shared.dir.join(values::name(at.file)))?,
            end: 0,
            length: 0,
            zeros: PreallocatedSpace::default(),
        };
        // Syncing a file does not make its directory entry durable.
        File::open(&self.shared.dir)?.sync_all()?;
        Ok((at, newest))
    }

    /// Adds the index row to a RocksDB batch, which must contain the rows of all unindexed entries. Files that contain
    /// only slots up to `trimmed` are removed from the index first.
    pub(super) fn index_into(&mut self, batch: &mut WriteBatch, trimmed: Option<Slot>) {
        if let Some(trimmed) = trimmed {
            let unneeded = self.index.files.extract_if(.., |_, listed| listed.last <= trimmed.0);
            self.trimmed.extend(unneeded.map(|(file, _)| file));
        }

        // A file that has left the index is about to be deleted, so nothing may be appended to it.
        if !self.index.files.contains_key(&self.index.end.file) {
            self.newest = None;
        }

        let was_indexed = std::mem::replace(&mut self.indexed, true);
        if !was_indexed || !self.trimmed.is_empty() {
            batch.put(VALUE_FILES, self.index.encode());
        }
    }

    /// Raises the synced mark to cover all appended commits, so that the next start detects it if any of them is lost
    /// (A12).
    pub(super) fn raise_mark(&mut self) -> io::Result<()> {
        self.mark.raise(self.index.end.number())
    }

    /// See [`SyncedMark::sync_if_due`].
    pub(super) fn sync_mark_if_due(&mut self, last: bool) -> io::Result<()> {
        self.mark.sync_if_due(last)
    }

    /// Deletes the files that are no longer in the index, after a commit has trimmed the slots up to `to`.
    pub(super) fn reclaim(&mut self, to: Slot) -> io::Result<()> {
        for file in self.trimmed.drain(..) {
            fs::remove_file(self.shared.dir.join(values::name(file)))?;
        }

        self.shared.trim(to, self.index.oldest());
        Ok(())
    }

    /// Returns the total size of all commits, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.index.files.values().map(|listed| u64::from(listed.length)).sum()
    }
}
