//! S2: the keyspaces in which this disk has begun, and as which member.
//!
//! The roster lies in the journal's folder of `default`, without which the node does not start. So it is there when `keyspaces/` is not: a
//! mount that is missing, a copy without it.
//!
//! ```text
//! NUMBER INCARNATION      a line for each keyspace
//! crc32c CHECKSUM         of all lines before
//! ```
//!
//! Builds up to 3a7ed714 kept no roster. A node without a sound one assumes the worst: it has begun in every keyspace that named it as
//! a member when it stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use paxos::{MemberId, Slot};
use quorum::{Incarnation, NodeId};
use settings::join::keep_text;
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
    /// Nothing until it is [made anew](Roster::assume_the_worst).
    begun: Option<Begun>,
    /// The last slot of `default` that the node may have applied before it stopped.
    last: Slot,
}

impl Roster {
    /// Reads the roster of `node`, whose `store` of `default` is open and not at work yet.
    #[must_use]
    pub fn open(data_dir: &Path, node: NodeId, store: &Store) -> Roster {
        let folder = data_dir.join(FOLDER);
        let begun = read(data_dir).unwrap_or_else(|reason| {
            warn!(%reason, "the roster of keyspaces is made anew");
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

    /// The numbers of the keyspaces in which the stopped node of this folder has begun; none without a sound roster.
    #[must_use]
    pub fn numbers_in(data_dir: &Path) -> BTreeSet<u64> {
        read(data_dir)
            .into_iter()
            .flatten()
            .flat_map(Begun::into_keys)
            .collect()
    }

    /// Whether it was read or made anew. Until then the node must begin in no keyspace.
    pub(super) fn is_known(&self) -> bool {
        self.begun.is_some()
    }

    /// Makes an unknown roster anew from the catalogue as of the slot `applied`, if that has all that the node knew when it stopped.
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
            // The next start assumes the worst again.
            warn!(%error, "the roster of keyspaces could not be written");
        }
        self.begun = Some(begun);
    }

    /// The newest member as which this disk has begun in a keyspace.
    pub(super) fn member(&self, number: u64) -> Option<MemberId> {
        let (node, incarnation) = (self.node, *self.begun.as_ref()?.get(&number)?);
        Some(MemberId { node, incarnation })
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.begun.iter().flat_map(|begun| begun.keys().copied())
    }

    /// Writes down, durably, that this disk begins in a keyspace.
    pub(super) fn enrol(&mut self, number: u64, member: MemberId) -> io::Result<()> {
        if self.member(number) >= Some(member) {
            return Ok(());
        }
        self.change(|begun| begun.insert(number, member.incarnation))
    }

    /// Forgets a keyspace that is purged: no other ever gets its number.
    pub(super) fn strike(&mut self, number: u64) -> io::Result<()> {
        self.change(|begun| begun.remove(&number))
    }

    fn change(&mut self, change: impl FnOnce(&mut Begun) -> Option<Incarnation>) -> io::Result<()> {
        let mut begun = self.begun.clone().expect("the keeper waits until the roster is known");
        change(&mut begun);
        self.write(&begun)?;
        self.begun = Some(begun);
        Ok(())
    }

    fn write(&self, begun: &Begun) -> io::Result<()> {
        keep_text(&self.folder, FILE, &encode(begun))
    }
}

#[cfg(test)]
impl Roster {
    /// That of a new node.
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
