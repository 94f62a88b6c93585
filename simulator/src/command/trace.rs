//! `simulate trace`: prints a run as a trace that the TLA+ model in `paxos/spec` can validate.

use std::process::ExitCode;

use clap::Args;
use simulator::to_tla_trace;

use super::plan_options::PlanOptions;

#[derive(Args)]
pub(super) struct Arguments {
    /// The seed.
    #[arg(long, value_name = "S")]
    seed: u64,
    /// The number of steps to print.
    #[arg(long, value_name = "N", default_value_t = 500)]
    steps: usize,
    #[command(flatten)]
    options: PlanOptions,
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    print!(
        "{}",
        to_tla_trace(&arguments.options.plan(arguments.seed), arguments.steps)
    );
    ExitCode::SUCCESS
}
