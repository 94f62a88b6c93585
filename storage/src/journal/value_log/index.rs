//! What RocksDB knows of the journal's files of values, and the commits behind that.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use paxos::Slot;
use rocksdb::DB;
use serde::{Deserialize, Serialize};

use super::commit::Commit;
use super::{MARK, Position};
use crate::journal::error::OpenError;
use crate::journal::rows::VALUE_FILES;
use crate::journal::synced;
use crate::values::slip::{Slip, slips};
use crate::values::{self, Fault, Place};

/// The row that lists the files. A journal without it has none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Index {
    /// Is part of the checksum of each commit.
    pub(super) salt: u32,
    /// Every entry before this position has a row, or is trimmed.
    pub(super) end: Position,
    /// The files with slots that are not trimmed, by number.
    pub(super) files: BTreeMap<u64, Listed>,
}

/// A file of the journal.
#[derive(Copy, Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Listed {
    /// Its highest slot.
    pub(super) last: u64,
    /// The bytes of its commits.
    pub(super) length: u32,
}

/// The changes of the commits behind the index, which have no rows yet.
#[derive(Clone, Debug, Default)]
pub(in crate::journal) struct Unindexed {
    /// They replace the rows of their slots.
    pub(in crate::journal) entries: BTreeMap<Slot, Place>,
    /// The chosen prefix; zero if they have not moved it.
    pub(in crate::journal) chosen: Slot,
}

/// The files of a journal that is being opened or inspected.
pub(in crate::journal) struct Recovered {
    /// With the commits of `unindexed`.
    pub(super) index: Index,
    pub(in crate::journal) unindexed: Unindexed,
    /// The synced mark, and the cell that has it.
    pub(super) mark: (u64, u64),
    /// The bytes of commits behind the mark, which end at the index's end. The system may have them in memory only.
    pub(super) unproven: Vec<u8>,
}

impl Index {
    pub(super) fn new() -> Index {
        Index {
            salt: RandomState::new().hash_one(0) as u32,
            end: Position { file: 0, offset: 0 },
            files: BTreeMap::new(),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("writing to a vector does not fail")
    }

    /// A commit is in its file.
    pub(super) fn add(&mut self, commit: &Commit) {
        let listed = self.files.entry(commit.end.file).or_default();
        listed.last = commit
            .entries
            .iter()
            .fold(listed.last, |last, (slot, _)| last.max(slot.0));
        listed.length = commit.end.offset;
        self.end = commit.end;
    }

    /// No file with a lower number is listed, or will be.
    pub(super) fn oldest(&self) -> u64 {
        self.files.keys().next().map_or(self.end.file + 1, |oldest| *oldest)
    }
}

impl Unindexed {
    pub(super) fn add(&mut self, commit: &Commit) {
        self.entries.extend(commit.entries.iter().copied());
        self.chosen = self.chosen.max(commit.chosen);
    }
}

impl Recovered {
    /// Checks the files of the journal in `dir` (A6, A12), and reads the commits behind the index (A11). Changes nothing.
    pub(in crate::journal) fn read(db: &DB, dir: &Path, owner: u32) -> Result<Option<Recovered>, OpenError> {
        let row = db.get(VALUE_FILES);
        let row = row.map_err(|error| crate::journal::opening::refusal(dir, &error))?;
        let found = row.map(|row| Recovered::behind(&row, dir, owner)).transpose();
        let dir = dir.to_owned();
        found.map_err(|fault| match fault {
            Fault::Damaged(what) => OpenError::Damaged { dir, what },
            Fault::Unreadable(reason) => OpenError::Engine { dir, reason },
        })
    }

    fn behind(row: &[u8], dir: &Path, owner: u32) -> Result<Recovered, Fault> {
        let index = postcard::from_bytes::<Index>(row);
        let index = index.map_err(|error| Fault::Damaged(format!("its list of files of values: {error}")))?;
        for (file, listed) in &index.files {
            values::check_length(dir, *file, listed.length.into())?;
        }
        let mark = synced::read(&dir.join(MARK)).map_err(|error| Fault::Unreadable(format!("{MARK}: {error}")))?;
        let mut found = Recovered {
            index,
            unindexed: Unindexed::default(),
            mark: mark.of(owner, MARK).map_err(Fault::Damaged)?,
            unproven: Vec::new(),
        };
        if found.index.files.contains_key(&found.index.end.file) && !slips(Slip::EndUnread) {
            found.read_end(dir)?;
        }
        // A12.
        let (end, durable) = (found.index.end, Position::of(found.mark.0));
        if end < durable && !slips(Slip::MarkIgnored) {
            return Err(Fault::Damaged(format!(
                "its end is missing or damaged: it was durable up to {durable}, and can be read up to {end}"
            )));
        }
        Ok(found)
    }

    /// Takes the complete commits behind the index. Only the last one may be unreadable: its write was never acknowledged.
    fn read_end(&mut self, dir: &Path) -> Result<(), Fault> {
        let (salt, begin) = (self.index.salt, self.index.end);
        let mut bytes = Vec::new();
        let read = File::open(dir.join(values::name(begin.file))).and_then(|mut file| {
            file.seek(SeekFrom::Start(begin.offset.into()))?;
            file.read_to_end(&mut bytes)
        });
        read.map_err(|error| Fault::of(begin.file, &error))?;
        let within = |at: Position| (at.offset - begin.offset) as usize;
        while let Some(commit) = Commit::decode(&bytes[within(self.index.end)..], salt, self.index.end)
            && (commit.complete || slips(Slip::HalfTaken))
        {
            self.index.add(&commit);
            self.unindexed.add(&commit);
        }
        let end = self.index.end;
        // A12: a commit is written only when the one before it is durable.
        if Commit::follows(&bytes[within(end)..], salt, end) && !slips(Slip::LaterIgnored) {
            return Err(Fault::Damaged(format!(
                "the commit at {end} cannot be read, and it is not the last one"
            )));
        }
        self.unproven = bytes[within(Position::of(self.mark.0).clamp(begin, end))..within(end)].to_vec();
        Ok(())
    }
}
