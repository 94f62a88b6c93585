//! `synod snapshot`: backup and restore.

mod all_keyspaces;
mod bucket;
mod client_port;
mod cluster;
mod convert;
mod decrypted;
mod download;
pub(crate) mod files;
mod keyspace;
mod node;
mod save;
mod source;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use backup::{BackupDirectory, BackupFileError, BackupSummary};
use base::random::random_u64;
use clap::{ArgGroup, Args, Subcommand};
use settings::{Settings, SettingsLayers, permissions};
use storage::ClusterIdentity;
use storage::journal::Identity;

use self::bucket::LocalCopy;
pub(crate) use self::cluster::restore_cluster;
use self::convert::ConvertArgs;
use self::decrypted::with_plaintext;
use self::keyspace::RestoreTarget;
use self::node::NodeRestore;
use self::save::SaveArgs;
use super::environment::environment;
use super::start::path_as_str;
use crate::backup_summary::print_summary;
use crate::bucket_flags::BucketFlags;
use crate::output::exit_code;
use crate::restore::{Access, AccessOptions, RevisionBump};

/// Backs up and restores keyspaces, verifies backup files, and converts etcd backups
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod snapshot save monday.snap --endpoints 10.1.0.1:2379,10.2.0.1:2379
  synod snapshot save --out /backups --keep 14 && synod snapshot status /backups
  synod snapshot save --all-keyspaces --out /backups --keep 14 --endpoints 127.0.0.1:7480
  ETCDCTL_USER=backup:secret synod snapshot save monday.snap
  synod snapshot save s3://backups/monday.snap
  synod snapshot save monday.snap --recipients-file backup.pub
  synod snapshot status monday.snap --identity backup.key -o json
  synod snapshot restore monday.snap --keyspace orders --home eu-west-1
  synod snapshot restore monday.snap --keyspace orders --regions eu-west-1,eu-central-1 --backup none
  synod snapshot restore monday.snap --settings single.toml --data-dir /var/lib/synod-new
  synod snapshot convert etcd.db orders.snap
  synod snapshot convert monday.snap monday.db --to etcd

A backup has every write that was acknowledged before the command began, so `save` needs a node with a quorum.

Files and directories may be s3://, gs://, az:// or file:// URLs. The backup then passes through TMPDIR, as does the plaintext of an \
encrypted backup that is read.

A restored keyspace continues above all revisions that clients have seen, without its history. It keeps the logins, \
client CA and regions of its original, or `restore` names the flags that decide.

With --keyspace, `restore` writes into a running cluster. The keyspace must be missing or empty, and rejects clients \
until the restore is complete. If the command is interrupted, run it again.

To replace a lost cluster, use `synod bootstrap --from`. With --settings, `restore` instead writes the data directory of \
a new cluster with one node, which needs a new name. That accepts values of any size.

Exit codes: 0 success; 1 a keyspace was not saved, the file is damaged, or the restore failed.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Saves one keyspace or all of them, from the first node that has a quorum
    Save(Box<SaveArgs>),
    /// Verifies a backup file and prints a summary
    Status(StatusArgs),
    /// Restores a keyspace in a running cluster, or creates the data directory of a new cluster with one node
    Restore(Box<RestoreArgs>),
    /// Converts an etcd backup to a Synod snapshot, or the reverse
    Convert(ConvertArgs),
}

#[derive(Debug, Args)]
struct StatusArgs {
    /// The backup file, or a directory of backups, in which case the newest is used
    file: PathBuf,
    #[command(flatten)]
    bucket: BucketFlags,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("protected")
    .args(["root_password_file", "own_ca"])
    .multiple(true)
    .conflicts_with("settings"))]
struct RestoreArgs {
    /// A snapshot or an etcd backup. It may be a directory of backups, in which case the newest is used
    file: PathBuf,
    /// The keyspace of a running cluster to restore into; created if missing
    #[arg(long, value_name = "NAME", conflicts_with_all = ["settings", "data_dir", "node"])]
    keyspace: Option<String>,
    /// The settings of the only node of a new cluster
    #[arg(long, value_name = "FILE", required_unless_present = "keyspace")]
    settings: Option<PathBuf>,
    /// The node's data directory, which must be missing or empty [default: from the settings]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The member to restore, by number or name [default: from the settings]
    #[arg(long)]
    node: Option<String>,
    #[command(flatten)]
    bump: RevisionBump,
    #[command(flatten)]
    access: AccessOptions,
    #[command(flatten)]
    bucket: BucketFlags,
    #[command(flatten, next_help_heading = "With --keyspace")]
    target: RestoreTarget,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Save(args) => args.run(),
        Command::Status(args) => inspect(args).map(|facts| print_summary(&facts)),
        Command::Restore(args) => restore(args).map(|facts| print_summary(&facts)),
        Command::Convert(args) => args.run(),
    };
    exit_code("snapshot", done)
}

/// Chooses among the backups in a directory.
type PickBackup = fn(&BackupDirectory) -> Result<PathBuf, BackupFileError>;

fn inspect(args: &StatusArgs) -> Result<BackupSummary> {
    let file = resolve_with(&args.file, BackupDirectory::newest)?;
    read_with(&file, &args.bucket, BackupDirectory::newest, |file| {
        Ok(backup::inspect(file)?)
    })
}

/// Reads the backup of a restore.
fn read_backup<T>(path: &Path, flags: &BucketFlags, read: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    read_with(path, flags, BackupDirectory::newest_of_only_store, read)
}

/// Calls `read` with `path`, or with a temporary copy if it is a URL or encrypted.
fn read_with<T>(
    path: &Path,
    flags: &BucketFlags,
    pick: PickBackup,
    read: impl FnOnce(&Path) -> Result<T>,
) -> Result<T> {
    match bucket::parse_url(path)? {
        Some(url) => {
            let copy = LocalCopy::download(&url, flags, pick)?;
            with_plaintext(&copy.path, &flags.identities, read).with_context(|| url.to_string())
        }
        None => with_plaintext(path, &flags.identities, read),
    }
}

/// Returns the file of a restore.
fn resolve_backup(path: &Path) -> Result<PathBuf> {
    resolve_with(path, BackupDirectory::newest_of_only_store)
}

/// Returns `path`, or a backup in it if it is a directory.
fn resolve_with(path: &Path, pick: PickBackup) -> Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let file = pick(&BackupDirectory::open(path)?)?;
    eprintln!("{}", file.display());
    Ok(file)
}

fn restore(args: &RestoreArgs) -> Result<BackupSummary> {
    let (bump, access) = (args.bump.stated()?, args.access.load()?);
    match (&args.keyspace, &args.settings) {
        (Some(name), _) => read_backup(&resolve_backup(&args.file)?, &args.bucket, |file| {
            args.target.restore(name, file, bump, &access)
        }),
        (None, Some(settings)) => restore_node(args, settings, bump, &access),
        (None, None) => Err(anyhow!(
            "give a keyspace with --keyspace, or a node's settings with --settings"
        )),
    }
}

fn restore_node(args: &RestoreArgs, settings: &Path, stated: Option<u64>, access: &Access) -> Result<BackupSummary> {
    // Apply the environment as the node does, because a pod's settings may come from variables.
    let mut layers = SettingsLayers::new()
        .with_file(settings)?
        .with_environment(environment());
    let directory = args.data_dir.as_deref().map(path_as_str).transpose()?;
    for (key, value) in [("node", args.node.as_deref()), ("data_dir", directory)] {
        if let Some(value) = value {
            layers = layers.with_flag(key, value);
        }
    }
    let mut settings = Settings::resolve(&layers)?;
    settings.identity = Some(ClusterIdentity::new(random_u64(), None));
    let [member] = settings.genesis.members() else {
        bail!(
            "the settings have several members. Start them with empty disks, and run: synod bootstrap --from {}",
            base::shell::quote(&args.file)
        );
    };
    let identity = Identity {
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id(),
        node: member.node,
        incarnation: member.incarnation,
    };
    permissions::restrict(&settings.data_dir);
    let options = NodeRestore {
        member,
        stated,
        access,
        accepts_any_client: settings.accepts_any_client(),
        all_nodes: args.target.placement.choice().regions.is_some(),
    };
    let summary = read_backup(&resolve_backup(&args.file)?, &args.bucket, |file| {
        backup::restore(
            file,
            &settings,
            |saved, omitted, requires_login| options.decide(saved, omitted, requires_login),
            &identity,
        )
    })?;
    eprintln!(
        "note: the new cluster has no named admin tokens and no revoked certificates. Use the token in admin.token_file, \
         or without that setting the node's own machine. If a key of the old cluster was stolen, use a new CA"
    );
    Ok(summary)
}
