//! `synod backup restore`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use backup::{ArchiveReader, History, RestoreError, RestoredKeyspace, Target, TimeError, Timestamp};
use clap::{ArgGroup, Args};
use paxos::Slot;
use serde_json::{Value, json};

use super::live::LiveCluster;
use super::node_backup::hex;
use super::placement::{RestorePlacement, placement_of};
use super::progress::ProgressDisplay;
use super::source::{SourceArgs, choices};
use super::work_directory;
use crate::PrintFormat;
use crate::keyspace::{AdminTarget, PlacementChoice};
use crate::snapshot::{RevisionBump, check_restore, format_summary, send_restore};

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("point").args(["at", "revision", "slot", "latest"]),
    group = ArgGroup::new("destination").args(["keyspace", "to", "all"]).required(true).multiple(true),
    after_help = "\
A restore never overwrites data: each keyspace must be missing or empty. The state is first rebuilt and verified on \
this machine, which needs disk space for two copies of it. A new keyspace gets the home region, quorum system, survival \
goal, write limit and read mode that it had at that point, as far as the cluster's members allow. It also gets \
its regions and its backup choice, unless options state others; with --all, those options apply only to keyspaces that \
were placed.

With --all and -o json, each step is one line of JSON.

Examples:
  synod backup restore orders --at '10 minutes ago' --keyspace orders-before
  synod backup restore orders --at '2026-12-26 11:15+01:00' --to orders.snap
  synod backup restore orders --revision 81422 --keyspace orders-81422 --home eu-west-1
  synod backup restore --all --url s3://backups/synod --bump-revision 1000000000 --mark-compacted"
)]
pub(super) struct RestoreArgs {
    /// The keyspace in the archive
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Restores every keyspace of the archived cluster under its own name, into a new cluster or with --to into a
    /// directory
    #[arg(long, conflicts_with_all = ["name", "keyspace", "revision", "slot", "id", "system"])]
    all: bool,
    /// Leaves out this keyspace; may be repeated
    #[arg(long, value_name = "NAME", requires = "all", conflicts_with = "name")]
    pub(super) skip: Vec<String>,
    /// Restores the state at this time: '2026-12-26 10:15:00Z', '2026-12-26T11:15+01:00' or '10 minutes ago'
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<Timestamp>,
    /// Restores the state right after the write with this revision
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Restores the state after this slot of the log; resumes an interrupted restore
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    slot: Option<u64>,
    /// Restores the end of the archive; this is the default
    #[arg(long)]
    latest: bool,
    /// The keyspace of a running cluster to restore into; created if missing
    #[arg(long, value_name = "NAME", conflicts_with = "to")]
    keyspace: Option<String>,
    /// Writes a backup file for `synod snapshot restore` instead; needs no cluster
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "home", "regions", "all_nodes", "backup_url", "backup", "system", "accept", "bump_revision", "mark_compacted",
    ])]
    pub(super) to: Option<PathBuf>,
    /// The directory for the rebuilt state [default: TMPDIR]
    #[arg(long, value_name = "DIR", conflicts_with = "to")]
    pub(super) work_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) source: SourceArgs,
    #[command(flatten, next_help_heading = "Into a cluster")]
    pub(super) placement: RestorePlacement,
    #[command(flatten)]
    pub(super) bump: RevisionBump,
    #[command(flatten)]
    pub(super) admin: AdminTarget,
}

fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    Timestamp::parse(text, Timestamp::now())
}

impl RestoreArgs {
    pub(super) fn run(&self, output: PrintFormat) -> Result<()> {
        let bump = self.bump.amount()?;
        let live = LiveCluster::fetch(&self.admin.nodes);
        let reader = self.source.open(&live, self.name.as_deref())?;
        let Some(name) = &self.name else {
            return super::cluster::restore(self, &reader, output);
        };
        let histories = self.source.select(&reader, Some(name))?;
        let [history] = &histories[..] else {
            let choices = choices(&reader, &histories)?;
            bail!("the archive has several keyspaces named {name}. Select one:{choices}");
        };
        if let Some(successor) = live.successor(reader.bucket().url(), history.id()) {
            eprintln!("warning: this archive lacks the newest changes, because {name} {successor}");
        }
        let rebuild = |file: &Path| {
            let rebuilt = rebuild(&reader, history, self.target(), file);
            rebuilt.with_context(|| format!("{name} is not restored"))
        };
        let restored = match (&self.keyspace, &self.to) {
            (Some(new), _) => self.restore_into(new, bump, live.placement(history.id()), rebuild)?,
            (None, file) => rebuild(file.as_deref().context("give --keyspace or --to")?)?,
        };
        match output {
            PrintFormat::Json => println!("{:#}", restored_json(name, &restored)),
            PrintFormat::Table => print!(
                "time        {}\n{}",
                restored.time,
                format_summary(&restored.summary, output)
            ),
        }
        Ok(())
    }

    pub(super) fn target(&self) -> Target {
        let slot = self.slot.map(|slot| Target::Slot(Slot(slot)));
        let point = self.at.map(Target::Time).or(self.revision.map(Target::Revision));
        point.or(slot).unwrap_or(Target::Latest)
    }

    /// Rebuilds the state in a temporary file, and restores that file into the keyspace `name`. `present` is the
    /// placement that the archived keyspace has in the running cluster.
    fn restore_into(
        &self,
        name: &str,
        bump: u64,
        present: Option<PlacementChoice>,
        rebuild: impl Fn(&Path) -> Result<RestoredKeyspace>,
    ) -> Result<RestoredKeyspace> {
        self.placement.check_keyspace(&self.admin, name, None)?;
        let dir = work_directory(self.work_dir.as_deref())?;
        let file = dir.path().join("restored.snap");
        let restored = rebuild(&file)?;
        // A copy from before a keyspace was placed must not put its data on all nodes again.
        let adopted = restored.settings.placement.as_ref();
        let archived = adopted.and_then(|adopted| placement_of(&adopted.rule)).or(present);
        let placement = self.placement.resolve(&self.admin, name, archived)?;
        self.placement.check_home(&placement)?;
        let steps = check_restore(&self.admin, name, &file, bump, placement.regions())?;
        let is_new = self.placement.check_keyspace(&self.admin, name, Some(&steps))?;
        if matches!(self.target(), Target::Latest | Target::Time(_)) {
            let (slot, id) = (restored.summary.slot, hex(restored.summary.cluster_id));
            eprintln!("if this is interrupted, resume it with --slot {slot} --id {id} in place of --at or --latest");
        }
        if is_new {
            self.placement
                .create(&self.admin, name, &restored.settings, placement)?;
        }
        send_restore(&self.admin, name, &steps)?;
        let summary = steps.into_summary();
        Ok(RestoredKeyspace { summary, ..restored })
    }
}

/// Writes the state at `target` to `file`, and shows the progress.
pub(super) fn rebuild(
    reader: &ArchiveReader,
    history: &History,
    target: Target,
    file: &Path,
) -> Result<RestoredKeyspace, RestoreError> {
    let name = &history.id().keyspace;
    let mut display = ProgressDisplay::new(name);
    let restored = reader.restore(history, target, file, &mut |progress| display.show(progress))?;
    drop(display);
    if let Some(until) = restored.undated_until {
        eprintln!(
            "warning: the archive does not know when the changes of {name} between {} and {until} were made, so none \
             of them is restored. --revision can select one",
            restored.time
        );
    }
    Ok(restored)
}

/// Returns the summary of the restored state, with its time and settings.
pub(super) fn restored_json(name: &str, restored: &RestoredKeyspace) -> Value {
    let (mut fields, settings) = (json!(restored.summary), &restored.settings);
    let write_within = settings.keyspaces.reads.write_within();
    fields["keyspace"] = json!(name);
    fields["time"] = json!(restored.time);
    fields["undated_until"] = json!(restored.undated_until);
    fields["home"] = json!(settings.home);
    let rule = settings
        .placement
        .as_ref()
        .map(|adopted| adopted.rule.clone())
        .unwrap_or_default();
    (fields["regions"], fields["backup"]) = (json!(rule.regions), json!(rule.backup));
    fields["quorum_system"] = json!(settings.configuration.spec().to_string());
    let goal = settings.goal.as_ref();
    fields["goal"] = json!(goal.map(|goal| json!({ "survive": goal.survive, "adapt": goal.adapt })));
    fields["write_limit"] = json!(settings.keyspaces.write_limit);
    fields["local_reads"] = json!(write_within.is_some());
    fields["max_write_delay_ms"] = json!(write_within.map(|delay| delay.as_millis()));
    fields
}
