use std::collections::BTreeMap;
use std::sync::Mutex;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::machine::mutant::{StorageMutant, assert_killed};
use crate::machine::reply::Reply;
use crate::machine::testing::{apply, reopened};
use crate::machine::{
    Command, Compact, DeleteRange, GcLimits, KeyValue, KeyValueRef, Op, OpResult, Put, RangeReply, RequestLimits,
    SortOrder, Txn, TxnReply, validate,
};
use crate::tables::MemoryTables;

#[derive(Default)]
struct LastReads(Mutex<Option<DeferredReads>>);

impl ReadDelegate for LastReads {
    fn defers(&self, _: CommandId) -> bool {
        true
    }

    fn accept(&self, _: CommandId, reads: DeferredReads) {
        *self.0.lock().unwrap() = Some(reads);
    }
}

#[derive(Default)]
struct FoundKeys {
    operation: usize,
    kvs: Vec<KeyValue>,
    replies: BTreeMap<usize, RangeReply>,
}

impl Page for FoundKeys {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        Page::take(&mut self.kvs, found)
    }

    fn holds(&mut self, _: usize) -> bool {
        true
    }

    fn clear(&mut self) {
        *self = FoundKeys::default();
    }
}

impl ReplyPages for FoundKeys {
    fn begin(&mut self, operation: usize, _: bool) {
        self.operation = operation;
    }

    fn end(&mut self, RangeSummary { more, count }: RangeSummary) {
        let kvs = std::mem::take(&mut self.kvs);
        self.replies.insert(self.operation, RangeReply { kvs, more, count });
    }
}

fn fill(reply: &mut TxnReply, found: &mut dyn Iterator<Item = RangeReply>) {
    for response in &mut reply.responses {
        match &mut response.result {
            OpResult::Range(range) => *range = found.next().unwrap(),
            OpResult::Put(put) => put.prev_kv = found.next().unwrap().kvs.pop(),
            OpResult::DeleteRange(delete) => delete.prev_kvs = found.next().unwrap().kvs,
            OpResult::Txn(nested) => fill(nested, found),
        }
    }
}

fn collect_garbage(machine: &StateMachine<MemoryTables>) {
    let mut collector = machine.garbage_collector().unwrap();
    while collector.step(GcLimits::default()).unwrap().is_some() {}
}

fn txn(success: Vec<Op>) -> Txn {
    Txn {
        success,
        ..Txn::default()
    }
}

/// Applies the transactions to two machines, of which one reads only after everything has been compacted.
fn compare_with_immediate_reads(transactions: Vec<Vec<Op>>) {
    let open = || StateMachine::open(MemoryTables::new(), 1 << 10).unwrap();
    let (mut immediate, mut deferring, last) = (open(), open(), Arc::new(LastReads::default()));
    deferring.defer_reads(last.clone());
    let mut results = Vec::new();
    for candidates in transactions {
        let mut ops = Vec::new();
        for op in candidates {
            ops.push(op);
            if validate(&Command::Txn(txn(ops.clone())), RequestLimits::default()).is_err() {
                ops.pop();
            }
        }
        let command = Command::Txn(txn(ops));
        let replies = (apply(&mut immediate, &command), apply(&mut deferring, &command));
        results.push((replies, last.0.lock().unwrap().take()));
    }
    assert_eq!(immediate.progress(), deferring.progress());
    let revision = deferring.progress().revision.0;
    apply(&mut deferring, &Command::Compact(Compact { revision }));
    collect_garbage(&deferring);
    for ((expected, mut actual), reads) in results {
        if let (Ok(Reply::Txn(reply)), Some(reads)) = (&mut actual.result, reads) {
            let mut found = FoundKeys::default();
            deferring.reader().read_deferred(&reads, &mut found, &|| true).unwrap();
            fill(
                reply,
                &mut (0..).map(|at| found.replies.remove(&at).unwrap_or_default()),
            );
            if reads.before < revision {
                let elsewhere = reopened(&deferring)
                    .reader()
                    .read_deferred(&reads, &mut found, &|| true);
                assert_eq!(elsewhere, Err(KvError::Compacted.into()));
            }
        }
        assert_eq!(actual, expected, "a deferred read differs");
    }
    collect_garbage(&deferring);
    assert_eq!(deferring.reader().collected_revision(), revision);
}

fn put(key: Bytes, value: u8) -> Op {
    Op::Put(Put {
        key,
        value: vec![value].into(),
        prev_kv: value < 128,
        ..Put::default()
    })
}

fn operation() -> impl Strategy<Value = Op> {
    let key = || prop::sample::select(vec!["a", "a\0", "b", "c", "d", "e", "f"]).prop_map(Bytes::from);
    let end = || prop_oneof![Just(Bytes::new()), Just(Bytes::from("\0")), key()];
    let order = prop::sample::select(vec![SortOrder::None, SortOrder::Descend]);
    let revision = prop::sample::select(vec![0, 0, 0, 0, 0, 0, 1, 2]);
    let range = (key(), end(), 0..4i64, revision, order).prop_map(|(key, range_end, limit, revision, sort_order)| {
        Op::Range(Range {
            key,
            range_end,
            limit,
            revision,
            sort_order,
            ..Range::default()
        })
    });
    let delete = (key(), end(), any::<bool>()).prop_map(|(key, range_end, prev_kv)| {
        Op::DeleteRange(DeleteRange {
            key,
            range_end,
            prev_kv,
        })
    });
    let write = (key(), any::<u8>()).prop_map(|(key, value)| put(key, value));
    prop_oneof![write, range, delete].prop_recursive(1, 4, 2, |op| vec(op, 0..3).prop_map(|ops| Op::Txn(txn(ops))))
}

proptest! {
    #[test]
    fn deferred_reads_equal_immediate_reads(transactions in vec(vec(operation(), 0..10), 1..8)) {
        compare_with_immediate_reads(transactions);
    }
}

#[test]
fn garbage_collection_waits_for_deferred_reads() {
    let overwrite: fn() = || compare_with_immediate_reads((0..3).map(|value| vec![put("a".into(), value)]).collect());
    assert_killed(&[(StorageMutant::PinIgnored, overwrite, "a deferred read differs")]);
}

#[test]
fn a_pinned_revision_stays_readable_until_the_pin_is_dropped() {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).unwrap();
    let write = |value| Command::Txn(txn(vec![put("a".into(), value)]));
    apply(&mut machine, &write(1));
    let range = Range {
        key: "a".into(),
        revision: machine.progress().revision.0,
        ..Range::default()
    };
    let read = |machine: &StateMachine<MemoryTables>, pin: &ReadPin| {
        let mut found: Vec<KeyValue> = Vec::new();
        let read = machine.reader().page_pinned(&range, pin, &mut found, &|| true);
        read.map(|_| found)
    };
    let pin = ReadPin::default();
    let expected = read(&machine, &pin).unwrap();
    assert_eq!(expected.len(), 1);

    apply(&mut machine, &write(2));
    let revision = machine.progress().revision.0;
    apply(&mut machine, &Command::Compact(Compact { revision }));
    collect_garbage(&machine);
    assert_eq!(read(&machine, &pin), Ok(expected));
    assert_eq!(read(&machine, &ReadPin::default()), Err(KvError::Compacted.into()));
    assert_eq!(read(&reopened(&machine), &pin), Err(KvError::Compacted.into()));

    drop(pin);
    collect_garbage(&machine);
    assert_eq!(machine.reader().collected_revision(), revision);
}

#[test]
fn a_pinned_page_records_the_count_for_the_next_page() {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).unwrap();
    let puts = ["a", "b", "c"].map(|key| put(key.into(), 1));
    apply(&mut machine, &Command::Txn(txn(puts.into())));
    let first_page = Range {
        key: "a".into(),
        range_end: "z".into(),
        limit: 1,
        revision: machine.progress().revision.0,
        ..Range::default()
    };

    let reader = machine.reader();
    let mut found: Vec<KeyValue> = Vec::new();
    let read = reader.page_pinned(&first_page, &ReadPin::default(), &mut found, &|| true);
    assert_eq!(read.unwrap().0.count, 3);

    let index = &reader.shared().key_counts;
    let next_page = index.earlier_count(b"a\0", b"z", first_page.revision);
    assert_eq!(next_page.map(|page| page.count), Some(2));
}
