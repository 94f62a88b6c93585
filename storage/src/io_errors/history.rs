//! The log that the tests apply.

use std::sync::LazyLock;

use bytes::Bytes;
use paxos::{Batch, CommandId, Entry, Slot, Value};
use quorum::NodeId;

use crate::machine::reply::CommandResult;
use crate::machine::{Command, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Op, Put, StateMachine, Txn};
use crate::tables::MemoryTables;

pub(super) const KEYS: u64 = 200;
pub(super) const LEASE: i64 = 7;
const KEYS_PER_TXN: u64 = 25;

pub(super) static HISTORY: LazyLock<History> = LazyLock::new(History::new);

/// A log, and the last slot of each of its parts.
#[derive(Default)]
pub(super) struct History {
    entries: Vec<Entry>,
    /// Puts from before the store had a value log and value rows.
    pub(super) old_layout: Slot,
    /// More puts. Each key now has three versions in table files.
    pub(super) flushed: Slot,
    /// A compaction, and writes that stay in the write buffer.
    pub(super) recent: Slot,
    /// Puts and deletions that read the older rows.
    pub(super) writes: Slot,
    /// A deletion whose tombstones are compacted, which reveals any version that garbage collection has missed.
    pub(super) last: Slot,
}

/// Returns bytes that do not compress, so that the rows span many blocks.
fn random_bytes(mut seed: u64, length: usize) -> Vec<u8> {
    let next = || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 56) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}

pub(super) fn key(number: u64) -> Bytes {
    [format!("{number:04}").into_bytes(), random_bytes(number, 32)]
        .concat()
        .into()
}

/// The value is in the value log, in a value row, or in the row of its version.
fn put(number: u64, round: u64) -> Put {
    let length = match number % 50 {
        0 => 20_000,
        10 | 30 | 31 => 1500,
        _ => 40,
    };
    Put {
        key: key(number),
        value: random_bytes(round * KEYS + number, length).into(),
        lease: if number % 3 == 1 { LEASE } else { 0 },
        prev_kv: true,
        ..Put::default()
    }
}

fn delete(from: u64, to: u64) -> Command {
    Command::DeleteRange(DeleteRange {
        key: key(from),
        range_end: key(to),
        prev_kv: true,
    })
}

impl History {
    fn new() -> History {
        let mut history = History::default();
        history.add([Command::LeaseGrant(LeaseGrant { id: LEASE, ttl: 60 })]);
        history.put_keys(1, 0, KEYS);
        history.old_layout = history.put_keys(2, 0, KEYS);
        history.flushed = history.put_keys(3, 0, KEYS);
        history.compact(4);
        history.add([Command::Put(put(50, 4))]);
        // A scan seeks past the versions of a key that has this many.
        history.recent = history.add((4..10).map(|round| Command::Put(put(KEYS - 1, round))));
        history.put_keys(10, 150, 175);
        history.writes = history.add([delete(20, 80), Command::LeaseRevoke(LeaseRevoke { id: LEASE })]);
        history.add([delete(5, 180), Command::Put(put(0, 11))]);
        history.last = history.compact(0);
        history
    }

    /// Adds an entry for each command, and returns the last slot.
    fn add(&mut self, commands: impl IntoIterator<Item = Command>) -> Slot {
        for command in commands {
            let slot = self.end().next();
            let id = CommandId {
                origin: NodeId(1),
                boot: 1,
                sequence: slot.0,
            };
            let payload = command.encode();
            let value = Value::Commands(Batch::pack(&[paxos::Command { id, payload }]));
            self.entries.push(Entry { slot, value });
        }
        self.end()
    }

    fn end(&self) -> Slot {
        Slot(self.entries.len() as u64)
    }

    fn put_keys(&mut self, round: u64, from: u64, to: u64) -> Slot {
        self.add((from..to).step_by(KEYS_PER_TXN as usize).map(|first| {
            let success = (first..first + KEYS_PER_TXN)
                .map(|number| Op::Put(put(number, round)))
                .collect();
            Command::Txn(Txn {
                success,
                ..Txn::default()
            })
        }))
    }

    fn compact(&mut self, kept_revisions: i64) -> Slot {
        let revision = self.reference(self.end()).0.progress().revision.0 - kept_revisions;
        self.add([Command::Compact(Compact { revision })])
    }

    /// Returns the entries after the slot `after`, up to `to`.
    pub(super) fn entries(&self, after: Slot, to: Slot) -> &[Entry] {
        &self.entries[after.min(to).0 as usize..to.0 as usize]
    }

    /// Applies the log up to `slot` without a disk. Returns the state, and the result of each entry.
    pub(super) fn reference(&self, slot: Slot) -> (StateMachine<MemoryTables>, Vec<CommandResult>) {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).unwrap();
        let mut results = Vec::new();
        machine
            .apply_entries(
                self.entries(Slot::ZERO, slot),
                |_| true,
                |_, result| results.push(result),
            )
            .unwrap();
        assert!(results.iter().all(|applied| applied.result.is_ok()));
        (machine, results)
    }
}
