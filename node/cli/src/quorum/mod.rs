//! `synod quorum`: cost and survivable losses of quorum systems, comparison, planning and changes.

pub(crate) mod apply;
mod check;
pub(crate) mod comparison;
pub(crate) mod danger;
mod describe;
mod plan;
mod plan_table;
mod show;
pub(crate) mod steps;
pub(crate) mod target;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use client::survey::estimate;
pub(crate) use client::survey::{live, now};

/// Shows, checks, plans and changes quorum systems
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Proves that a quorum system is safe, or shows two quorums that do not meet
    Check(check::Check),
    /// Finds the best quorum system and region for the leader, with their latencies and survivable losses
    Plan(plan::Plan),
    /// Shows the quorum system of a running cluster, its survivable losses and its latencies
    Show(show::Show),
    /// Changes the quorum system or the members of a running cluster, after showing the effect
    Apply(apply::Apply),
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    match &arguments.command {
        Command::Check(check) => check::run(check),
        Command::Plan(plan) => plan::run(plan),
        Command::Show(show) => show::run(show),
        Command::Apply(apply) => apply::run(apply),
    }
}
