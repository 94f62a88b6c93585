//! Keyspaces: part of the replicated state.
//!
//! A keyspace is an independent key-value store with its own log. The state of the keyspace `default` contains the
//! catalogue of all other keyspaces: their names, and the first configuration of each log. Each keyspace's own state
//! stores its home region, its read mode, and whether it is sealed (closed to writes for deletion). A keyspace can
//! therefore be served and moved even while `default` is unavailable.
//!
//! * `catalogue`: the catalogue entry of a keyspace
//! * `participation`: whether a node takes part in a keyspace (S1 to S3)
//! * `following`: how a keyspace's members follow those of the cluster (S4)

mod catalogue;
mod following;
mod participation;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, Epoch};
use serde::{Deserialize, Serialize};

pub use catalogue::Keyspace;
pub use participation::{KeyspaceDiskState, Participation};

use super::apply::StateMachine;
use super::command::Command;
use super::error::KvError;
use super::keys;
use super::mutant::{StorageMutant, mutated};
use super::reader::Reader;
use super::reply::Reply;
use crate::tables::{TableBatch, Tables, TablesError};

/// The keyspace data in a state: the catalogue, and the settings of the state's own keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Keyspaces {
    /// The highest keyspace number assigned so far.
    pub issued: u64,
    /// The catalogue, by name. Deleted keyspaces stay in it until they are purged.
    pub catalogue: BTreeMap<String, Keyspace>,
    /// The home region of this keyspace, or an empty string if it is still the initial one.
    pub home: String,
    /// Whether this keyspace is deleted, and therefore rejects writes.
    pub sealed: bool,
    /// The epoch of the configuration of `default` that this keyspace's members were last synchronised with, or 0 if
    /// they never were.
    pub followed: u64,
    /// Where this keyspace's linearizable reads are served. Only format 2 of the row stores this.
    #[serde(skip)]
    pub reads: ReadMode,
    /// The maximum number of writes per second that nodes admit for this keyspace. Only format 2 of the row stores
    /// this.
    #[serde(skip)]
    pub write_limit: Option<NonZeroU32>,
}

/// Where the linearizable reads of a keyspace are served.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ReadMode {
    /// Every node confirms each read with the leader.
    #[default]
    AtLeader,
    /// Every node serves reads locally, and writes take longer to become visible.
    Everywhere {
        /// How long a write may be delayed, so that several writes become visible together.
        write_within: Duration,
    },
}

impl ReadMode {
    /// Returns how long a write may be delayed for batching, or `None` if reads are served at the leader.
    #[must_use]
    pub fn write_within(self) -> Option<Duration> {
        match self {
            ReadMode::AtLeader => None,
            ReadMode::Everywhere { write_within } => Some(write_within),
        }
    }
}

impl Keyspaces {
    /// Returns the error with which a sealed keyspace rejects this command, if it does.
    pub(super) fn rejection(&self, command: &Command) -> Option<KvError> {
        let writes = match command {
            Command::Txn(txn) => !txn.is_read_only(),
            Command::LeaseTerm(_) | Command::Keyspace(_) | Command::Guarded(_) => false,
            _ => true,
        };
        (self.sealed && writes).then_some(KvError::KeyspaceDeleted)
    }

    fn find(&mut self, number: u64) -> Result<&mut Keyspace, KvError> {
        let found = self.catalogue.values_mut().find(|keyspace| keyspace.number == number);
        found.ok_or(KvError::KeyspaceNotFound)
    }
}

/// A change of the catalogue, or of the settings of the log's own keyspace.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeyspaceChange {
    /// Adds a keyspace to the catalogue. Repeating the command has no further effect.
    Create(Keyspace),
    /// Records a newer configuration of a keyspace's log, so that nodes that have become members start serving the
    /// keyspace.
    Introduce {
        /// The number of the keyspace.
        number: u64,
        /// The configuration, encoded.
        configuration: Bytes,
    },
    /// Makes nodes stop serving a keyspace, which must be sealed.
    Delete {
        /// The number of the keyspace.
        number: u64,
        /// The time, in seconds since 1970.
        at: u64,
    },
    /// Makes nodes serve a deleted keyspace again.
    Undelete {
        /// The number of the keyspace.
        number: u64,
    },
    /// Removes a deleted keyspace from the catalogue, after which nodes erase its data.
    Purge {
        /// The number of the keyspace.
        number: u64,
    },
    /// In a keyspace's own log: sets the home region.
    Home {
        /// The region.
        region: String,
    },
    /// In a keyspace's own log: seals or unseals the keyspace.
    Seal {
        /// Whether the keyspace rejects writes.
        sealed: bool,
    },
    /// In a keyspace's own log: records that the leader is about to change the members to match this configuration of
    /// `default` (S4).
    Follow {
        /// The epoch of that configuration.
        cluster: Epoch,
    },
    /// In a keyspace's own log: sets the read mode. Since format 5.
    Reads(ReadMode),
    /// In a keyspace's own log: sets the maximum number of writes per second. Since format 5.
    Limit(Option<NonZeroU32>),
}

impl KeyspaceChange {
    /// Returns the change that records a later configuration of a keyspace's log.
    #[must_use]
    pub fn introduce(number: u64, configuration: Configuration) -> KeyspaceChange {
        KeyspaceChange::Introduce {
            number,
            configuration: catalogue::encode(configuration),
        }
    }

    /// Returns the approximate size of the names and configurations, for request limits.
    pub(super) fn size(&self) -> usize {
        match self {
            KeyspaceChange::Create(keyspace) => keyspace.name.len() + keyspace.home.len() + keyspace.genesis.len(),
            KeyspaceChange::Introduce { configuration, .. } => configuration.len(),
            KeyspaceChange::Home { region } => region.len(),
            _ => 0,
        }
    }
}

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;
/// The format version while the keyspace has local reads or a write limit. Those two settings follow the other fields.
const FORMAT_EXTENDED: u8 = 2;

/// The keyspace data, and whether it has changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct KeyspaceState {
    pub(super) keyspaces: Arc<Keyspaces>,
    dirty: bool,
}

impl KeyspaceState {
    /// Loads the keyspace data from the tables.
    pub(super) fn load(tables: &impl Tables) -> Result<KeyspaceState, TablesError> {
        let Some(row) = tables.get(keys::KEYSPACES)? else {
            return Ok(KeyspaceState::default());
        };
        let keyspaces = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of keyspaces is invalid".to_owned(),
        })?;
        Ok(KeyspaceState {
            keyspaces: Arc::new(keyspaces),
            dirty: false,
        })
    }

    /// Returns whether there is any keyspace data. The state then has a row that older builds do not understand.
    pub(super) fn was_ever_used(&self) -> bool {
        *self.keyspaces != Keyspaces::default()
    }

    /// Returns whether the row is in format 2, which requires format 7 of the tables.
    pub(super) fn has_extended_settings(&self) -> bool {
        has_extended_settings(&self.keyspaces)
    }

    /// Adds changes that are not in the tables yet to a batch.
    pub(super) fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::KEYSPACES, &encode(&self.keyspaces));
        }
    }
}

fn has_extended_settings(keyspaces: &Keyspaces) -> bool {
    keyspaces.reads != ReadMode::AtLeader || keyspaces.write_limit.is_some()
}

fn encode(keyspaces: &Keyspaces) -> Vec<u8> {
    let row = if has_extended_settings(keyspaces) {
        postcard::to_extend(
            &(keyspaces, keyspaces.reads, keyspaces.write_limit),
            vec![FORMAT_EXTENDED],
        )
    } else {
        postcard::to_extend(keyspaces, vec![FORMAT])
    };
    row.expect("writing to a vector does not fail")
}

fn decode(row: &[u8]) -> Option<Keyspaces> {
    match row.split_first()? {
        (&FORMAT, rest) => postcard::from_bytes(rest).ok(),
        (&FORMAT_EXTENDED, rest) => {
            let (keyspaces, reads, write_limit) = postcard::from_bytes(rest).ok()?;
            Some(Keyspaces {
                reads,
                write_limit,
                ..keyspaces
            })
        }
        _ => None,
    }
}

/// Returns `false` if this is the row of keyspaces and it is invalid.
#[cfg(feature = "rocks")]
pub(super) fn is_valid_row(table_key: &[u8], value: &[u8]) -> bool {
    table_key != keys::KEYSPACES || decode(value).is_some()
}

/// Returns whether a row is the keyspace data, which has no meaning in another cluster.
pub(super) fn is_keyspaces_row(table_key: &[u8]) -> bool {
    table_key == keys::KEYSPACES
}

impl<T: Tables> StateMachine<T> {
    /// Applies a change. If it concerns a catalogue entry, the reply contains that entry after the change.
    pub(super) fn change_keyspaces(&mut self, change: KeyspaceChange) -> Result<Reply, KvError> {
        let mut after = Keyspaces::clone(&self.keyspace_state.keyspaces);
        let members = self.configs.newest();
        let about = match change {
            KeyspaceChange::Create(wanted) => match after.catalogue.get(&wanted.name) {
                Some(present) if present.matches_request(&wanted) => Some(present.clone()),
                Some(_) => return Err(KvError::KeyspaceExists),
                None => {
                    after.issued += 1;
                    let mut created = Keyspace {
                        number: after.issued,
                        ..wanted
                    };
                    let genesis = created.genesis().ok_or(KvError::Malformed)?;
                    created.admit(&genesis, members);
                    after.catalogue.insert(created.name.clone(), created.clone());
                    Some(created)
                }
            },
            KeyspaceChange::Introduce { number, configuration } => {
                let keyspace = after.find(number)?;
                let (Some(later), Some(newest)) = (catalogue::decode(&configuration), keyspace.newest()) else {
                    return Err(KvError::Malformed);
                };
                if later.epoch() > newest.epoch() {
                    keyspace.admit(&later, members);
                    keyspace.introduced = Some(configuration);
                }
                Some(keyspace.clone())
            }
            KeyspaceChange::Delete { number, at } => {
                let keyspace = after.find(number)?;
                keyspace.deleted.get_or_insert(at);
                Some(keyspace.clone())
            }
            KeyspaceChange::Undelete { number } => {
                let keyspace = after.find(number)?;
                keyspace.deleted = None;
                Some(keyspace.clone())
            }
            KeyspaceChange::Purge { number } => {
                let keyspace = after.find(number)?.clone();
                if keyspace.deleted.is_none() {
                    return Err(KvError::KeyspaceExists);
                }
                after.catalogue.remove(&keyspace.name);
                Some(keyspace)
            }
            KeyspaceChange::Home { region } => {
                after.home = region;
                None
            }
            KeyspaceChange::Seal { sealed } => {
                after.sealed = sealed;
                None
            }
            KeyspaceChange::Follow { cluster } => {
                if cluster.0 < after.followed && !mutated(StorageMutant::BehindFollowed) {
                    return Err(KvError::KeyspaceAhead);
                }
                after.followed = cluster.0;
                None
            }
            KeyspaceChange::Reads(reads) => {
                after.reads = reads;
                None
            }
            KeyspaceChange::Limit(writes) => {
                after.write_limit = writes;
                None
            }
        };
        if after != *self.keyspace_state.keyspaces {
            self.keyspace_state.keyspaces = Arc::new(after);
            self.keyspace_state.dirty = true;
            self.leases.was_ever_used = true;
            self.digest.bytes(&encode(&self.keyspace_state.keyspaces));
        }
        Ok(Reply::Keyspace(about.map(Box::new)))
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the keyspace data as of the applied slot or a later one.
    #[must_use]
    pub fn keyspaces(&self) -> Arc<Keyspaces> {
        self.shared().keyspaces()
    }
}
