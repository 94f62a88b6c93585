//! `simulate trace`: prints a run as a trace that the TLA+ model in `paxos/spec` can validate.

use std::process::ExitCode;

use clap::Args;
use simulator::{TraceContent, to_tla_trace};

use super::plan_options::PlanOptions;

/// The number of seeds that `--containing` tries.
const SEARCHED_SEEDS: u64 = 500;

#[derive(Args)]
pub(super) struct Arguments {
    /// The seed.
    #[arg(long, value_name = "S")]
    seed: u64,
    /// The number of steps to print.
    #[arg(long, value_name = "N", default_value_t = 500)]
    steps: usize,
    /// Use the first seed from S on whose steps contain this, and fail if none is found.
    #[arg(long, value_name = "CONTENT")]
    containing: Option<TraceContent>,
    #[command(flatten)]
    options: PlanOptions,
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    let (first, steps) = (arguments.seed, arguments.steps);
    let last = first.saturating_add(SEARCHED_SEEDS - 1);
    let trace_of = |seed| to_tla_trace(&arguments.options.plan(seed), steps, arguments.containing);
    let Some(trace) = (first..=last).find_map(trace_of) else {
        eprintln!("no seed from {first} to {last} has the required content in its first {steps} steps; raise --steps");
        return ExitCode::FAILURE;
    };
    print!("{trace}");
    ExitCode::SUCCESS
}
