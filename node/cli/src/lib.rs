//! The `synod` command line.
//!
//! Results go to standard output, and errors to standard error. The exit code is 0 on success, 1 on failure (for
//! example, no node responded or a configuration is unsafe), and 2 on invalid usage.

// These macros replace `print!`, `println!`, `eprint!` and `eprintln!` with versions that never panic.
#[macro_use(eprint)]
extern crate base;
#[macro_use]
mod output;

mod advice;
mod backup;
mod backup_summary;
mod benchmark;
mod bootstrap;
mod bootstrap_command;
mod bucket_flags;
mod certs;
mod change;
mod command_groups;
#[cfg(test)]
mod compatibility;
mod completions;
mod configuration;
mod connection_flags;
mod create_cluster;
pub mod demo;
mod dev;
mod disk;
mod drain;
mod encryption;
mod environment;
mod init;
mod keyspace;
mod keyspace_client;
mod log_level;
mod log_output;
mod maintenance;
mod man_pages;
mod member;
mod migrate;
mod move_leader;
mod node_names;
mod parse;
mod prefix_table;
mod preflight;
mod quorum;
mod recover;
#[cfg(test)]
mod reference;
mod restore;
mod risk;
mod settings_check;
mod slow_writes;
mod snapshot;
mod start;
mod status;
mod support_bundle;
mod token;
mod top;
mod warning_layer;
mod work_directory;

use std::process::ExitCode;

pub use base::format::PrintFormat;
use clap::{Parser, Subcommand};
use command_groups::GroupedHelp;

/// A geo-distributed, strongly consistent key-value store with the etcd v3 API.
#[derive(Debug, Parser)]
#[command(
    name = "synod",
    version,
    about,
    mut_subcommands = connection_flags::accept_token_file,
    group_subcommands(),
    after_help = "\
Examples:
  synod dev
  synod init shop --node 10.1.0.1,us-east-1 --node 10.2.0.1,eu-west-1 --node 10.3.0.1,ap-northeast-1
  synod demo
  synod start --settings /etc/synod/synod.toml
  synod bootstrap --endpoints 10.1.0.1:7480
  synod status --endpoints 127.0.0.1:7480,127.0.0.1:7481
  synod quorum check cluster.toml
  synod quorum apply --system 'weighted 4/4 of (1=2, 2=2, 3, 4, 5)' --dry-run
  synod member list
  synod keyspace create orders --home eu-west-1
  synod migrate 10.9.0.1:2379 --keyspace orders
  synod move-leader --to 3
  synod maintenance
  synod drain --wait 5m
  synod backup restore orders --at '10 minutes ago' --keyspace orders-before
  synod disk check /var/lib/synod/node
  synod bench put --endpoints 127.0.0.1:2379 --clients 64

Exit codes: 0 success; 1 failure; 2 invalid usage."
)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
    /// Output format of results and failures
    #[arg(short, long, value_enum, default_value = "table", global = true, display_order = 900)]
    output: PrintFormat,
}

/// The top-level commands. The doc comment on each command's arguments is its help text: the list of commands shows the
/// first paragraph, and the command's own help shows all of it. Each command needs a place in
/// [`command_groups::GROUPS`].
#[derive(Debug, Subcommand)]
enum Command {
    Dev(dev::Arguments),
    Init(Box<init::Arguments>),
    Start(start::Arguments),
    Bootstrap(Box<create_cluster::Arguments>),
    Settings(settings_check::Arguments),
    Preflight(preflight::Arguments),
    Status(status::Arguments),
    Top(top::Arguments),
    Quorum(quorum::Arguments),
    Member(member::Arguments),
    Keyspace(keyspace::Arguments),
    Migrate(Box<migrate::Arguments>),
    MoveLeader(move_leader::Arguments),
    Maintenance(maintenance::Arguments),
    Drain(drain::Arguments),
    LogLevel(log_level::Arguments),
    SupportBundle(support_bundle::Arguments),
    Token(token::Arguments),
    Disk(disk::Arguments),
    Certs(certs::Args),
    Demo(demo::Args),
    Backup(backup::Arguments),
    Snapshot(snapshot::Arguments),
    Recover(recover::Arguments),
    Bench(bench::BenchArgs),
    Completions(completions::Arguments),
    ManPages(man_pages::Arguments),
}

/// Parses the arguments of this process, runs the command, and returns its exit code. `release_memory` must make the
/// allocator return freed memory to the OS.
pub fn run(release_memory: fn()) -> ExitCode {
    output::finish(parse::parse::<CommandLine>().map_or_else(|code| code, |line| execute(line, release_memory)))
}

fn execute(line: CommandLine, release_memory: fn()) -> ExitCode {
    output::set_format(line.output);
    match line.command {
        Command::Dev(arguments) => dev::run(&arguments, release_memory),
        Command::Init(arguments) => init::run(&arguments),
        Command::Start(arguments) => start::run(&arguments, release_memory),
        Command::Bootstrap(arguments) => bootstrap_command::run(&arguments),
        Command::Settings(arguments) => settings_check::run(&arguments),
        Command::Preflight(arguments) => preflight::run(&arguments),
        Command::Status(arguments) => status::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Quorum(arguments) => quorum::run(&arguments),
        Command::Member(arguments) => member::run(&arguments),
        Command::Keyspace(arguments) => keyspace::run(&arguments),
        Command::Migrate(arguments) => migrate::run(&arguments),
        Command::MoveLeader(arguments) => move_leader::run(&arguments),
        Command::Maintenance(arguments) => maintenance::run(&arguments),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::LogLevel(arguments) => log_level::run(&arguments),
        Command::SupportBundle(arguments) => support_bundle::run(&arguments),
        Command::Token(arguments) => token::run(&arguments),
        Command::Disk(arguments) => disk::run(&arguments),
        Command::Certs(arguments) => output::exit_code("certs", certs::run(arguments)),
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Backup(arguments) => backup::run(&arguments),
        Command::Snapshot(arguments) => snapshot::run(&arguments),
        Command::Recover(arguments) => recover::run(&arguments),
        Command::Bench(arguments) => benchmark::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::ManPages(arguments) => man_pages::run(&arguments),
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
