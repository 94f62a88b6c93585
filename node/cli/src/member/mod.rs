//! `synod member`: lists and changes the members of a running cluster.
//!
//! Each change of the members is shorthand for one reconfiguration.

mod activity;
mod change;
mod credentials;
mod departed;
mod editor;
mod join;
mod list;
mod revocation;

use std::path::PathBuf;
use std::process::ExitCode;
use std::slice;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use client::survey::cluster_status::ClusterStatus;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use quorum::{Configuration, Role};

use crate::change::{ReconfigureOptions, reconfigure};
use crate::output::exit_code;
use editor::MemberEditor;

/// Shows and changes the members of a running cluster
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Lists the members and their progress
    List(list::ListArgs),
    /// Adds a node as a learner, and writes its join document
    Add(AddArgs),
    /// Promotes learners to voters in one change, once they have caught up
    Promote(PromoteArgs),
    /// Demotes voters to learners in one change
    Demote(MemberArgs),
    /// Sets the role of a member: voter, acceptor (never leads) or learner
    Role(RoleArgs),
    /// Removes nodes in one change, and waits until they may be switched off
    Remove(MemberArgs),
    /// Revokes the certificates of a node, so that it can neither connect nor join
    Revoke(revocation::RevokeArgs),
    /// Lists the nodes whose certificates are revoked
    Revoked(revocation::RevokedArgs),
    /// Lets a removed or revoked node join again
    Allow(revocation::AllowArgs),
    /// Replaces a node that has lost its disk, under the same number, and writes its new join document
    Replace(ReplaceArgs),
    /// Changes the address, region, zone or URL of a member
    Update(UpdateArgs),
    /// Writes the join document of a member that has not started yet
    Join(JoinArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  synod member add eu-3 --region eu-west-1 --address 10.2.0.3:7400 --out eu-3.join.toml
  # on the new machine
  synod start --settings eu-3.toml --join eu-3.join.toml
  synod member promote eu-3

Exit codes: 0 success; 1 the change was rejected, or no node responded.")]
struct AddArgs {
    /// The name of the new node; must be unique
    name: String,
    /// The node number [default: the first one that is neither used nor revoked]
    #[arg(long)]
    node: Option<u64>,
    /// The node's region
    #[arg(long)]
    region: String,
    /// The failure domain within the region [default: the region itself]
    #[arg(long)]
    zone: Option<String>,
    /// The peer address (QUIC)
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
    /// The client URL to advertise
    #[arg(long, value_name = "URL", default_value = "")]
    client_url: String,
    /// Waits until the node has caught up, and promotes it to a voter
    #[arg(long)]
    voter: bool,
    /// The file for the join document [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    options: MemberChangeOptions,
}

#[derive(Debug, Args)]
struct MemberArgs {
    /// The members, by name or number
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
    #[command(flatten)]
    options: SystemChangeOptions,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Only the risks of the whole change count, so promote together the nodes that keep the regions in balance.

Examples:
  synod member promote n4 n5 n6
  synod member promote n4 n5 n6 --system 'counts 4/3'
  synod member promote n7 --remove n4    # n7 takes the position of n4 in the quorum system")]
struct PromoteArgs {
    #[command(flatten)]
    promoted: MemberArgs,
    /// Removes these members in the same change
    #[arg(long, value_name = "MEMBER", num_args = 1.., value_delimiter = ',')]
    remove: Vec<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example, for a node far from all writers that should vote but never lead:
  synod member role ap-1 acceptor
  synod member role ap-1 voter       # the node may lead again

As with `promote`, a learner must catch up before it can vote. A leader that becomes an acceptor transfers its \
leadership.")]
struct RoleArgs {
    /// The member, by name or number
    member: String,
    /// The new role
    #[arg(value_enum)]
    role: RoleName,
    #[command(flatten)]
    options: SystemChangeOptions,
}

/// The command-line spelling of a [`Role`].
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

The command is safe to repeat. A member that has not started since the last run keeps its incarnation and gets the \
same document, and a running member is not replaced.")]
struct ReplaceArgs {
    /// The member, by name or number
    member: String,
    /// The new peer address [default: the old one]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// The file for the join document [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    options: MemberChangeOptions,
}

#[derive(Debug, Args)]
struct UpdateArgs {
    /// The member, by name or number
    member: String,
    /// The new peer address
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// The new region
    #[arg(long)]
    region: Option<String>,
    /// The new zone, which is the failure domain within the region
    #[arg(long)]
    zone: Option<String>,
    /// The new client URL
    #[arg(long, value_name = "URL")]
    client_url: Option<String>,
    #[command(flatten)]
    options: SystemChangeOptions,
}

#[derive(Debug, Args)]
struct JoinArgs {
    /// The member, by name or number
    member: String,
    /// The file to write [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Writes the document for a node that has run and still has its data directory, but has lost join.toml. Never use
    /// this for an empty disk
    #[arg(long)]
    has_data: bool,
    #[command(flatten)]
    admin: KeyspaceEndpoints,
}

/// The options that all member changes share.
#[derive(Debug, Args)]
struct MemberChangeOptions {
    /// Shows the effect of the change without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: ReconfigureOptions,
}

/// The options of the member changes that may need another quorum system.
#[derive(Debug, Args)]
struct SystemChangeOptions {
    /// Sets this quorum system in the same change, which ends a survival goal
    #[arg(long, value_name = "SYSTEM")]
    system: Option<String>,
    #[command(flatten)]
    change: MemberChangeOptions,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let result = match &arguments.command {
        Command::List(args) => list::run(args),
        Command::Join(args) => join::reissue(args),
        Command::Revoke(args) => revocation::revoke(args),
        Command::Revoked(args) => revocation::list(args),
        Command::Allow(args) => revocation::allow(args),
        Command::Add(args) => join::add(args),
        Command::Promote(PromoteArgs { promoted, remove }) => {
            change::set_role_and_remove(&promoted.members, Role::Voter, remove, &promoted.options)
        }
        Command::Demote(args) => change::set_role(&args.members, Role::Learner, &args.options),
        Command::Role(args) => change::set_role(slice::from_ref(&args.member), args.role.into(), &args.options),
        Command::Remove(args) => change::remove(&args.members, &args.options),
        Command::Replace(args) => join::replace(args),
        Command::Update(args) => change::update(args),
    };
    exit_code("member", result)
}

/// Applies `edit` to the current configuration, and reconfigures the cluster to the result.
fn change_member(
    options: &MemberChangeOptions,
    edit: impl Fn(&MemberEditor<'_>) -> Result<Configuration>,
) -> Result<()> {
    let live = ClusterStatus::fetch_all(&options.common.admin)?;
    let after = edit(&MemberEditor::of(&live))?;
    reconfigure(&live, &after, &options.common, options.dry_run)
}
