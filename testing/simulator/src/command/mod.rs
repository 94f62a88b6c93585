//! The subcommands of `simulate`, one per file. Each has a `clap` struct of arguments and an `execute` function.
//!
//! | module | content |
//! |---|---|
//! | `run` | `simulate run`, the default: runs seeds with faults and all checkers enabled |
//! | `transitions` | `simulate transitions`: the coverage-guided search over transitions |
//! | `explore` | `simulate explore`: checks every execution of a small cluster, up to a bound |
//! | `mutants` | `simulate mutants`: tests every mutant and prints a table |
//! | `explain` | `simulate explain`: shows the messages with which a mutant violates a property |
//! | `trace` | `simulate trace`: prints a run as a trace for the TLA+ model |
//! | `plan_options` | the arguments that several commands share |
//! | `report`, `progress` | the final report and the progress bar |
//! | `host` | the host's time, CPU time and Git revision |

mod explain;
mod explore;
mod host;
mod mutants;
mod plan_options;
mod progress;
mod report;
mod run;
mod trace;
mod transitions;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Runs simulated clusters of the real replica under faults, one per seed, with all checkers enabled.
#[derive(Parser)]
#[command(name = "simulate", version, args_conflicts_with_subcommands = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: run::Arguments,
}

#[derive(Subcommand)]
enum Command {
    /// Run seeds and report the results; the default.
    Run(run::Arguments),
    /// Search for violations by placing faults at the steps of changes, elections, joins and snapshots.
    Transitions(transitions::Arguments),
    /// Explore every execution of two or three nodes, up to a bound.
    Explore(explore::Arguments),
    /// Break each protocol rule in turn and report which checker detects it.
    Mutants(mutants::Arguments),
    /// Show how a mutant violates a property, message by message.
    Explain(explain::Arguments),
    /// Print the first steps of a run as a TLA+ module, for validation against the model.
    Trace(trace::Arguments),
}

impl Cli {
    pub(crate) fn execute(self) -> ExitCode {
        match self.command.unwrap_or(Command::Run(self.run)) {
            Command::Run(arguments) => run::execute(&arguments),
            Command::Transitions(arguments) => transitions::execute(&arguments),
            Command::Explore(arguments) => explore::execute(&arguments),
            Command::Mutants(arguments) => mutants::execute(&arguments),
            Command::Explain(arguments) => explain::execute(&arguments),
            Command::Trace(arguments) => trace::execute(&arguments),
        }
    }
}
