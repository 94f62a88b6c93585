//! `synod backup restore`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use archive::{ArchiveReader, History, HistoryId, RestoreError, RestoredKeyspace, Target};
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use status::PlacementStatus;

use super::command_line::PrintedCommand;
use super::final_upload;
use super::idle;
use super::lineage::choices;
use super::live::LiveCluster;
use super::node_backup::{NodeBackup, hex};
use super::origin;
use super::placement::{DestinationState, RestorePlacement, not_empty};
use super::point::PointArgs;
use super::progress::ProgressDisplay;
use super::protection::ProtectionReader;
use super::revisions::RestorePoint;
use super::source::SourceArgs;
use crate::backup_summary::{format_state, summary_json};
use crate::create_cluster::ClusterRestore;
use crate::keyspace::backup_text;
use crate::keyspace_client::AdminTarget;
use crate::output::print_result;
use crate::restore::{
    AccessOptions, RestorePolicy, RevisionBump, check_space, fetch_tombstone, placement_of, read_steps, send_restore,
};
use crate::work_directory::work_directory;

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("point").args(["at", "revision", "slot", "latest"]),
    group = ArgGroup::new("destination").args(["keyspace", "to", "all"]).required(true).multiple(true),
    after_help = "\
A restore never overwrites data: each keyspace must be missing or empty. The state is first rebuilt and verified on \
this machine, which needs disk space for two copies of it. A new keyspace gets the home region, quorum system, survival \
goal, limits, client CA requirement and read mode that it had at that point, as far as the cluster's members allow. It also gets \
its regions and its backup choice, unless options state others; with --all, those options apply only to keyspaces that \
were placed.

The keyspace continues above all revisions that clients have seen, without its history. A purged keyspace that is \
restored under its own name gets its last placement. If the keyspace has gained a login, a client CA or regions since \
that point, the copy gets them too, or the command names the flags that decide. If a restore is interrupted, repeat it.

With --all and -o json, each step is one line of JSON.

Examples:
  synod backup restore orders --at '10 minutes ago' --keyspace orders-before
  synod backup restore orders --at '2026-12-26 11:15+01:00' --out orders.snap
  synod backup restore orders --revision 81422 --keyspace orders-81422 --home eu-west-1
  synod backup restore --all --url s3://backups/synod --bucket-region eu-west-1"
)]
pub(super) struct RestoreArgs {
    /// The keyspace in the archive
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Restores every keyspace of the archived cluster under its own name, into a new cluster or with --out into a
    /// directory
    #[arg(long, conflicts_with_all = ["name", "keyspace", "revision", "slot", "id", "system"])]
    all: bool,
    /// Leaves out this keyspace; may be repeated
    #[arg(long, value_name = "NAME", requires = "all")]
    #[arg(conflicts_with_all = ["name", "keyspace", "revision", "slot", "id", "system"])]
    pub(super) skip: Vec<String>,
    #[command(flatten)]
    point: PointArgs,
    /// The keyspace of a running cluster to restore into; created if missing
    #[arg(long, value_name = "NAME", conflicts_with = "to")]
    keyspace: Option<String>,
    /// Writes a backup file for `synod snapshot restore` instead; needs no cluster
    #[arg(long = "out", value_name = "FILE", conflicts_with_all = [
        "home", "regions", "all_nodes", "backup_url", "backup", "system", "accept", "bump_revision", "mark_compacted",
        "keep_revisions", "root_password_file", "no_auth", "own_ca", "shared_ca",
    ])]
    pub(super) to: Option<PathBuf>,
    /// Restores the result of the archived log even if it differs from the state of the node that uploaded it. Use this
    /// only if that node's replica had diverged
    #[arg(long)]
    skip_digest_check: bool,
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
    pub(super) access: AccessOptions,
    #[command(flatten)]
    pub(super) admin: AdminTarget,
}

impl RestoreArgs {
    /// Returns the options that restore all keyspaces of the archive at `url` for `synod bootstrap`.
    pub(super) fn of_bootstrap(restore: &ClusterRestore<'_>, url: &str) -> RestoreArgs {
        let options = restore.options;
        RestoreArgs {
            name: None,
            all: true,
            skip: options.skip.clone(),
            point: PointArgs::at(options.at),
            keyspace: None,
            to: None,
            skip_digest_check: false,
            work_dir: options.work_dir.clone(),
            source: SourceArgs::at(url, options.bucket.clone(), options.cluster.clone()),
            placement: RestorePlacement::new(options.placement.clone(), options.accept.clone()),
            bump: options.bump.clone(),
            access: options.access.clone(),
            admin: restore.admin.clone(),
        }
    }

    pub(super) fn run(&self) -> Result<()> {
        let bump = self.bump.stated()?;
        let mut live = LiveCluster::fetch(&self.admin.nodes);
        self.add_purged_placement(&mut live)?;
        let reader = self.source.open(&live, self.name.as_deref())?;
        let mut reader = self.point.add_previous(reader, &self.source, &live)?;
        if self.skip_digest_check {
            eprintln!("warning: the restored data is not verified against the cluster's digests: check it before use");
            reader.skip_digest_check();
        }
        reader.bucket().wait_for_first_response();
        let Some(name) = &self.name else {
            return super::cluster::restore(self, &live, &reader);
        };
        let mut histories = self.source.select(&reader, Some(name), live.running())?;
        let tombstone = match self.to {
            Some(_) => live.tombstone(name),
            None => fetch_tombstone(&self.admin.nodes, name)?,
        };
        if histories.len() > 1
            && self.keyspace.as_ref() == Some(name)
            && let Ok((_, log)) = NodeBackup::fetch(&self.admin.nodes, name)
            && !tombstone.ids.contains(&log)
            && live
                .served()
                .is_ok_and(|mut all| all.any(|keyspace| keyspace.name == *name))
        {
            // The destination has an archive too, for example because an interrupted run has created it. A deleted
            // keyspace is not the destination, although its replicas respond until they have stopped.
            histories.retain(|history| history.id().id != log || (name == DEFAULT && !live.owns(history.id())));
        }
        let [history] = &histories[..] else {
            let choices = choices(&reader, &histories)?;
            let own = histories.iter().map(History::id).find(|id| live.owns(id));
            let own = own
                .map(|id| format!("\nThe running cluster has the ID {}.", hex(id.cluster_id)))
                .unwrap_or_default();
            bail!("the archive has several keyspaces named {name}. Select one:{choices}{own}");
        };
        if !self.source.has_id() && tombstone.ids.iter().skip(1).any(|id| *id == history.id().id) {
            bail!(
                "the archive lacks the last keyspace named {name}, which may have been deleted before its first upload. \
                 To restore an earlier one, select it:{}",
                choices(&reader, &histories)?
            );
        }
        if let Some(successor) = live.successor(reader.bucket().url(), history.id()) {
            eprintln!("warning: this archive lacks the newest changes, because {name} {successor}");
        }
        let ends = ProtectionReader::new(self, &live, &reader);
        if self.target() == Target::Latest {
            ends.warn_if_superseded(history.id());
            final_upload::wait(&tombstone, &reader, history)?;
            if self.keyspace.as_ref() != Some(name) {
                super::expected::check_latest(&live, &reader, history)?;
            }
        }
        let restored = match (&self.keyspace, &self.to) {
            (Some(new), _) => self.restore_into(new, bump, &live, &reader, history, &ends)?,
            (None, file) => {
                let (live, reader) = (&live, &reader);
                let restored = self.rebuild(
                    live,
                    reader,
                    history,
                    file.as_deref().context("give --keyspace or --out")?,
                )?;
                let revision = restored.summary.revision;
                RestorePoint {
                    live,
                    reader,
                    history,
                    revision,
                }
                .warn_of_later_history();
                restored
            }
        };
        let id = history.id();
        let text = format!(
            "time        {}\ncluster     {} ({})\nid          {}\n{}",
            restored.time,
            id.cluster,
            hex(id.cluster_id),
            hex(id.id),
            format_state(&restored.summary)
        );
        print_result(text, restored_json(id, &restored));
        Ok(())
    }

    pub(super) fn target(&self) -> Target {
        self.point.target()
    }

    /// Adds the last placement of the selected keyspace if it is purged, so that its own URL is still found.
    fn add_purged_placement(&self, live: &mut LiveCluster<'_>) -> Result<()> {
        let Some(name) = self.name.as_ref().filter(|name| live.lacks(name)) else {
            return Ok(());
        };
        let tombstone = match fetch_tombstone(&self.admin.nodes, name) {
            // A restore to a file needs no working cluster.
            Err(reason) if self.to.is_some() => {
                eprintln!("warning: the cluster cannot tell whether {name} had a backup URL of its own: {reason:#}");
                return Ok(());
            }
            tombstone => tombstone?,
        };
        if let Some(rule) = tombstone.placement {
            let placement = PlacementStatus {
                backup: backup_text(&rule.backup).to_owned(),
                regions: rule.regions.into_iter().collect(),
                ..PlacementStatus::default()
            };
            live.placements.insert(name.clone(), placement);
        }
        Ok(())
    }

    /// Returns whether the keyspace `name` of the running cluster serves clients.
    pub(super) fn is_served(&self, name: &str) -> bool {
        let found = self.admin.nodes().find(name);
        found.is_some_and(|found| found.deleted.is_none() && found.unserved.is_none() && !found.restoring)
    }

    fn rebuild(
        &self,
        live: &LiveCluster<'_>,
        reader: &ArchiveReader,
        history: &History,
        file: &Path,
    ) -> Result<RestoredKeyspace> {
        let rebuilt = rebuild_allowing_idle(live, reader, history, self.target(), file);
        let failed = || format!("{} is not restored", history.id().keyspace);
        let restored = rebuilt.with_context(failed)?;
        if let Err(error) = origin::check(&self.source, live, reader, history, restored.summary.revision) {
            std::fs::remove_file(file).with_context(|| file.display().to_string())?;
            return Err(error.context(failed()));
        }
        Ok(restored)
    }

    /// Rebuilds the state in a temporary file, and restores that file into the keyspace `name`.
    fn restore_into(
        &self,
        name: &str,
        bump: Option<u64>,
        live: &LiveCluster<'_>,
        reader: &ArchiveReader,
        history: &History,
        ends: &ProtectionReader<'_>,
    ) -> Result<RestoredKeyspace> {
        let access = self.access.load()?;
        self.placement.check_keyspace(&self.admin, name, None)?;
        // Without that list, a placed keyspace would look like one without a placement.
        live.served().map(drop)?;
        let dir = work_directory(self.work_dir.as_deref())?;
        let file = dir.path().join("restored.snap");
        let restored = self.rebuild(live, reader, history, &file)?;
        let (id, tombstone) = (history.id(), fetch_tombstone(&self.admin.nodes, name)?);
        // A copy from before a keyspace was placed or moved must not bring its data back to other regions.
        let adopted = restored.settings.placement.as_ref();
        let (archived, present) = (
            adopted.and_then(|adopted| placement_of(&adopted.rule)),
            live.placement(id),
        );
        let is_known = tombstone.ids.contains(&id.id) || live.has_log(id.id);
        let last = ends.read(history, &restored.settings);
        let inherited = if is_known {
            present.or(last.adopted()).or(archived)
        } else {
            ends.find_placement(id, &last, archived)?.or(present)
        };
        let placement = self.placement.resolve(&self.admin, name, inherited)?;
        self.placement.check_home(&placement)?;
        let revision = restored.summary.revision;
        let point = RestorePoint {
            live,
            reader,
            history,
            revision,
        };
        let mut steps = read_steps(&self.admin, name, &file, bump, &access)?;
        point.set_bump(&self.admin, name, &tombstone, bump, &mut steps)?;
        check_space(&self.admin, name, &steps, placement.regions())?;
        let policy = RestorePolicy::plan(&self.admin, name, &steps, &access, last.original)?;
        let state = self.placement.check_keyspace(&self.admin, name, Some(&steps))?;
        if state == (DestinationState::Restored { is_written: true }) {
            return Err(not_empty(name).context("this restore was completed earlier, and clients have written since"));
        }
        if !matches!(state, DestinationState::Restored { .. }) {
            self.placement.check_existing(&self.admin, name, &placement)?;
        }
        let command = PrintedCommand::current("restore").pinned(id, self.target(), &restored);
        eprintln!("if this is interrupted, resume it with: {command}");
        if state == DestinationState::New {
            self.placement
                .create(&self.admin, name, &restored.settings, placement)?;
        }
        send_restore(&self.admin, name, &steps, &policy)?;
        let summary = steps.into_summary();
        Ok(RestoredKeyspace { summary, ..restored })
    }
}

/// Like [`rebuild`], but accepts a time after the end of the archive if the keyspace has been idle since that end.
/// Entries that the archive cannot date rule that out.
pub(super) fn rebuild_allowing_idle(
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    history: &History,
    target: Target,
    file: &Path,
) -> Result<RestoredKeyspace, RestoreError> {
    match (target, rebuild(reader, history, target, file)) {
        (Target::Time(time), Err(RestoreError::AfterEnd { end, last_slot, .. }))
            if last_slot == end.slot && idle::confirm(live, history, end.revision, last_slot, time) =>
        {
            let name = &history.id().keyspace;
            eprintln!("the leader confirms that {name} has not changed since {}", end.time);
            rebuild(reader, history, Target::Slot(end.slot), file)
        }
        (_, rebuilt) => rebuilt,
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
             of them is restored. --at '{until}' includes them",
            restored.time
        );
    }
    Ok(restored)
}

/// Returns the summary of the restored state, with its time and settings.
pub(super) fn restored_json(id: &HistoryId, restored: &RestoredKeyspace) -> Value {
    let (mut fields, settings) = (summary_json(&restored.summary), &restored.settings);
    let write_within = settings.keyspaces.reads.write_within();
    fields["keyspace"] = json!(id.keyspace);
    // These are the values for `--cluster` and `--id`. The summary's `cluster_id` is the one that clients see.
    fields["archive_cluster_id"] = json!(hex(id.cluster_id));
    fields["id"] = json!(hex(id.id));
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
