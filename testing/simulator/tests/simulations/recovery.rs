//! Whole runs that lose a quorum, recover on the survivors, and take the lost nodes back.

use simulator::{CoveragePoint, Plan, RunCounters, run};

/// The number of seeds in the smoke test. `simulate --recovery --seeds 0..600` runs the same ones.
const SMOKE_SEEDS: u64 = 600;

#[test]
fn seeds_with_a_recovery_pass_and_hit_the_coverage_points() {
    let mut tally = RunCounters::default();
    let mut has_local_reads = false;
    for seed in 0..SMOKE_SEEDS {
        let summary = run(&Plan::new(seed).with_recovery()).unwrap_or_else(|failure| panic!("{failure}"));
        let has = |point| summary.tally.coverage.get(point) > 0;
        has_local_reads |= has(CoveragePoint::RecoveredBesideLeader) && has(CoveragePoint::LocalRead);
        tally.merge(&summary.tally);
    }
    assert!(has_local_reads, "no lost leader kept running in a run with local reads");
    for point in CoveragePoint::OF_RECOVERY {
        let hits = tally.coverage.get(*point);
        // A run without a surviving copy checks no liveness, so that must stay an exception.
        let is_expected = match point {
            CoveragePoint::NoCopySurvived => hits <= SMOKE_SEEDS / 20,
            _ => hits > 0,
        };
        assert!(is_expected, "{hits} times in {SMOKE_SEEDS} seeds, {}", point.name());
    }
}

#[test]
fn a_seed_with_a_recovery_is_deterministic() {
    let summary = || run(&Plan::new(3).with_recovery()).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(summary(), summary());
}
