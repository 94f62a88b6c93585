use std::collections::BTreeMap;

use bytes::Bytes;
use paxos::{Batch, Command as Logged, CommandId, Entry, Slot, Value};
use proptest::prelude::*;
use quorum::NodeId;

use super::*;
use crate::machine::record::VersionRecord;
use crate::machine::{Command, Compact, DeleteRange, Put, Range, RangeReply, StateMachine};
use crate::tables::MemoryTables;

fn entry(slot: u64, command: &Command) -> Entry {
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot,
    };
    let payload = command.encode();
    Entry {
        slot: Slot(slot),
        value: Value::Commands(Batch::pack(&[Logged { id, payload }])),
    }
}

#[derive(Clone, Debug)]
enum Action {
    Put(u8),
    Delete(u8),
    Compact(i64),
}

fn machine(history: &[Action]) -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 20).expect("empty tables");
    let entries: Vec<Entry> = history
        .iter()
        .enumerate()
        .map(|(at, what)| {
            let key = |key: &u8| Bytes::copy_from_slice(&[b'a' + key]);
            let command = match what {
                Action::Put(k) => Command::Put(Put {
                    key: key(k),
                    value: at.to_string().into(),
                    ..Put::default()
                }),
                Action::Delete(k) => Command::DeleteRange(DeleteRange {
                    key: key(k),
                    ..DeleteRange::default()
                }),
                Action::Compact(revision) => Command::Compact(Compact { revision: *revision }),
            };
            entry(at as u64 + 1, &command)
        })
        .collect();
    machine
        .apply(&entries, |_| false, |_, _| {})
        .expect("memory does not fail");
    machine
}

/// Returns the result of reading all keys at each revision that is not compacted.
fn readable(machine: &StateMachine<MemoryTables>) -> BTreeMap<i64, RangeReply> {
    let (progress, reader) = (machine.progress(), machine.reader());
    (progress.compacted.max(1)..=progress.revision.0)
        .map(|revision| {
            let range = Range {
                key: "\0".into(),
                range_end: "\0".into(),
                revision,
                ..Range::default()
            };
            (revision, reader.range(&range).expect("it is kept").0)
        })
        .collect()
}

fn rows(machine: &StateMachine<MemoryTables>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let mut leftovers = CompactionFilter::new(machine.progress().compacted);
    machine
        .tables()
        .scan(keys::BEGIN, Some(keys::END), &mut |key, value| {
            if !leftovers.drops(key, value) {
                rows.push((key.to_vec(), value.to_vec()));
            }
            ScanStep::Next
        })
        .expect("memory does not fail");
    rows
}

fn count(machine: &StateMachine<MemoryTables>) -> usize {
    let mut count = 0;
    machine
        .tables()
        .scan(keys::BEGIN, Some(keys::END), &mut |_, _| {
            count += 1;
            ScanStep::Next
        })
        .expect("memory does not fail");
    count
}

/// Counts the tombstones in the compacted revision itself, which are kept because a watch may begin at that revision.
fn last_deletions(machine: &StateMachine<MemoryTables>) -> usize {
    let compacted = machine.progress().compacted;
    let mut count = 0;
    machine
        .tables()
        .scan(keys::BEGIN, Some(keys::END), &mut |key, value| {
            let at = keys::split(key).is_some_and(|(_, revision)| revision == compacted);
            count += usize::from(at && VersionRecord::is_deletion(value));
            ScanStep::Next
        })
        .expect("memory does not fail");
    count
}

fn histories() -> impl Strategy<Value = Vec<Action>> {
    let one = prop_oneof![
        4 => (0..4u8).prop_map(Action::Put),
        2 => (0..4u8).prop_map(Action::Delete),
        1 => (0..20i64).prop_map(Action::Compact),
    ];
    prop::collection::vec(one, 1..40)
}

proptest! {
    /// Reads give the same results at every point of a cycle, and after a crash at any point. At the end, all dropped
    /// versions are removed.
    #[test]
    fn garbage_collection_is_invisible_to_reads(history in histories(), rows_at_once in 1..5u64, crash in prop::option::of(0..30u32), flush in 0..20u32) {
        let machine = machine(&history);
        machine.flusher().flush().expect("memory does not fail");
        let (before, kept, deletions) = (readable(&machine), rows(&machine), last_deletions(&machine));
        let stride = GcLimits { rows: rows_at_once, bytes: u64::MAX };
        let mut collector = machine.garbage_collector().expect("there is no checkpoint");
        let mut steps = 0;
        while let Some(swept) = collector.step(stride).expect("memory does not fail") {
            prop_assert!(swept.seen <= rows_at_once);
            prop_assert_eq!(&readable(&machine), &before, "after step {}", steps);
            prop_assert_eq!(&rows(&machine), &kept);
            if steps == flush {
                collector.flush().expect("memory does not fail");
            }
            if Some(steps) == crash {
                machine.tables().lose_unflushed();
                collector = machine.garbage_collector().expect("the checkpoint is valid");
            }
            steps += 1;
        }
        prop_assert_eq!(last_deletions(&machine), deletions, "a watch may begin there");
        prop_assert_eq!(count(&machine), kept.len() + deletions, "nothing else is left over");
        prop_assert_eq!(machine.reader().collected_revision(), machine.progress().compacted);
    }
}

/// Checks that the tests detect a garbage collector that does not remove tombstones last.
#[test]
fn removing_tombstones_early_resurrects_deleted_keys() {
    let machine = machine(&[
        Action::Put(0),
        Action::Put(0),
        Action::Delete(0),
        Action::Put(1),
        Action::Compact(5),
    ]);
    let before = readable(&machine);
    assert_eq!(before[&5].count, 1);
    let mut collector = machine.garbage_collector().expect("there is no checkpoint");
    collector.remove_tombstones_early = true;
    let stride = GcLimits { rows: 1, bytes: 1 };
    let mut seen = Vec::new();
    while collector.step(stride).expect("memory does not fail").is_some() {
        seen.push(readable(&machine) == before);
    }
    assert_eq!(
        seen,
        [false, false, true, true],
        "the deleted key is back until its last version is gone"
    );
}

#[test]
fn collection_resumes_after_a_crash_and_ignores_invalid_checkpoints() {
    let mut history: Vec<Action> = (0..40).map(|at| Action::Put(at % 4)).collect();
    history.push(Action::Compact(41));
    let machine = machine(&history);
    let stride = GcLimits {
        rows: 10,
        bytes: u64::MAX,
    };
    let mut collector = machine.garbage_collector().expect("there is no checkpoint");
    for _ in 0..2 {
        collector.step(stride).expect("memory does not fail");
    }
    collector.flush().expect("memory does not fail");
    let mut collector = machine.garbage_collector().expect("the checkpoint is valid");
    let swept = collector
        .step(GcLimits {
            rows: 100,
            bytes: u64::MAX,
        })
        .expect("memory does not fail");
    // The cycle resumes at the current key, which has one version left, and then reads the two keys after it.
    assert_eq!(
        swept,
        Some(GcStepResult {
            seen: 21,
            removed: 18,
            finished: Some(41)
        })
    );
    assert_eq!(count(&machine), 4);
    assert_eq!(
        machine
            .garbage_collector()
            .expect("the checkpoint is valid")
            .step(stride),
        Ok(None)
    );

    let mark = GcCheckpoint {
        done: 99,
        sweep: None,
        bared: -1,
    }
    .encode();
    for mark in [&b"rubbish"[..], b"", &mark] {
        let mut batch = machine.tables().batch(0);
        batch.put(keys::GC_PROGRESS, mark);
        machine.tables().write(batch).expect("memory does not fail");
        let swept = machine
            .garbage_collector()
            .expect("a checkpoint is not needed")
            .step(GcLimits::default());
        assert_eq!(
            swept.expect("memory does not fail").and_then(|swept| swept.finished),
            Some(41)
        );
    }
}
