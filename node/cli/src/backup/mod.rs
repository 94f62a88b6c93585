//! `synod backup`: lists, verifies and restores the continuous backup.

mod catalogue;
mod cluster;
mod command_line;
mod drill;
mod expected;
mod final_upload;
mod idle;
mod inventory;
mod lineage;
mod list;
mod live;
mod node_backup;
mod omissions;
mod origin;
mod placement;
mod point;
mod progress;
mod protection;
mod restore;
mod revisions;
mod rollback;
mod source;
mod verify;

use std::process::ExitCode;

use clap::{Args, Subcommand};

pub(crate) use self::cluster::{is_archive, restore_cluster};
use crate::output::exit_code;
use crate::work_directory::clean_up_on_signal;

/// Lists and verifies the continuous backup, and restores keyspaces to any point in it
#[derive(Debug, Args)]
#[command(after_help = "\
Nodes with the setting backup.url archive every keyspace to object storage. These commands read that archive. They take \
its URL from --url, from the file in --settings, or else from the running cluster. They also read the \
URLs of placed keyspaces that have their own. Credentials come from the provider's environment variables, files or workload identity.

Examples:
  synod backup list
  synod backup verify --url s3://backups/synod
  synod backup drill
  synod backup rollback orders --revision 4711
  synod backup restore orders --at '10 minutes ago' --keyspace orders-before
  synod backup restore orders --at '2026-12-26 10:15:00Z' --keyspace orders-before
  synod backup restore orders --revision 81422 --out orders.snap --url s3://backups/synod
  synod backup restore --all --url s3://backups/synod --bucket-region eu-west-1

Exit codes: 0 success; 1 the archive cannot be read, it is damaged or lacks a keyspace, or the restore was refused or failed.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows from when to when each keyspace can be restored, and how far its archive lags behind
    List(list::ListArgs),
    /// Checks every object in the archive, and replays the latest state of each keyspace
    Verify(verify::VerifyArgs),
    /// Rebuilds each keyspace from its archive, and compares its hash with the live one
    Drill(drill::DrillArgs),
    /// Restores one keyspace or all of them to a time, a revision or the latest state
    Restore(Box<restore::RestoreArgs>),
    /// Creates a private key for encrypted backups, and prints its public key
    Keygen(crate::encryption::KeygenArgs),
    /// Returns a running keyspace, or the keys with a prefix, to a time, a revision or a backup file
    Rollback(Box<rollback::RollbackArgs>),
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::List(list) => list.run(),
        Command::Verify(verify) => verify.run(),
        Command::Drill(drill) => drill.run(),
        Command::Keygen(keygen) => keygen.run(),
        Command::Restore(restore) => clean_up_on_signal().and_then(|()| restore.run()),
        Command::Rollback(rollback) => rollback.run(),
    };
    exit_code("backup", done)
}
