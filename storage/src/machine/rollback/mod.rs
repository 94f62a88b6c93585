//! Replaces the keys and leases of a store that is in use with those of an earlier state (rules B12 to B14).
//!
//! The earlier state is first *staged*: its pages go through the log into rows that no client sees. Once it is
//! committed, the next entry begins with the *switch* (`switch`). Users, roles and settings are not affected.
//!
//! A rollback of only some keys (`prefix`) stages nothing, and has only the steps `Begin` and `Close`.
//!
//! The commands come from a process that may crash, be restarted, or run twice at once.

mod prefix;
mod switch;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::prefix::{PrefixChanges, PrefixPage, SkipReason};
use super::apply::StateMachine;
use super::command::{Command, Put};
use super::copying::CopiedVersion;
use super::error::KvError;
use super::format::StateFormat;
use super::keys;
use super::mutant::{StorageMutant, mutated};
use super::parts::StatePart;
use super::reader::Reader;
use super::reply::Reply;
use super::tagged;
use crate::tables::{ScanStep, TableBatch, Tables, TablesError, TablesSnapshot};

/// The highest revision that a rollback may be asked to exceed. It leaves room for all later writes.
const MAX_FLOOR: i64 = i64::MAX / 2;

/// A step of a rollback. Each may be sent more than once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RollbackCommand {
    /// The number of the rollback. The first one in a store has the number 1.
    pub number: u64,
    /// Identifies the pages. Equal sources have equal pages.
    pub source: u64,
    /// The step.
    pub step: RollbackStep,
}

/// The steps of a rollback.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RollbackStep {
    /// Begins the rollback with the next number, and discards the pages of an unfinished one.
    Begin {
        /// A revision that the store will exceed, in addition to its own. No staged version is newer. For a
        /// rollback of some keys, the store's revision.
        floor: i64,
    },
    /// Stores a page. The leases come first, and then the keys in order.
    Stage {
        /// The number of earlier pages.
        index: u64,
        /// The page.
        page: RollbackPage,
    },
    /// Makes the next entry switch to the staged state.
    Commit {
        /// The number of all pages.
        pages: u64,
    },
    /// Discards the staged state. After the switch, records that the administrator has learned of it.
    Close,
}

/// A part of the staged state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RollbackPage {
    /// Leases: the id, and the time to live in seconds.
    pub leases: Vec<(i64, i64)>,
    /// One version for each key, none of which is a deletion.
    pub versions: Vec<CopiedVersion>,
}

/// The progress of a store's last rollback.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RollbackProgress {
    /// The number of the rollback, or 0 if there never was one.
    pub number: u64,
    /// Identifies the pages.
    pub source: u64,
    /// The phase.
    pub phase: RollbackPhase,
    /// The number of pages in the state.
    pub pages: u64,
    /// The result of the switch, once it has happened.
    pub outcome: Option<RollbackOutcome>,
    floor: i64,
    /// The last staged key.
    last_key: Bytes,
}

/// The phases of a rollback.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollbackPhase {
    /// No rollback is in progress.
    #[default]
    Closed,
    /// The pages are arriving.
    Staging,
    /// The next entry begins with the switch.
    Committed,
    /// Clients see the new state, but the administrator may not know that yet.
    Switched,
}

/// What a switch has changed.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RollbackOutcome {
    /// The last revision of the replaced state.
    pub replaced_revision: i64,
    /// The last slot of the replaced state, whose leases may have changed after its last revision.
    pub replaced_slot: u64,
    /// The first revision of the new state.
    pub revision: i64,
    /// The number of keys that were changed back or created again.
    pub restored_keys: u64,
    /// The number of keys that were deleted.
    pub deleted_keys: u64,
}

/// The progress, and the changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct RollbackState {
    progress: RollbackProgress,
    /// The pages to store or to delete, by index and in order.
    page_writes: Vec<(u64, Option<Vec<u8>>)>,
    /// Whether the current entry has changed the progress. The batch then ends with it, which bounds its size, and
    /// leaves nothing pending before a switch.
    pub(super) dirty: bool,
    /// Whether the current entry has begun with the switch.
    pub(super) has_switched: bool,
}

impl StatePart for RollbackState {
    fn load(tables: &impl Tables) -> Result<RollbackState, TablesError> {
        Ok(RollbackState {
            progress: tagged::load_row(tables, keys::ROLLBACK)?,
            ..RollbackState::default()
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        for (index, row) in self.page_writes.drain(..) {
            match row {
                Some(row) => batch.put(&page_key(index), &row),
                None => batch.delete(&page_key(index)),
            }
        }
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::ROLLBACK, &tagged::encode_row(&self.progress));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Rollbacks.required_if(self.progress.number > 0)
    }
}

impl RollbackState {
    pub(super) fn is_committed(&self) -> bool {
        self.progress.phase == RollbackPhase::Committed
    }

    /// Returns the size of the pages that are not in the tables yet.
    pub(super) fn pending_bytes(&self) -> usize {
        self.page_writes.iter().flat_map(|(_, row)| row).map(Vec::len).sum()
    }

    fn discard_pages(&mut self) {
        let pages = std::mem::take(&mut self.progress.pages);
        self.page_writes.extend((0..pages).map(|index| (index, None)));
        self.progress.last_key = Bytes::new();
    }

    fn begin(&mut self, number: u64, source: u64, floor: i64) -> Result<(), KvError> {
        if floor > MAX_FLOOR {
            return Err(KvError::Malformed);
        }
        self.discard_pages();
        self.progress = RollbackProgress {
            number,
            source,
            floor,
            phase: RollbackPhase::Staging,
            ..RollbackProgress::default()
        };
        Ok(())
    }

    fn stage(&mut self, page: &RollbackPage) -> Result<(), KvError> {
        let mut last = &self.progress.last_key;
        if !page.leases.is_empty() && !last.is_empty() {
            return Err(KvError::Malformed);
        }
        for version in &page.versions {
            if version.key <= *last || version.put.is_none() || !version.is_possible(self.progress.floor) {
                return Err(KvError::Malformed);
            }
            last = &version.key;
        }
        self.progress.last_key = last.clone();
        self.page_writes
            .push((self.progress.pages, Some(tagged::encode_row(page))));
        self.progress.pages += 1;
        Ok(())
    }

    fn apply(&mut self, RollbackCommand { number, source, step }: RollbackCommand) -> Result<(), KvError> {
        use RollbackPhase::{Closed, Committed, Staging, Switched};
        let staged = self.progress.pages;
        let is_current = (number, source) == (self.progress.number, self.progress.source);
        match (step, self.progress.phase) {
            (RollbackStep::Begin { floor }, Closed | Staging | Switched) if number == self.progress.number + 1 => {
                self.begin(number, source, floor)?;
            }
            // B12: a step belongs to one rollback, and none may be left out.
            _ if !is_current => return Err(KvError::OtherCopy),
            (RollbackStep::Stage { index, .. }, Staging) if index > staged => return Err(KvError::CopyIncomplete),
            (RollbackStep::Stage { index, page }, Staging) if index == staged => self.stage(&page)?,
            (RollbackStep::Commit { pages }, Staging) => {
                if pages != staged && !mutated(StorageMutant::RollbackIncomplete) {
                    return Err(KvError::CopyIncomplete);
                }
                self.progress.phase = Committed;
            }
            (RollbackStep::Close, Staging | Switched) => {
                self.discard_pages();
                self.progress.phase = Closed;
            }
            _ => {}
        }
        Ok(())
    }
}

fn page_key(index: u64) -> Vec<u8> {
    [keys::ROLLBACK, &index.to_be_bytes()].concat()
}

/// Returns whether a row belongs to a rollback, which has no meaning in another cluster.
pub(super) fn is_rollback_row(table_key: &[u8]) -> bool {
    table_key.starts_with(keys::ROLLBACK)
}

/// Returns `false` if this is a row of a rollback and it is invalid.
#[cfg(feature = "rocks")]
pub(super) fn is_valid_row(table_key: &[u8], value: &[u8]) -> bool {
    match table_key.strip_prefix(keys::ROLLBACK) {
        None => true,
        Some([]) => tagged::decode_row::<RollbackProgress>(table_key, value).is_ok(),
        Some(_) => tagged::decode_row::<RollbackPage>(table_key, value).is_ok(),
    }
}

/// B14: recognizes the versions of a switch that is not applied completely. They are not part of the state yet.
#[derive(Copy, Clone, Default)]
pub(crate) struct UnfinishedSwitch {
    /// The revision of these versions, if a switch is due.
    pub(super) revision: Option<i64>,
}

impl UnfinishedSwitch {
    /// Examines a state that has this `revision`.
    pub(crate) fn find(tables: &impl TablesSnapshot, revision: i64) -> Result<UnfinishedSwitch, TablesError> {
        let mut progress = Ok(RollbackProgress::default());
        tables.scan(keys::ROLLBACK, Some(&page_key(0)), &mut |table_key, row| {
            progress = tagged::decode_row(table_key, row);
            ScanStep::Stop
        })?;
        let progress = progress?;
        let is_due = progress.phase == RollbackPhase::Committed && !mutated(StorageMutant::PartialSwitchCopied);
        let revision = is_due.then(|| progress.switch_revision(revision));
        Ok(UnfinishedSwitch { revision })
    }

    /// Returns whether the switch has written this row.
    pub(crate) fn has_written(self, table_key: &[u8]) -> bool {
        self.revision.is_some() && keys::split(table_key).map(|(_, revision)| revision) == self.revision
    }
}

impl RollbackProgress {
    /// Returns the revision that marks this rollback in the store's history: that of its switch, or else its floor.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.outcome.map_or(self.floor, |outcome| outcome.revision)
    }

    /// B17: returns whether a rollback to a state with `revision` could be a repetition of this one or of an earlier
    /// one. The store remembers only its last rollback, and a relative time selects another state each time, so it is
    /// not enough to compare sources.
    #[must_use]
    pub fn may_be_repeated_by(&self, revision: i64) -> bool {
        revision < self.revision() && !mutated(StorageMutant::RepetitionUnnoticed)
    }

    /// Returns the revision of the versions that the switch adds to a store at `revision`.
    fn switch_revision(&self, revision: i64) -> i64 {
        revision.max(self.floor) + 1
    }
}

impl<T: Tables> StateMachine<T> {
    /// Applies a step. Whatever blocks a client's put also blocks a rollback, except for closing it.
    pub(super) fn apply_rollback_step(&mut self, command: RollbackCommand) -> Result<Reply, KvError> {
        if command.step != RollbackStep::Close
            && let Some(error) = self.rejection(&Command::Put(Put::default()))
        {
            return Err(error);
        }
        let before = self.rollback.progress.clone();
        self.rollback.apply(command)?;
        if self.rollback.progress != before {
            self.record_rollback_progress();
        }
        Ok(Reply::Done)
    }

    fn record_rollback_progress(&mut self) {
        self.digest.bytes(&tagged::encode_row(&self.rollback.progress));
        self.rollback.dirty = true;
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the progress of the last rollback, as of the applied slot or a later one.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read.
    pub fn rollback_progress(&self) -> Result<RollbackProgress, TablesError> {
        tagged::load_row(self.tables(), keys::ROLLBACK)
    }
}
