//! The command line.
//!
//! Results go to standard output, errors as sentences to standard error. Exit codes: 0 done; 1 the answer is no (no
//! node answered, a configuration is unsafe, a node failed); 2 the command itself was wrong.

// Its macros take the place of `println!` and its kin.
#[macro_use]
extern crate base;

mod absence;
mod bootstrap;
pub mod certs;
mod complaint;
mod completions;
mod convert;
mod copy;
pub mod demo;
mod disk;
mod drain;
mod environment;
mod keyspace;
mod log_level;
mod manuals;
mod member;
mod move_leader;
mod quorum;
mod recover;
mod snapshot;
mod start;
mod status;
mod take_over;

use std::process::ExitCode;

pub use base::format::Format;
use clap::{Parser, Subcommand};

/// A geo-distributed, strongly consistent key-value store with the etcd v3 API.
#[derive(Debug, Parser)]
#[command(
    name = "synod",
    version,
    about,
    after_help = "\
Examples:
  synod demo
  synod start --settings /etc/synod/synod.toml
  synod status --endpoint 127.0.0.1:7480 --endpoint 127.0.0.1:7481
  synod quorum check cluster.toml
  synod quorum apply --system 'counts 4/2' --dry-run
  synod member list
  synod keyspace create orders --home eu-west-1
  synod take-over 10.9.0.1:2379 --keyspace orders
  synod move-leader --to 3
  synod absence
  synod drain --leave 5m
  synod disk check /var/lib/synod
  synod bench put --endpoints 127.0.0.1:2379 --clients 64

Exit codes: 0 done; 1 the answer is no; 2 the command itself was wrong."
)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

/// The doc comment of each command's arguments is its help: the first paragraph in the list of commands, everything on its own page.
#[derive(Debug, Subcommand)]
enum Command {
    Start(start::Arguments),
    Status(status::Arguments),
    Quorum(quorum::Arguments),
    Member(member::Arguments),
    Keyspace(keyspace::Arguments),
    TakeOver(Box<take_over::Arguments>),
    MoveLeader(move_leader::Arguments),
    Absence(absence::Arguments),
    Drain(drain::Arguments),
    LogLevel(log_level::Arguments),
    Disk(disk::Arguments),
    Certs(certs::Args),
    Demo(demo::Args),
    Snapshot(snapshot::Arguments),
    Recover(recover::Arguments),
    Bench(bench::Arguments),
    Completions(completions::Arguments),
    Manuals(manuals::Arguments),
}

/// Runs the command that the arguments of this process name.
#[must_use]
pub fn run() -> ExitCode {
    base::output::end(complaint::parse::<CommandLine>().map_or_else(|code| code, |line| execute(line.command)))
}

fn execute(command: Command) -> ExitCode {
    if command.only_talks() {
        // The reader may close the pipe early, like `head`. Then the command ends, as other tools do.
        sigpipe::reset();
    }
    match command {
        Command::Start(arguments) => start::run(&arguments),
        Command::Status(arguments) => status::run(&arguments),
        Command::Quorum(arguments) => quorum::run(&arguments),
        Command::Member(arguments) => member::run(&arguments),
        Command::Keyspace(arguments) => keyspace::run(&arguments),
        Command::TakeOver(arguments) => take_over::run(&arguments),
        Command::MoveLeader(arguments) => move_leader::run(&arguments),
        Command::Absence(arguments) => absence::run(&arguments),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::LogLevel(arguments) => log_level::run(&arguments),
        Command::Disk(arguments) => disk::run(&arguments),
        Command::Certs(arguments) => match certs::run(arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("synod certs: {error}");
                ExitCode::FAILURE
            }
        },
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Snapshot(arguments) => snapshot::run(&arguments),
        Command::Recover(arguments) => recover::run(&arguments),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Manuals(arguments) => manuals::run(&arguments),
    }
}

impl Command {
    /// Whether the command may end while it prints: it only reads, or can be repeated at any point.
    fn only_talks(&self) -> bool {
        match self {
            Command::Status(_)
            | Command::Quorum(_)
            | Command::Member(_)
            | Command::Keyspace(_)
            | Command::MoveLeader(_)
            | Command::Absence(_)
            | Command::Drain(_)
            | Command::Disk(_)
            | Command::Completions(_) => true,
            Command::Start(_)
            | Command::LogLevel(_)
            | Command::Certs(_)
            | Command::Demo(_)
            | Command::TakeOver(_)
            | Command::Snapshot(_)
            | Command::Recover(_)
            | Command::Bench(_)
            | Command::Manuals(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_well_formed_and_every_command_has_help() {
        let mut command = CommandLine::command();
        command.clone().debug_assert();
        for sub in command.get_subcommands_mut() {
            assert!(sub.get_about().is_some(), "{} has no help", sub.get_name());
        }
    }
}
