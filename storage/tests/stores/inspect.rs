//! The inspection of a data directory: its results, and that it changes nothing.

use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::SystemTime;

use crate::common::directory::{self, copy, run};
use crate::common::{JournalEvent, identity};
use paxos::Slot;
use quorum::NodeId;
use storage::{DiskHealth, InspectError, Inspection, Store, StoreSettings};

fn open(dir: &Path) -> (Store, Receiver<JournalEvent>) {
    directory::open(dir, StoreSettings::default()).expect("an intact store")
}

/// Creates a data directory with `slots` slots, all chosen and applied. The state is flushed to a file after the first
/// `flushed` slots.
fn directory(dir: &Path, slots: u64, flushed: u64) {
    Store::create(dir, &identity()).expect("an empty directory");
    let (mut store, events) = open(dir);
    run(&mut store, &events, 1..=flushed);
    assert_eq!(store.machine.flusher().flush(), Ok(Slot(flushed)));
    run(&mut store, &events, flushed + 1..=slots);
}

/// Returns the name, modification time and content of everything below a directory.
fn everything(dir: &Path) -> Vec<(String, SystemTime, Vec<u8>)> {
    let mut all = Vec::new();
    let own = std::fs::metadata(dir).and_then(|metadata| metadata.modified());
    all.push((dir.display().to_string(), own.expect("a time"), Vec::new()));
    for file in std::fs::read_dir(dir).expect("the directory") {
        let path = file.expect("a file").path();
        let metadata = std::fs::metadata(&path).expect("a file");
        if metadata.is_dir() {
            all.extend(everything(&path));
        } else {
            let content = std::fs::read(&path).expect("readable");
            all.push((
                path.display().to_string(),
                metadata.modified().expect("a time"),
                content,
            ));
        }
    }
    all.sort();
    all
}

fn inspect(dir: &Path) -> Inspection {
    let before = everything(dir);
    let mut looked = 0;
    let inspection = Inspection::of(dir, &mut |_| looked += 1).expect("a directory that is not in use");
    assert!(looked >= 2, "progress is reported");
    let names = |all: &[(String, SystemTime, Vec<u8>)]| {
        let names = all
            .iter()
            .map(|(name, time, content)| (name.clone(), *time, content.len()));
        names.collect::<Vec<_>>()
    };
    let after = everything(dir);
    assert_eq!(names(&after), names(&before), "the inspection changed the directory");
    assert!(after == before, "the inspection changed a file");
    inspection
}

#[test]
fn an_intact_directory_is_healthy_and_inspection_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    directory(dir.path(), 200, 120);
    for _ in 0..2 {
        let inspection = inspect(dir.path());
        assert_eq!(inspection.verdict, DiskHealth::Healthy, "{inspection:?}");
        let journal = &inspection.journal;
        assert_eq!(
            (
                journal.entries,
                journal.chosen,
                journal.last,
                journal.contiguous_end(Slot(0))
            ),
            (200, Slot(200), Slot(200), Slot(200))
        );
        assert_eq!(journal.synced, Some(journal.last_change));
        assert_eq!((journal.format, &journal.identity), (Some(3), &Some(identity())));
        // Closing the store has flushed the state, so all slots count as applied.
        let applied = inspection.state.progress.expect("it is there").applied;
        assert_eq!((applied, inspection.state.versions), (Slot(200), 200));
        assert!(inspection.free_bytes > 0 && inspection.bytes > 10_000);
        // The directory is healthy after a start, too.
        drop(open(dir.path()));
    }
}

#[test]
fn every_documented_entry_of_a_data_directory_is_recognised() {
    let dir = tempfile::tempdir().expect("a directory");
    directory(dir.path(), 10, 5);
    let rows = include_str!("../../../docs/reference/disk-format.md").lines();
    let rows = rows.skip_while(|line| !line.starts_with("| `journal/`"));
    let names = rows.map_while(|row| row.strip_prefix("| `")?.split(['`', '/']).next());
    for name in names
        .filter(|name| !["journal", "state"].contains(name))
        .chain(["notes.txt"])
    {
        std::fs::write(dir.path().join(name), "").expect("a file");
    }
    let entries = inspect(dir.path()).leftovers;
    assert!(entries.len() > 15, "{entries:?}");
    let unknown = entries.iter().filter(|entry| entry.what.starts_with("not part of"));
    assert_eq!(Vec::from_iter(unknown.map(|entry| &entry.name)), ["notes.txt"]);
}

#[test]
fn the_directory_of_each_keyspace_is_checked_by_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    let keyspace = dir.path().join("keyspaces/1");
    directory(dir.path(), 10, 5);
    directory(&keyspace, 20, 5);
    let inspection = inspect(dir.path());
    let leftovers: Vec<_> = inspection.leftovers.iter().map(|leftover| &leftover.name).collect();
    assert_eq!(leftovers, ["keyspaces"]);
    assert!(inspection.leftovers[0].what.starts_with("the other keyspaces"));
    let inspection = inspect(&keyspace);
    assert_eq!(
        (inspection.verdict, inspection.journal.entries),
        (DiskHealth::Healthy, 20)
    );
}

#[test]
fn a_directory_in_use_is_left_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    assert!(matches!(
        Inspection::of(dir.path(), &mut |_| {}),
        Err(InspectError::Missing { .. })
    ));
    directory(dir.path(), 10, 5);
    // File locks belong to a process, so a child process must hold the directory's lock.
    let holder = std::process::Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", "inspect::child", "--nocapture"])
        .env(DIRECTORY_VAR, dir.path())
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn();
    let mut holder = holder.expect("the child starts");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(holder.stdout.take().expect("it is piped")));
    assert!(lines.any(|line| line.expect("text").contains("it is open")));
    let refused = Inspection::of(dir.path(), &mut |_| {}).expect_err("it is in use");
    assert_eq!(
        refused,
        InspectError::InUse {
            dir: dir.path().to_owned(),
            holder: Some(holder.id())
        }
    );
    drop(holder.stdin.take());
    holder.wait().expect("it ends with its input");
    assert_eq!(inspect(dir.path()).verdict, DiskHealth::Healthy);
}

/// The environment variable that names the directory for the child process to lock. If it is not set, the `child` test
/// does nothing.
const DIRECTORY_VAR: &str = "SYNOD_TEST_HOLD";

#[test]
fn child() {
    let Some(dir) = std::env::var_os(DIRECTORY_VAR) else {
        return;
    };
    let _store = open(Path::new(&dir));
    println!("it is open");
    let _ = std::io::stdin().read_line(&mut String::new());
}

#[test]
fn damage_is_reported_and_classified() {
    let dir = tempfile::tempdir().expect("a directory");
    let whole = dir.path().join("whole");
    directory(&whole, 200, 120);
    let inspect_damaged = |name: &str, damage: &dyn Fn(&Path)| {
        let copied = dir.path().join(name);
        copy(&whole, &copied);
        damage(&copied);
        inspect(&copied)
    };
    let of_journal = |inspection: &Inspection, part: &str| {
        assert_eq!(inspection.verdict, DiskHealth::MustNotVote, "{inspection:?}");
        assert!(
            inspection.journal.faults.iter().any(|fault| fault.contains(part)),
            "{part}: {:?}",
            inspection.journal.faults
        );
    };
    let of_state = |inspection: &Inspection, part: &str| {
        assert_eq!(inspection.verdict, DiskHealth::FetchState, "{inspection:?}");
        assert!(
            inspection.state.faults.iter().any(|fault| fault.contains(part)),
            "{part}: {:?}",
            inspection.state.faults
        );
    };
    let remove = |path: &'static str| move |dir: &Path| std::fs::remove_file(dir.join(path)).expect("a file");
    let remove_all =
        |path: &'static str| move |dir: &Path| std::fs::remove_dir_all(dir.join(path)).expect("a directory");
    of_journal(
        &inspect_damaged("no mark", &remove("journal/SYNCED")),
        "SYNCED is missing",
    );
    of_journal(&inspect_damaged("no current", &remove("journal/CURRENT")), "CURRENT");
    of_journal(
        &inspect_damaged("no journal", &remove_all("journal")),
        "holds no journal",
    );
    of_state(
        &inspect_damaged("no state", &remove_all("state")),
        "the state is missing",
    );
    of_state(
        &inspect_damaged("no state's current", &remove("state/CURRENT")),
        "CURRENT",
    );
    let short = |dir: &Path| {
        let log = crate::common::log_file(&dir.join("journal"));
        let bytes = std::fs::read(&log).expect("the log file");
        std::fs::write(log, &bytes[..bytes.len() - 700]).expect("a shorter file");
    };
    of_journal(&inspect_damaged("short", &short), "the end of the journal is missing");
    let flipped = |dir: &Path| {
        let log = crate::common::log_file(&dir.join("journal"));
        let mut bytes = std::fs::read(&log).expect("the log file");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(log, bytes).expect("a damaged file");
    };
    of_journal(&inspect_damaged("flipped", &flipped), "bad record");
    let rotten = |dir: &Path| {
        let sorted = std::fs::read_dir(dir.join("state")).expect("the directory");
        let sorted = sorted
            .map(|file| file.expect("a file").path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
            .max_by_key(|path| std::fs::metadata(path).expect("a file").len())
            .expect("the state was flushed");
        let mut bytes = std::fs::read(&sorted).expect("readable");
        bytes[100] ^= 1;
        std::fs::write(sorted, bytes).expect("a damaged file");
    };
    of_state(&inspect_damaged("rotten", &rotten), "checksum");
    let condemned = |dir: &Path| Store::mark_state_damaged(dir, "a test says so").expect("writable");
    of_state(&inspect_damaged("condemned", &condemned), "a test says so");

    // Replace the state with that of another node, and leave the old state behind as `state.damaged`.
    let theirs = dir.path().join("theirs");
    let other = storage::journal::Identity {
        node: NodeId(9),
        ..identity()
    };
    Store::create(&theirs, &other).expect("an empty directory");
    let foreign = |dir: &Path| {
        std::fs::rename(dir.join("state"), dir.join("state.damaged")).expect("a directory");
        copy(&theirs.join("state"), &dir.join("state"));
    };
    let inspection = inspect_damaged("foreign", &foreign);
    of_state(&inspection, "its node is 9, not 2");
    assert!(inspection.foreign);
    assert_eq!(inspection.leftovers[0].name, "state.damaged");
}
