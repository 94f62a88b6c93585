//! Power failures during a write: the disk has all earlier writes, and any subset of the last write's pages.

use std::fs;
use std::path::Path;

use crate::common::directory::{copy, open as open_store, run};
use crate::common::*;
use crate::faulty_disk::FaultyDisk;
use paxos::{Record, Slot};
use storage::journal::{Journal, OpenError};
use storage::{DiskHealth, Inspection, StoreSettings};

const PAGE_SIZE: usize = 4096;

/// Returns a vote for a value that takes many pages.
fn large(slot: u64) -> Record {
    Record::Voted {
        slot: Slot(slot),
        ballot: ballot(3),
        value: value(slot, 90_000),
    }
}

/// Creates a journal in `dir` with five small writes and one large write, all synced. Returns the offset of the large
/// write in the log file, and the content of the `SYNCED` file from before that write.
fn written(dir: &Path) -> (usize, Vec<u8>) {
    let original = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(original.path());
    for id in 1..=5 {
        journal
            .append(vec![write(id, vec![voted(id, 2)])])
            .expect("a short queue");
        await_write(&events, id);
    }
    copy(original.path(), dir);
    without_zeros(dir);
    let begin = fs::read(log_file(dir)).expect("the log file").len();
    let mark = fs::read(original.path().join("SYNCED")).expect("the mark");
    journal.append(vec![write(6, vec![large(6)])]).expect("a short queue");
    await_write(&events, 6);
    copy(original.path(), dir);
    without_zeros(dir);
    (begin, mark)
}

#[test]
fn a_last_write_of_which_pages_are_missing_is_dropped_unless_it_was_synced() {
    let dir = tempfile::tempdir().expect("a directory");
    let (begin, mark) = written(dir.path());
    let whole = fs::read(log_file(dir.path())).expect("the log file");
    let first = begin / PAGE_SIZE;
    let pages = whole.len().div_ceil(PAGE_SIZE) - first;
    assert!(pages > 20, "the last write has many pages");
    // Test the loss of each single page, of each suffix of pages, and of some other subsets.
    let single = (0..pages).map(|page| 1u64 << page);
    let tails = (0..pages).map(|page| (1u64 << pages) - (1 << page));
    let others = (1..10).map(|seed: u64| seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - pages));
    for missing in single.chain(tails).chain(others) {
        let mut torn = whole.clone();
        for page in (0..pages).filter(|page| missing >> page & 1 == 1) {
            let from = (first + page) * PAGE_SIZE;
            torn[from.max(begin)..(from + PAGE_SIZE).min(whole.len())].fill(0);
        }
        let crashed = tempfile::tempdir().expect("a directory");
        copy(dir.path(), crashed.path());
        fs::write(log_file(crashed.path()), &torn).expect("a writable file");
        let before = content(crashed.path());
        match open(crashed.path()) {
            Err(OpenError::Damaged { .. }) => {}
            Err(other) => panic!("{missing:b}: {other}"),
            Ok(_) => panic!("{missing:b}: an acknowledged vote was lost undetected"),
        }
        assert_eq!(
            content(crashed.path()),
            before,
            "{missing:b}: a refusal changes nothing"
        );
        // Restore the older `SYNCED` file. The last write then counts as never acknowledged, and may be dropped.
        fs::write(crashed.path().join("SYNCED"), &mark).expect("a writable file");
        let (journal, _events) = open(crashed.path()).unwrap_or_else(|error| panic!("{missing:b}: {error}"));
        let recovered = journal.recover(Slot(0)).expect("an intact journal");
        assert_eq!((recovered.log.len(), recovered.promised), (5, ballot(2)), "{missing:b}");
    }
}

#[test]
fn whichever_pages_the_disk_has_every_synced_write_is_there() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut lost = 0;
    for seed in 0..40 {
        let dir = disk.directory().join(format!("journal-{seed}"));
        Journal::create(&dir, &identity()).expect("an empty directory");
        let (journal, events) = open(&dir).expect("a fresh journal");
        for id in 1..=3 {
            journal
                .append(vec![write(id, vec![voted(id, 2)])])
                .expect("a short queue");
            await_write(&events, id);
        }
        disk.order("fail sync .log 0 * 5");
        journal.append(vec![write(4, vec![large(4)])]).expect("a short queue");
        assert!(matches!(events.recv(), Ok(JournalEvent::Failed(_))), "the sync failed");
        drop(journal);
        disk.order("heal");
        lost += FaultyDisk::count(&disk.order(&format!("forget scattered {seed}")), "writes");
        let (journal, _events) = open(&dir).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let there = journal.recover(Slot(0)).expect("an intact journal").log.len();
        assert!((3..=4).contains(&there), "seed {seed}: {there} votes survived");
        drop(journal);
        fs::remove_dir_all(&dir).expect("it is there");
    }
    assert!(lost > 0, "the disk has lost no page");
}

#[test]
fn a_state_with_a_torn_manifest_reverts_to_the_previous_flush() {
    let original = tempfile::tempdir().expect("a directory");
    storage::Store::create(original.path(), &identity()).expect("an empty directory");
    let (mut store, events) = open_store(original.path(), StoreSettings::default()).expect("a fresh store");
    let manifest = |dir: &Path| {
        let current = fs::read_to_string(dir.join("state/CURRENT")).expect("the file");
        dir.join("state").join(current.trim_end())
    };
    run(&mut store, &events, 1..=10);
    store.machine.flusher().flush().expect("a healthy disk");
    let begin = fs::read(manifest(original.path())).expect("the list").len();
    run(&mut store, &events, 11..=20);
    store.machine.flusher().flush().expect("a healthy disk");
    let crashed = tempfile::tempdir().expect("a directory");
    copy(original.path(), crashed.path());
    let manifest = manifest(crashed.path());
    let mut torn = fs::read(&manifest).expect("the list");
    assert!(torn.len() > begin, "the second flush is in it");
    // Tear the manifest at a sector boundary. The sector that contains the end of the previous record stays intact.
    let border = begin.next_multiple_of(512);
    let from = if border < torn.len() { border } else { begin };
    torn[from..].fill(0);
    fs::write(&manifest, &torn).expect("a writable file");

    let inspection = Inspection::of(crashed.path(), &mut |_| {}).expect("a data directory");
    assert_eq!(inspection.verdict, DiskHealth::Healthy, "{:?}", inspection.state.faults);
    assert_eq!(fs::read(&manifest).ok(), Some(torn), "an inspection changes nothing");
    let (store, _events) = open_store(crashed.path(), StoreSettings::default()).expect("an intact store");
    assert_eq!(store.machine.progress().applied, Slot(10));
    assert_eq!(store.recovered.log.len(), 10, "the journal has the rest");
}
