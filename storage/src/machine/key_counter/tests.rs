use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::machine::mutant::{StorageMutant, assert_killed};
use crate::machine::reply::Reply;
use crate::machine::testing::apply;
use crate::machine::{
    Command, Compact, DeleteRange, KvError, Op, OpResult, Put, Range, ReadError, Reader, StateMachine, Txn,
};
use crate::tables::MemoryTables;

/// The index of a two-letter key. There are enough keys for many segments.
type KeyIndex = u16;

fn name(key: KeyIndex) -> Bytes {
    Bytes::copy_from_slice(&[b'a' + (key / 16) as u8, b'a' + (key % 16) as u8])
}

#[derive(Clone, Debug)]
enum Action {
    Put(KeyIndex),
    Delete(KeyIndex, KeyIndex),
    /// Puts and a deletion in one revision, followed by a read of all keys.
    Txn(Vec<KeyIndex>, KeyIndex),
    /// Compacts this many revisions before the current one.
    Compact(i64),
    Count,
    /// A counting step during which these writes happen.
    CountDuringWrites(Vec<Action>),
    /// A range read. The fields are the first key, the end if there is one, the number of revisions to go back, and the
    /// limit.
    Read(KeyIndex, Option<KeyIndex>, i64, i64),
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let key = || 0..128u16;
    let write = prop_oneof![
        8 => key().prop_map(Action::Put),
        1 => (key(), 0..20u16).prop_map(|(from, more)| Action::Delete(from, from + more)),
        1 => (prop::collection::btree_set(0..100u16, 1..20), 100..128u16)
            .prop_map(|(puts, gone)| Action::Txn(puts.into_iter().collect(), gone)),
    ];
    let write = write.boxed();
    let any = prop_oneof![
        6 => write.clone(),
        1 => (0..9i64).prop_map(Action::Compact),
        2 => Just(Action::Count),
        1 => prop::collection::vec(write, 1..9).prop_map(Action::CountDuringWrites),
        6 => (key(), prop::option::of(key()), prop_oneof![2 => Just(0), 1 => 0..40i64], 0..9i64)
            .prop_map(|(from, to, back, limit)| Action::Read(from, to, back, limit)),
    ];
    prop::collection::vec(any, 1..150)
}

/// A store, and a model of its complete history.
struct StoreWithModel {
    machine: StateMachine<MemoryTables>,
    reader: Reader<MemoryTables>,
    counter: KeyCounter<MemoryTables>,
    /// The keys that existed at each revision, from 1 on.
    history: Vec<BTreeSet<KeyIndex>>,
}

impl StoreWithModel {
    fn open(tables: MemoryTables, history: Vec<BTreeSet<KeyIndex>>) -> StoreWithModel {
        let machine = StateMachine::open(tables, 1 << 20).expect("memory");
        StoreWithModel {
            reader: machine.reader(),
            counter: machine.garbage_collector().expect("memory").key_counter(),
            machine,
            history,
        }
    }

    fn write(&mut self, what: &Action) {
        let mut keys = self.history.last().expect("revision 1").clone();
        let put = |key: &KeyIndex| Put {
            key: name(*key),
            ..Put::default()
        };
        let delete = |from: KeyIndex, to: KeyIndex| DeleteRange {
            key: name(from),
            range_end: name(to),
            ..DeleteRange::default()
        };
        let command = match what {
            Action::Put(key) => {
                keys.insert(*key);
                Command::Put(put(key))
            }
            Action::Delete(from, to) => {
                keys.retain(|key| !(*from..*to).contains(key));
                Command::DeleteRange(delete(*from, *to))
            }
            Action::Txn(puts, gone) => {
                keys.extend(puts);
                keys.remove(gone);
                let mut success: Vec<Op> = puts.iter().map(|key| Op::Put(put(key))).collect();
                success.push(Op::DeleteRange(delete(*gone, gone + 1)));
                success.push(Op::Range(Range {
                    key: name(0),
                    range_end: "\0".into(),
                    limit: 1,
                    ..Range::default()
                }));
                Command::Txn(Txn {
                    success,
                    ..Txn::default()
                })
            }
            other => panic!("{other:?} writes nothing"),
        };
        let applied = apply(&mut self.machine, &command);
        if let Ok(Reply::Txn(txn)) = applied.result
            && let Some(OpResult::Range(page)) = txn.responses.last().map(|response| &response.result)
        {
            assert_eq!((page.kvs.len(), page.count), (1, keys.len() as i64));
        }
        if self.machine.progress().revision.0 > self.history.len() as i64 {
            self.history.push(keys);
        }
    }

    fn read(&self, from: KeyIndex, to: Option<KeyIndex>, back: i64, limit: i64) {
        let now = self.history.len() as i64;
        let revision = (now - back).max(1);
        let range = |count_only| Range {
            key: name(from),
            range_end: to.map_or("\0".into(), name),
            revision: if back == 0 { 0 } else { revision },
            limit,
            count_only,
            ..Range::default()
        };
        if back != 0 && revision < self.machine.progress().compacted {
            assert_eq!(
                self.reader.range(&range(false)),
                Err(ReadError::Refused(KvError::Compacted))
            );
            return;
        }
        let there = self.history[revision as usize - 1].iter();
        let keys: Vec<Bytes> = there
            .filter(|key| **key >= from && to.is_none_or(|to| **key < to))
            .map(|key| name(*key))
            .collect();
        let (page, _) = self.reader.range(&range(false)).expect("it is kept");
        let most = if limit == 0 { usize::MAX } else { limit as usize };
        let found: Vec<Bytes> = page.kvs.iter().map(|kv| kv.key.clone()).collect();
        assert_eq!(found, keys[..keys.len().min(most)]);
        assert_eq!((page.count, page.more), (keys.len() as i64, keys.len() > most));
        let (counted, _) = self.reader.range(&range(true)).expect("it is kept");
        assert_eq!((counted.count, counted.kvs.len()), (keys.len() as i64, 0));
    }

    fn run(&mut self, actions: &[Action]) {
        for what in actions {
            match what {
                Action::Compact(back) => {
                    let revision = self.history.len() as i64 - back;
                    apply(&mut self.machine, &Command::Compact(Compact { revision }));
                }
                Action::Count => _ = self.counter.step(&|| true).expect("memory"),
                Action::CountDuringWrites(writes) => {
                    let census = &self.reader.shared().key_counts;
                    let Some(task) = census.next_task() else { continue };
                    let at = self.machine.progress().revision.0;
                    let result = self.counter.count_keys(&task, at, &|| true).expect("memory");
                    writes.iter().for_each(|write| self.write(write));
                    self.reader.shared().key_counts.store_result(&task, result);
                }
                Action::Read(from, to, back, limit) => self.read(*from, *to, *back, *limit),
                write => self.write(write),
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// Compares the counts with the model, in an initially empty store and after a restart.
    #[test]
    fn counts_match_the_model(before: u8, actions in actions(), later in actions()) {
        let mut store = StoreWithModel::open(MemoryTables::new(), vec![BTreeSet::new()]);
        (0..u16::from(before % 128)).for_each(|key| store.write(&Action::Put(key)));
        store.run(&actions);
        let (tables, history) = (store.machine.tables().freeze(), store.history);
        let mut again = StoreWithModel::open(tables.into(), history);
        again.run(&later);
        while again.counter.step(&|| true).expect("memory") {}
        prop_assert!(again.reader.is_key_count_complete());
        again.read(0, None, 0, 1);
    }
}

#[test]
fn a_large_range_is_counted_without_reading_it() {
    let mut store = StoreWithModel::open(MemoryTables::new(), vec![BTreeSet::new()]);
    (0..128).for_each(|key| store.write(&Action::Put(key)));
    while store.counter.step(&|| true).expect("memory") {}
    let census = &store.reader.shared().key_counts;
    let tally = census
        .count_range(
            KeySpan::Between(b"aa", b"hh"),
            store.machine.progress().revision.0,
            true,
        )
        .expect("the range contains whole segments");
    assert!(tally.keys > 100, "{tally:?}");
    // All pages of a listing are read at the revision of the first page, so the index must also give counts for past
    // revisions.
    (0..10).for_each(|key| store.write(&Action::Delete(3 * key, 3 * key + 1)));
    assert_eq!(count_at(&store, 10).keys, tally.keys);
    assert!(count_at(&store, 0).keys < tally.keys);
}

fn count_at(store: &StoreWithModel, back: i64) -> super::super::key_count_index::RangeCount {
    let revision = store.machine.progress().revision.0 - back;
    let census = &store.reader.shared().key_counts;
    census
        .count_range(KeySpan::Between(b"aa", b"hh"), revision, false)
        .expect("the revision is recent")
}

fn a_list_has_the_keys_that_are_created_among_deleted_ones() {
    use Action::{Delete, Put, Read};
    let mut store = StoreWithModel::open(MemoryTables::new(), vec![BTreeSet::new()]);
    (0..12).for_each(|key| store.write(&Put(key)));
    // The first read is at a revision before the creation of key 4.
    store.run(&[Delete(1, 11), Put(4), Read(0, None, 1, 0), Read(0, None, 0, 0), Put(8)]);
    (0..5).for_each(|back| store.read(0, None, back, 0));
}

#[test]
fn a_creation_splits_an_empty_range() {
    assert_killed(&[(
        StorageMutant::CreationSkipped,
        a_list_has_the_keys_that_are_created_among_deleted_ones,
        "left: [b\"aa\", b\"al\"]",
    )]);
}

#[test]
fn the_pages_of_an_old_list_have_exact_counts_in_any_order() {
    let mut store = StoreWithModel::open(MemoryTables::new(), vec![BTreeSet::new()]);
    (0..128).for_each(|key| store.write(&Action::Put(key * 37 % 128)));
    for from in (0..128).chain((0..128).map(|key| key * 51 % 128)) {
        store.read(from, None, 60, 3);
        store.read(from, Some(90), 60, 3);
        store.read(from, Some(90), 61, 3);
    }
}

#[test]
fn each_page_of_a_list_counts_the_remaining_keys_whatever_the_filter() {
    let mut store = StoreWithModel::open(MemoryTables::new(), vec![BTreeSet::new()]);
    (0..128).for_each(|key| store.write(&Action::Put(key * 37 % 128)));
    while store.counter.step(&|| true).expect("memory") {}
    // The key count index covers only the second revision.
    for (revision, min_mod_revision) in [(60, 20), (60, 0), (125, 50), (125, 0)] {
        let mut range = Range {
            key: name(0),
            range_end: "\0".into(),
            revision,
            limit: 4,
            min_mod_revision,
            ..Range::default()
        };
        loop {
            let (page, _) = store.reader.range(&range).expect("it is kept");
            let keys = store.history[revision as usize - 1].iter();
            assert_eq!(page.count, keys.filter(|key| name(**key) >= range.key).count() as i64);
            let Some(last) = page.kvs.last() else { break };
            range.key = [&last.key[..], &[0]].concat().into();
        }
    }
}

#[test]
fn segment_separators_are_short() {
    assert_eq!(shortest_separator(b"pods/a-17", b"pods/b-99"), b"pods/b");
    assert_eq!(shortest_separator(b"pod", b"pods/b"), b"pods");
}
