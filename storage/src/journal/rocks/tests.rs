//! Tests of the journal's RocksDB engine.

use paxos::{Batch, Command, CommandId, Value};
use quorum::{Incarnation, NodeId};

use super::*;
use crate::journal::{JournalMetrics, WriteQueue, WriterHooks, writer};

/// Returns settings with which RocksDB holds every entry, as it does for batches of small values.
fn without_value_log() -> JournalSettings {
    JournalSettings {
        large_value_bytes: usize::MAX,
        ..JournalSettings::default()
    }
}

fn fresh_engine(dir: &Path) -> RocksEngine {
    let identity = Identity {
        cluster: "test".to_owned(),
        cluster_id: paxos::ClusterId(1),
        node: NodeId(1),
        incarnation: Incarnation(1),
    };
    RocksEngine::create(dir, &identity, Slot::ZERO).expect("an empty directory");
    RocksEngine::open(dir, &identity, without_value_log(), None).expect("a fresh journal")
}

fn learned_entry(sequence: u64, bytes: usize) -> JournalEntry {
    let command = Command {
        id: CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence,
        },
        payload: vec![7; bytes].into(),
    };
    JournalEntry::Learned(Value::Commands(Batch::pack([&command])))
}

fn reopen(engine: RocksEngine, dir: &Path) -> RocksEngine {
    let identity = engine.identity.clone();
    drop(engine);
    RocksEngine::open(dir, &identity, without_value_log(), None).expect("a journal")
}

fn append(engine: &RocksEngine, slots: std::ops::RangeInclusive<u64>, bytes: usize) {
    let changes = WriteSet {
        chosen: Some(Slot(*slots.end())),
        entries: slots.map(|slot| (Slot(slot), learned_entry(slot, bytes))).collect(),
        ..WriteSet::default()
    };
    engine.commit(&changes).expect("a healthy disk");
}

fn await_compaction(engine: &RocksEngine) {
    let is_compacted = |_| {
        std::thread::sleep(Duration::from_millis(10));
        engine.can_flush() && engine.size() < 1 << 20
    };
    assert!((0..6000).any(is_compacted), "{} bytes remain", engine.size());
}

#[test]
fn a_trim_during_a_flush_frees_the_disk_without_further_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let engine = Arc::new(fresh_engine(dir.path()));
    append(&engine, 1..=40_000, 1 << 10);
    let queue = Arc::new(WriteQueue::new(1, 1));
    let hooks = WriterHooks {
        release: Box::new(|_| {}),
        persisted: Box::new(|_| {}),
        failed: Box::new(|error| panic!("{error}")),
    };
    let metadata = engine.metadata().expect("a healthy disk");
    let metrics = JournalMetrics::register(&prometheus::Registry::new()).expect("an empty registry");
    let (thread, _) =
        writer::spawn(engine.clone(), queue.clone(), metadata, Duration::ZERO, hooks, metrics).expect("a thread");

    // The rate limit makes this flush last longer than the trim's commit.
    engine.begin_flush().expect("a healthy disk");
    queue.trim(Slot(39_990));
    await_compaction(&engine);
    queue.close();
    thread.join().expect("the thread exits");
}

#[test]
fn the_memtable_fits_into_half_of_the_disk_reserve() {
    let dir = tempfile::tempdir().expect("a directory");
    let identity = fresh_engine(dir.path()).identity;
    let default = without_value_log();
    let engine = RocksEngine::open(dir.path(), &identity, default.within_reserve(32 << 20), None).expect("a journal");
    for commit in 0..30 {
        append(&engine, commit * 1000 + 1..=(commit + 1) * 1000, 1 << 10);
        assert!(engine.property("rocksdb.cur-size-active-mem-table") < 16 << 20);
    }
    for reserve in [0, 512 << 20, u64::MAX] {
        assert_eq!(default.within_reserve(reserve).memtable_bytes, default.memtable_bytes);
    }
}

#[test]
fn an_unflushed_compaction_request_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let engine = fresh_engine(dir.path());
    append(&engine, 1..=6000, 1 << 10);
    engine.db.flush().expect("a healthy disk");
    let trim = WriteSet {
        trimmed: Some(Slot(5990)),
        ..WriteSet::default()
    };
    engine.commit(&trim).expect("a healthy disk");
    assert!(engine.size() > 5 << 20);
    await_compaction(&reopen(engine, dir.path()));
}

#[test]
fn a_trim_frees_the_disk_without_further_writes() {
    // Small entries are in SST files, and large ones in blob files.
    for (bytes, restarts) in [(1 << 10, false), (64 << 10, false), (1 << 10, true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let mut engine = fresh_engine(dir.path());
        let last = (6 << 20) / bytes as u64;
        append(&engine, 1..=last, bytes);
        engine.db.flush().expect("a healthy disk");
        append(&engine, last + 1..=last + 2, bytes);
        assert!(engine.flushed_bytes() > 6 << 20);
        if restarts {
            engine = reopen(engine, dir.path());
        }

        let trim = WriteSet {
            trimmed: Some(Slot(last)),
            ..WriteSet::default()
        };
        engine.commit(&trim).expect("a healthy disk");
        engine.reclaim(Slot(last)).expect("a healthy disk");
        engine.run_maintenance(false).expect("a healthy disk");
        let until_idle = rocksdb::WaitForCompactOptions::default();
        engine.db.wait_for_compact(&until_idle).expect("a healthy disk");
        assert!(
            engine.flushed_bytes() < 1 << 20,
            "{} bytes remain",
            engine.flushed_bytes()
        );

        let mut live = Vec::new();
        let mut collect = |slot: Slot, _: &[u8]| {
            live.push(slot.0);
            ControlFlow::Continue(())
        };
        engine
            .scan(Slot(1), Slot(last + 9), &mut collect)
            .expect("a healthy disk");
        assert_eq!(live, [last + 1, last + 2]);
    }
}

#[test]
fn log_files_and_engine_agree_on_the_last_sequence_number() {
    let dir = tempfile::tempdir().expect("a directory");
    // With the default settings there is only one log file, so no file is removed while the test reads it.
    let engine = fresh_engine(dir.path());
    let mut batches = 0;
    // The lengths vary so that records end at many offsets of a block or cross into the next, and some batch
    // headers span a block boundary.
    for slot in 1..3000 {
        let logged = learned_entry(slot as u64, (slot * 37) % 5000);
        let entries = (0..1 + slot % 3).map(|entry| (Slot((slot * 4 + entry) as u64), logged.clone()));
        let changes = WriteSet {
            entries: entries.collect(),
            chosen: Some(Slot(slot as u64)),
            trimmed: (slot % 7 == 0).then_some(Slot(slot as u64)),
            ..WriteSet::default()
        };
        engine.commit(&changes).expect("a healthy disk");
        batches += 1;
        if slot % 50 == 0 {
            let tail = tail::check(dir.path()).expect("intact log files");
            assert_eq!(tail.last, engine.db.latest_sequence_number(), "slot {slot}");
            assert!(tail.files > 0 && tail.torn == 0 && tail.batches <= batches);
            let synced::SyncedMarkFile::Mark { number, .. } =
                synced::read(&dir.path().join(synced::FILE)).expect("the mark")
            else {
                panic!("the mark is intact")
            };
            assert_eq!(number, tail.last, "slot {slot}");
        }
    }
}
