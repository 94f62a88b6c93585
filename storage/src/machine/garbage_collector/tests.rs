use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::machine::mutant::assert_killed;
use crate::machine::record::VersionRecord;
use crate::machine::testing::{apply, reopened};
use crate::machine::{
    Command, Compact, CompactionFilter, DeleteRange, Put, Range, RangeReply, StateMachine, change_index,
};
use crate::tables::{MemoryTables, ScanStep};

#[derive(Clone, Debug)]
enum Action {
    Put(u8),
    Delete(u8),
    Compact(i64),
    /// This many steps of a new garbage collector, with one row each.
    Collect(usize),
    Restart,
    /// A put by a build without the change index, followed by an upgrade.
    UnindexedPut(u8),
}

const ONE_ROW: GcLimits = GcLimits { rows: 1, bytes: 1 };

fn run(machine: &mut StateMachine<MemoryTables>, action: &Action) {
    let name = |key: u8| Bytes::copy_from_slice(&[b'a' + key]);
    let next = machine.progress().revision.0 + 1;
    match *action {
        Action::Put(key) => {
            let (key, value) = (name(key), next.to_string().into());
            apply(
                machine,
                &Command::Put(Put {
                    key,
                    value,
                    ..Put::default()
                }),
            );
        }
        Action::Delete(key) => {
            let (key, range_end) = (name(key), name(2 * key + 1));
            apply(
                machine,
                &Command::DeleteRange(DeleteRange {
                    key,
                    range_end,
                    prev_kv: false,
                }),
            );
        }
        Action::Compact(revision) => _ = apply(machine, &Command::Compact(Compact { revision })),
        Action::Collect(steps) => {
            let before = readable(machine);
            let mut collector = machine.garbage_collector().expect("the checkpoint is valid");
            for _ in 0..steps {
                collector.step(ONE_ROW).expect("memory does not fail");
            }
            assert_eq!(readable(machine), before, "garbage collection has changed a read");
        }
        Action::Restart => *machine = reopened(machine),
        Action::UnindexedPut(key) => {
            run(machine, &Action::Put(key));
            let mut batch = machine.tables().batch(0);
            batch.delete(&ChangePosition::start_of(next).table_key());
            machine.tables().write(batch).expect("memory does not fail");
            run(machine, &Action::Restart);
        }
    }
}

fn machine(history: &[Action]) -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 20).expect("empty tables");
    history.iter().for_each(|action| run(&mut machine, action));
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
        16 => (0..4u8).prop_map(Action::Put),
        8 => (0..4u8).prop_map(Action::Delete),
        6 => (0..20i64).prop_map(Action::Compact),
        4 => (0..20usize).prop_map(Action::Collect),
        1 => Just(Action::Restart),
        1 => (0..4u8).prop_map(Action::UnindexedPut),
    ];
    prop::collection::vec(one, 1..40)
}

proptest! {
    /// Reads give the same results at every point of a cycle, and after a crash at any point. At the end, all dropped
    /// versions are removed.
    #[test]
    fn garbage_collection_is_invisible_to_reads(history in histories(), rows_at_once in 1..5u64, crash in prop::option::of(0..30u32), flush in 0..20u32) {
        let machine = machine(&history);
        machine.tables().flush().expect("memory does not fail");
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
        let trimmed = change_index::scan(machine.tables(), ChangePosition::default(), &mut |change| {
            assert!(change.position.revision >= machine.progress().compacted, "{change:?} is obsolete");
            std::ops::ControlFlow::Break(())
        });
        prop_assert_eq!(trimmed, Ok(()));
    }
}

fn a_deleted_key_stays_deleted_after_a_downgrade_and_an_upgrade() {
    use Action::{Collect, Compact, Delete, Put, UnindexedPut};
    let machine = machine(&[Put(0), UnindexedPut(0), Delete(0), Put(1), Compact(5), Collect(20)]);
    assert_eq!(count(&machine), 1);
}

#[test]
fn a_gap_in_the_change_index_is_noticed() {
    assert_killed(&[(
        StorageMutant::IndexGapIgnored,
        a_deleted_key_stays_deleted_after_a_downgrade_and_an_upgrade,
        "has changed a read",
    )]);
}

#[test]
fn a_cycle_reads_only_the_changes_since_the_previous_one() {
    let mut history: Vec<Action> = (0..100).map(Action::UnindexedPut).collect();
    history.extend([
        Action::Put(0),
        Action::Compact(102),
        Action::Collect(200),
        Action::Restart,
    ]);
    history.extend((0..10).map(Action::Put).chain([Action::Compact(112)]));
    let mut collector = machine(&history).garbage_collector().expect("the checkpoint is valid");
    let step = collector.step(GcLimits::default()).expect("memory does not fail");
    assert_eq!(
        step.map(|step| (step.seen, step.removed, step.finished)),
        Some((11, 10, Some(112)))
    );
}

/// Checks that the tests detect a garbage collector that does not remove tombstones last.
#[test]
fn removing_tombstones_early_resurrects_deleted_keys() {
    use Action::{Compact, Delete, Put};
    let machine = machine(&[Put(0), Put(0), Delete(0), Put(1), Compact(5)]);
    let before = readable(&machine);
    assert_eq!(before[&5].count, 1);
    let mut scan = KeyScan::new(5, keys::BEGIN.to_vec());
    let mut garbage = scan.step(machine.tables(), 5, ONE_ROW).expect("memory does not fail");
    assert!(garbage.versions.is_empty());
    garbage.versions.extend(scan.tombstone);
    let collector = machine.garbage_collector().expect("there is no checkpoint");
    collector.remove(&garbage).expect("memory does not fail");
    assert_eq!(readable(&machine)[&5].count, 2);
}

#[test]
fn collection_resumes_after_a_crash_and_ignores_invalid_checkpoints() {
    let mut history: Vec<Action> = (0..40).map(|at| Action::UnindexedPut(at % 4)).collect();
    history.push(Action::Compact(41));
    let machine = machine(&history);
    let stride = GcLimits {
        rows: 10,
        bytes: u64::MAX,
    };
    let mut collector = machine.garbage_collector().expect("there is no checkpoint");
    // The first step finds that the change index is empty.
    for _ in 0..3 {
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
        needs_key_scan: false,
    }
    .encode();
    for mark in [&b"rubbish"[..], b"", &mark] {
        let mut batch = machine.tables().batch(0);
        batch.put(keys::GC_PROGRESS, mark);
        machine.tables().write(batch).expect("memory does not fail");
        let mut collector = machine.garbage_collector().expect("a checkpoint is not needed");
        let swept = collector
            .step(GcLimits::default())
            .and(collector.step(GcLimits::default()));
        assert_eq!(
            swept.expect("memory does not fail").and_then(|swept| swept.finished),
            Some(41)
        );
    }
}

#[test]
fn a_version_that_an_earlier_build_has_skipped_never_becomes_visible() {
    for steps_before_restart in 0..6 {
        let mut machine = machine(&[Action::Put(0), Action::Put(0), Action::Compact(3)]);
        // The checkpoint of 0.4.0 for "collected up to revision 3", although the version of revision 2 is still there.
        let mut batch = machine.tables().batch(0);
        batch.put(keys::GC_PROGRESS, &[FORMAT, 6, 0, 1]);
        machine.tables().write(batch).expect("memory does not fail");
        for action in [
            Action::Collect(1),
            Action::Delete(0),
            Action::Put(1),
            Action::Compact(5),
            Action::Collect(steps_before_restart),
            Action::Restart,
            Action::Collect(100),
        ] {
            run(&mut machine, &action);
        }
        assert_eq!(readable(&machine)[&5].count, 1);
        let collector = machine.garbage_collector().expect("the checkpoint is valid");
        assert_eq!((collector.done, collector.needs_key_scan), (5, false));
    }
}
