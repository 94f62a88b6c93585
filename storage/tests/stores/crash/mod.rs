//! Repeated crashes of a store's process and disk: no acknowledged write may be lost.
//!
//! The child process is a whole node without a network: the real core as the only member of its cluster, the real
//! journal and the real state machine, under load ([`single_node`]). The parent kills the child at random moments, at
//! every named crash point, and at random modifications of the disk. It then restarts the child, and compares the
//! child's reports with a [`model`] of the acknowledged writes:
//!
//! * every acknowledged put exists, and there is no data that no client has put;
//! * a promise that was sent is never lowered, and no two values get votes in one ballot and slot;
//! * each slot always gives the same digest, even if it is applied several times.
//!
//! `CRASH_CYCLES` sets the number of cycles (`./dev crash 2000`), and `CRASH_SEED` sets the seed, to repeat the random
//! choices of a run. Several independent stores are tested in parallel, because a cycle consists mostly of waiting.
//!
//! The child has 64 puts in flight, some of which go to the value log, and may crash during startup. Each store is
//! replaced by a new one after a hundred crashes. In one of four runs, the child builds a snapshot under load, and the
//! next start installs it. Another test kills a store at each crash point of its creation.

mod cycles;
mod model;
mod single_node;

use crate::faulty_disk::FaultyDisk;
use cycles::{CrashReport, CrashRunner, DataLocation, KillMode};
use storage::step::CrashPoint;

/// Default number of cycles.
const DEFAULT_CYCLES: u64 = 50;

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

fn cycles() -> u64 {
    number("CRASH_CYCLES", DEFAULT_CYCLES)
}

/// The number of stores that are tested in parallel.
const PARALLEL_STORES: u64 = 4;

/// Runs the configured number of cycles, divided among several stores. Returns `None` if a store's disk cannot be
/// mounted.
fn run(kills: &[KillMode], place: impl Fn(u64) -> Option<DataLocation> + Sync) -> Option<CrashReport> {
    let (all, place) = (cycles(), &place);
    let share = |store| all / PARALLEL_STORES + u64::from(store < all % PARALLEL_STORES);
    let reports: Vec<Option<CrashReport>> = std::thread::scope(|scope| {
        let work = |store| {
            let mut cycles = CrashRunner::new(place(store)?, seed() * PARALLEL_STORES + store, kills.to_vec());
            let done = cycles.run(share(store));
            done.unwrap_or_else(|what| panic!("store {store} of seed {}: {what}", seed()));
            Some(cycles.report())
        };
        let threads: Vec<_> = (0..PARALLEL_STORES)
            .map(|store| scope.spawn(move || work(store)))
            .collect();
        let reports = threads.into_iter().map(|thread| thread.join());
        reports.map(|report| report.expect("nothing is lost")).collect()
    });
    let mut sum = CrashReport::default();
    for report in reports {
        sum += report?;
    }
    println!("{sum}");
    assert_eq!(sum.cycles, all);
    assert!(sum.acknowledged > all * 10, "the children wrote something");
    Some(sum)
}

fn seed() -> u64 {
    number("CRASH_SEED", 1)
}

/// The entry point of the child process. It does nothing unless the parent has set its environment variables.
#[test]
fn child() {
    single_node::run_if_requested();
}

#[test]
fn what_was_acknowledged_survives_kill_9_at_every_step() {
    let directory = tempfile::tempdir().expect("a directory");
    let place = |store: u64| Some(DataLocation::Directory(directory.path().join(store.to_string())));
    let report = run(&[KillMode::AtMoment, KillMode::AtStep], place).expect("there is a directory");
    // A short run may not install any snapshot, so only longer runs must have done so.
    assert!(
        report.installed > 0 || cycles() <= DEFAULT_CYCLES,
        "states were installed"
    );
}

/// After a crash during creation, the directory is either complete or is created again. Neither case needs an
/// administrator.
#[test]
fn a_store_that_crashed_during_creation_starts() {
    for step in [CrashPoint::Made, CrashPoint::StateNamed, CrashPoint::JournalNamed] {
        let directory = tempfile::tempdir().expect("a directory");
        let place = DataLocation::Directory(directory.path().join("data"));
        let mut cycles = CrashRunner::new(place, seed(), vec![KillMode::AtMoment]);
        assert_eq!(cycles.crash_at(step, 1), Ok(format!("{step:?}")));
        cycles.run(1).expect("it comes up");
    }
    let mut changes = 0;
    loop {
        let Some(disk) = FaultyDisk::mount(env!("CARGO"), None) else {
            return;
        };
        let mut cycles = CrashRunner::new(DataLocation::Disk(disk), seed() + changes, vec![KillMode::PowerCut]);
        cycles.cut_power_after(changes, false).expect("nothing to contradict");
        cycles.drop_unsynced();
        let opened = cycles.report().votes > 0;
        cycles
            .run(1)
            .unwrap_or_else(|what| panic!("cut after {changes} changes: {what}"));
        if opened {
            break;
        }
        changes += 1 + changes / 8;
    }
    println!("up to {changes} changes");
    assert!(changes > 20, "it takes many changes to make a store");
}

#[test]
fn what_was_acknowledged_survives_a_power_cut() {
    let place = |_| FaultyDisk::mount(env!("CARGO"), None).map(DataLocation::Disk);
    let Some(report) = run(&[KillMode::AtMoment, KillMode::AtStep, KillMode::PowerCut], place) else {
        return;
    };
    assert!(report.dropped_writes > 0, "the disk forgot something");
}

/// Checks that the test can fail: it must detect lost writes on a disk that reports syncs without doing them.
#[test]
fn a_disk_that_lies_is_noticed() {
    [".log", ".values"].into_iter().for_each(notice_lies_about);
}

fn notice_lies_about(files: &str) {
    let Some(disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cycles = CrashRunner::new(DataLocation::Disk(disk), seed(), vec![KillMode::AtMoment]);
    cycles.run(3).expect("so far the disk is honest");
    cycles.disk().order(&format!("lie {files}"));
    let noticed = cycles.run(20).expect_err("acknowledged writes were lost unnoticed");
    println!("noticed: {noticed}");
    assert!(
        noticed.contains("acknowledged") || noticed.contains("promise") || noticed.contains("refused"),
        "{noticed}"
    );
}
