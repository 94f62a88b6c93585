//! S2: the roster, which records the keyspaces that this disk has joined, and under which incarnation.
//!
//! The roster is stored in the journal directory of `default`, without which the node does not start. So the roster is
//! still available when `keyspaces/` is missing, for example because a volume is not mounted or a copy of the data
//! directory omitted it.
//!
//! ```text
//! NUMBER INCARNATION [left]   a line for each keyspace; `left` once its replica may be erased (S8)
//! crc32c CHECKSUM             of all lines before
//! ```
//!
//! Builds up to 3a7ed714 kept no roster. A node without a valid roster assumes the worst: that it has joined every
//! keyspace that listed it as a member when it stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use paxos::{MemberId, Slot};
use quorum::{Incarnation, NodeId};
use settings::join::write_atomically;
use storage::Store;
use storage::journal::last_without_gap;
use storage::machine::Keyspaces;
use tracing::warn;

const DIRECTORY: &str = "journal";
const FILE: &str = "KEYSPACES";

/// The end of the line of a keyspace that this node has left.
const LEFT: &str = " left";

/// This node's newest incarnation in a keyspace. Later states compare as greater.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    incarnation: Incarnation,
    has_left: bool,
}

impl Line {
    fn joined(incarnation: Incarnation) -> Line {
        let has_left = false;
        Line { incarnation, has_left }
    }

    fn left(incarnation: Incarnation) -> Line {
        let has_left = true;
        Line { incarnation, has_left }
    }
}

/// The lines by keyspace number.
type Incarnations = BTreeMap<u64, Line>;

/// The roster of a data directory.
pub struct KeyspaceRoster {
    directory: PathBuf,
    node: NodeId,
    /// `None` until a missing roster has been [rebuilt](KeyspaceRoster::rebuild).
    joined: Option<Incarnations>,
    /// The last slot of `default` that the node may have applied before it stopped.
    last: Slot,
}

impl KeyspaceRoster {
    /// Reads the roster of `node`. `store` is its store of `default`, which is open but not running yet.
    pub fn open(data_dir: &Path, node: NodeId, store: &Store) -> io::Result<KeyspaceRoster> {
        let directory = data_dir.join(DIRECTORY);
        let joined = read(data_dir)?;
        let recovered = &store.recovered;
        let last = last_without_gap(recovered);
        let mut roster = KeyspaceRoster {
            directory,
            node,
            joined,
            last,
        };
        roster.rebuild(recovered.applied, &store.machine.reader().keyspaces());
        Ok(roster)
    }

    /// Returns the numbers of the keyspaces that the stopped node in `data_dir` has joined and not left; none if there is
    /// no valid roster.
    pub fn numbers_in(data_dir: &Path) -> io::Result<BTreeSet<u64>> {
        let lines = read(data_dir)?.into_iter().flatten();
        Ok(lines
            .filter(|(_, line)| !line.has_left)
            .map(|(number, _)| number)
            .collect())
    }

    /// Returns the numbers of the keyspaces that the stopped node in `data_dir` has left. What remains of their
    /// directories is erased at the next start.
    pub fn left_in(data_dir: &Path) -> io::Result<BTreeSet<u64>> {
        let lines = read(data_dir)?.into_iter().flatten();
        Ok(lines
            .filter(|(_, line)| line.has_left)
            .map(|(number, _)| number)
            .collect())
    }

    /// Returns whether the roster was read or rebuilt. Until then the node must not join any keyspace.
    pub(super) fn is_known(&self) -> bool {
        self.joined.is_some()
    }

    /// Rebuilds a missing roster from `known`, the catalogue as of the slot `applied`. Does nothing until `applied` has
    /// reached the last slot that the node may have applied before it stopped.
    pub(super) fn rebuild(&mut self, applied: Slot, known: &Keyspaces) {
        if self.is_known() || applied < self.last {
            return;
        }
        let joined = known.catalogue.values().filter_map(|keyspace| {
            let incarnation = keyspace.newest()?.member(self.node)?.incarnation;
            Some((keyspace.number, Line::joined(incarnation)))
        });
        let joined: Incarnations = joined.collect();
        if let Err(error) = self.write(&joined) {
            // The next start will rebuild the roster again.
            warn!(%error, "failed to write keyspace roster");
        }
        self.joined = Some(joined);
    }

    /// Returns the newest identity under which this disk has joined a keyspace.
    pub(super) fn member(&self, number: u64) -> Option<MemberId> {
        let (node, incarnation) = (self.node, self.line(number)?.incarnation);
        Some(MemberId { node, incarnation })
    }

    /// Returns whether this node has left a keyspace as `member`, or under a later incarnation.
    pub(super) fn has_left(&self, number: u64, member: Option<MemberId>) -> bool {
        self.line(number).is_some_and(|line| line.has_left) && member <= self.member(number)
    }

    fn line(&self, number: u64) -> Option<Line> {
        self.joined.as_ref()?.get(&number).copied()
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.joined.iter().flat_map(|joined| joined.keys().copied())
    }

    /// Durably records that this disk joins a keyspace.
    pub(super) fn add(&mut self, number: u64, member: MemberId) -> io::Result<()> {
        self.raise(number, Line::joined(member.incarnation))
    }

    /// S8: durably records that `member` has left a keyspace, and so must never start there again.
    pub(super) fn mark_left(&mut self, number: u64, member: MemberId) -> io::Result<()> {
        self.raise(number, Line::left(member.incarnation))
    }

    fn raise(&mut self, number: u64, line: Line) -> io::Result<()> {
        if self.line(number) >= Some(line) {
            return Ok(());
        }
        self.change(|joined| joined.insert(number, line))
    }

    /// Removes a purged keyspace. Its number is never reused.
    pub(super) fn remove(&mut self, number: u64) -> io::Result<()> {
        self.change(|joined| joined.remove(&number))
    }

    fn change(&mut self, change: impl FnOnce(&mut Incarnations) -> Option<Line>) -> io::Result<()> {
        let mut joined = self
            .joined
            .clone()
            .expect("the supervisor waits until the roster is known");
        change(&mut joined);
        self.write(&joined)?;
        self.joined = Some(joined);
        Ok(())
    }

    fn write(&self, joined: &Incarnations) -> io::Result<()> {
        write_atomically(&self.directory, FILE, &encode(joined))
    }
}

#[cfg(test)]
impl KeyspaceRoster {
    /// Returns the roster of a new node.
    pub(super) fn empty(data_dir: &Path, node: NodeId) -> KeyspaceRoster {
        let (directory, joined) = (data_dir.join(DIRECTORY), Some(Incarnations::new()));
        std::fs::create_dir_all(&directory).expect("it is writable");
        KeyspaceRoster {
            directory,
            node,
            joined,
            last: Slot::ZERO,
        }
    }
}

/// Reads the roster. Returns `None` if it is missing or damaged.
fn read(data_dir: &Path) -> io::Result<Option<Incarnations>> {
    let path = data_dir.join(DIRECTORY).join(FILE);
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let Some(bytes) = storage::files::optional(std::fs::read(&path)).map_err(named)? else {
        return Ok(None);
    };
    let roster = decode(&String::from_utf8_lossy(&bytes));
    if roster.is_none() {
        warn!(file = %path.display(), "keyspace roster is damaged, ignoring it");
    }
    Ok(roster)
}

fn encode(begun: &Incarnations) -> String {
    let line = |(number, line): (&u64, &Line)| {
        let left = if line.has_left { LEFT } else { "" };
        format!("{number} {}{left}\n", line.incarnation.0)
    };
    let lines: String = begun.iter().map(line).collect();
    format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn decode(text: &str) -> Option<Incarnations> {
    let pair = |line: &str| {
        let (number, rest) = line.split_once(' ')?;
        let incarnation = Incarnation(rest.strip_suffix(LEFT).unwrap_or(rest).parse().ok()?);
        let has_left = rest.ends_with(LEFT);
        Some((number.parse().ok()?, Line { incarnation, has_left }))
    };
    let begun = text.lines().map_while(pair).collect();
    (encode(&begun) == text).then_some(begun)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_roster_that_is_cut_or_has_a_flipped_bit_is_none() {
        let begun = Incarnations::from([(1, Line::joined(Incarnation(1))), (12, Line::left(Incarnation(3)))]);
        let text = encode(&begun);
        assert!(text.starts_with("1 1\n12 3 left\ncrc32c "), "{text}");
        assert_eq!(decode(&text), Some(begun));
        assert_eq!(decode("crc32c 00000000\n"), Some(Incarnations::new()));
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
