//! Keyspaces: part of the replicated state.
//!
//! A keyspace is an etcd of its own, with a log of its own. The state of the keyspace `default` has the catalogue of all others:
//! their names, and the first configuration of each log. The state of every keyspace says where that one is at home, where
//! it is read, and whether it is sealed.
//! So a keyspace is served, and can move, even while `default` is unavailable.
//!
//! * `catalogue`: what is known about a keyspace
//! * `place`: whether a node takes part in it (S1 to S3)
//! * `following`: its members while those of the cluster change (S4)

mod catalogue;
mod following;
mod place;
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
pub use place::{FoundKeyspace, Place};

use super::apply::Machine;
use super::command::Command;
use super::error::KvError;
use super::keys;
use super::reader::Reader;
use super::reply::Reply;
use super::slip::{Slip, slips};
use crate::tables::{TableBatch, Tables, TablesError};

/// What a state says about keyspaces.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Keyspaces {
    /// The highest number that was given out.
    pub issued: u64,
    /// The catalogue, by name. Deleted ones are in it until they are purged.
    pub catalogue: BTreeMap<String, Keyspace>,
    /// The region where this one is at home; empty if it is where it was created.
    pub home: String,
    /// Whether this one is deleted, so that nothing is written any more.
    pub sealed: bool,
    /// The epoch of the newest configuration of `default` by which members of this one were changed; 0 if they never were.
    pub followed: u64,
    /// Where linearizable reads of this one are served. Only the second format of the row has it.
    #[serde(skip)]
    pub reads: Reads,
    /// The writes a second that nodes admit for this one. Only the second format of the row has it.
    #[serde(skip)]
    pub write_limit: Option<NonZeroU32>,
}

/// Where the linearizable reads of a keyspace are served.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Reads {
    /// Every node asks the leader.
    #[default]
    AtLeader,
    /// Every node serves them by itself, and writes show later.
    Everywhere {
        /// For how long a write may wait, so that several show together.
        write_within: Duration,
    },
}

impl Reads {
    /// For how long a write may wait for others; `None` if reads are served at the leader.
    #[must_use]
    pub fn write_within(self) -> Option<Duration> {
        match self {
            Reads::AtLeader => None,
            Reads::Everywhere { write_within } => Some(write_within),
        }
    }
}

impl Keyspaces {
    /// Why a command may not be done.
    pub(super) fn objection(&self, command: &Command) -> Option<KvError> {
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

/// Changes what a state says about keyspaces.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeyspaceChange {
    /// Puts one into the catalogue. Twice is once.
    Create(Keyspace),
    /// Tells of a later configuration of its log, so that new members begin.
    Introduce {
        /// Which.
        number: u64,
        /// The configuration, encoded.
        configuration: Bytes,
    },
    /// Has nodes serve it no more. It must be sealed.
    Delete {
        /// Which.
        number: u64,
        /// The time, in seconds since 1970.
        at: u64,
    },
    /// Has nodes serve it again.
    Undelete {
        /// Which.
        number: u64,
    },
    /// Takes a deleted one out of the catalogue: nodes erase its data.
    Purge {
        /// Which.
        number: u64,
    },
    /// In a keyspace's own log: where it is at home.
    Home {
        /// The region.
        region: String,
    },
    /// In a keyspace's own log: whether it takes no more writes.
    Seal {
        /// Whether it takes none.
        sealed: bool,
    },
    /// In a keyspace's own log: its leader is about to change members as this configuration of `default` has them (S4).
    Follow {
        /// The configuration.
        cluster: Epoch,
    },
    /// In a keyspace's own log: where it is read. Since format 5.
    Reads(Reads),
    /// In a keyspace's own log: how many writes a second nodes admit. Since format 5.
    Limit(Option<NonZeroU32>),
}

impl KeyspaceChange {
    /// Tells of a later configuration of a keyspace's log.
    #[must_use]
    pub fn introduce(number: u64, configuration: Configuration) -> KeyspaceChange {
        KeyspaceChange::Introduce {
            number,
            configuration: catalogue::encode(configuration),
        }
    }

    /// Bytes of names and configurations, about; for limits.
    pub(super) fn size(&self) -> usize {
        match self {
            KeyspaceChange::Create(keyspace) => keyspace.name.len() + keyspace.home.len() + keyspace.genesis.len(),
            KeyspaceChange::Introduce { configuration, .. } => configuration.len(),
            KeyspaceChange::Home { region } => region.len(),
            _ => 0,
        }
    }
}

/// The first byte of the row.
const FORMAT: u8 = 1;
/// The first byte of the row while the keyspace is read everywhere or has a limit: these follow the other fields.
const FORMAT_TUNED: u8 = 2;

/// What is said about keyspaces, and whether the tables have it yet.
#[derive(Default)]
pub(super) struct Known {
    pub(super) keyspaces: Arc<Keyspaces>,
    unwritten: bool,
}

impl Known {
    /// The content of the tables.
    pub(super) fn load(tables: &impl Tables) -> Result<Known, TablesError> {
        let Some(row) = tables.get(keys::KEYSPACES)? else {
            return Ok(Known::default());
        };
        let keyspaces = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of keyspaces holds none".to_owned(),
        })?;
        Ok(Known {
            keyspaces: Arc::new(keyspaces),
            unwritten: false,
        })
    }

    /// Whether there is a row, which older builds do not know.
    pub(super) fn ever(&self) -> bool {
        *self.keyspaces != Keyspaces::default()
    }

    /// Whether the row has its second format, which needs the layout 7 of the tables.
    pub(super) fn is_tuned(&self) -> bool {
        is_tuned(&self.keyspaces)
    }

    /// Adds to a batch what the tables do not have yet.
    pub(super) fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.unwritten) {
            batch.put(keys::KEYSPACES, &encode(&self.keyspaces));
        }
    }
}

fn is_tuned(keyspaces: &Keyspaces) -> bool {
    keyspaces.reads != Reads::AtLeader || keyspaces.write_limit.is_some()
}

fn encode(keyspaces: &Keyspaces) -> Vec<u8> {
    let row = if is_tuned(keyspaces) {
        postcard::to_extend(&(keyspaces, keyspaces.reads, keyspaces.write_limit), vec![FORMAT_TUNED])
    } else {
        postcard::to_extend(keyspaces, vec![FORMAT])
    };
    row.expect("writing to a vector does not fail")
}

fn decode(row: &[u8]) -> Option<Keyspaces> {
    match row.split_first()? {
        (&FORMAT, rest) => postcard::from_bytes(rest).ok(),
        (&FORMAT_TUNED, rest) => {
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

/// Whether the row of keyspaces holds what it should; `true` for all others.
#[cfg(feature = "rocks")]
pub(super) fn is_sound(table_key: &[u8], value: &[u8]) -> bool {
    table_key != keys::KEYSPACES || decode(value).is_some()
}

/// Whether a row tells of keyspaces: it has no meaning in another cluster.
pub(super) fn is_keyspaces(table_key: &[u8]) -> bool {
    table_key == keys::KEYSPACES
}

impl<T: Tables> Machine<T> {
    /// The answer has the keyspace as it is now, if the change is about one of the catalogue.
    pub(super) fn change_keyspaces(&mut self, change: KeyspaceChange) -> Result<Reply, KvError> {
        let mut after = Keyspaces::clone(&self.known.keyspaces);
        let members = self.governance.newest();
        let about = match change {
            KeyspaceChange::Create(wanted) => match after.catalogue.get(&wanted.name) {
                Some(present) if present.is_as(&wanted) => Some(present.clone()),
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
                if cluster.0 < after.followed && !slips(Slip::BehindFollowed) {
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
        if after != *self.known.keyspaces {
            self.known.keyspaces = Arc::new(after);
            self.known.unwritten = true;
            self.leases.ever = true;
            self.digest.bytes(&encode(&self.known.keyspaces));
        }
        Ok(Reply::Keyspace(about.map(Box::new)))
    }
}

impl<T: Tables> Reader<T> {
    /// What is said about keyspaces as of the applied slot, or a later one.
    #[must_use]
    pub fn keyspaces(&self) -> Arc<Keyspaces> {
        self.shared().keyspaces()
    }
}
