//! The simulator detects every mutant of the driver, and shrinks the failure. `./dev run mutants` runs these tests.

use simulator::{MUTANTS, Mutant, Plan, Property, recorded, run, shrink};

/// The number of seeds within which every mutant must be killed.
const MAX_SEEDS_PER_MUTANT: u64 = 1200;

/// Searches for a seed in which the mutant violates a safety property, or the property `only` if given. Tries the
/// recorded seed first. Returns the seed, the violated property and the number of events.
fn kill(mutant: Mutant, only: Option<Property>) -> Option<(u64, Property, u64)> {
    let deaths = recorded().expect("the recorded seeds");
    let known = deaths.get(mutant.name()).map(|death| death.seed);
    let counts = |property| match only {
        Some(only) => property == only,
        None => !matches!(property, Property::Liveness | Property::Bounds | Property::NoPanic),
    };
    known.into_iter().chain(0..MAX_SEEDS_PER_MUTANT).find_map(|seed| {
        let plan = Plan::new(seed).with_mutant(Some(mutant));
        let plan = only.into_iter().fold(plan, Plan::checking_only);
        let failure = run(&plan).err().filter(|failure| counts(failure.violation.property))?;
        Some((seed, failure.violation.property, failure.events))
    })
}

#[test]
fn every_mutant_is_killed() {
    // This mutant is safe: a read is linearized when the lease is checked, not when the read is served.
    let harmless = [Mutant::ReadServedLate];
    for (name, mutant, rule) in MUTANTS.iter().filter(|(_, mutant, _)| !harmless.contains(mutant)) {
        let killed = kill(*mutant, None);
        let Some((seed, property, events)) = killed else {
            panic!("{name} (breaks {rule}) survived {MAX_SEEDS_PER_MUTANT} seeds")
        };
        println!(
            "{name:<26} {rule:<4} killed by {} at seed {seed} after {events} events",
            property.name()
        );
    }
}

/// Mutants must be detected by their consequences, even if the checks of individual messages are disabled. Lost disk
/// data must lead to a violation in the chosen values, and wrong reads to one that clients can observe.
#[test]
fn mutants_are_caught_by_their_consequences_alone() {
    let hunts = [
        (Mutant::ForgetVotes, Property::Agreement),
        (Mutant::ForgetVotes, Property::ChosenStays),
        (Mutant::ForgetVotes, Property::Adoption),
        (Mutant::ForgetVotes, Property::Applied),
        (Mutant::LoseSynced, Property::Agreement),
        (Mutant::LoseSynced, Property::ChosenStays),
        (Mutant::AcknowledgeBeforeSync, Property::Acknowledged),
        (Mutant::SkipEntry, Property::IdenticalState),
        (Mutant::SkipEntry, Property::Replies),
        (Mutant::ApplyTwice, Property::IdenticalState),
        (Mutant::ReadLocally, Property::Starved),
        (Mutant::ReadLocally, Property::Linearizable),
    ];
    for (mutant, only) in hunts {
        let killed = kill(mutant, Some(only));
        assert!(
            killed.is_some(),
            "{}, checked by {} alone, survived {MAX_SEEDS_PER_MUTANT} seeds",
            mutant.name(),
            only.name()
        );
    }
}

#[test]
fn a_shrunk_failure_is_reproduced_from_its_reduction() {
    let (seed, ..) = kill(Mutant::ForgetVotes, None).expect("a seed kills the mutant");
    let plan = Plan::new(seed).with_mutant(Some(Mutant::ForgetVotes));
    let failure = run(&plan).expect_err("the mutant is killed");
    let mut tries = 200;
    let shrunk = shrink(&plan, &failure, || {
        tries -= 1;
        tries > 0
    });
    let shrunk = shrunk.expect("the run can be shrunk");
    assert_eq!(shrunk.failure.violation.property, failure.violation.property);
    let words = shrunk.reduction.to_string();
    let again =
        run(&plan.reduced(&words.parse().expect("a reduction parses from its text"))).expect_err("it fails again");
    assert_eq!(again.violation.detail, shrunk.failure.violation.detail, "{words}");
}
