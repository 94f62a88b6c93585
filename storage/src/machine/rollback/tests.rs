//! Tests that a store equals the staged state after a rollback, with one explicit case for each rule.

use paxos::{Batch, ClusterId, Command as Logged, CommandId, Entry, Slot, Value};
use proptest::prelude::*;
use quorum::{Epoch, NodeId};

use super::*;
use crate::machine::copying::tests::{
    TestStore, delete, empty, events, grant, put, read_all, rows, store_after, watch,
};
use crate::machine::testing::{apply, apply_payload, reopened};
use crate::machine::watch::WatchLimits;
use crate::machine::{CopiedPut, DeleteRange, KeyValue, KeyspaceChange, LeaseRevoke, Range, Txn, mutant};
use crate::snapshot::{CHUNK_BYTES, SnapshotOrigin, SnapshotSource};

fn all_keys(store: &TestStore) -> Vec<KeyValue> {
    read_all(store, 0, 0).expect("a read").kvs
}

/// Returns the keys without the revisions of their last changes, their number, and the leases with their keys.
fn content(store: &TestStore) -> impl PartialEq + std::fmt::Debug + use<> {
    let keys = all_keys(store).into_iter().map(|kv| KeyValue { mod_revision: 0, ..kv });
    let leases = store
        .leases()
        .map(|lease| (lease.id, store.reader().lease_keys(lease.id)));
    let count = read_all(store, 0, 1).expect("a read").count;
    (keys.collect::<Vec<_>>(), count, leases.collect::<Vec<_>>())
}

/// Returns the steps from `Begin` to `Commit` that roll back to `target`.
fn steps(target: &TestStore, page_size: usize) -> Vec<RollbackStep> {
    let version = |kv: &KeyValue| CopiedVersion {
        key: kv.key.clone(),
        revision: kv.mod_revision,
        put: Some(CopiedPut {
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
            value: kv.value.clone(),
        }),
    };
    let mut pages = vec![RollbackPage {
        leases: target.leases().map(|lease| (lease.id, lease.ttl)).collect(),
        versions: Vec::new(),
    }];
    pages.extend(all_keys(target).chunks(page_size).map(|keys| RollbackPage {
        leases: Vec::new(),
        versions: keys.iter().map(version).collect(),
    }));
    let begin = RollbackStep::Begin {
        floor: target.progress().revision.0,
    };
    let commit = RollbackStep::Commit {
        pages: pages.len() as u64,
    };
    let staged = (0..)
        .zip(pages)
        .map(|(index, page)| RollbackStep::Stage { index, page });
    [begin].into_iter().chain(staged).chain([commit]).collect()
}

fn payload(number: u64, step: &RollbackStep) -> Bytes {
    let (source, step) = (7, step.clone());
    RollbackCommand { number, source, step }.encode()
}

fn send(store: &mut TestStore, number: u64, steps: &[RollbackStep]) -> Result<(), KvError> {
    steps
        .iter()
        .try_for_each(|step| apply_payload(store, payload(number, step)).result.map(drop))
}

fn apply_idle_entry(store: &mut TestStore) {
    apply(store, &Command::Txn(Txn::default()));
}

/// Returns a state, and the same store after further changes.
fn earlier_and_later() -> (TestStore, TestStore) {
    let earlier = [grant(1), put("a", 1), put("b", 0), put("c", 0)];
    let later = [grant(2), delete("a"), put("b", 2), put("d", 0)];
    (store_after(&earlier), store_after(&[earlier, later].concat()))
}

fn commands() -> impl Strategy<Value = Vec<Command>> {
    let command = prop_oneof![
        6 => ("[ab\0]{1,3}", 0..3i64).prop_map(|(key, lease)| put(&key, lease)),
        2 => "[ab\0]{1,2}".prop_map(|key| delete(&key)),
        2 => (1..3i64).prop_map(grant),
        1 => (1..3i64).prop_map(|id| Command::LeaseRevoke(LeaseRevoke { id })),
    ];
    prop::collection::vec(command, 0..40)
}

proptest! {
    #[test]
    fn the_result_is_the_staged_state_despite_writers_restarts_and_batching(
        (earlier, later, meanwhile) in (commands(), commands(), commands()),
        page_size in 1..5usize,
        entry_size in 1..4usize,
    ) {
        let target = store_after(&earlier);
        let mut log: Vec<Bytes> = earlier.iter().chain(&later).map(Command::encode).collect();
        let mut meanwhile = meanwhile.iter().map(Command::encode);
        for step in steps(&target, page_size) {
            log.extend(meanwhile.next().into_iter().chain([payload(1, &step), payload(1, &step)]));
        }
        let log: Vec<Logged> = (1..).zip(log).map(|(sequence, payload)| Logged {
            id: CommandId { origin: NodeId(1), boot: 1, sequence },
            payload,
        }).collect();
        let values = log.chunks(entry_size).map(|commands| Value::Commands(Batch::pack(commands))).chain([Value::Noop]);
        let entries: Vec<Entry> = (1..).zip(values).map(|(slot, value)| Entry { slot: Slot(slot), value }).collect();
        let (mut at_once, mut restarted) = (empty(), empty());
        at_once.apply_entries(&entries, |_| false, |_, _| {}).expect("memory");
        for entry in &entries {
            restarted.apply_entries([entry], |_| false, |_, _| {}).expect("memory");
            restarted = reopened(&restarted);
        }
        prop_assert_eq!(content(&at_once), content(&target));
        prop_assert_eq!(rows(&at_once), rows(&restarted));
        prop_assert_eq!(rows(&at_once).iter().filter(|(key, _)| is_rollback_row(key)).count(), 1, "no page is left");
    }
}

fn a_deletion_in_the_batch_of_the_switch_finds_the_restored_keys() {
    let puts = ["a", "b", "c", "d"].map(|key| put(key, 0));
    let delete_all = Command::DeleteRange(DeleteRange {
        key: "a".into(),
        range_end: "z".into(),
        prev_kv: false,
    });
    let (target, mut store) = (store_after(&puts[2..3]), store_after(&puts));
    // The second deletion records an empty range.
    apply(&mut store, &delete_all);
    apply(&mut store, &delete_all);
    send(&mut store, 1, &steps(&target, 1)).expect("valid steps");
    apply(&mut store, &delete_all);
    assert!(all_keys(&store).is_empty(), "a restored key is left");
}

#[test]
fn a_switch_ends_the_empty_ranges() {
    mutant::assert_killed(&[(
        StorageMutant::RestoredKeySkipped,
        a_deletion_in_the_batch_of_the_switch_finds_the_restored_keys,
        "a restored key is left",
    )]);
}

#[test]
fn cached_keys_are_replaced_and_delayed_steps_change_nothing() {
    let (target, mut store) = earlier_and_later();
    let version_of_b = |store: &TestStore| {
        let range = Range {
            key: "b".into(),
            ..Range::default()
        };
        store.reader().range(&range).expect("a read").0.kvs[0].version
    };
    assert_eq!(version_of_b(&store), 2);
    assert_eq!(send(&mut store, 1, &steps(&target, 2)), Ok(()));
    apply_idle_entry(&mut store);
    assert_eq!(version_of_b(&store), 1);
    apply(&mut store, &put("b", 0));
    assert_eq!(send(&mut store, 1, &steps(&target, 2)), Ok(()));
    apply_idle_entry(&mut store);
    assert_eq!(version_of_b(&store), 2);
    let outcome = RollbackOutcome {
        replaced_revision: 7,
        replaced_slot: 13,
        revision: 9,
        restored_keys: 2,
        deleted_keys: 1,
    };
    assert_eq!(
        store.reader().rollback_progress().expect("memory").outcome,
        Some(outcome)
    );
}

#[test]
fn a_replaced_closed_or_sealed_rollback_does_not_switch() {
    let (target, mut store) = earlier_and_later();
    let (before, steps) = (content(&store), steps(&target, 2));
    let (staging, commit) = steps.split_at(steps.len() - 1);
    assert_eq!(send(&mut store, 1, staging), Ok(()));
    assert_eq!(send(&mut store, 2, staging), Ok(()));
    assert_eq!(send(&mut store, 1, commit), Err(KvError::OtherCopy));
    assert_eq!(send(&mut store, 2, &[RollbackStep::Close]), Ok(()));
    assert_eq!(send(&mut store, 2, commit), Ok(()));
    assert_eq!(send(&mut store, 3, staging), Ok(()));
    apply(&mut store, &Command::Keyspace(KeyspaceChange::Seal { sealed: true }));
    assert_eq!(send(&mut store, 3, commit), Err(KvError::KeyspaceDeleted));
    apply_idle_entry(&mut store);
    assert_eq!(content(&store), before);
}

#[test]
fn a_watch_begins_at_the_new_revision_on_a_replica_without_a_gc_checkpoint() {
    let (target, mut store) = earlier_and_later();
    assert_eq!(send(&mut store, 1, &steps(&target, 2)), Ok(()));
    apply_idle_entry(&mut store);
    assert_eq!(send(&mut store, 1, &[RollbackStep::Close]), Ok(()));
    let replica = reopened(&store);
    assert_eq!(replica.tables().get(keys::GC_PROGRESS), Ok(None));
    crate::machine::GarbageCollector::open(replica.shared.clone()).expect("memory");
    assert_eq!(replica.shared.oldest_watchable_revision(), store.progress().revision.0);
}

fn a_page_is_lost() {
    let (target, mut store) = earlier_and_later();
    let (before, mut steps) = (content(&store), steps(&target, 1));
    steps.remove(2);
    steps.chunks(1).for_each(|step| _ = send(&mut store, 1, step));
    apply_idle_entry(&mut store);
    assert_eq!(content(&store), before, "a partial state is served");
}

fn watches_are_open() {
    let (target, mut store) = earlier_and_later();
    let mut hub = store.hub(WatchLimits::default());
    let (open, seen) = (watch(&mut hub, 0), store.progress().revision.0);
    assert_eq!(events(&mut hub, &open), Some(0));
    assert_eq!(send(&mut store, 1, &steps(&target, 2)), Ok(()));
    apply_idle_entry(&mut store);
    assert_eq!(events(&mut hub, &open), None, "a watch continues");
    let resumed = watch(&mut hub, seen + 1);
    assert_eq!(events(&mut hub, &resumed), None);
    let new = watch(&mut hub, store.progress().revision.0 + 1);
    apply(&mut store, &put("e", 0));
    assert_eq!(events(&mut hub, &new), Some(1));
}

fn a_node_crashes_during_the_switch() {
    let snapshot = |store: &TestStore| {
        let origin = SnapshotOrigin {
            cluster: "c".to_owned(),
            cluster_id: ClusterId(1),
            epoch: Epoch(1),
        };
        let mut source = SnapshotSource::new(store.tables().freeze(), origin, 0, CHUNK_BYTES).expect("memory");
        source.chunk(0).expect("memory").expect("a chunk").payload
    };
    let (target, mut store) = earlier_and_later();
    assert_eq!(send(&mut store, 1, &steps(&target, 1)), Ok(()));
    let mut crashed = reopened(&store);
    crashed.switch_to_staged().expect("memory");
    crashed = reopened(&crashed);
    assert_ne!(rows(&crashed), rows(&store));
    assert_eq!(content(&crashed), content(&store));
    assert_eq!(snapshot(&crashed), snapshot(&store), "snapshots of one slot differ");
    #[cfg(feature = "rocks")]
    assert_eq!(crashed.reader().scrub(b"", u64::MAX).expect("memory").fault, None);
    assert_eq!(apply(&mut crashed, &put("a", 0)), apply(&mut store, &put("a", 0)));
    assert_eq!(rows(&crashed), rows(&store));
}

fn a_finished_rollback_is_repeated() {
    let (target, mut store) = earlier_and_later();
    let is_repeated = |store: &TestStore, state: &TestStore| {
        let last = store.reader().rollback_progress().expect("memory");
        last.may_be_repeated_by(state.progress().revision.0)
    };
    assert!(!is_repeated(&store, &target));
    assert_eq!(send(&mut store, 1, &steps(&target, 2)), Ok(()));
    assert_eq!(send(&mut store, 1, &[RollbackStep::Close]), Ok(()));
    assert!(is_repeated(&store, &target), "a repetition is not noticed");
    assert!(!is_repeated(&store, &store));
}

#[test]
fn each_rule_is_needed() {
    mutant::assert_killed(&[
        (
            StorageMutant::RepetitionUnnoticed,
            a_finished_rollback_is_repeated,
            "is not noticed",
        ),
        (StorageMutant::RollbackIncomplete, a_page_is_lost, "a partial state"),
        (
            StorageMutant::RollbackUncompacted,
            watches_are_open,
            "a watch continues",
        ),
        (
            StorageMutant::PartialSwitchCopied,
            a_node_crashes_during_the_switch,
            "snapshots of one slot",
        ),
    ]);
}
