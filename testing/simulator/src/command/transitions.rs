//! `simulate transitions`: searches for violations around changes, elections, joins, retirement and snapshots.

use std::process::ExitCode;
use std::time::Instant;

use clap::Args;
use simulator::{Branch, Mutant, Schedule, TransitionSearch, transition_entries};

use super::host::{clock_seed, cpu_time, revision};
use super::plan_options::parse_mutant;
use super::run::print_events;

#[derive(Args)]
pub(super) struct Arguments {
    /// The seed of the search; by default it is derived from the clock.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Search for this many minutes.
    #[arg(long, value_name = "M", default_value_t = 1.0)]
    minutes: f64,
    /// Enable this mutant on every node.
    #[arg(long, value_name = "NAME", value_parser = parse_mutant)]
    mutant: Option<Mutant>,
    /// Search once for each mutant of transitions, and fail unless all are found.
    #[arg(long, conflicts_with_all = ["mutant", "replay"])]
    each_mutant: bool,
    /// Stop after this many failures.
    #[arg(long, value_name = "N", default_value_t = 1)]
    failures: u64,
    /// Print every event of one run instead of searching. A failure report prints the values to pass here.
    #[arg(long, value_name = "RUN", conflicts_with_all = ["seed", "minutes", "failures"])]
    replay: Option<u64>,
    /// The branches of the run to replay.
    #[arg(value_name = "BRANCH", requires = "replay")]
    branches: Vec<Branch>,
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    let passed = match arguments.replay {
        Some(seed) => {
            let branches = arguments.branches.clone();
            print_events(&Schedule { seed, branches }.plan(arguments.mutant), 0)
        }
        None if arguments.each_mutant => finds_each_mutant(arguments),
        None => search(arguments, arguments.mutant),
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn finds_each_mutant(arguments: &Arguments) -> bool {
    let mut missed = Vec::new();
    for entry in transition_entries() {
        let Some(mutant) = entry.mutant() else {
            eprintln!(
                "this build lacks the mutant {}; build with --features mutants",
                entry.name
            );
            return false;
        };
        if search(arguments, Some(mutant)) {
            missed.push(entry.name);
        }
    }
    println!(
        "{} of {} mutants were not found: {missed:?}",
        missed.len(),
        transition_entries().len()
    );
    missed.is_empty()
}

/// Returns whether all runs have passed.
fn search(arguments: &Arguments, mutant: Option<Mutant>) -> bool {
    let seed = arguments.seed.unwrap_or_else(clock_seed);
    let mut search = TransitionSearch::new(seed, mutant);
    let (started, revision) = (Instant::now(), revision());
    let (mut runs, mut events, mut failures) = (0_u64, 0, 0);
    while started.elapsed().as_secs_f64() < arguments.minutes * 60.0 && failures < arguments.failures {
        runs += 1;
        match search.run_next() {
            Ok(summary) => events += summary.events,
            Err((schedule, failure)) => {
                failures += 1;
                let mutant = mutant.map(|mutant| format!(" --mutant {}", mutant.name()));
                println!(
                    "{failure}\nreplay: simulate transitions{} --replay {schedule}\n",
                    mutant.unwrap_or_default()
                );
            }
        }
    }
    println!(
        "search {seed} at {revision}: {runs} runs, {events} events, {} states, {failures} failures in {:.0?} ({:.0?} of CPU)",
        search.states(),
        started.elapsed(),
        cpu_time()
    );
    failures == 0
}
