//! Whole runs of the control plane: members, labels, goals, placements, permits, self-join and deletion, while nodes
//! lose their disks and get old ones back.

use simulator::{ControlFeature, CoveragePoint, Plan, RunCounters, run};

/// The number of seeds in the smoke test. `simulate --keyspaces --seeds 0..120` runs the same ones.
const SMOKE_SEEDS: u64 = 120;

#[test]
fn seeds_with_keyspaces_pass_and_hit_the_coverage_points() {
    let mut tally = RunCounters::default();
    let mut has_adapted_with_local_reads = false;
    for seed in 0..SMOKE_SEEDS {
        let summary = run(&Plan::new(seed).with_keyspaces()).unwrap_or_else(|failure| panic!("{failure}"));
        let has = |point| summary.tally.coverage.get(point) > 0;
        has_adapted_with_local_reads |= has(CoveragePoint::AdaptedToLoss) && has(CoveragePoint::LocalRead);
        tally.merge(&summary.tally);
    }
    assert!(has_adapted_with_local_reads, "no run adapted with local reads");
    // A run that loses its cluster checks no recovery, so that must stay an exception.
    assert!(tally.coverage.get(CoveragePoint::ClusterLost) <= SMOKE_SEEDS / 20);
    // A refusal to follow needs a lagging leader just after another leader has made a change. The mutant of that rule
    // covers it with a recorded seed.
    let rare = [CoveragePoint::FollowRefused, CoveragePoint::ClusterLost];
    for seen in CoveragePoint::OF_KEYSPACES.iter().filter(|seen| !rare.contains(seen)) {
        assert!(
            tally.coverage.get(*seen) > 0,
            "in {SMOKE_SEEDS} seeds it never happened that {}",
            seen.name()
        );
    }
}

/// Seeds that once failed. A change of the simulator can alter their runs, so they complement the tests of each rule.
#[test]
fn seeds_that_once_failed_hold() {
    let plans = [
        1_798_225_443_000_408,
        1_798_448_151_000_053,
        1_798_456_637_000_302,
        1_798_456_637_000_445,
        1_798_457_062_000_121,
        1_798_457_637_000_412,
        1_798_457_637_000_785,
        1_798_458_397_000_320,
        1_798_458_632_000_301,
        1_798_458_781_000_127,
        1_798_458_879_000_167,
        1_798_458_992_001_054,
        1_798_459_404_002_143,
        10_204,
        10_210,
        10_468,
        10_671,
        10_700,
        321_743,
        321_846,
        502_231,
        510_814,
        511_329,
        521_681,
        2_711_659,
        77_000_199,
        12_100_000_164,
        12_100_000_962,
        12_100_001_333,
        12_100_001_778,
        12_100_002_083,
        12_100_003_799,
        12_100_007_208,
    ]
    .map(|seed| Plan::new(seed).with_keyspaces());
    let moving = Plan::new(5_677).with_keyspaces_and(&[ControlFeature::Placements]);
    for plan in plans.iter().chain([&moving]) {
        if let Err(failure) = run(plan) {
            panic!("{failure}");
        }
    }
}

#[test]
fn a_seed_with_keyspaces_is_deterministic() {
    let hash = |seed| {
        run(&Plan::new(seed).with_keyspaces())
            .map(|summary| summary.hash)
            .map_err(|failure| failure.events)
    };
    assert_eq!(hash(3), hash(3));
    assert_ne!(hash(3), hash(4), "two seeds had one fingerprint");
}
