//! `synod member`: the members of a running cluster.
//!
//! Each command is a change of the configuration ([`walk`]) in a short form for one member.

mod activity;
mod goal;
mod join;
mod list;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use client::survey::one_log::OneLog;
use quorum::{Configuration, Role};
use settings::spelling::{host_and_port, trimmed};

use super::Format;
use super::quorum::apply::{Going, walk};
use super::quorum::live::Live;
use goal::Goal;

/// Shows and changes the members of a running cluster
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Lists the members, and their progress
    List(list::List),
    /// Adds a node, as a learner, and writes its join document
    Add(Add),
    /// Makes a learner a voter, once it has caught up
    Promote(Change),
    /// Makes a voter a learner
    Demote(Change),
    /// Sets the role of a member: voter, acceptor (never leads) or learner
    Role(GiveRole),
    /// Removes a node
    Remove(Change),
    /// Replaces a node that has lost its disk, under the same number, and writes its new join document
    Replace(Replace),
    /// Changes the address, region, zone or URL of a member
    Update(Update),
    /// Writes the join document of a member that has not started yet
    Join(JoinAgain),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  synod member add eu-3 --region eu-west-1 --address 10.2.0.3:7400 --out eu-3.join.toml
  # on the new machine
  synod start --settings eu-3.toml --join eu-3.join.toml
  synod member promote eu-3

Exit codes: 0 done; 1 refused, or no node answers.")]
struct Add {
    /// A new name
    name: String,
    /// Its number [default: the first free one]
    #[arg(long)]
    node: Option<u64>,
    /// The region
    #[arg(long)]
    region: String,
    /// The failure domain within the region [default: the region itself]
    #[arg(long)]
    zone: Option<String>,
    /// The address for peers, host:port (QUIC)
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
    /// The URL for clients
    #[arg(long, value_name = "URL", default_value = "")]
    client_url: String,
    /// Waits until it has caught up, and makes it a voter
    #[arg(long)]
    voter: bool,
    /// The file for the join document [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    how: How,
}

#[derive(Debug, Args)]
struct Change {
    /// The member, by name or number
    member: String,
    #[command(flatten)]
    how: How,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example, for a node that is far from all writers: its disk counts, and it never leads:
  synod member role ap-1 acceptor
  synod member role ap-1 voter       # it may lead again

A learner must have caught up before it can vote, as with `promote`. A leader that becomes an acceptor hands over.")]
struct GiveRole {
    /// The member, by name or number
    member: String,
    /// The new role
    #[arg(value_enum)]
    role: RoleName,
    #[command(flatten)]
    how: How,
}

/// [`Role`], as it is written on the command line.
#[derive(Copy, Clone, Debug, ValueEnum)]
enum RoleName {
    /// Votes, and may lead
    Voter,
    /// Votes, and never leads
    Acceptor,
    /// Receives all writes, and counts in no quorum
    Learner,
}

impl From<RoleName> for Role {
    fn from(name: RoleName) -> Role {
        match name {
            RoleName::Voter => Role::Voter,
            RoleName::Acceptor => Role::Acceptor,
            RoleName::Learner => Role::Learner,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example, for a stopped node that has lost its disk:
  synod member replace eu-2 --out eu-2.join.toml
  # on the machine with the new, empty disk
  synod start --settings eu-2.toml --join eu-2.join.toml

It is safe to repeat: a member that has not started since keeps its identity and gets the same document, and one that runs is not replaced.")]
struct Replace {
    /// The member, by name or number
    member: String,
    /// The new address for peers, host:port [default: the old one]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// The file for the join document [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    how: How,
}

#[derive(Debug, Args)]
struct Update {
    /// The member, by name or number
    member: String,
    /// The address for peers, host:port
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// The region
    #[arg(long)]
    region: Option<String>,
    /// The failure domain within the region
    #[arg(long)]
    zone: Option<String>,
    /// The URL for clients
    #[arg(long, value_name = "URL")]
    client_url: Option<String>,
    #[command(flatten)]
    how: How,
}

#[derive(Debug, Args)]
struct JoinAgain {
    /// The member, by name or number
    member: String,
    /// The file to write [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// For a node that has run and still has its data folder, but has lost join.toml in it. Never for an empty disk
    #[arg(long)]
    has_data: bool,
    #[command(flatten)]
    whom: OneLog,
}

/// The common arguments of all changes.
#[derive(Debug, Args)]
struct How {
    /// Shows the effect of the change, and changes nothing
    #[arg(long)]
    dry_run: bool,
    /// How to print the result
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
    #[command(flatten)]
    going: Going,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::List(list) => list::run(list),
        Command::Add(add) => join::add(add),
        Command::Promote(change) => go(&change.how, |goal| goal.give_role(&change.member, Role::Voter)),
        Command::Demote(change) => go(&change.how, |goal| goal.give_role(&change.member, Role::Learner)),
        Command::Role(wish) => go(&wish.how, |goal| goal.give_role(&wish.member, wish.role.into())),
        Command::Remove(change) => run_remove(change),
        Command::Replace(replace) => join::replace(replace),
        Command::Update(update) => run_update(update),
        Command::Join(wish) => join::again(wish),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("synod member: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// Changes the present configuration as `wish` describes.
fn go(how: &How, wish: impl Fn(&Goal<'_>) -> Result<Configuration, String>) -> Result<(), String> {
    let live = Live::ask_all(&how.going.whom)?;
    let after = wish(&Goal::new(live.newest()))?;
    walk(&live, &after, &how.going, how.dry_run, how.output)
}

fn run_remove(change: &Change) -> Result<(), String> {
    let how = &change.how;
    let live = Live::ask_all(&how.going.whom)?;
    let is_gone = Goal::new(live.newest()).find(&change.member).is_err();
    let was_there = live
        .older()
        .is_some_and(|older| Goal::new(&older).find(&change.member).is_ok());
    if is_gone && was_there {
        // The command was repeated, and the change is not at its end.
        return walk(&live, live.newest(), &how.going, how.dry_run, how.output);
    }
    go(how, |goal| goal.remove(&change.member))
}

fn run_update(update: &Update) -> Result<(), String> {
    go(&update.how, |goal| {
        goal.update(&update.member, |member| {
            for (value, new, meant) in [
                (&mut member.address, &update.address, host_and_port as fn(&str) -> &str),
                (&mut member.region, &update.region, trimmed),
                (&mut member.zone, &update.zone, trimmed),
                (&mut member.client_url, &update.client_url, trimmed),
            ] {
                if let Some(new) = new {
                    meant(new).clone_into(value);
                }
            }
        })
    })
}
