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

#[cfg(test)]
mod tests {
    use paxos::MemberId;
    use quorum::{Epoch, Incarnation, NodeId};

    use super::super::command::Put;
    use super::super::slip;
    use super::super::testing::{apply, reopened};
    use super::testing::{configuration, member};
    use super::*;
    use crate::tables::MemoryTables;

    fn genesis(nodes: u64) -> Configuration {
        configuration("majority", (1..=nodes).map(member).collect())
    }

    fn create(name: &str, id: u64, nodes: u64) -> Command {
        let keyspace = Keyspace::new(name.to_owned(), id, "r".to_owned(), genesis(nodes));
        Command::Keyspace(KeyspaceChange::Create(keyspace))
    }

    #[test]
    fn a_keyspace_is_created_once_and_its_number_is_never_given_again() {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        let mut change = |command: &Command| match apply(&mut machine, command).result {
            Ok(Reply::Keyspace(Some(keyspace))) => Ok((keyspace.number, keyspace.id)),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error),
        };
        assert_eq!(change(&create("orders", 70, 3)), Ok((1, 70)));
        assert_eq!(change(&create("orders", 71, 5)), Ok((1, 70)), "it is there already");
        let elsewhere = Keyspace::new("orders".to_owned(), 72, "s".to_owned(), genesis(3));
        let elsewhere = Command::Keyspace(KeyspaceChange::Create(elsewhere));
        assert_eq!(change(&elsewhere), Err(KvError::KeyspaceExists));
        let purge = Command::Keyspace(KeyspaceChange::Purge { number: 1 });
        assert_eq!(change(&purge), Err(KvError::KeyspaceExists), "it is not deleted");
        let delete = |at| Command::Keyspace(KeyspaceChange::Delete { number: 1, at });
        assert_eq!(change(&delete(5)), Ok((1, 70)));
        assert_eq!(change(&delete(6)), Ok((1, 70)));
        assert_eq!(
            change(&create("orders", 73, 3)),
            Err(KvError::KeyspaceExists),
            "its data are there still"
        );
        assert_eq!(change(&purge), Ok((1, 70)));
        assert_eq!(change(&purge), Err(KvError::KeyspaceNotFound));
        assert_eq!(change(&create("orders", 74, 3)), Ok((2, 74)));
        let known = reopened(&machine).reader().keyspaces();
        let orders = &known.catalogue["orders"];
        assert_eq!((known.issued, orders.genesis()), (2, Some(genesis(3))));
    }

    fn grown(before: &Configuration, lives: [u64; 3]) -> Configuration {
        let mut proposal = before.proposal().clone();
        proposal.epoch = Epoch(before.epoch().0 + 1);
        for (member, life) in proposal.members.iter_mut().zip(lives) {
            member.incarnation = Incarnation(life);
        }
        Configuration::new(proposal).expect("safe")
    }

    fn member_of(node: u64, incarnation: u64) -> MemberId {
        MemberId {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        }
    }

    /// The part of node 2 in the only keyspace, on a disk of this incarnation.
    fn place(machine: &Machine<MemoryTables>, disk: u64, trusted: bool, found: FoundKeyspace) -> Place {
        let known = machine.reader().keyspaces();
        known.catalogue["orders"].place(member_of(2, disk), trusted, found)
    }

    /// A machine with a keyspace of three members.
    fn with_keyspace() -> Machine<MemoryTables> {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        machine.found(genesis(3));
        apply(&mut machine, &create("orders", 70, 3));
        machine
    }

    /// A node that comes back with an empty disk has forgotten its promises in every log.
    fn a_member_begins_on_the_disk_that_it_had_when_it_became_one() {
        let mut machine = with_keyspace();
        // Node 2 has another disk, and then becomes a member anew.
        machine.found(grown(&genesis(3), [1, 5, 1]));
        let on = |machine: &_, disk| place(machine, disk, true, FoundKeyspace::default());
        assert_eq!(on(&machine, 1), Place::Begins(member_of(2, 1)));
        assert_eq!(on(&machine, 5), Place::DiskReplaced);
        let later = grown(&genesis(3), [1, 2, 1]);
        let introduce = Command::Keyspace(KeyspaceChange::introduce(1, later.clone()));
        assert!(apply(&mut machine, &introduce).result.is_ok());
        assert_eq!(on(&machine, 5), Place::Begins(member_of(2, 2)));
        assert_eq!(on(&machine, 1), Place::DiskReplaced);
        let orders = machine.reader().keyspaces().catalogue["orders"].clone();
        assert_eq!((orders.genesis(), orders.newest()), (Some(genesis(3)), Some(later)));
        let earlier = Command::Keyspace(KeyspaceChange::introduce(1, genesis(3)));
        assert!(apply(&mut machine, &earlier).result.is_ok());
        assert_eq!(
            on(&machine, 5),
            Place::Begins(member_of(2, 2)),
            "what is older changes nothing"
        );
    }

    fn a_member_that_has_begun_does_not_begin_again() {
        let mut machine = with_keyspace();
        let begun = Some(member_of(2, 1));
        let has = |folder| FoundKeyspace { begun, folder };
        assert_eq!(place(&machine, 1, true, has(true)), Place::Continues);
        assert_eq!(place(&machine, 1, true, has(false)), Place::FolderLost);
        let introduce = KeyspaceChange::introduce(1, grown(&genesis(3), [1, 2, 1]));
        assert!(apply(&mut machine, &Command::Keyspace(introduce)).result.is_ok());
        for folder in [true, false] {
            assert_eq!(place(&machine, 1, true, has(folder)), Place::Begins(member_of(2, 2)));
        }
    }

    fn a_node_begins_only_once_its_disk_is_known_to_be_whole() {
        let machine = with_keyspace();
        assert_eq!(place(&machine, 1, false, FoundKeyspace::default()), Place::Unproven);
        assert_eq!(
            place(&machine, 1, true, FoundKeyspace::default()),
            Place::Begins(member_of(2, 1))
        );
    }

    fn a_keyspace_follows_no_older_configuration_than_before() {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        let mut follow = |epoch| {
            let cluster = Epoch(epoch);
            apply(&mut machine, &Command::Keyspace(KeyspaceChange::Follow { cluster })).result
        };
        assert!(follow(3).is_ok() && follow(3).is_ok());
        assert_eq!(follow(2), Err(KvError::KeyspaceAhead));
        assert!(follow(4).is_ok());
    }

    #[test]
    fn the_rules_between_logs_hold_and_none_can_be_broken_unnoticed() {
        slip::assert_killed(&[
            (
                Slip::DiskForgotten,
                a_member_begins_on_the_disk_that_it_had_when_it_became_one,
            ),
            (Slip::FolderForgotten, a_member_that_has_begun_does_not_begin_again),
            (
                Slip::DiskUnproven,
                a_node_begins_only_once_its_disk_is_known_to_be_whole,
            ),
            (
                Slip::BehindFollowed,
                a_keyspace_follows_no_older_configuration_than_before,
            ),
        ]);
    }

    #[test]
    fn a_node_that_is_no_member_stays_outside() {
        let machine = with_keyspace();
        let known = machine.reader().keyspaces();
        let stranger = known.catalogue["orders"].place(member_of(9, 1), true, FoundKeyspace::default());
        assert_eq!(stranger, Place::Outside);
    }

    #[test]
    fn only_a_keyspace_that_is_read_everywhere_has_the_new_formats() {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        let row = |machine: &Machine<MemoryTables>, key| machine.tables().get(key).expect("readable").expect("a row");
        let home = Command::Keyspace(KeyspaceChange::Home { region: "r".to_owned() });
        apply(&mut machine, &home);
        // As released builds write it.
        let released = [1, 0, 0, 1, b'r', 0, 0];
        let write_within = Duration::from_millis(1500);
        for (reads, layout) in [(Reads::Everywhere { write_within }, 7), (Reads::AtLeader, 6)] {
            let command = Command::Keyspace(KeyspaceChange::Reads(reads));
            assert_eq!((home.encode()[0], command.encode()[0]), (4, 5));
            assert_eq!(apply(&mut machine, &command).result, Ok(Reply::Keyspace(None)));
            machine = reopened(&machine);
            let known = machine.reader().keyspaces();
            assert_eq!((known.reads, known.home.as_str()), (reads, "r"));
            assert_eq!(row(&machine, keys::META)[0], layout);
            assert_eq!(row(&machine, keys::KEYSPACES)[..] == released, layout == 6);
        }
    }

    #[test]
    fn a_sealed_keyspace_takes_no_writes_until_it_is_opened_again() {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        let put = Command::Put(Put {
            key: "k".into(),
            ..Put::default()
        });
        let seal = |sealed| Command::Keyspace(KeyspaceChange::Seal { sealed });
        assert!(apply(&mut machine, &put).result.is_ok());
        assert_eq!(apply(&mut machine, &seal(true)).result, Ok(Reply::Keyspace(None)));
        let mut machine = reopened(&machine);
        assert_eq!(apply(&mut machine, &put).result, Err(KvError::KeyspaceDeleted));
        assert!(apply(&mut machine, &seal(false)).result.is_ok());
        assert!(apply(&mut machine, &put).result.is_ok());
    }
}
