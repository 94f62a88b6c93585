//! Offline inspection of a stopped node's journal. It reads the whole journal and changes nothing.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use paxos::{Ballot, Configurations, DiskWatermark, JournalEntry, MemberId, Slot};
use rocksdb::DB;

use super::error::OpenError;
use super::identity::Identity;
use super::opening::{ReadOnlyDb, check_exists, check_synced_mark, open_read_only, read_identity};
use super::rows::{read_metadata, scan_entries};
use super::value_log::{RecoveredValueLog, UnindexedCommits};
use super::{entry, synced, tail};

/// The result of inspecting a journal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalReport {
    /// The node that owns the journal, if its identity is readable.
    pub identity: Option<Identity>,
    /// The journal's format version.
    pub format: Option<u32>,
    /// The highest ballot promised.
    pub promised: Ballot,
    /// The end of the recorded chosen prefix.
    pub chosen: Slot,
    /// The last trimmed slot.
    pub trimmed: Slot,
    /// The watermarks of the other members' disks that this node knew (A10).
    pub heard: Vec<(MemberId, DiskWatermark)>,
    /// The contiguous ranges of existing slots.
    runs: Vec<(Slot, Slot)>,
    /// The highest existing slot.
    pub last: Slot,
    /// Number of undamaged entries.
    pub entries: u64,
    /// The total size of the undamaged entries, in bytes.
    pub bytes: u64,
    /// The number of RocksDB's log files.
    pub log_files: u64,
    /// The total size of the log files, in bytes.
    pub log_bytes: u64,
    /// Bytes of incomplete records at the end of log files: a write that was never acknowledged, or reserved space.
    pub torn_bytes: u64,
    /// RocksDB's sequence number of the last change that the journal contains.
    pub last_change: u64,
    /// The sequence number of the last change that is known to have been durable.
    pub synced: Option<u64>,
    /// A description of each error found. The list is empty if the journal is undamaged.
    pub faults: Vec<String>,
    /// Further notes for the administrator.
    pub notes: Vec<String>,
    /// Whether a newer build wrote the journal, so that it cannot be checked.
    pub newer: bool,
}

/// Read-only access to single slots of a stopped node's journal.
pub(crate) struct JournalView {
    db: ReadOnlyDb,
    dir: PathBuf,
    unindexed: UnindexedCommits,
}

impl JournalView {
    /// Opens the rows of the journal in `dir` read-only.
    pub(crate) fn open(dir: &Path) -> Result<JournalView, OpenError> {
        Ok(JournalView {
            db: open_read_only(dir)?,
            dir: dir.to_owned(),
            unindexed: UnindexedCommits::default(),
        })
    }

    /// Adds the newest entries, which are only in the value log.
    pub(crate) fn load_value_log(&mut self) -> Result<(), OpenError> {
        self.unindexed = unindexed(&self.db, &self.dir, &self.owner()?)?;
        Ok(())
    }

    /// Returns the identity of the node that owns the journal.
    pub(crate) fn owner(&self) -> Result<Identity, OpenError> {
        read_identity(&self.db, &self.dir).map(|(owner, _)| owner)
    }

    /// Returns the log's configurations, if the journal has recorded a change (R2).
    pub(crate) fn configurations(&self) -> Result<Option<Configurations>, OpenError> {
        let metadata = read_metadata(&self.db, Slot::ZERO).map_err(|error| self.read_error(error))?;
        Ok(metadata.configurations)
    }

    /// Returns the entry of a slot, if it exists.
    pub(crate) fn entry(&self, slot: Slot) -> Result<Option<JournalEntry>, OpenError> {
        let mut found = None;
        scan_entries((&self.db, &self.dir, &self.unindexed), slot, slot, &mut |_, bytes| {
            found = Some(entry::decode(slot, bytes));
            ControlFlow::Break(())
        })
        .map_err(|error| self.read_error(error))?;
        found.transpose().map_err(|error| self.read_error(error))
    }

    fn read_error(&self, error: impl ToString) -> OpenError {
        OpenError::Engine {
            dir: self.dir.clone(),
            reason: error.to_string(),
        }
    }
}

/// Returns the commits that are in the value log but not yet in RocksDB.
fn unindexed(db: &ReadOnlyDb, dir: &Path, identity: &Identity) -> Result<UnindexedCommits, OpenError> {
    let found = RecoveredValueLog::read(db, dir, synced::owner(identity))?;
    Ok(found.map(|found| found.unindexed).unwrap_or_default())
}

/// The maximum number of slot ranges to track. Gaps occur only above the chosen prefix, so the number of gaps is
/// limited by the number of slots that can be in flight.
const MAX_RANGES: usize = 1 << 16;

/// The maximum number of damaged slots to list. Further ones are only counted.
const MAX_LISTED_ERRORS: u64 = 10;

impl JournalReport {
    /// Inspects the whole journal in `dir`, and calls `read` with the size of each read.
    pub(crate) fn inspect(dir: &Path, read: &mut dyn FnMut(u64)) -> JournalReport {
        let mut findings = JournalReport::default();
        if let Err(error) = findings.read_journal(dir, read) {
            findings.newer = matches!(error, OpenError::Newer { .. });
            findings.faults.push(match error {
                // Only the detail is kept, because the printed report adds the context.
                OpenError::Damaged { what, .. } => what,
                error => error.to_string(),
            });
        }

        findings
    }

    /// Returns the last slot of the contiguous range that begins after `base`.
    #[must_use]
    pub fn contiguous_end(&self, base: Slot) -> Slot {
        let next = base.next();
        let run = self.runs.iter().find(|(from, to)| *from <= next && next <= *to);
        run.map_or(base, |(_, to)| *to)
    }

    fn add_slot(&mut self, slot: Slot) {
        if let Some((_, last)) = self.runs.last_mut()
            && last.next() == slot
        {
            *last = slot;
        } else if self.runs.len() < MAX_RANGES {
            self.runs.push((slot, slot));
        }
    }

    fn read_journal(&mut self, dir: &Path, read: &mut dyn FnMut(u64)) -> Result<(), OpenError> {
        check_exists(dir)?;
        let tail = tail::check(dir)?;
        read(tail.bytes);
        self.log_files = tail.files;
        self.log_bytes = tail.bytes;
        self.torn_bytes = tail.torn;

        let engine = |reason: String| OpenError::Engine {
            dir: dir.to_owned(),
            reason,
        };
        let mark = synced::read(&dir.join(synced::FILE)).map_err(|error| engine(error.to_string()))?;
        if let synced::SyncedMarkFile::Mark {
            number, single_cell, ..
        } = mark
        {
            self.synced = Some(number);
            if single_cell {
                self.notes.push(format!(
                    "one of the two cells of {} cannot be read; the next write repairs it",
                    synced::FILE
                ));
            }
        }

        let db = open_read_only(dir)?;
        self.last_change = db.latest_sequence_number();
        let (identity, format) = read_identity(&db, dir)?;
        let owner = synced::owner(&identity);
        let unindexed = unindexed(&db, dir, &identity);
        self.identity = Some(identity);
        self.format = Some(format.0);

        // Unlike a start, an inspection continues after damage, so that the report lists all of it.
        if let Err(OpenError::Damaged { what, .. }) = check_synced_mark(dir, format, &mark, owner, self.last_change) {
            self.faults.push(what);
        }

        let unindexed = match unindexed {
            Err(OpenError::Damaged { what, .. }) => {
                self.faults.push(what);
                UnindexedCommits::default()
            }
            found => found?,
        };

        let metadata = read_metadata(&db, unindexed.chosen).map_err(|error| engine(error.to_string()))?;
        self.promised = metadata.promised;
        self.chosen = metadata.chosen;
        self.trimmed = metadata.trimmed;
        self.heard = metadata.peer_watermarks;

        self.read_entries((&db, dir, &unindexed), read);
        Ok(())
    }

    fn read_entries(&mut self, entries: (&DB, &Path, &UnindexedCommits), read: &mut dyn FnMut(u64)) {
        let mut damaged = 0;
        let scanned = scan_entries(entries, self.trimmed.next(), Slot(u64::MAX), &mut |slot, bytes| {
            read(bytes.len() as u64);
            self.last = slot;
            match entry::decode(slot, bytes) {
                Ok(_) => {
                    self.entries += 1;
                    self.bytes += bytes.len() as u64;
                }
                Err(reason) => {
                    damaged += 1;
                    if damaged <= MAX_LISTED_ERRORS {
                        self.faults.push(format!("slot {slot} cannot be read: {reason}"));
                    }
                }
            }

            self.add_slot(slot);
            ControlFlow::Continue(())
        });

        if damaged > MAX_LISTED_ERRORS {
            self.faults
                .push(format!("{} more slots cannot be read", damaged - MAX_LISTED_ERRORS));
        }

        if let Err(reason) = scanned {
            let last_read = self.last.max(self.trimmed);
            self.faults
                .push(format!("the entries after slot {last_read} cannot be read: {reason}"));
        }
    }
}
