//! What `default` remembers of deleted keyspaces, even after they are purged. A restore under the same name needs it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Keyspace, KeyspaceChange, PlacementRule};
use crate::machine::apply::StateMachine;
use crate::machine::error::KvError;
use crate::machine::format::StateFormat;
use crate::machine::mutant::{StorageMutant, mutated};
use crate::machine::parts::StatePart;
use crate::machine::reader::Reader;
use crate::machine::reply::Reply;
use crate::machine::{keys, tagged};
use crate::tables::{TableBatch, Tables, TablesError};

/// The number of names that are remembered. The one that was deleted longest ago is forgotten first.
const MAX_TOMBSTONES: usize = 1000;
/// The number of log IDs that are remembered for each name.
const MAX_IDS: usize = 16;

/// The record of the deleted keyspaces that had one name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyspaceTombstone {
    /// The IDs of their logs, from new to old.
    pub ids: Vec<u64>,
    /// None of them has served a higher revision.
    pub revision: i64,
    /// The placement of the last one, if it was placed.
    pub placement: Option<PlacementRule>,
    /// The time of the last deletion, in seconds since 1970.
    pub deleted: u64,
    /// The slot of the last deletion.
    slot: u64,
}

impl KeyspaceTombstone {
    /// More revisions than a keyspace can have served beyond a known one, if its log was not sealed. Each recovery and
    /// each restore may have added billions without the knowledge of `default`.
    pub const UNSEEN_REVISIONS: i64 = 1_000_000_000_000;
}

/// Replaces [`KeyspaceChange::Delete`] and [`KeyspaceChange::Purge`] once every member reads command format 7.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletionCommand {
    /// Deletes a keyspace, and leaves a tombstone.
    Delete {
        /// The number of the keyspace.
        number: u64,
        /// The time, in seconds since 1970.
        at: u64,
        /// The keyspace has served no higher revision.
        revision: i64,
    },
    /// S9: purges a keyspace, unless it was undeleted after this deletion.
    Purge {
        /// The number of the keyspace.
        number: u64,
        /// The time of the deletion, as the catalogue has it.
        at: u64,
    },
}

/// The tombstones by name, and whether they have changes that are not in the tables yet.
pub(in crate::machine) struct TombstoneState {
    all: BTreeMap<String, KeyspaceTombstone>,
    dirty: bool,
}

impl StatePart for TombstoneState {
    fn load(tables: &impl Tables) -> Result<TombstoneState, TablesError> {
        let all = tagged::load_row(tables, keys::TOMBSTONES)?;
        Ok(TombstoneState { all, dirty: false })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::TOMBSTONES, &tagged::encode_row(&self.all));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Rollbacks.required_if(!self.all.is_empty())
    }
}

impl TombstoneState {
    /// Records a deletion, and returns the new tombstone.
    fn record(&mut self, row: &Keyspace, at: u64, revision: i64, slot: u64) -> &KeyspaceTombstone {
        let earlier = self.all.remove(&row.name).unwrap_or_default();
        if self.all.len() >= MAX_TOMBSTONES {
            let oldest = self.all.values().map(|tombstone| tombstone.slot).min();
            self.all.retain(|_, tombstone| Some(tombstone.slot) != oldest);
        }
        // S9: two deletions of a keyspace never have the same time.
        let is_again = earlier.ids.first() == Some(&row.id);
        let earliest = if is_again { earlier.deleted.saturating_add(1) } else { 0 };
        let others = earlier.ids.into_iter().filter(|id| *id != row.id);
        self.dirty = true;
        self.all.entry(row.name.clone()).or_insert(KeyspaceTombstone {
            ids: std::iter::once(row.id).chain(others).take(MAX_IDS).collect(),
            revision: revision.max(earlier.revision),
            placement: row.placement.as_ref().map(|placed| placed.rule.clone()),
            deleted: at.max(earliest),
            slot,
        })
    }
}

impl<T: Tables> StateMachine<T> {
    pub(in crate::machine) fn apply_deletion(&mut self, command: DeletionCommand) -> Result<Reply, KvError> {
        let (DeletionCommand::Delete { number, mut at, .. } | DeletionCommand::Purge { number, mut at }) = command;
        let mut rows = self.keyspace_state.keyspaces.catalogue.values();
        let row = rows.find(|row| row.number == number).ok_or(KvError::KeyspaceNotFound)?;
        match command {
            DeletionCommand::Delete { revision, .. } => {
                if row.deleted.is_none() {
                    let tombstone = self.tombstones.record(row, at, revision, self.applied.next().0);
                    self.digest.bytes(&tagged::encode_row(tombstone));
                    at = tombstone.deleted;
                }
                self.change_keyspaces(KeyspaceChange::Delete { number, at })
            }
            DeletionCommand::Purge { .. } if row.deleted == Some(at) || mutated(StorageMutant::LaterDeletionPurged) => {
                self.change_keyspaces(KeyspaceChange::Purge { number })
            }
            DeletionCommand::Purge { .. } => Err(KvError::KeyspaceExists),
        }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the tombstone of the keyspaces that had this name, as of the applied slot or a later one.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read.
    pub fn keyspace_tombstone(&self, name: &str) -> Result<Option<KeyspaceTombstone>, TablesError> {
        Ok(TombstoneState::load(self.tables())?.all.remove(name))
    }
}
