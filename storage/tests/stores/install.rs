//! Installation of a peer's snapshot: after a crash at any step the next start finds one complete state, and the
//! journal's promises and votes are unchanged.

use std::fs;
use std::path::Path;
use std::sync::mpsc::Receiver;

use crate::common::directory::{self, copy, entry, run};
use crate::common::{JournalEvent, await_write, ballot, identity, voted, write};
use paxos::{ClusterId, Entry, JournalEntry, Record, Slot};
use quorum::{Epoch, NodeId};
use storage::machine::{ApplyProgress, StateMachine};
use storage::snapshot::{RocksSink, RocksSinkOptions, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{MemoryTables, RocksTables, StateSettings, TableBatch, Tables};
use storage::{Store, StoreError, StoreSettings};

const SETTINGS: StateSettings = StateSettings {
    memtable_bytes: 1 << 20,
    block_cache_bytes: 1 << 20,
    large_value_bytes: 1 << 10,
};

fn open(dir: &Path) -> Result<Store, StoreError> {
    open_with_events(dir).map(|(store, _)| store)
}

fn open_with_events(dir: &Path) -> Result<(Store, Receiver<JournalEvent>), StoreError> {
    let settings = StoreSettings {
        state: SETTINGS,
        ..StoreSettings::default()
    };
    directory::open(dir, settings)
}

/// Returns a peer that has applied this many slots.
fn peer(slots: u64) -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).expect("empty tables");
    let entries: Vec<Entry> = (1..=slots).map(entry).collect();
    machine.apply_entries(&entries, |_| false, |_, _| {}).expect("memory");
    machine
}

/// Stages a snapshot of the peer's state in `dir`. If `pieces` is set, stops after that many chunks.
fn stage(dir: &Path, peer: &StateMachine<MemoryTables>, chunks: Option<u64>) {
    let origin = SnapshotOrigin {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(0xabc),
        epoch: Epoch(1),
    };
    let tables = peer.tables();
    let mut source = SnapshotSource::new(tables.freeze(), origin, tables.rows(), 500).expect("memory");
    let options = RocksSinkOptions::new(SETTINGS);
    let sink = RocksSink::begin(dir, &identity(), &options).expect("a healthy disk");
    let mut staging = SnapshotStager::new(ClusterId(0xabc), peer.progress().applied, sink);
    for number in 0..chunks.unwrap_or(u64::MAX) {
        let chunk = source.chunk(number).expect("memory").expect("it has so many");
        staging.take(&chunk.payload).expect("it is intact");
        if chunk.last {
            let (slot, _) = staging.finish().expect("a healthy disk");
            assert_eq!(slot, peer.progress().applied);
            return;
        }
    }
}

/// Creates the lagging node that all tests use. It has applied 20 slots, promised ballot 3.1, and voted in slots 30 and
/// 130.
fn create_lagging_node(dir: &Path) {
    Store::create(dir, &identity()).expect("an empty directory");
    let (mut store, events) = open_with_events(dir).expect("a fresh store");
    run(&mut store, &events, 1..=20);
    let records = vec![voted(30, 2), voted(130, 2), Record::Promised(ballot(3))];
    store.journal.append(vec![write(21, records)]).expect("a short queue");
    await_write(&events, 21);
}

/// Asserts that the store has installed the peer's state of slot 100, and that applying further slots gives the same
/// result as on the peer.
fn assert_installed(dir: &Path) {
    for start in 1..=3 {
        let mut store = open(dir).unwrap_or_else(|error| panic!("start {start}: {error}"));
        let mut peer = peer(100);
        assert_eq!(store.machine.progress(), peer.progress());
        let recovered = &store.recovered;
        assert_eq!((recovered.applied, recovered.trimmed), (Slot(100), Slot(100)));
        assert_eq!(recovered.chosen, Slot(100));
        assert_eq!(recovered.promised, ballot(3), "the promise stays");
        let log: Vec<_> = recovered.log.iter().map(|(slot, logged)| (slot.0, logged)).collect();
        assert!(
            matches!(log[..], [(130, JournalEntry::Voted(at, _))] if *at == ballot(2)),
            "the vote above stays: {log:?}"
        );
        assert!(!dir.join("incoming").exists() && !dir.join("state.damaged").exists());
        if start < 3 {
            continue;
        }
        // Apply further slots only after the last start. They bypass the journal, so the store could not be opened
        // again afterwards.
        for machine in 101..=103 {
            store
                .machine
                .apply_entries(&[entry(machine)], |_| false, |_, _| {})
                .expect("a healthy disk");
            peer.apply_entries(&[entry(machine)], |_| false, |_, _| {})
                .expect("memory");
        }
        assert_eq!(store.machine.progress(), peer.progress());
    }
}

/// Asserts that the store still has its old state.
fn assert_old(dir: &Path) {
    let store = open(dir).expect("an intact store");
    assert_eq!(store.machine.progress(), peer(20).progress());
    assert_eq!((store.recovered.applied, store.recovered.chosen), (Slot(20), Slot(20)));
    assert_eq!(
        (store.recovered.trimmed, store.recovered.promised),
        (Slot(0), ballot(3))
    );
    let slots: Vec<u64> = store.recovered.log.iter().map(|(slot, _)| slot.0).collect();
    assert_eq!(slots, [30, 130]);
    assert!(!dir.join("incoming").exists());
}

/// Creates the lagging node, and stages a complete, verified snapshot of the peer's state at slot 100.
fn staged(dir: &Path) {
    create_lagging_node(dir);
    stage(dir, &peer(100), None);
}

#[test]
fn a_snapshot_is_installed_and_promises_are_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    staged(&live);
    assert_installed(&live);
}

/// As in a running node, only the state is closed and opened again.
#[test]
fn a_fetched_state_is_installed_beside_a_journal_that_stays_open() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    let (store, events) = open_with_events(&live).expect("an intact store");
    let Store { journal, machine, .. } = store;
    stage(&live, &peer(100), None);
    journal
        .append(vec![write(7, vec![voted(131, 4)])])
        .expect("a short queue");
    drop(machine);
    journal.wait_until_idle();
    await_write(&events, 7);
    let settings = StoreSettings {
        state: SETTINGS,
        ..StoreSettings::default()
    };
    let (machine, recovered) = Store::open_state(&live, &identity(), settings, &journal).expect("an intact state");
    assert_eq!(machine.progress(), peer(100).progress());
    assert_eq!((recovered.applied, recovered.promised), (Slot(100), ballot(4)));
    // Installing a snapshot starts a new replica, whose write ids begin at 1 again.
    journal.wait_until_idle();
    assert_eq!(journal.trimmed(), Ok(Slot(100)), "at once");
    let slots: Vec<u64> = recovered.log.iter().map(|(slot, _)| slot.0).collect();
    assert_eq!(slots, [130, 131]);
    journal
        .append(vec![write(1, vec![voted(132, 5)])])
        .expect("a short queue");
    await_write(&events, 1);
    drop((journal, machine));
    let store = open(&live).expect("an intact store");
    assert_eq!(
        (store.recovered.applied, store.recovered.promised),
        (Slot(100), ballot(5))
    );
}

#[test]
fn an_incompletely_staged_snapshot_is_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    for chunks in [0, 1, 5] {
        stage(&live, &peer(100), Some(chunks));
        assert!(live.join("incoming").exists());
        assert_old(&live);
    }
    // All files exist, but the directory is not renamed yet.
    stage(&live, &peer(100), None);
    fs::rename(live.join("incoming/state"), live.join("incoming/building")).expect("a directory");
    assert_old(&live);
    // The remains of an earlier attempt do not affect a later one.
    stage(&live, &peer(50), Some(3));
    stage(&live, &peer(100), None);
    assert_installed(&live);
}

#[test]
fn a_crash_after_the_exchange_leaves_the_new_state() {
    let dir = tempfile::tempdir().expect("a directory");
    let exchanged = dir.path().join("exchanged");
    staged(&exchanged);
    let (state, fetched, between) = (
        exchanged.join("state"),
        exchanged.join("incoming/state"),
        exchanged.join("between"),
    );
    fs::rename(&state, &between).expect("a directory");
    fs::rename(&fetched, &state).expect("a directory");
    fs::rename(&between, &fetched).expect("a directory");
    // The old state is removed file by file, in any order.
    let files: Vec<_> = fs::read_dir(&fetched)
        .expect("a directory")
        .map(|file| file.expect("a file").file_name())
        .collect();
    for file in &files {
        let crashed = dir.path().join("crashed");
        copy(&exchanged, &crashed);
        fs::remove_file(crashed.join("incoming/state").join(file)).expect("a file");
        assert_installed(&crashed);
        fs::remove_dir_all(&crashed).expect("a directory");
    }
    assert_installed(&exchanged);
}

/// On file systems without atomic exchange, the old state is moved aside first.
#[test]
fn a_crash_between_two_renames_leaves_the_new_state() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    staged(&live);
    fs::rename(live.join("state"), live.join("incoming/replaced")).expect("a directory");
    assert_installed(&live);
}

#[test]
fn an_old_snapshot_is_not_installed() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    for slots in [5, 20] {
        stage(&live, &peer(slots), None);
        assert_old(&live);
    }
    stage(&live, &peer(100), None);
    drop(open(&live).expect("an intact store"));
    // A snapshot that ends before the start of the journal is not installed, even if the node has no state at all.
    fs::remove_dir_all(live.join("state")).expect("a directory");
    stage(&live, &peer(99), None);
    let store = open(&live).expect("an intact journal");
    assert_eq!((store.recovered.applied, store.recovered.trimmed), (Slot(0), Slot(100)));
    assert_eq!(store.recovered.promised, ballot(3));
    drop(store);
    stage(&live, &peer(100), None);
    assert_installed(&live);
}

#[test]
fn another_nodes_staged_state_is_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (live, other) = (dir.path().join("live"), dir.path().join("other"));
    staged(&live);
    let theirs = storage::journal::Identity {
        node: NodeId(9),
        ..identity()
    };
    Store::create(&other, &theirs).expect("an empty directory");
    fs::remove_dir_all(live.join("incoming/state")).expect("a directory");
    copy(&other.join("state"), &live.join("incoming/state"));
    assert_old(&live);
}

/// A6: the old state shows up to which slot the journal must have entries. A truncated journal must be detected before
/// a snapshot replaces that state.
#[test]
fn a_fetched_state_does_not_cover_up_that_the_journal_lost_its_end() {
    let dir = tempfile::tempdir().expect("a directory");
    let (live, old) = (dir.path().join("live"), dir.path().join("old"));
    create_lagging_node(&live);
    copy(&live.join("journal"), &old);
    let (mut store, events) = open_with_events(&live).expect("an intact store");
    let entries: Vec<Entry> = (21..=25).map(entry).collect();
    let records = |slot| Record::Learned {
        slot: Slot(slot),
        value: entry(slot).value,
    };
    store
        .journal
        .append(vec![write(1, (21..=25).map(records).collect())])
        .expect("a short queue");
    await_write(&events, 1);
    store
        .machine
        .apply_entries(&entries, |_| false, |_, _| {})
        .expect("a healthy disk");
    store.machine.flusher().flush().expect("a healthy disk");
    drop(store);
    fs::remove_dir_all(live.join("journal")).expect("a directory");
    copy(&old, &live.join("journal"));
    stage(&live, &peer(100), None);
    let Err(error) = open(&live) else {
        panic!("a journal without its end was opened")
    };
    assert!(error.to_string().contains("slot 21 is missing"), "{error}");
}

/// Asserts the result of any damage to the state: the state is moved aside and starts empty, and the votes are kept.
fn assert_reset(dir: &Path, kept: bool) {
    let store = open(dir).expect("the journal is intact");
    assert_eq!(store.machine.progress(), peer(0).progress());
    let recovered = &store.recovered;
    assert_eq!(
        (recovered.applied, recovered.trimmed, recovered.chosen),
        (Slot(0), Slot(0), Slot(20))
    );
    assert_eq!(recovered.promised, ballot(3));
    assert_eq!(recovered.log.len(), 22, "everything is applied again from the journal");
    assert_eq!(dir.join("state.damaged").exists(), kept);
    let again: ApplyProgress = {
        drop(store);
        open(dir).expect("the journal is intact").machine.progress()
    };
    assert_eq!(again, peer(0).progress());
}

#[test]
fn a_state_that_is_missing_or_damaged_is_set_aside_and_the_node_keeps_its_vote() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    type DamageFn = fn(&Path);
    let harms: [(&str, bool, DamageFn); 8] = [
        ("a row that only the state machine reads", true, |dir| {
            let tables = RocksTables::open(&dir.join("state"), false, SETTINGS).expect("it is intact");
            let mut batch = tables.batch(0);
            batch.put(b"s-no-session", b"rubbish");
            tables
                .write(batch)
                .and_then(|()| tables.flush())
                .expect("a healthy disk");
        }),
        ("no directory", false, |dir| {
            fs::remove_dir_all(dir.join("state")).expect("a directory")
        }),
        ("an empty directory", true, |dir| {
            fs::remove_dir_all(dir.join("state")).expect("a directory");
            fs::create_dir(dir.join("state")).expect("a directory");
        }),
        ("no CURRENT", true, |dir| {
            fs::remove_file(dir.join("state/CURRENT")).expect("a file")
        }),
        ("rubbish in CURRENT", true, |dir| {
            fs::write(dir.join("state/CURRENT"), "rubbish").expect("a file");
        }),
        ("no file of rows", true, |dir| {
            each_file(dir, ".sst", |path| fs::remove_file(path).expect("a file"))
        }),
        ("a cut file of rows", true, |dir| {
            each_file(dir, ".sst", |path| {
                let bytes = fs::read(path).expect("a file");
                fs::write(path, &bytes[..bytes.len() / 2]).expect("a file");
            });
        }),
        ("a flipped manifest", true, |dir| {
            each_file(dir, "MANIFEST", |path| {
                let mut bytes = fs::read(path).expect("a file");
                let middle = bytes.len() / 2;
                bytes[middle] ^= 0x10;
                fs::write(path, &bytes).expect("a file");
            });
        }),
    ];
    for (name, kept, harm) in harms {
        println!("{name}");
        let harmed = dir.path().join("harmed");
        copy(&live, &harmed);
        harm(&harmed);
        assert_reset(&harmed, kept);
        fs::remove_dir_all(&harmed).expect("a directory");
    }
}

fn each_file(dir: &Path, part: &str, harm: impl Fn(&Path)) {
    let mut harmed = 0;
    for file in fs::read_dir(dir.join("state")).expect("the directory") {
        let path = file.expect("a file").path();
        if path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().contains(part))
        {
            harm(&path);
            harmed += 1;
        }
    }
    assert!(harmed > 0, "no file was harmed");
}

#[test]
fn a_state_marked_as_damaged_is_replaced_at_the_next_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    Store::mark_state_damaged(&live, "a block's checksum is wrong").expect("a healthy disk");
    assert_reset(&live, true);
    // The damage marker does not apply to a snapshot that was fetched in the meantime.
    Store::mark_state_damaged(&live, "a block's checksum is wrong").expect("a healthy disk");
    fs::remove_dir_all(live.join("state.damaged")).expect("a directory");
    stage(&live, &peer(100), None);
    assert_installed(&live);
}

#[test]
fn the_only_copy_of_a_state_stays_in_its_place() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    create_lagging_node(&live);
    let open_as = |alone: bool| {
        let settings = StoreSettings {
            state: SETTINGS,
            alone,
            ..StoreSettings::default()
        };
        directory::open(&live, settings).map(|(store, _)| store)
    };
    drop(open_as(true).expect("an intact store"));
    Store::mark_state_damaged(&live, "a block's checksum is wrong").expect("a healthy disk");
    drop(open_as(true).expect("the journal has every slot"));
    fs::remove_dir_all(live.join("state.damaged")).expect("it was set aside");

    // Installing a snapshot of slot 100 trims the journal up to that slot.
    stage(&live, &peer(100), None);
    drop(open_as(true).expect("an intact store"));
    fs::remove_file(live.join("state/CURRENT")).expect("a file");
    let Err(error) = open_as(true) else {
        panic!("the only copy was replaced")
    };
    assert!(matches!(error, StoreError::OnlyCopy { .. }), "{error}");
    assert!(live.join("state").exists() && !live.join("state.damaged").exists());
    let fetched = open_as(false).expect("a peer has the state");
    assert_eq!(fetched.machine.progress(), peer(0).progress());
    assert!(live.join("state.damaged").exists());
}

#[test]
fn an_initial_state_that_is_lost_before_the_first_start_is_not_taken_for_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let restore = |making: &Path| {
        stage(making, &peer(100), None);
        Ok(())
    };
    Store::create_with(dir, &identity(), restore).expect("an empty directory");
    fs::remove_file(dir.join("state/CURRENT")).expect("a file");

    let alone = StoreSettings {
        alone: true,
        ..StoreSettings::default()
    };
    let error = directory::open(dir, alone).err();
    assert!(matches!(error, Some(StoreError::OnlyCopy { .. })), "{error:?}");

    let recovered = open(dir).expect("a peer has the state").recovered;
    assert_eq!(
        (recovered.applied, recovered.trimmed, recovered.chosen),
        (Slot::ZERO, Slot(100), Slot(100))
    );
}
