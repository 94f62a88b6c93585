//! Deduplication of commands (X1): the replicated state records which commands of each node were already applied.
//!
//! A session is one process of a node, and its commands have sequence numbers from 1 on. A command may be chosen twice,
//! because it was sent to a second leader after an unknown outcome. It then has no effect the second time. Each node
//! has one row, which stores its newest process number and the applied sequence numbers as ranges. A node's process
//! numbers only grow. Once a command of a later process is applied, the commands of earlier processes have no effect,
//! so their sequence numbers need not be stored. Rows never expire: there is one row of bounded size for each node that
//! ever existed.
//!
//! Replies are not stored. Only the process that received a command from its client responds, and that process applies
//! every slot itself. If the node installs a peer's snapshot instead, it starts a new process, and the client is told
//! that the outcome is unknown.

use std::collections::{BTreeMap, BTreeSet};

use paxos::CommandId;
use quorum::NodeId;

use super::format::StateFormat;
use super::keys;
use super::parts::StatePart;
use crate::tables::{ScanStep, TableBatch, Tables, TablesError};

/// A sequence number that is more than this far below the newest applied one is treated as applied. A node has far
/// fewer commands in flight.
const DEDUP_WINDOW: u64 = 1 << 16;

/// The maximum number of ranges in a session. If there are more, all numbers up to the end of the oldest range are
/// treated as applied. The gaps between ranges are commands that were rejected, or that are still in flight while later
/// ones were applied.
const MAX_RANGES: usize = 256;

/// Whether a chosen command takes effect.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum DedupResult {
    /// The command is new, and takes effect.
    First,
    /// The command is a duplicate or too late, and has no effect.
    Closed,
}

/// All sessions.
#[derive(Default)]
pub(super) struct Sessions {
    sessions: BTreeMap<NodeId, Session>,
    dirty: BTreeSet<NodeId>,
}

/// The applied commands of a node's newest process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Session {
    boot: u64,
    /// Every sequence number up to this one is treated as applied.
    closed: u64,
    /// The applied sequence numbers above `closed`, as ascending inclusive ranges with a gap before each.
    runs: Vec<(u64, u64)>,
}

impl StatePart for Sessions {
    fn load(tables: &impl Tables) -> Result<Sessions, TablesError> {
        let mut sessions = BTreeMap::new();
        let mut fault = None;
        tables.scan(
            keys::SESSIONS,
            Some(keys::SESSIONS_END),
            &mut |key, bytes| match keys::session_node(key).zip(Session::decode(bytes)) {
                Some((node, session)) => {
                    sessions.insert(NodeId(node), session);
                    ScanStep::Next
                }
                None => {
                    fault = Some(format!("the row \"{}\" is not a valid session", key.escape_ascii()));
                    ScanStep::Stop
                }
            },
        )?;
        match fault {
            Some(what) => Err(TablesError::Damaged { what }),
            None => Ok(Sessions {
                sessions,
                dirty: BTreeSet::new(),
            }),
        }
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        for node in std::mem::take(&mut self.dirty) {
            batch.put(&keys::session(node.0), &self.sessions[&node].encode());
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Policies.required_if(self.has_recovery())
    }
}

impl Sessions {
    /// Returns the newest known process of a node, or 0 if there is none.
    pub(super) fn newest(&self, node: NodeId) -> u64 {
        self.sessions.get(&node).map_or(0, |session| session.boot)
    }

    /// X1: records a chosen command, and returns whether it takes effect.
    pub(super) fn record(&mut self, id: CommandId) -> DedupResult {
        let session = self.sessions.entry(id.origin).or_default();
        if id.boot < session.boot {
            return DedupResult::Closed;
        }
        if id.boot > session.boot {
            *session = Session {
                boot: id.boot,
                ..Session::default()
            };
        }
        let result = session.record(id.sequence);
        if result == DedupResult::First {
            self.dirty.insert(id.origin);
        }
        result
    }

    /// Returns the newest process number of each origin from `first` on.
    pub(super) fn processes_from(&self, first: NodeId) -> impl Iterator<Item = u64> {
        self.sessions.range(first..).map(|(_, session)| session.boot)
    }
}

impl Session {
    fn record(&mut self, number: u64) -> DedupResult {
        if number <= self.closed {
            return DedupResult::Closed;
        }
        // Commands mostly arrive in order, so the search starts at the end.
        let after = self.runs.iter().rposition(|(first, _)| *first <= number);
        let at = after.map_or(0, |before| before + 1);
        if after.is_some_and(|before| number <= self.runs[before].1) {
            return DedupResult::Closed;
        }
        let follows = after.is_some_and(|before| self.runs[before].1 + 1 == number);
        let leads = self.runs.get(at).is_some_and(|(first, _)| number + 1 == *first);
        match (follows, leads) {
            (true, true) => {
                self.runs[at - 1].1 = self.runs[at].1;
                self.runs.remove(at);
            }
            (true, false) => self.runs[at - 1].1 = number,
            (false, true) => self.runs[at].0 = number,
            (false, false) => self.runs.insert(at, (number, number)),
        }
        self.close();
        DedupResult::First
    }

    /// Raises `closed` past the gaps that are older than `DEDUP_WINDOW`, and past the oldest gaps if there are more
    /// than `MAX_RANGES` ranges.
    fn close(&mut self) {
        let newest = self.runs.last().map_or(self.closed, |(_, last)| *last);
        self.closed = self.closed.max(newest.saturating_sub(DEDUP_WINDOW));
        while let Some((first, last)) = self.runs.first().copied() {
            if first > self.closed + 1 && self.runs.len() <= MAX_RANGES {
                return;
            }
            self.closed = self.closed.max(last);
            self.runs.remove(0);
        }
    }

    /// Encodes the process number and `closed`, followed by two lengths for each range: that of the gap before the
    /// range, and that of the range itself. Both fit into 32 bits, because all ranges lie within `DEDUP_WINDOW`.
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(16 + 8 * self.runs.len());
        bytes.extend_from_slice(&self.boot.to_le_bytes());
        bytes.extend_from_slice(&self.closed.to_le_bytes());
        let mut end = self.closed;
        for (first, last) in &self.runs {
            for length in [first - end - 1, last - first + 1] {
                let length = u32::try_from(length).expect("a run lies in the window");
                bytes.extend_from_slice(&length.to_le_bytes());
            }
            end = *last;
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Session> {
        let (boot, rest) = bytes.split_first_chunk()?;
        let (closed, rest) = rest.split_first_chunk()?;
        let (boot, closed) = (u64::from_le_bytes(*boot), u64::from_le_bytes(*closed));
        let (lengths, []) = rest.as_chunks::<8>() else {
            return None;
        };
        let mut end = closed;
        let runs = lengths.iter().try_fold(Vec::new(), |mut runs, lengths| {
            let length = |at: usize| u64::from(u32::from_le_bytes(std::array::from_fn(|index| lengths[at + index])));
            let (hole, run) = (length(0), length(4));
            let first = end.checked_add(hole)?.checked_add(1)?;
            end = first.checked_add(run)?.checked_sub(1)?;
            runs.push((first, end));
            (hole > 0 && run > 0).then_some(runs)
        })?;
        (runs.len() <= MAX_RANGES).then_some(Session { boot, closed, runs })
    }
}

/// Returns whether a row is a session, which has no meaning in another cluster.
#[must_use]
pub fn is_session(table_key: &[u8]) -> bool {
    keys::session_node(table_key).is_some()
}

/// Returns whether a session's row can be decoded.
#[cfg(feature = "rocks")]
pub(super) fn is_valid_row(bytes: &[u8]) -> bool {
    Session::decode(bytes).is_some()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tables::MemoryTables;

    fn id(origin: u64, boot: u64, sequence: u64) -> CommandId {
        CommandId {
            origin: NodeId(origin),
            boot,
            sequence,
        }
    }

    #[test]
    fn a_command_takes_effect_once_and_an_earlier_process_none() {
        let mut sessions = Sessions::default();
        assert_eq!(sessions.record(id(1, 5, 1)), DedupResult::First);
        assert_eq!(sessions.record(id(1, 5, 3)), DedupResult::First);
        assert_eq!(sessions.record(id(1, 5, 1)), DedupResult::Closed);
        assert_eq!(sessions.record(id(1, 5, 2)), DedupResult::First, "a hole is open");
        assert_eq!(sessions.record(id(1, 4, 9)), DedupResult::Closed, "an earlier process");
        assert_eq!(sessions.record(id(2, 4, 9)), DedupResult::First, "another node");
        assert_eq!(sessions.record(id(1, 6, 1)), DedupResult::First, "a later process");
        assert_eq!(sessions.record(id(1, 5, 4)), DedupResult::Closed);
        assert_eq!((sessions.newest(NodeId(1)), sessions.newest(NodeId(3))), (6, 0));
    }

    #[test]
    fn a_session_is_bounded_whatever_is_refused() {
        let mut session = Session::default();
        for number in 1..=3 * DEDUP_WINDOW {
            assert_eq!(session.record(2 * number), DedupResult::First);
            assert!(session.runs.len() <= MAX_RANGES);
        }
        assert!(session.encode().len() <= 16 + 8 * MAX_RANGES);
        assert_eq!(session.record(1), DedupResult::Closed, "the oldest numbers are closed");
        assert_eq!(session.record(6 * DEDUP_WINDOW - 3), DedupResult::First, "still open");
        let mut sparse = Session::default();
        assert_eq!(sparse.record(1), DedupResult::First);
        assert_eq!(sparse.record(3), DedupResult::First);
        assert_eq!(sparse.record(u64::from(u32::MAX) * 8), DedupResult::First);
        assert_eq!(sparse.runs.len(), 1);
        assert_eq!(Session::decode(&sparse.encode()), Some(sparse));
    }

    #[test]
    fn rows_that_are_no_sessions_are_damage() {
        for (key, value) in [(&b"s1234567"[..], &[0; 16][..]), (b"s12345678", &[0; 15])] {
            let tables = MemoryTables::new();
            let mut batch = tables.batch(0);
            batch.put(key, value);
            tables.write(batch).expect("memory");
            let error = Sessions::load(&tables).err().expect("damage").to_string();
            assert!(error.contains("is not a valid session"), "{error}");
        }
    }

    proptest! {
        /// Compares a session with a plain set, for numbers within the window.
        #[test]
        fn a_session_is_a_set(numbers in prop::collection::vec(1..200_u64, 0..300)) {
            let mut sessions = Sessions::default();
            let mut known = BTreeSet::new();
            for number in numbers {
                let result = if known.insert(number) { DedupResult::First } else { DedupResult::Closed };
                prop_assert_eq!(sessions.record(id(1, 1, number)), result);
            }
            let tables = MemoryTables::new();
            let mut batch = tables.batch(0);
            sessions.drain_into(&mut batch);
            tables.write(batch).expect("memory");
            let loaded = Sessions::load(&tables).expect("what was written");
            prop_assert_eq!(loaded.sessions, sessions.sessions);
        }

        #[test]
        fn arbitrary_bytes_are_rejected_or_round_trip(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            if let Some(session) = Session::decode(&bytes) {
                prop_assert_eq!(session.encode(), bytes);
            }
        }
    }
}
