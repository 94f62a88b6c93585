//! Runs both checkers on thousands of small valid and invalid histories.

use super::brute;
use super::generate::{HistoryShape, RandomModel, corrupt, history, linearizable_history};
use crate::linearizable::check::by_key;
use crate::linearizable::list::List;
use crate::linearizable::mutant::{self, SearchMutant};
use crate::linearizable::register::{Register, RegisterState};
use crate::linearizable::search::{Search, SearchOutcome};
use crate::linearizable::{History, Linearizability, check};
use crate::random::{Random, RandomStream};

const STEP_LIMIT: u64 = 1_000_000;

/// Generates the history of a seed. Histories of odd seeds are corrupted.
fn random_history<M: RandomModel>(seed: u64) -> History<M> {
    let mut random = Random::new(seed, RandomStream::Workload);
    let shape = HistoryShape {
        operations: 3 + random.index(6),
        clients: 2 + random.index(3),
        keys: 1 + random.below(2),
        unknown: [0, 100, 300][random.index(3)],
    };
    let mut operations = linearizable_history::<M>(&mut random, shape);
    for _ in 0..seed % 2 * (1 + random.below(2)) {
        corrupt(&mut random, &mut operations);
    }
    history(operations)
}

/// Returns whether both checkers agree on the history of a seed, and whether it is linearizable.
fn agree<M: RandomModel>(seed: u64) -> (bool, bool) {
    let history = random_history::<M>(seed);
    let right = brute::linearizable(&history);
    let is_accepted = check(&history, STEP_LIMIT).verdict == Linearizability::Linearizable;
    (right == is_accepted, right)
}

fn compare<M: RandomModel>(seeds: u64) {
    let mut wrong = 0;
    for seed in 0..seeds {
        let (agreed, right) = agree::<M>(seed);
        assert!(
            agreed,
            "on the history of seed {seed} the checkers disagree: {right} is right"
        );
        assert!(
            right || seed % 2 == 1,
            "the history of seed {seed} was generated as linearizable"
        );
        wrong += u64::from(!right);
    }
    // The comparison would prove little if almost all histories were linearizable.
    assert!(wrong > seeds / 20, "only {wrong} of {seeds} histories were wrong");
    println!("{seeds} histories, {wrong} of them not linearizable");
}

#[test]
fn both_checkers_agree_on_registers() {
    compare::<Register>(20_000);
}

#[test]
fn both_checkers_agree_on_lists() {
    compare::<List>(20_000);
}

#[test]
fn every_wrong_history_has_a_window() {
    let mut windows = 0;
    for seed in 0..4000 {
        if let Linearizability::NotLinearizable(_, window) =
            check(&random_history::<Register>(seed), STEP_LIMIT).verdict
        {
            assert!(
                !window.lines.is_empty() && !window.before.is_empty(),
                "seed {seed}: {window}"
            );
            windows += 1;
        }
    }
    assert!(windows > 400, "only {windows} windows");
}

#[test]
fn every_search_mutant_is_detected() {
    let flaws = [
        SearchMutant::IgnoreRealTime,
        SearchMutant::IgnoreReplies,
        SearchMutant::ForgetState,
        SearchMutant::ForgetPlaced,
        SearchMutant::NeverBacktrack,
        SearchMutant::KeepState,
        SearchMutant::PlaceWritesAtOnce,
        SearchMutant::DropUnknown,
        SearchMutant::DemandUnknown,
        SearchMutant::PlaceUnknownAtOnce,
    ];
    for flaw in flaws {
        let found_out = (0..20_000).find(|seed| {
            let history = random_history::<Register>(*seed);
            mutant::set(Some(flaw));
            let is_accepted = by_key(&history).values().all(|operations| {
                let outcome = Search::new(RegisterState::default(), operations).find(&mut 10_000);
                outcome == SearchOutcome::Ordered
            });
            mutant::set(None);
            is_accepted != brute::linearizable(&history)
        });
        println!("{flaw:?}: detected at seed {found_out:?}");
        assert!(found_out.is_some(), "{flaw:?} was never detected");
    }
}
