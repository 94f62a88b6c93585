//! Searches for an instance (a set of exploration bounds) in which a mutant violates a property. The smallest instances
//! are tried first, and each one raises the bound on one kind of event.

use quorum::SystemSpec;

use crate::explorer::bounds::{Bounds, BoundsError};
use crate::explorer::search::{SearchOutcome, explore};
use crate::mutant::Mutant;
use crate::verification::checker::{Property, Violation};

/// The result of exploring a mutant on all instances.
#[derive(Clone, Debug)]
pub enum MutantSearchResult {
    /// An instance killed the mutant.
    Killed {
        /// The instance, as command-line arguments.
        instance: &'static str,
        /// The number of states that were explored.
        states: u64,
        /// The steps that lead to the violation.
        path: Vec<String>,
        /// The violated property.
        violation: Violation,
    },
    /// No instance killed the mutant.
    Survived {
        /// The number of instances that were explored exhaustively, and the total number.
        exhausted: (usize, usize),
        /// The number of instances in which the mutated code ran.
        triggered: usize,
    },
}

/// Returns the instances, smallest first, each with its command-line arguments.
#[must_use]
pub fn instances() -> Vec<(&'static str, Bounds)> {
    let three = || Bounds::smallest(3);
    let counts = |phase1, phase2| SystemSpec::Counts { phase1, phase2 };
    let changed = |slots| Bounds {
        slots,
        change: true,
        ..three()
    };
    vec![
        ("--nodes 3", three()),
        (
            "--system 'counts 3/1'",
            Bounds {
                system: counts(3, 1),
                ..three()
            },
        ),
        (
            "--reminders 1",
            Bounds {
                reminders: 1,
                ..three()
            },
        ),
        (
            "--duplicates 1",
            Bounds {
                duplicates: 1,
                ..three()
            },
        ),
        ("--fetches 1", Bounds { fetches: 1, ..three() }),
        ("--ballots 3", Bounds { ballots: 3, ..three() }),
        ("--crashes 1", Bounds { crashes: 1, ..three() }),
        ("--slots 2", Bounds { slots: 2, ..three() }),
        (
            "--slots 2 --pages",
            Bounds {
                slots: 2,
                pages: true,
                ..three()
            },
        ),
        (
            "--slots 2 --fetches 1",
            Bounds {
                slots: 2,
                fetches: 1,
                ..three()
            },
        ),
        ("--slots 2 --change", changed(2)),
        ("--slots 3 --change", changed(3)),
        (
            "--slots 2 --change --crashes 1",
            Bounds {
                crashes: 1,
                ..changed(2)
            },
        ),
        (
            "--crashes 1 --duplicates 1",
            Bounds {
                crashes: 1,
                duplicates: 1,
                ..three()
            },
        ),
        (
            "--slots 2 --ballots 3",
            Bounds {
                slots: 2,
                ballots: 3,
                ..three()
            },
        ),
    ]
}

/// Explores a mutant on each instance in turn until one finds a violation, visiting at most `states` states per
/// instance. If `only` is set, only that property is checked.
///
/// # Errors
/// [`BoundsError`] if an instance is invalid.
pub fn search_mutant(mutant: Mutant, states: u32, only: Option<Property>) -> Result<MutantSearchResult, BoundsError> {
    let instances = instances();
    let (mut exhausted, mut triggered) = (0, 0);
    let of = instances.len();
    for (instance, bounds) in instances {
        let bounds = Bounds {
            mutant: Some(mutant),
            only,
            states,
            ..bounds
        };
        let exploration = explore(&bounds, |_, _| true)?;
        triggered += usize::from(exploration.mutant_hits > 0);
        match exploration.ending {
            SearchOutcome::Violated(violation, path) => {
                return Ok(MutantSearchResult::Killed {
                    instance,
                    states: exploration.states,
                    path,
                    violation,
                });
            }
            SearchOutcome::Exhausted => exhausted += 1,
            SearchOutcome::TooDeep | SearchOutcome::TooManyStates | SearchOutcome::Stopped => {}
        }
    }
    Ok(MutantSearchResult::Survived {
        exhausted: (exhausted, of),
        triggered,
    })
}
