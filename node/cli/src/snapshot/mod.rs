//! `synod snapshot`: backups.

mod keyspace;
mod save;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use archive::{BackupFolder, Facts};
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use settings::{Layers, Settings, private, restored};
use storage::journal::Identity;

use self::keyspace::Target;
use self::save::Save;
use super::Format;
use super::convert::Convert;
use super::environment::environment;
use super::start::named;

/// Saves keyspaces to files, checks such files, restores them into a keyspace or a new cluster, and converts etcd's backups
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod snapshot save monday.snap --endpoints 10.1.0.1:2379,10.2.0.1:2379
  synod snapshot save --into /backups --keep 14 && synod snapshot status /backups
  synod snapshot save --all-keyspaces --into /backups --keep 14 --endpoint 127.0.0.1:7480
  ETCDCTL_USER=backup:secret synod snapshot save monday.snap
  synod snapshot status monday.snap -o json
  synod snapshot restore monday.snap --keyspace orders --home eu-west-1
  synod snapshot restore monday.snap --settings new.toml --data-dir /var/lib/synod-new
  synod snapshot restore monday.snap --settings new.toml --bump-revision 1000000000 --mark-compacted
  synod snapshot convert etcd.db orders.snap
  synod snapshot convert monday.snap monday.db --to etcd

With --keyspace a snapshot is restored into a running cluster. The keyspace must be missing or empty, and refuses clients
until it is complete. If the command is interrupted, repeat it.

With --settings it is restored into a new cluster: other name, other certificates, same file and same flags for every
node. Then each node is started, without --bootstrap. Nodes that were restored differently refuse each other.

Exit codes: 0 done; 1 a keyspace was not saved, the file is damaged, or it cannot be restored there.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Saves one keyspace, or all, from the first node that answers
    Save(Box<Save>),
    /// Checks a file completely and prints a summary
    Status(Status),
    /// Restores a keyspace of a running cluster, or makes the data folder of one node of a new cluster
    Restore(Box<Restore>),
    /// Makes a snapshot of an etcd backup, or an etcd backup of a snapshot
    Convert(Convert),
}

#[derive(Debug, Args)]
struct Status {
    /// The file, or a folder of backups for its newest one
    file: PathBuf,
    /// How to print the result
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
}

#[derive(Debug, Args)]
struct Restore {
    /// The file: a snapshot, or an etcd backup; with --keyspace also a folder of backups, for its newest one
    file: PathBuf,
    /// The keyspace of a running cluster that gets the content; it is created if it is missing
    #[arg(long, value_name = "NAME", conflicts_with_all = ["settings", "data_dir", "node"])]
    keyspace: Option<String>,
    /// The settings of the node in the new cluster
    #[arg(long, value_name = "FILE", required_unless_present = "keyspace")]
    settings: Option<PathBuf>,
    /// Its data folder, if not the one in the settings; must not exist, or be empty
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The member, by number or name, if the settings do not contain it
    #[arg(long)]
    node: Option<String>,
    /// Raises the revision by this number; use more than the old cluster can have written since, so that clients do not wait for
    /// revisions that they have seen already
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    bump_revision: u64,
    /// Makes the latest revision the compacted one, so that clients that continue from an earlier one get an error and read again;
    /// belongs to --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// How to print what was restored
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
    #[command(flatten, next_help_heading = "With --keyspace")]
    target: Target,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let shown = |output| move |facts: Facts| show(&facts, output);
    let done = match &arguments.command {
        Command::Save(told) => told.run(),
        Command::Status(told) => newest(&told.file)
            .and_then(|file| archive::look(&file).map_err(String::from))
            .map(shown(told.output)),
        Command::Restore(told) => restore(told).map(shown(told.output)),
        Command::Convert(told) => told.run(),
    };
    match done {
        Ok(facts) => {
            print!("{facts}");
            ExitCode::SUCCESS
        }
        Err(reason) => {
            eprintln!("synod snapshot: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// The file itself, or the newest backup in a folder.
fn newest(path: &Path) -> Result<PathBuf, String> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let newest = BackupFolder::open(path)?.newest()?;
    eprintln!("{}", newest.display());
    Ok(newest)
}

/// Progress is only for terminals.
pub(super) fn bar(template: &str) -> ProgressBar {
    let bar = ProgressBar::new(0);
    if !std::io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    let style = ProgressStyle::with_template(template);
    bar.with_style(style.expect("the template is a constant that is valid"))
}

fn restore(told: &Restore) -> Result<Facts, String> {
    // As in etcd. Without a compaction, a client that continues from an earlier revision would miss changes without an error.
    if told.mark_compacted != (told.bump_revision > 0) {
        return Err("--mark-compacted and --bump-revision, above 0, belong together".to_owned());
    }
    match (&told.keyspace, &told.settings) {
        (Some(name), _) => told.target.restore(name, &newest(&told.file)?, told.bump_revision),
        (None, Some(settings)) => restore_node(told, settings),
        (None, None) => Err("name a keyspace with --keyspace, or a node's settings with --settings".to_owned()),
    }
}

fn restore_node(told: &Restore, settings: &Path) -> Result<Facts, String> {
    // With the environment, like the node itself: the settings of a pod may be variables.
    let mut layers = Layers::new().with_file(settings)?.with_environment(environment());
    let folder = told.data_dir.as_deref().map(named).transpose()?;
    for (key, value) in [("node", told.node.as_deref()), ("data_dir", folder)] {
        if let Some(value) = value {
            layers = layers.with_flag(key, value);
        }
    }
    let settings = Settings::resolve(&layers).map_err(|faults| faults.to_string())?;
    let member = settings
        .genesis
        .member(settings.node)
        .ok_or_else(|| format!("node {} is not among the members of the settings", settings.node))?;
    let identity = |first| Identity {
        cluster: settings.cluster.clone(),
        cluster_id: restored::cluster_id(&settings.cluster, first),
        node: member.node,
        incarnation: member.incarnation,
    };
    private::close(&settings.data_dir);
    archive::restore(&told.file, &settings, told.bump_revision, identity).map_err(String::from)
}

pub(super) fn show(facts: &Facts, output: Format) -> String {
    match output {
        Format::Json => format!(
            "{:#}\n",
            serde_json::to_value(facts).expect("texts and numbers are JSON")
        ),
        Format::Table => format!(
            "cluster     {} ({:016x})\nslot        {}\nrevision    {}\ncompacted   {}\nkeys        {}\nrows        {}\nbytes       \
             {}\nchecksum    {}, ok\n",
            facts.cluster,
            facts.cluster_id,
            facts.slot,
            facts.revision,
            facts.compacted,
            facts.keys,
            facts.rows,
            facts.bytes,
            facts.checksum
        ),
    }
}
