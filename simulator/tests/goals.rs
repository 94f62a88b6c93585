//! Runs in which the administrator sets survival goals, and the leaders adapt the weights.

use simulator::{CoveragePoint, Plan, RunCounters, run};

/// `simulate --goals --seeds 0..60` runs the same seeds.
const SEEDS: u64 = 60;

#[test]
fn goals_hold_across_losses_moves_member_changes_and_maintenance() {
    let mut tally = RunCounters::default();
    let mut adapted_with_local_reads = 0;
    for seed in 0..SEEDS {
        let summary = run(&Plan::new(seed).with_goals()).unwrap_or_else(|failure| panic!("{failure}"));
        let has = |point| summary.tally.coverage.get(point) > 0;
        adapted_with_local_reads += u32::from(has(CoveragePoint::AdaptedToLoss) && has(CoveragePoint::LocalRead));
        tally.merge(&summary.tally);
    }
    for point in CoveragePoint::OF_GOALS {
        assert!(
            tally.coverage.get(*point) > 0,
            "in {SEEDS} seeds it never happened that {}",
            point.name()
        );
    }
    assert!(adapted_with_local_reads > 0, "no run adapted with local reads");
}
