//! Several logs on the same nodes: whole runs with keyspaces, whose nodes lose disks and folders, and come and go as members.

use simulator::{Plan, Sometimes, Tally, run};

/// Seeds of the smoke run, which `simulate --keyspaces --seeds 0..60` repeats.
const SMOKE: u64 = 60;

#[test]
fn seeds_with_keyspaces_hold_and_something_happened_in_them() {
    let mut tally = Tally::default();
    for seed in 0..SMOKE {
        match run(&Plan::new(seed).with_keyspaces()) {
            Ok(summary) => tally.merge(&summary.tally),
            Err(failure) => panic!("{failure}"),
        }
    }
    // A leader must be behind while another has just made a change. The mutant of that rule has a seed of its own.
    let rare = [Sometimes::FollowRefused];
    for seen in Sometimes::OF_KEYSPACES.iter().filter(|seen| !rare.contains(seen)) {
        assert!(
            tally.sometimes.of(*seen) > 0,
            "in {SMOKE} seeds it never happened that {}",
            seen.name()
        );
    }
}

/// A keyspace replaced a disk and promoted a learner while it kept a member that was to leave. One zone then held a quorum, so the leader
/// refused the step for ever (R7).
#[test]
fn a_seed_with_keyspaces_that_once_failed_holds() {
    if let Err(failure) = run(&Plan::new(1_798_225_443_000_408).with_keyspaces()) {
        panic!("{failure}");
    }
}

#[test]
fn a_seed_with_keyspaces_repeats_itself_bit_for_bit() {
    let hash = |seed| {
        run(&Plan::new(seed).with_keyspaces())
            .map(|summary| summary.hash)
            .map_err(|failure| failure.events)
    };
    assert_eq!(hash(3), hash(3));
    assert_ne!(hash(3), hash(4), "two seeds had one fingerprint");
}
