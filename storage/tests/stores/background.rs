//! A5: a failed background write of RocksDB is fatal for the store, although RocksDB could recover.

use std::mem::ManuallyDrop;
use std::time::{Duration, Instant};

use crate::common::{JournalEvent, hooks, identity, voted, write};
use crate::faulty_disk::FaultyDisk;
use paxos::{Entry, Slot, Value};
use prometheus::Registry;
use storage::journal::{AppendError, Journal, JournalSettings};
use storage::tables::StateSettings;
use storage::{Store, StoreSettings};

/// Timeout until RocksDB reaches the failing write.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(60);

fn settings() -> StoreSettings {
    StoreSettings {
        journal: JournalSettings {
            // Large enough that writes never wait for a flush.
            memtable_bytes: 256 << 10,
            ..JournalSettings::default()
        },
        state: StateSettings {
            memtable_bytes: 64 << 10,
            block_cache_bytes: 1 << 20,
            ..StateSettings::default()
        },
        ..StoreSettings::default()
    }
}

/// The disk is full for only one write. RocksDB then resumes and logs its recovery, but the journal must stay closed.
#[test]
fn one_failed_background_write_closes_the_journal_permanently() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let dir = disk.directory().join("journal");
    Journal::create(&dir, &identity()).expect("an empty directory");
    let (hooks, events) = hooks();
    let journal = Journal::start(&dir, &identity(), settings().journal, hooks, &Registry::new());
    // Do not drop the journal. Closing RocksDB could block while it is recovering, and a failed node does not wait for
    // that either.
    let journal = ManuallyDrop::new(journal.expect("a fresh journal"));
    disk.order("fail write journal/0*.sst 0 1 28");
    let begun = Instant::now();
    let mut id = 0;
    let reason = loop {
        assert!(begun.elapsed() < FAILURE_TIMEOUT, "{id} writes, and nothing failed");
        id += 1;
        match journal.append(vec![write(id, vec![voted(id, 1)])]) {
            Ok(()) => {}
            Err(AppendError::Failed(error)) => break error.to_string(),
            Err(error) => panic!("{error}"),
        }
        loop {
            match events.recv().expect("the journal thread reports a result") {
                JournalEvent::Persisted(_) | JournalEvent::Failed(_) => break,
                JournalEvent::Released(_) => {}
            }
        }
    };
    println!("{reason}");
    assert!(
        reason.contains("in the background") || reason.contains("No space left"),
        "{reason}"
    );
    assert!(
        events.try_recv().is_err(),
        "nothing is released or reported after the failure"
    );
    assert!(FaultyDisk::count(&disk.order("count"), "struck") > 0, "the disk failed");
}

#[test]
fn a_state_whose_file_could_not_be_written_once_is_not_flushed_any_more() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let dir = disk.directory().join("store");
    Store::create(&dir, &identity()).expect("an empty directory");
    let (hooks, _events) = hooks();
    let store = Store::start(&dir, &identity(), settings(), hooks, &Registry::new());
    let mut store = ManuallyDrop::new(store.expect("a fresh store"));
    let entry = Entry {
        slot: Slot(1),
        value: Value::Noop,
    };
    store
        .machine
        .apply_entries(&[entry], |_| false, |_, _| {})
        .expect("a healthy disk");
    disk.order("fail write state/0*.sst 0 1 28");
    for attempt in 1..=3 {
        let error = store
            .machine
            .flusher()
            .flush()
            .expect_err("a file could not be written");
        println!("attempt {attempt}: {error}");
    }
    assert!(FaultyDisk::count(&disk.order("count"), "struck") > 0, "the disk failed");
}

/// All databases of a process share RocksDB's compaction threads, so there must be enough for both the journal and the
/// state.
#[test]
fn the_journal_can_compact_during_a_full_compaction_of_the_state() {
    let dir = tempfile::tempdir().expect("a directory");
    Store::create(dir.path(), &identity()).expect("an empty directory");
    let (hooks, _events) = hooks();
    let _store = Store::start(dir.path(), &identity(), settings(), hooks, &Registry::new()).expect("a fresh store");
    let threads = std::fs::read_dir("/proc/self/task").expect("Linux").flatten();
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    let compacting = names.filter(|name| name.starts_with("rocksdb:low")).count();
    assert!(compacting >= 3, "{compacting} threads compact journal and state");
}
