//! Tests of C12 on real directories: when one I/O call fails, each result is correct or an error. The store is also
//! correct after a restart, and after later deletions and compactions.

mod history;
mod node;
mod reads;

use std::path::Path;
use std::sync::LazyLock;

use io_faults::{Trial, fail_every_call, fail_sampled_calls, with_injector};
use paxos::Slot;

use self::history::HISTORY;
use self::node::{TestNode, identity, settings, template};
use crate::cursor::mutant::{self, CursorMutant};
use crate::machine::mutant::assert_killed_with;
use crate::machine::{StateMachine, keys};
use crate::snapshot::{RocksSink, RocksSinkOptions, SnapshotStager};
use crate::tables::{MemoryTables, RocksTables, TableBatch as _, Tables as _};
use crate::{DirectoryStatus, DiskHealth, Inspection, RecoveredDisk, Store};

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

/// The reference after the recent slots.
static RECENT: LazyLock<StateMachine<MemoryTables>> = LazyLock::new(|| HISTORY.reference(HISTORY.recent).0);

/// The reference's snapshots after the writes, and at the end.
static SNAPSHOTS: LazyLock<[Vec<Vec<u8>>; 2]> =
    LazyLock::new(|| [HISTORY.writes, HISTORY.last].map(|slot| reads::snapshot(&HISTORY.reference(slot).0).unwrap()));

/// Restarts the node, applies the rest of the history, and compares all rows with the reference.
fn assert_recovers(dir: &Path, durable: Slot) {
    let mut node = TestNode::start(dir).expect("the node starts again");
    assert!(node.durable >= durable, "acknowledged slots are lost");
    for (slot, expected) in [HISTORY.writes, HISTORY.last].into_iter().zip(&*SNAPSHOTS) {
        node.run(slot).unwrap();
        node.collect_versions().unwrap();
        assert!(
            reads::snapshot(&node.store.machine).unwrap() == *expected,
            "wrong rows at slot {slot}"
        );
    }
}

fn for_each_fault(test: impl FnMut(&mut Trial)) {
    with_injector(|| fail_sampled_calls(template().path(), test));
}

/// Checks a read. It is then repeated, because a failed read must leave nothing wrong in a cache.
fn check_read<T: PartialEq>(
    trial: &mut Trial,
    read: fn(&StateMachine<RocksTables>) -> Fallible<T>,
    expected: Fallible<T>,
) {
    let (node, expected) = (TestNode::start(&trial.dir()).unwrap(), expected.unwrap());
    let result = trial.inject(|| read(&node.store.machine));
    assert!(result.is_none_or(|result| result == expected), "wrong result of a read");
    assert!(
        read(&node.store.machine).unwrap() == expected,
        "wrong result of a repeated read"
    );
}

/// Checks an operation that changes the store. Clients may still read until the node has stopped.
fn check_change(trial: &mut Trial, change: impl FnOnce(&mut TestNode) -> Fallible<()>) {
    let mut node = TestNode::start(&trial.dir()).unwrap();
    trial.inject(|| change(&mut node));
    let (reference, _) = HISTORY.reference(node.store.machine.reader().applied());
    if let Ok(listed) = reads::list(&node.store.machine) {
        assert!(listed == reads::list(&reference).unwrap(), "wrong list after a change");
    }
    let durable = node.durable;
    drop(node);
    assert_recovers(&trial.dir(), durable);
}

fn apply_writes(node: &mut TestNode) -> Fallible<()> {
    let (results, (_, expected)) = (node.run(HISTORY.writes)?, HISTORY.reference(HISTORY.writes));
    assert!(
        results == expected[HISTORY.recent.0 as usize..],
        "wrong results of writes"
    );
    // The journal is trimmed, so a flush that only claims success loses data.
    let flushed = node.store.machine.flusher().flush()?;
    node.store.journal.recover_with_snapshot(flushed, flushed)?;
    Ok(())
}

/// Stages a snapshot of the state after the writes.
fn stage_snapshot(dir: &Path) -> Fallible<()> {
    let options = RocksSinkOptions::new(settings().state);
    let sink = RocksSink::begin(dir, &identity(), &options)?;
    let mut stager = SnapshotStager::new(identity().cluster_id, HISTORY.writes, sink);
    for chunk in &SNAPSHOTS[0] {
        stager.take(chunk)?;
    }
    stager.finish()?;
    Ok(())
}

#[test]
fn a_list_is_complete() {
    let test: fn() = || {
        fail_every_call(template().path(), |trial| {
            check_read(trial, reads::list, reads::list(&RECENT))
        })
    };
    let cases = [(CursorMutant::ReadErrorIgnored, test, "wrong result of a read")];
    with_injector(|| assert_killed_with(&cases, mutant::set, mutant::hits));
}

#[test]
fn collection_by_the_change_index_misses_no_version() {
    let test: fn() = || {
        fail_every_call(template().path(), |trial| {
            check_change(trial, |node| node.collect_versions())
        })
    };
    let cases = [(CursorMutant::ReadErrorIgnored, test, "wrong rows")];
    with_injector(|| assert_killed_with(&cases, mutant::set, mutant::hits));
}

#[test]
fn collection_by_a_key_scan_misses_no_version() {
    for_each_fault(|trial| {
        check_change(trial, |node| {
            // The first checkpoint of 0.4.0, after which the collector scans the keys.
            let tables = node.store.machine.tables();
            let mut batch = tables.batch(0);
            batch.put(keys::GC_PROGRESS, &[2, 1, 0, 1]);
            tables.write(batch)?;
            node.collect_versions()
        });
    });
}

#[test]
fn ranges_are_correct() {
    for_each_fault(|trial| check_read(trial, reads::ranges, reads::ranges(&RECENT)));
}

#[test]
fn counts_are_correct() {
    for_each_fault(|trial| check_read(trial, reads::counts, reads::counts(&RECENT)));
}

#[test]
fn a_hash_is_correct() {
    for_each_fault(|trial| {
        check_read(
            trial,
            |machine| Ok(machine.reader().hash(0)?),
            RECENT.reader().hash(0).map_err(Into::into),
        )
    });
}

#[test]
fn a_watch_misses_no_event() {
    assert_eq!(reads::watch(&RECENT).unwrap().len(), 107);
    for_each_fault(|trial| check_read(trial, reads::watch, reads::watch(&RECENT)));
}

#[test]
fn a_snapshot_is_complete() {
    for_each_fault(|trial| check_read(trial, reads::snapshot, reads::snapshot(&RECENT)));
}

#[test]
fn a_scrub_reports_no_damage() {
    for_each_fault(|trial| {
        check_read(
            trial,
            |machine| Ok(machine.reader().scrub(b"", u64::MAX)?.fault),
            Ok(None),
        )
    });
}

#[test]
fn writes_and_deletions_are_applied_completely() {
    for_each_fault(|trial| check_change(trial, apply_writes));
}

#[test]
fn spilled_deletions_are_applied_completely() {
    for_each_fault(|trial| {
        check_change(trial, |node| {
            node.store.machine.spill_deletions_above(16 << 10);
            apply_writes(node)
        });
    });
}

/// The sample of calls rarely has the sync of the `MANIFEST`, after whose failure RocksDB deletes the new file.
#[test]
fn a_change_whose_file_is_missing_is_undone_only_if_the_journal_can_replay_it() {
    let before_ingestion = Slot(HISTORY.writes.0 - 1);
    for (last, is_trimmed, expected) in [
        (HISTORY.recent, false, HISTORY.flushed),
        (HISTORY.writes, false, before_ingestion),
        (HISTORY.writes, true, Slot::ZERO),
    ] {
        let dir = template();
        let mut node = TestNode::start(dir.path()).unwrap();
        node.store.machine.spill_deletions_above(16 << 10);
        node.run(last).unwrap();
        let flushed = node.store.machine.flusher().flush().unwrap();
        if is_trimmed {
            node.store.journal.recover_with_snapshot(flushed, flushed).unwrap();
            node.store.journal.wait_until_idle();
        }
        drop(node);
        let files = dir
            .path()
            .join("state")
            .read_dir()
            .unwrap()
            .map(|file| file.unwrap().path());
        let newest = files.filter(|file| file.extension() == Some("sst".as_ref())).max();
        std::fs::remove_file(newest.unwrap()).unwrap();
        let applied = TestNode::open(dir.path()).unwrap().store.recovered.applied;
        assert_eq!(applied, expected);
    }
}

#[test]
fn collection_of_value_files_loses_no_value() {
    for_each_fault(|trial| check_change(trial, |node| node.collect_value_files()));
}

#[test]
fn defragmentation_loses_no_row() {
    for_each_fault(|trial| {
        check_change(trial, |node| {
            node.collect_versions()?;
            Ok(node.store.machine.reader().reclaim()?)
        });
    });
}

#[test]
fn the_layout_migration_loses_no_value() {
    for_each_fault(|trial| {
        check_change(trial, |node| {
            // The scan requests the migration.
            reads::counts(&node.store.machine)?;
            let tables = node.store.machine.tables();
            assert!(tables.migrate_layout()?, "there is nothing to migrate");
            while tables.migrate_layout()? {}
            Ok(())
        });
    });
}

#[test]
fn a_start_replays_the_whole_journal() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        let progress = trial.inject(|| TestNode::start(&dir).map(|node| node.store.machine.progress()));
        assert!(progress.is_none_or(|progress| progress == RECENT.progress()));
        assert_recovers(&dir, HISTORY.recent);
    });
}

#[test]
fn a_state_that_is_marked_as_damaged_is_never_opened() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        Store::mark_state_damaged(&dir, "a test").unwrap();
        let applied = || TestNode::open(&dir).map(|node| node.store.recovered.applied);
        assert_eq!(trial.inject(applied).unwrap_or(Slot::ZERO), Slot::ZERO);
        assert_eq!(applied().unwrap(), Slot::ZERO);
    });
}

#[test]
fn a_snapshot_is_installed_completely_or_not_at_all() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        let installed = trial.inject(|| stage_snapshot(&dir).and_then(|()| TestNode::start(&dir)).map(drop));
        assert_recovers(&dir, installed.map_or(HISTORY.recent, |()| HISTORY.writes));
    });
}

#[test]
fn a_restored_store_is_complete_or_can_be_restored_again() {
    for_each_fault(|trial| {
        let dir = trial.dir().join("restored");
        let stage = |dir: &Path| stage_snapshot(dir).map_err(|error| error.to_string());
        let restore = || Store::create_with(&dir, &identity(), stage);
        if trial.inject(restore).is_none() && Store::try_directory_status(&dir) != Ok(DirectoryStatus::Something) {
            restore().unwrap();
        }
        assert_recovers(&dir, HISTORY.writes);
    });
}

#[test]
fn a_data_directory_never_looks_unused() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        std::fs::create_dir(dir.join(crate::store::CREATION_DIR)).unwrap();
        let status = trial.inject(|| Store::try_directory_status(&dir));
        assert!(matches!(status, None | Some(DirectoryStatus::Something)), "{status:?}");
    });
}

#[test]
fn a_disk_check_never_overlooks_the_damage_marker() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        Store::mark_state_damaged(&dir, "a test").unwrap();
        let inspection = trial.inject(|| Inspection::of(&dir, &mut |_| {}));
        assert!(inspection.is_none_or(|inspection| inspection.verdict != DiskHealth::Healthy));
    });
}

#[test]
fn disaster_recovery_finds_every_entry_of_an_intact_journal() {
    for_each_fault(|trial| {
        let dir = trial.dir();
        trial.inject(|| -> Fallible<()> {
            let disk = RecoveredDisk::open(&dir, &mut |_| {})?;
            if !disk.is_journal_intact() {
                return Err(disk.inspection().journal.faults.join("; ").into());
            }
            assert_eq!(disk.chosen(), HISTORY.recent);
            for entry in HISTORY.entries(HISTORY.flushed, HISTORY.recent) {
                let found = disk.try_entry(entry.slot)?;
                assert!(
                    found.is_some_and(|found| *found.value() == entry.value),
                    "slot {} is missing",
                    entry.slot
                );
            }
            Ok(())
        });
    });
}
