//! The index of the value log in RocksDB, and the recovery of commits that are not indexed yet.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use paxos::Slot;
use ring::rand::{SystemRandom, generate};
use rocksdb::DB;
use serde::{Deserialize, Serialize};

use super::commit::ValueLogCommit;
use super::{LogPosition, MARK_FILE};
use crate::journal::error::OpenError;
use crate::journal::rows::VALUE_FILES;
use crate::journal::synced;
use crate::values::mutant::{ValueLogMutant, mutated};
use crate::values::{self, ValueLocation, ValueLogError};

/// The row that lists the value log files. A journal without this row has no value log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ValueLogIndex {
    /// A random number that is part of the checksum of each commit.
    pub(super) salt: u32,
    /// The end of the indexed part of the value log. Every entry before this position has a row in RocksDB, or is
    /// trimmed.
    pub(super) end: LogPosition,
    /// The files with slots that are not trimmed, by number.
    pub(super) files: BTreeMap<u64, IndexedFile>,
}

/// The index entry of one value log file.
#[derive(Copy, Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct IndexedFile {
    /// The highest slot in the file.
    pub(super) last: u64,
    /// The total size of the file's commits, in bytes.
    pub(super) length: u32,
}

/// The changes of the commits after the end of the index, which have no rows in RocksDB yet.
#[derive(Clone, Debug, Default)]
pub(in crate::journal) struct UnindexedCommits {
    /// The locations of the entries, which take precedence over RocksDB's rows for the same slots.
    pub(in crate::journal) entries: BTreeMap<Slot, ValueLocation>,
    /// The chosen prefix, or zero if these commits did not change it.
    pub(in crate::journal) chosen: Slot,
}

/// The value log as found when a journal is opened or inspected.
pub(in crate::journal) struct RecoveredValueLog {
    /// The index, extended by the commits of `unindexed`.
    pub(super) index: ValueLogIndex,
    pub(in crate::journal) unindexed: UnindexedCommits,
    /// The position in the synced mark, and the cell of the mark file that contains it.
    pub(super) mark: (u64, u64),
    /// The bytes of the commits between the synced mark and the end of the index. They may be only in the page cache.
    pub(super) unsynced_tail: Vec<u8>,
}

impl ValueLogIndex {
    pub(super) fn new() -> ValueLogIndex {
        let salt = generate(&SystemRandom::new()).expect("the system provides random numbers");
        ValueLogIndex {
            salt: u32::from_le_bytes(salt.expose()),
            end: LogPosition { file: 0, offset: 0 },
            files: BTreeMap::new(),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("writing to a vector does not fail")
    }

    /// Records a commit that was written to its file.
    pub(super) fn add(&mut self, commit: &ValueLogCommit) {
        let listed = self.files.entry(commit.end.file).or_default();
        listed.last = commit
            .entries
            .iter()
            .fold(listed.last, |last, (slot, _)| last.max(slot.0));
        listed.length = commit.end.offset;
        self.end = commit.end;
    }

    /// Returns the number of the oldest file in the index. If the index has no files, returns the number that the next
    /// file will get.
    pub(super) fn oldest(&self) -> u64 {
        self.files.keys().next().map_or(self.end.file + 1, |oldest| *oldest)
    }
}

impl UnindexedCommits {
    pub(super) fn add(&mut self, commit: &ValueLogCommit) {
        self.entries.extend(commit.entries.iter().copied());
        self.chosen = self.chosen.max(commit.chosen);
    }
}

impl RecoveredValueLog {
    /// Checks the value log in `dir` (A6, A12), and reads the commits after the end of the index (A11). Modifies
    /// nothing.
    pub(in crate::journal) fn read(db: &DB, dir: &Path, owner: u32) -> Result<Option<RecoveredValueLog>, OpenError> {
        let row = db.get(VALUE_FILES);
        let row = row.map_err(|error| crate::journal::opening::open_error(dir, &error))?;
        let found = row
            .map(|row| RecoveredValueLog::from_index_row(&row, dir, owner))
            .transpose();

        let dir = dir.to_owned();
        found.map_err(|fault| match fault {
            ValueLogError::Damaged(what) => OpenError::Damaged { dir, what },
            ValueLogError::Unreadable(reason) => OpenError::Engine { dir, reason },
        })
    }

    fn from_index_row(row: &[u8], dir: &Path, owner: u32) -> Result<RecoveredValueLog, ValueLogError> {
        let index = postcard::from_bytes::<ValueLogIndex>(row);
        let index = index.map_err(|error| ValueLogError::Damaged(format!("invalid value log index: {error}")))?;

        // A12: the index lists only durable commits, so a shorter file has lost some.
        for (file, listed) in &index.files {
            values::check_length(dir, *file, listed.length.into())?;
        }

        let mark = synced::read(&dir.join(MARK_FILE))
            .map_err(|error| ValueLogError::Unreadable(format!("{MARK_FILE}: {error}")))?;
        let mut found = RecoveredValueLog {
            index,
            unindexed: UnindexedCommits::default(),
            mark: mark.validate(owner, MARK_FILE).map_err(ValueLogError::Damaged)?,
            unsynced_tail: Vec::new(),
        };

        if found.index.files.contains_key(&found.index.end.file) && !mutated(ValueLogMutant::EndUnread) {
            found.read_tail(dir)?;
        }

        // A12: the value log must reach its synced mark.
        let end = found.index.end;
        let durable = LogPosition::from_number(found.mark.0);
        if end < durable && !mutated(ValueLogMutant::MarkIgnored) {
            return Err(ValueLogError::Damaged(format!(
                "the end of the value log is missing or damaged: it was durable up to {durable}, and can be read up to {end}"
            )));
        }

        Ok(found)
    }

    /// Reads the complete commits after the end of the index. Only the last commit may be unreadable, because its write
    /// was never acknowledged.
    fn read_tail(&mut self, dir: &Path) -> Result<(), ValueLogError> {
        let salt = self.index.salt;
        let begin = self.index.end;
        let mut bytes = Vec::new();
        let read = File::open(dir.join(values::name(begin.file))).and_then(|mut file| {
            file.seek(SeekFrom::Start(begin.offset.into()))?;
            file.read_to_end(&mut bytes)
        });
        read.map_err(|error| ValueLogError::from_io(begin.file, &error))?;

        let within = |at: LogPosition| (at.offset - begin.offset) as usize;
        // A11: an incomplete commit has further changes in RocksDB. If the index ends before it, those are not durable,
        // so it was never acknowledged.
        while let Some(commit) = ValueLogCommit::decode(&bytes[within(self.index.end)..], salt, self.index.end)
            && (commit.complete || mutated(ValueLogMutant::HalfTaken))
        {
            self.index.add(&commit);
            self.unindexed.add(&commit);
        }

        let end = self.index.end;
        // A12: a commit is written only after the previous commit is durable, so an unreadable commit that is followed
        // by a valid one is damage.
        if ValueLogCommit::exists_later(&bytes[within(end)..], salt, end) && !mutated(ValueLogMutant::LaterIgnored) {
            return Err(ValueLogError::Damaged(format!(
                "the commit at {end} cannot be read, and it is not the last one"
            )));
        }

        let unsynced_from = LogPosition::from_number(self.mark.0).clamp(begin, end);
        self.unsynced_tail = bytes[within(unsynced_from)..within(end)].to_vec();
        Ok(())
    }
}
