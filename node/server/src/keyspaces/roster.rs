//! S2: the roster, which records the keyspaces that this disk has joined, and under which incarnation.
//!
//! The roster is stored in the journal directory of `default`, without which the node does not start. So it is still
//! there when `keyspaces/` is missing, for example because a volume is not mounted or a copy omitted it.
//!
//! ```text
//! NUMBER INCARNATION      a line for each keyspace
//! crc32c CHECKSUM         of all lines before
//! ```
//!
//! Builds up to 3a7ed714 kept no roster. A node without a valid roster assumes the worst: that it has joined every
//! keyspace that listed it as a member when it stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use paxos::{MemberId, Slot};
use quorum::{Incarnation, NodeId};
use settings::join::write_atomically;
use storage::Store;
use storage::journal::last_without_gap;
use storage::machine::Keyspaces;
use tracing::warn;

const FOLDER: &str = "journal";
const FILE: &str = "KEYSPACES";

/// The incarnation of this node in each keyspace, by its number.
type Begun = BTreeMap<u64, Incarnation>;

/// The roster of a data folder.
pub struct Roster {
    folder: PathBuf,
    node: NodeId,
    /// `None` until a missing roster has been [rebuilt](KeyspaceRoster::rebuild).
    begun: Option<Begun>,
    /// The last slot of `default` that the node may have applied before it stopped.
    last: Slot,
}

impl Roster {
    /// Reads the roster of `node`. `store` is its store of `default`, which is open but not running yet.
    #[must_use]
    pub fn open(data_dir: &Path, node: NodeId, store: &Store) -> Roster {
        let folder = data_dir.join(FOLDER);
        let begun = read(data_dir).unwrap_or_else(|reason| {
            warn!(%reason, "keyspace roster unusable, rebuilding it");
            None
        });
        let recovered = &store.recovered;
        let last = last_without_gap(recovered);
        let mut roster = Roster {
            folder,
            node,
            begun,
            last,
        };
        roster.assume_the_worst(recovered.applied, &store.machine.reader().keyspaces());
        roster
    }

    /// Returns the numbers of the keyspaces that the stopped node in `data_dir` has joined; none if there is no valid
    /// roster.
    #[must_use]
    pub fn numbers_in(data_dir: &Path) -> BTreeSet<u64> {
        read(data_dir)
            .into_iter()
            .flatten()
            .flat_map(Begun::into_keys)
            .collect()
    }

    /// Returns whether the roster was read or rebuilt. Until then the node must not join any keyspace.
    pub(super) fn is_known(&self) -> bool {
        self.begun.is_some()
    }

    /// Rebuilds a missing roster from the catalogue as of the slot `applied`, provided that it includes everything that
    /// the node knew when it stopped.
    pub(super) fn assume_the_worst(&mut self, applied: Slot, known: &Keyspaces) {
        if self.is_known() || applied < self.last {
            return;
        }
        let begun = known.catalogue.values().filter_map(|keyspace| {
            let incarnation = keyspace.newest()?.member(self.node)?.incarnation;
            Some((keyspace.number, incarnation))
        });
        let begun: Begun = begun.collect();
        if let Err(error) = self.write(&begun) {
            // The next start will rebuild the roster again.
            warn!(%error, "failed to write keyspace roster");
        }
        self.begun = Some(begun);
    }

    /// Returns the newest identity under which this disk has joined a keyspace.
    pub(super) fn member(&self, number: u64) -> Option<MemberId> {
        let (node, incarnation) = (self.node, *self.begun.as_ref()?.get(&number)?);
        Some(MemberId { node, incarnation })
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.begun.iter().flat_map(|begun| begun.keys().copied())
    }

    /// Durably records that this disk joins a keyspace.
    pub(super) fn enrol(&mut self, number: u64, member: MemberId) -> io::Result<()> {
        if self.member(number) >= Some(member) {
            return Ok(());
        }
        self.change(|begun| begun.insert(number, member.incarnation))
    }

    /// Removes a purged keyspace. Its number is never reused.
    pub(super) fn strike(&mut self, number: u64) -> io::Result<()> {
        self.change(|begun| begun.remove(&number))
    }

    fn change(&mut self, change: impl FnOnce(&mut Begun) -> Option<Incarnation>) -> io::Result<()> {
        let mut begun = self
            .begun
            .clone()
            .expect("the supervisor waits until the roster is known");
        change(&mut begun);
        self.write(&begun)?;
        self.begun = Some(begun);
        Ok(())
    }

    fn write(&self, begun: &Begun) -> io::Result<()> {
        write_atomically(&self.folder, FILE, &encode(begun))
    }
}

#[cfg(test)]
impl Roster {
    /// Returns the roster of a new node.
    pub(super) fn empty(data_dir: &Path, node: NodeId) -> Roster {
        let (folder, begun) = (data_dir.join(FOLDER), Some(Begun::new()));
        std::fs::create_dir_all(&folder).expect("it is writable");
        Roster {
            folder,
            node,
            begun,
            last: Slot::ZERO,
        }
    }
}

/// The reason why an existing roster file cannot be used.
#[derive(Debug, thiserror::Error)]
enum RosterError {
    #[error("{0} is damaged")]
    Damaged(PathBuf),
    #[error("{0} cannot be read: {1}")]
    Unreadable(PathBuf, io::Error),
}

fn read(data_dir: &Path) -> Result<Option<Begun>, RosterError> {
    let path = data_dir.join(FOLDER).join(FILE);
    match std::fs::read_to_string(&path) {
        Ok(text) => decode(&text).map(Some).ok_or(RosterError::Damaged(path)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(RosterError::Unreadable(path, error)),
    }
}

fn encode(begun: &Begun) -> String {
    let line = |(number, incarnation): (&u64, &Incarnation)| format!("{number} {}\n", incarnation.0);
    let lines: String = begun.iter().map(line).collect();
    format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn decode(text: &str) -> Option<Begun> {
    let pair = |line: &str| {
        let (number, incarnation) = line.split_once(' ')?;
        Some((number.parse().ok()?, Incarnation(incarnation.parse().ok()?)))
    };
    let begun = text.lines().map_while(pair).collect();
    (encode(&begun) == text).then_some(begun)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_roster_that_is_cut_or_has_a_flipped_bit_is_none() {
        let begun = Begun::from([(1, Incarnation(1)), (12, Incarnation(3))]);
        let text = encode(&begun);
        assert!(text.starts_with("1 1\n12 3\ncrc32c "), "{text}");
        assert_eq!(decode(&text), Some(begun));
        assert_eq!(decode("crc32c 00000000\n"), Some(Begun::new()));
        for at in 0..text.len() {
            assert_eq!(decode(&text[..at]), None, "cut at {at}");
            for bit in 0..7 {
                let mut bytes = text.clone().into_bytes();
                bytes[at] ^= 1 << bit;
                let flipped = String::from_utf8(bytes).expect("ASCII");
                assert_eq!(decode(&flipped), None, "{flipped}");
            }
        }
    }
}
