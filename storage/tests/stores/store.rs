//! Journal and state together: after a crash at any point the store recovers the same state.

use std::path::Path;
use std::sync::mpsc::Receiver;

use crate::common::directory::{copy, open, run};
use crate::common::{JournalEvent, identity};
use paxos::{Entry, Slot};
use quorum::NodeId;
use storage::journal::OpenError;
use storage::machine::ApplyProgress;
use storage::{DirectoryStatus, InspectError, Inspection, Store, StoreError, StoreSettings};

fn open_store(dir: &Path) -> Result<(Store, Receiver<JournalEvent>), StoreError> {
    open(dir, StoreSettings::default())
}

/// Applies the recovered entries up to the last chosen slot, as the core would.
fn replay(store: &mut Store) -> ApplyProgress {
    let entries: Vec<Entry> = store
        .recovered
        .log
        .iter()
        .filter(|(slot, _)| *slot <= store.recovered.chosen)
        .map(|(slot, logged)| Entry {
            slot: *slot,
            value: logged.value().clone(),
        })
        .collect();
    store
        .machine
        .apply_entries(&entries, |_| false, |_, _| {})
        .expect("a healthy disk");
    store.machine.progress()
}

#[test]
fn the_journal_replays_slots_missing_from_the_state() {
    let dir = tempfile::tempdir().expect("a directory");
    let (live, crashed) = (dir.path().join("live"), dir.path().join("crashed"));
    assert_eq!(Store::try_directory_status(&live), Ok(DirectoryStatus::Nothing));
    Store::create(&live, &identity()).expect("an empty directory");
    assert_eq!(Store::try_directory_status(&live), Ok(DirectoryStatus::Something));
    let (mut store, events) = open_store(&live).expect("a fresh store");
    run(&mut store, &events, 1..=50);
    assert_eq!(store.machine.flusher().flush(), Ok(Slot(50)));
    run(&mut store, &events, 51..=80);
    let before = store.machine.progress();
    copy(&live, &crashed);
    let (mut store, _events) = open_store(&crashed).expect("what a crash leaves");
    assert_eq!((store.recovered.applied, store.recovered.chosen), (Slot(50), Slot(80)));
    assert_eq!(replay(&mut store), before);
}

#[test]
fn a_journal_and_a_state_that_do_not_fit_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    Store::create(&live, &identity()).expect("an empty directory");
    let (mut store, events) = open_store(&live).expect("a fresh store");
    run(&mut store, &events, 1..=20);
    drop(store);
    let old = dir.path().join("old");
    copy(&live, &old);
    let (mut store, events) = open_store(&live).expect("an intact store");
    replay(&mut store);
    run(&mut store, &events, 21..=40);
    store.machine.flusher().flush().expect("a healthy disk");
    drop(store);

    // A6: a journal that is older than the state has lost its last entries.
    let mixed = dir.path().join("mixed");
    copy(&live.join("state"), &mixed.join("state"));
    copy(&old.join("journal"), &mixed.join("journal"));
    let Err(StoreError::Journal(OpenError::Damaged { what, .. })) = open_store(&mixed).map(|_| ()) else {
        panic!("an outdated journal was accepted")
    };
    assert!(what.contains("slot 21 is missing"), "{what}");

    // A state that belongs to another node is rejected.
    let other = dir.path().join("other");
    let theirs = storage::journal::Identity {
        node: NodeId(9),
        ..identity()
    };
    Store::create(&other, &theirs).expect("an empty directory");
    let foreign = dir.path().join("foreign");
    copy(&other.join("state"), &foreign.join("state"));
    copy(&live.join("journal"), &foreign.join("journal"));
    let Err(StoreError::Foreign { what, .. }) = open_store(&foreign).map(|_| ()) else {
        panic!("another node's state was accepted")
    };
    assert_eq!(what, "its node is 9, not 2");

    assert!(matches!(
        Store::create(&live, &identity()),
        Err(StoreError::NotEmpty { .. })
    ));
    std::fs::remove_dir_all(mixed.join("journal")).expect("the directory");
    assert!(matches!(
        open_store(&mixed).map(|_| ()),
        Err(StoreError::Journal(OpenError::Missing { .. }))
    ));
}

#[test]
fn a_partly_created_directory_is_distinguished_from_one_that_lost_its_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    let whole = dir.path().join("whole");
    Store::create(&whole, &identity()).expect("an empty directory");
    assert!(!whole.join("making").exists());
    let half = |name: &str, made: &[&str], named: &[&str]| {
        let half = dir.path().join(name);
        std::fs::create_dir_all(half.join("making")).expect("a directory");
        for part in made {
            copy(&whole.join(part), &half.join("making").join(part));
        }
        for part in named {
            copy(&whole.join(part), &half.join(part));
        }
        half
    };
    for (name, made, named) in [
        ("just begun", &[][..], &[][..]),
        ("no journal", &["state"], &[]),
        ("no names", &["state", "journal"], &[]),
        ("one name", &["journal"], &["state"]),
    ] {
        let half = half(name, made, named);
        assert_eq!(
            Store::try_directory_status(&half),
            Ok(DirectoryStatus::HalfMade),
            "{name}"
        );
        let Err(error) = open_store(&half) else {
            panic!("{name}: it was opened")
        };
        assert_eq!(error, StoreError::HalfMade { dir: half.clone() });
        assert!(error.to_string().contains("delete the directory"), "{error}");
        let looked = Inspection::of(&half, &mut |_| {}).expect_err("nothing to look at");
        assert_eq!(looked, InspectError::HalfMade { dir: half.clone() });
        Store::create(&half, &identity()).expect("it is made again");
        open_store(&half).expect("a fresh store");
    }
    // The store is complete, except that the temporary directory still exists.
    let half = half("both names", &[], &["state", "journal"]);
    assert!(matches!(
        Store::create(&half, &identity()),
        Err(StoreError::NotEmpty { .. })
    ));
    open_store(&half).expect("a fresh store");
    assert!(!half.join("making").exists());
    // A6: a node that has lost its journal must not create another.
    std::fs::remove_dir_all(half.join("journal")).expect("a directory");
    assert_eq!(Store::try_directory_status(&half), Ok(DirectoryStatus::Something));
    assert!(matches!(
        Store::create(&half, &identity()),
        Err(StoreError::NotEmpty { .. })
    ));
}

/// Detected damage must stay recorded, even if the next start does not read the damaged part.
#[test]
fn a_journal_that_was_found_damaged_is_not_opened_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    Store::create(dir, &identity()).expect("an empty directory");
    let (mut store, events) = open_store(dir).expect("a fresh store");
    run(&mut store, &events, 1..=20);
    Store::mark_journal_unusable(dir, "slot 7 of the journal is damaged").expect("a healthy disk");
    drop(store);
    let refused = open_store(dir).err().expect("it is remembered").to_string();
    for part in [
        "was marked as unusable",
        "slot 7 of the journal",
        "must not vote",
        "synod disk check",
    ] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
    let inspection = Inspection::of(dir, &mut |_| {}).expect("a data directory");
    assert_eq!(inspection.verdict, storage::DiskHealth::MustNotVote);
    assert!(
        inspection.journal.faults.len() == 1 && inspection.journal.faults[0].contains("no other journal error"),
        "{:?}",
        inspection.journal.faults
    );
    // Once the administrator has fixed the cause and removed the marker file, the intact journal can be opened again.
    std::fs::remove_file(dir.join("journal.condemned")).expect("it is there");
    let (store, _events) = open_store(dir).expect("an intact journal");
    assert_eq!(store.recovered.chosen, Slot(20));
}

/// If a store is created with an initial state, either both the state and the journal are created, or neither.
#[test]
fn a_store_that_cannot_be_given_its_state_is_not_made() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = &dir.path().join("data");
    let refused = Store::create_with(dir, &identity(), |making| {
        std::fs::write(making.join("half"), "of it").expect("a healthy disk");
        Err("the file ends early".to_owned())
    });
    assert_eq!(refused, Err(StoreError::Staging("the file ends early".to_owned())));
    assert_eq!(Store::try_directory_status(dir), Ok(DirectoryStatus::Nothing));
    Store::create(dir, &identity()).expect("the directory is free");
}

/// A new volume is not always empty: ext4 creates `lost+found`, and other file systems show a directory of their
/// snapshots.
#[test]
fn a_store_is_created_on_a_new_volume_but_not_among_unrelated_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let volume = dir.path().join("volume");
    for own in ["lost+found", ".snapshot"] {
        std::fs::create_dir_all(volume.join(own)).expect("a directory");
    }
    assert_eq!(Store::try_directory_status(&volume), Ok(DirectoryStatus::Nothing));
    Store::create(&volume, &identity()).expect("the directory is empty");
    open_store(&volume).expect("a fresh store");
    let inspection = Inspection::of(&volume, &mut |_| {}).expect("a data directory");
    assert_eq!(inspection.verdict, storage::DiskHealth::Healthy);
    assert_eq!(inspection.leftovers[1].what, "created by the file system");

    // A non-empty `lost+found` is not ignored, because a file system check may have moved this directory's lost journal
    // there.
    let checked = dir.path().join("checked");
    copy(&volume.join("journal"), &checked.join("lost+found/#131073"));
    let strange = dir.path().join("strange");
    std::fs::create_dir(&strange).expect("a directory");
    std::fs::write(strange.join("holiday.jpg"), "x").expect("written");
    for (directory, named) in [(&checked, "lost+found"), (&strange, "holiday.jpg")] {
        assert_eq!(Store::try_directory_status(directory), Ok(DirectoryStatus::Strangers));
        let refused = Store::create(directory, &identity()).expect_err("it has unrelated files");
        assert!(
            matches!(&refused, StoreError::Strangers { names, .. } if names == named),
            "{refused}"
        );
    }
    // A file that only a data directory has, such as `join.toml`, proves that the directory once contained a journal.
    std::fs::write(strange.join("join.toml"), "x").expect("written");
    assert_eq!(Store::try_directory_status(&strange), Ok(DirectoryStatus::Something));
}

#[test]
fn a_damage_marker_that_cannot_be_examined_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(Store::try_is_state_marked_damaged(dir.path()).ok(), Some(false));
    let marker = dir.path().join("state.condemned");
    std::os::unix::fs::symlink(&marker, &marker).expect("a link to itself");
    assert!(Store::try_is_state_marked_damaged(dir.path()).is_err());
}
