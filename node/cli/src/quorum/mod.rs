//! `synod quorum`: checks, plans, shows and changes quorum systems.

mod apply;
mod check;
mod export;
mod lost_voters;
mod origin;
mod plan;
mod plan_table;
mod show;

use std::process::ExitCode;

use clap::{Args, Subcommand};

/// Shows, checks, plans and changes quorum systems
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Proves that a quorum system is safe, or shows two quorums that do not intersect
    Check(check::CheckArgs),
    /// Finds the best quorum system and leader region, and shows their latency and fault tolerance
    Plan(plan::PlanArgs),
    /// Shows the quorum system of a running cluster, with its fault tolerance and latency
    Show(show::ShowArgs),
    /// Changes the quorum system or the members of a running cluster, after showing the effect
    Apply(apply::ApplyArgs),
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    match &arguments.command {
        Command::Check(check) => check::run(check),
        Command::Plan(plan) => plan::run(plan),
        Command::Show(show) => show::run(show),
        Command::Apply(apply) => apply::run(apply),
    }
}
