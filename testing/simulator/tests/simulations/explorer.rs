//! Explores small instances exhaustively, compares the results with and without reductions, and kills some mutants.

use simulator::explorer::{Bounds, CoverageGoal, Exploration, SearchOutcome, explore};

/// Explores all states within the bounds. No property may be violated, and each goal in `reached` must be reached.
fn exhaust(bounds: &Bounds, reached: &[CoverageGoal]) -> Exploration {
    let exploration = explore(bounds, |_, _| true).expect("the bounds are valid");
    match &exploration.ending {
        SearchOutcome::Exhausted => {}
        SearchOutcome::Violated(violation, path) => panic!("{}\n{violation}", path.join("\n")),
        ending => panic!("{ending:?} after {} states", exploration.states),
    }
    for reach in reached {
        assert!(
            exploration.reached.get(*reach) > 0,
            "it never happened that {}",
            reach.name()
        );
    }
    println!("{} states, depth {}: {bounds:?}", exploration.states, exploration.depth);
    exploration
}

const COMPETING_PROPOSER_GOALS: [CoverageGoal; 6] = [
    CoverageGoal::Chosen,
    CoverageGoal::Applied,
    CoverageGoal::Contended,
    CoverageGoal::Adopted,
    CoverageGoal::Differed,
    CoverageGoal::SteppedDown,
];

#[test]
fn three_nodes_and_two_duelling_proposers_are_explored_to_the_end() {
    exhaust(&Bounds::smallest(3), &COMPETING_PROPOSER_GOALS);
    exhaust(
        &Bounds {
            ballots: 3,
            ..Bounds::smallest(3)
        },
        &COMPETING_PROPOSER_GOALS,
    );
}

#[test]
fn two_nodes_with_a_crash_are_explored_to_the_end() {
    let bounds = Bounds {
        ballots: 3,
        crashes: 1,
        ..Bounds::smallest(2)
    };
    exhaust(
        &bounds,
        &[
            &COMPETING_PROPOSER_GOALS[..],
            &[CoverageGoal::LostWrites, CoverageGoal::CrashedAfter],
        ]
        .concat(),
    );
}

#[test]
fn three_nodes_with_a_crash_are_explored_to_the_end() {
    let bounds = Bounds {
        crashes: 1,
        ..Bounds::smallest(3)
    };
    exhaust(
        &bounds,
        &[
            &COMPETING_PROPOSER_GOALS[..],
            &[CoverageGoal::LostWrites, CoverageGoal::CrashedAfter],
        ]
        .concat(),
    );
}

#[test]
fn three_nodes_that_fetch_what_they_missed_are_explored_to_the_end() {
    let bounds = Bounds {
        fetches: 1,
        ..Bounds::smallest(3)
    };
    exhaust(
        &bounds,
        &[&COMPETING_PROPOSER_GOALS[..], &[CoverageGoal::Learned]].concat(),
    );
}

#[test]
fn a_change_of_configuration_is_explored_to_the_end() {
    let change = |nodes: usize| Bounds {
        slots: 2,
        change: true,
        ..Bounds::smallest(nodes)
    };
    let moved = [CoverageGoal::Changed, CoverageGoal::NewConfigurationChose];
    exhaust(&change(3), &moved);
    let crash = Bounds {
        crashes: 1,
        ..change(2)
    };
    exhaust(
        &crash,
        &[
            &moved[..],
            &[
                CoverageGoal::Retired,
                CoverageGoal::LostWrites,
                CoverageGoal::CrashedAfter,
            ],
        ]
        .concat(),
    );
    // Deliver heartbeats too, because the leader learns from their acknowledgements which slots are durable at each
    // node, and needs that to retire a configuration.
    let retired = Bounds {
        ballots: 1,
        courtesies: true,
        ..change(3)
    };
    exhaust(&retired, &[&moved[..], &[CoverageGoal::Retired]].concat());
}

/// Checks that the state-space reductions lose no outcome. Explorations with and without them must choose the same
/// values in the same ballots.
fn compare_with_plain(bounds: &Bounds) {
    let reduced = exhaust(bounds, &[CoverageGoal::Chosen]);
    let plain = exhaust(
        &Bounds {
            plain: true,
            ..bounds.clone()
        },
        &[CoverageGoal::Chosen],
    );
    assert!(reduced.states < plain.states, "{} states either way", plain.states);
    assert_eq!(reduced.outcomes, plain.outcomes, "{bounds:?}");
    println!("{} outcomes", plain.outcomes.len());
}

#[test]
fn reductions_lose_no_outcome_of_two_nodes() {
    compare_with_plain(&Bounds::smallest(2));
    compare_with_plain(&Bounds {
        crashes: 1,
        ..Bounds::smallest(2)
    });
    compare_with_plain(&Bounds {
        slots: 2,
        ..Bounds::smallest(2)
    });
    compare_with_plain(&Bounds {
        duplicates: 1,
        ..Bounds::smallest(2)
    });
    compare_with_plain(&Bounds {
        slots: 2,
        change: true,
        ..Bounds::smallest(2)
    });
}

#[test]
#[ignore = "takes half a minute"]
fn reductions_lose_no_outcome_of_three_nodes() {
    compare_with_plain(&Bounds::smallest(3));
}

#[test]
fn an_exploration_is_deterministic() {
    let counts = || {
        let bounds = Bounds {
            duplicates: 1,
            ..Bounds::smallest(3)
        };
        let exploration = exhaust(&bounds, &COMPETING_PROPOSER_GOALS);
        (exploration.states, exploration.steps, exploration.depth)
    };
    assert_eq!(counts(), counts());
}

/// Explores mutants of the core. Unsafe mutants must be killed, and mutants that break a rule that safety does not
/// require must survive.
#[cfg(feature = "mutants")]
mod mutants {
    use super::exhaust;
    use paxos::mutant::Mutant as CoreMutant;
    use simulator::explorer::{Bounds, SearchOutcome, explore};
    use simulator::{Mutant, Property};

    fn kill(mutant: CoreMutant, bounds: Bounds, by: Property, steps: usize) {
        let bounds = Bounds {
            mutant: Some(Mutant::Core(mutant)),
            ..bounds
        };
        let exploration = explore(&bounds, |_, _| true).expect("the bounds are valid");
        let SearchOutcome::Violated(violation, path) = exploration.ending else {
            panic!("{mutant:?} survived {} states", exploration.states)
        };
        assert_eq!(violation.property, by, "{violation}");
        assert!(
            path.len() <= steps,
            "{mutant:?} took {} steps:\n{}",
            path.len(),
            path.join("\n")
        );
    }

    #[test]
    fn broken_rules_are_found() {
        let smallest = || Bounds::smallest(3);
        kill(CoreMutant::PromiseLowered, smallest(), Property::PromisesGrow, 3);
        kill(CoreMutant::AcceptUnchecked, smallest(), Property::NoVoteBelow, 8);
        kill(CoreMutant::VoteBeforeWrite, smallest(), Property::Evidence, 6);
        kill(CoreMutant::AdoptNone, smallest(), Property::Adoption, 10);
        kill(CoreMutant::ChosenByOne, smallest(), Property::Claims, 6);
        kill(CoreMutant::AnyVoteBlessed, smallest(), Property::Claims, 14);
        let three = Bounds {
            ballots: 3,
            ..smallest()
        };
        kill(CoreMutant::AdoptLowest, three, Property::Adoption, 16);
        let crash = Bounds {
            crashes: 1,
            ..smallest()
        };
        kill(CoreMutant::BallotReused, crash.clone(), Property::Ballots, 4);
        let twice = Bounds { duplicates: 1, ..crash };
        kill(CoreMutant::DuplicatesCounted, twice, Property::Claims, 12);
        let reminder = Bounds {
            reminders: 1,
            ..smallest()
        };
        kill(CoreMutant::TwoValues, reminder, Property::OneValue, 6);
        let change = |slots: u64| Bounds {
            slots,
            change: true,
            ..smallest()
        };
        kill(CoreMutant::NewcomersUnasked, change(2), Property::Adoption, 8);
        kill(CoreMutant::RetiredWhenChosen, change(2), Property::Configurations, 8);
        kill(CoreMutant::InForceAtOnce, change(3), Property::Claims, 11);
    }

    /// The invariants that imply agreement normally detect a mutant first. With only the agreement check enabled, the
    /// same mutants are still detected, after more steps.
    #[test]
    fn broken_rules_are_found_by_agreement_alone() {
        let only = || Bounds {
            only: Some(Property::Agreement),
            ..Bounds::smallest(3)
        };
        kill(CoreMutant::AcceptUnchecked, only(), Property::Agreement, 30);
        kill(CoreMutant::AdoptNone, only(), Property::Agreement, 30);
        kill(CoreMutant::PromiseLowered, only(), Property::Agreement, 30);
    }

    #[test]
    fn harmless_mutants_survive() {
        for mutant in [CoreMutant::VoteKept, CoreMutant::Thrifty] {
            exhaust(
                &Bounds {
                    ballots: 3,
                    mutant: Some(Mutant::Core(mutant)),
                    ..Bounds::smallest(3)
                },
                &[],
            );
        }
    }
}
