//! The search over transitions: a seeded sample of it passes, is reproducible, and finds faults.

use simulator::{CoveragePoint, Mutant, RunCounters, TransitionSearch, run};

/// The number of runs that take about a minute.
const RUNS: usize = 8_000;

#[test]
fn a_seeded_search_passes_and_reaches_every_kind_of_transition() {
    let mut search = TransitionSearch::new(1, None);
    let mut tally = RunCounters::default();
    for _ in 0..RUNS {
        match search.run_next() {
            Ok(summary) => tally.merge(&summary.tally),
            Err((schedule, failure)) => panic!("{failure}\nsimulate transitions --replay {schedule}"),
        }
    }
    for point in [
        CoveragePoint::OpenedLater,
        CoveragePoint::Retired,
        CoveragePoint::Rejoined,
        CoveragePoint::ForwardedToOldDisk,
        CoveragePoint::LeftOut,
        CoveragePoint::MayStop,
        CoveragePoint::OutOfReach,
        CoveragePoint::LeadershipTransferred,
        CoveragePoint::Relayed,
        CoveragePoint::Endorsed,
        CoveragePoint::LeaseRead,
        CoveragePoint::LocalRead,
        CoveragePoint::StalenessChecked,
        CoveragePoint::PartialLiveSet,
    ] {
        assert!(tally.coverage.get(point) > 0, "it never happened that {}", point.name());
    }
}

#[test]
fn a_failure_is_reproduced_from_its_schedule() {
    let mutant = Some(Mutant::ForgetVotes);
    let mut search = TransitionSearch::new(1, mutant);
    let mut failures = (0..RUNS).filter_map(|_| search.run_next().err());
    let (mut schedule, failure) = failures
        .find(|(schedule, _)| schedule.branches.len() > 1)
        .expect("a failure after several branches");
    for branch in &mut schedule.branches {
        *branch = branch.to_string().parse().expect("a branch parses from its text");
    }
    let again = run(&schedule.plan(mutant)).expect_err("the run fails again");
    assert_eq!(
        (again.events, again.violation.detail),
        (failure.events, failure.violation.detail)
    );
}
