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
//! * `placement`: the regions that may hold a keyspace (S5 to S8)
//! * `row`: how a state stores all this
//! * `tombstones`: what is remembered of deleted keyspaces

mod catalogue;
mod following;
mod participation;
mod placement;
mod row;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
mod tombstones;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, Epoch};
use serde::{Deserialize, Serialize};

pub use catalogue::Keyspace;
pub use participation::{KeyspaceDiskState, Participation};
pub use placement::{
    AdoptedPlacement, Erasure, Placement, PlacementBackup, PlacementCommand, PlacementRule, PlacementStep,
    replica_may_stop,
};
#[cfg(feature = "rocks")]
pub(super) use row::is_valid_row;
pub(super) use row::{KeyspaceState, is_keyspaces_row};
pub(super) use tombstones::TombstoneState;
pub use tombstones::{DeletionCommand, KeyspaceTombstone};

use super::apply::StateMachine;
use super::command::Command;
use super::error::KvError;
use super::mutant::{StorageMutant, mutated};
use super::reader::Reader;
use super::reply::Reply;
use crate::tables::Tables;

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

    /// S4: records the configuration of `default` that the members are about to follow, unless it is outdated.
    fn follow(&mut self, cluster: Epoch) -> Result<(), KvError> {
        if cluster.0 < self.followed && !mutated(StorageMutant::BehindFollowed) {
            return Err(KvError::KeyspaceAhead);
        }
        self.followed = cluster.0;
        Ok(())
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
                let configuration = catalogue::StoredConfiguration::from(configuration);
                let (Some(later), Some(newest)) = (configuration.get(), keyspace.newest()) else {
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
                after.follow(cluster)?;
                self.check_placement_version(0)?;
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
        self.store_keyspaces(after, self.keyspace_state.adopted.clone());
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
