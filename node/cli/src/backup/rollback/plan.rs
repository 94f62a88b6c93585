//! Finds and checks the state to which a keyspace is rolled back. Nothing changes in the cluster.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use archive::{ArchiveReader, BucketUrl, History, RunningCluster, Timestamp};
use backup::{BackupDirectory, BackupSummary, RestoreSteps};
use client::survey::placement::{allows, describe_regions};
use settings::keyspace::DEFAULT;

use super::consent::current_command;
use super::keyspace::LiveKeyspace;
use super::{RollbackArgs, UNCHANGED};
use crate::backup::command_line::PrintedCommand;
use crate::backup::final_upload::last_archived_revision;
use crate::backup::lineage::{choices, list_kept};
use crate::backup::live::LiveCluster;
use crate::backup::node_backup::{NodeBackup, hex};
use crate::backup::origin;
use crate::backup::restore::rebuild_allowing_idle;
use crate::restore::{choose_bump, fetch_tombstone, served_revision};
use crate::snapshot::files::with_backup;
use crate::work_directory::work_directory;

/// More revisions than a lost keyspace can have served after the end of its archive.
const UNARCHIVED_REVISIONS: i64 = 1_000_000_000;

/// A verified state, ready to be sent.
pub(super) struct RollbackPlan {
    pub(super) steps: RestoreSteps,
    /// Whether the running keyspace itself has had this state.
    pub(super) is_own: bool,
    /// The time of the state, if a time has selected it. Otherwise the archive may only know a much earlier one.
    pub(super) time: Option<Timestamp>,
    /// Identifies the state, and how it is split into pages.
    pub(super) source: u64,
    /// The highest revision that the state's store, or an earlier keyspace of this name, may have served.
    pub(super) floor: i64,
    /// The archive from which the state comes, unless it is a backup file.
    pub(super) url: Option<BucketUrl>,
    /// The command that selects the same state again.
    pub(super) command: PrintedCommand,
}

impl RollbackPlan {
    /// Calls `roll_back` with the plan, whose temporary files are removed afterwards.
    pub(super) fn with(
        args: &RollbackArgs,
        keyspace: &mut LiveKeyspace<'_>,
        roll_back: impl FnOnce(&RollbackPlan, &mut LiveKeyspace<'_>) -> Result<()>,
    ) -> Result<()> {
        let Some(from) = &args.from else {
            let dir = work_directory(args.work_dir.as_deref()).context(UNCHANGED)?;
            let plan = RollbackPlan::from_archive(args, keyspace, &dir.path().join("rollback.snap"))
                .and_then(|plan| plan.check_protection(args, keyspace));
            return roll_back(&plan.context(UNCHANGED)?, keyspace);
        };
        // The parser cannot check this, because the same URL may be in a node's environment.
        ensure!(
            !current_command().has("--url"),
            "--from and --url both name a backup: give one of them"
        );
        // The ID of the keyspace tells whether the newest backup is the right one, unless any store is accepted.
        let pick = if args.other_store {
            BackupDirectory::newest_of_only_store
        } else {
            BackupDirectory::newest
        };
        let done = with_backup(from, &args.source.bucket, pick, |file, exact| {
            let plan = RollbackPlan::from_file(args, keyspace, file, &exact)
                .and_then(|plan| plan.check_protection(args, keyspace));
            roll_back(&plan.context(UNCHANGED)?, keyspace)
        });
        done.context(UNCHANGED)?
    }

    pub(super) fn summary(&self) -> &BackupSummary {
        self.steps.file_summary()
    }

    /// Names the state in a sentence.
    pub(super) fn describe(&self) -> String {
        let dated = self.time.map(|time| format!(" of {time}")).unwrap_or_default();
        let store = if self.is_own { "" } else { " of another store" };
        format!("revision {}{dated}{store}", self.summary().revision)
    }

    /// Fails if the keys of another store would leave its regions, or lose its own client CA.
    fn check_protection(self, args: &RollbackArgs, keyspace: &LiveKeyspace<'_>) -> Result<RollbackPlan> {
        const ADVICE: &str = "Restore it as a new keyspace, which gets the same protection";
        if self.is_own {
            return Ok(self);
        }
        let (name, saved) = (&args.name, &self.steps.omitted);
        if let Some(rule) = &saved.placement {
            let (status, regions) = (keyspace.read_status()?, Vec::from_iter(rule.regions.iter().cloned()));
            let mut members = status.newest_members().iter();
            if let Some(outside) = members.find(|member| !allows(&regions, &member.region)) {
                let (allowed, region) = (describe_regions(&regions), &outside.region);
                bail!("the saved keyspace was only on {allowed}, but {name} has a replica in {region}. {ADVICE}");
            }
        }
        ensure!(
            !saved.policy.client_ca.is_required()
                || (args.admin.nodes().look_up(name)?).is_some_and(|live| live.own_client_ca),
            "the saved keyspace had its own client CA, but {name} has none. {ADVICE}"
        );
        Ok(self)
    }

    /// Rebuilds the state in `file`.
    fn from_archive(args: &RollbackArgs, keyspace: &LiveKeyspace<'_>, file: &Path) -> Result<RollbackPlan> {
        let (name, command) = (&args.name, current_command());
        let cluster = LiveCluster::fetch(&args.admin.nodes);
        let reader = args.source.open(&cluster, Some(name))?;
        let reader = args.point.add_previous(reader, &args.source, &cluster)?;
        reader.bucket().wait_for_first_response();
        let is_live = match_live_history(args, keyspace)?;
        // H15: a keyspace returns to its own past, on whichever side of a recovery it is.
        let running = cluster.running().map(|running| RunningCluster {
            is_confirmed: true,
            ..running
        });
        let histories = args.source.select(&reader, Some(name), running)?;
        let live: Vec<History> = histories.iter().filter(|history| is_live(history)).cloned().collect();
        let history = match (&live[..], &histories[..]) {
            ([live], _) => live,
            (_, [other]) if command.has("--id") || command.has("--cluster") => other,
            _ => bail!(
                "{} has no single archive of the running keyspace {name}. To use one of these, select it:{}",
                reader.bucket().url(),
                choices(&reader, &histories)?
            ),
        };

        let restored = rebuild_allowing_idle(&cluster, &reader, history, args.point.target(), file)?;
        origin::check(&args.source, &cluster, &reader, history, restored.summary.revision)?;
        let (steps, source) = read_steps(keyspace, file)?;

        let tombstone = fetch_tombstone(&args.admin.nodes, name)?;
        let is_lost = |other: &History| {
            let id = other.id();
            (&id.cluster, &id.keyspace) == (&history.id().cluster, name)
                && !is_live(other)
                && !tombstone.ids.contains(&id.id)
        };
        let floor = served_by_lost(&reader, &cluster, is_lost)?.max(tombstone.revision);
        Ok(RollbackPlan {
            steps,
            is_own: is_live(history),
            time: args.point.at.map(|_| restored.time),
            source,
            floor: floor.max(restored.summary.revision),
            url: Some(reader.bucket().url().clone()),
            command: command.pinned(history.id(), args.point.target(), &restored),
        })
    }

    /// Checks `file`, which is a local plaintext of the backup at the path or URL `exact`.
    fn from_file(
        args: &RollbackArgs,
        keyspace: &mut LiveKeyspace<'_>,
        file: &Path,
        exact: &Path,
    ) -> Result<RollbackPlan> {
        let (name, (steps, source)) = (&args.name, read_steps(keyspace, file)?);
        let (log, revision) = (steps.file_summary().cluster_id, steps.file_summary().revision);

        let current = keyspace.read_rollback()?;
        // The log of `default` may have the same ID in another cluster, and any log in a copy of the disks.
        let is_own = log == keyspace.read_status()?.cluster_id
            && (name != DEFAULT || current.history_id == Some(steps.omitted.history_id))
            && revision <= current.revision;
        ensure!(
            is_own || args.other_store,
            "{} lacks the ID of the running keyspace {name}, or is ahead of it, so it may be a backup of another \
             store. Give another file, or accept this one with --other-store",
            exact.display()
        );

        let mut floor = revision;
        if !is_own {
            // As after a restore, the clients of that store may have seen later revisions than the file has.
            let bump = choose_bump(revision, Some(revision), Timestamp::now())?;
            let tombstone = fetch_tombstone(&args.admin.nodes, name)?;
            floor = served_revision(&tombstone, log, revision).max(revision.saturating_add_unsigned(bump));
        }
        Ok(RollbackPlan {
            steps,
            is_own,
            time: None,
            source,
            floor,
            url: None,
            command: current_command().with("--from", exact.display()),
        })
    }
}

/// Verifies a file, and returns its steps and the number that identifies them.
fn read_steps(keyspace: &LiveKeyspace<'_>, file: &Path) -> Result<(RestoreSteps, u64)> {
    let largest = keyspace.read_limits()?.max_request_bytes;
    // With a bump, the steps have only the newest version of each key.
    let steps = RestoreSteps::check(file, 1, largest)?;
    let source = steps.source ^ largest as u64;
    Ok((steps, source))
}

/// Returns a function that recognizes the history of the running keyspace.
pub(super) fn match_live_history(
    args: &RollbackArgs,
    keyspace: &LiveKeyspace<'_>,
) -> Result<impl Fn(&History) -> bool + use<>> {
    let status = keyspace.read_status()?;
    // The ID of `default` is the same in all clusters with one name, and that of any keyspace in a copy of the disks.
    let cluster = match status.backup.and_then(|backup| backup.history) {
        None => NodeBackup::fetch_with_id(&args.admin.nodes)?.history,
        known => known,
    };
    let (log, is_default) = (status.cluster_id, args.name == DEFAULT);
    Ok(move |history: &History| {
        let id = history.id();
        id.id == log
            && cluster
                .as_ref()
                .map_or(!is_default, |cluster| *cluster == hex(id.cluster_id))
    })
}

/// Returns a revision above all that were served by the keyspaces of which only an archive is left.
fn served_by_lost(
    reader: &ArchiveReader,
    cluster: &LiveCluster<'_>,
    is_lost: impl Fn(&History) -> bool,
) -> Result<i64> {
    let mut served = 0;
    let histories = list_kept(reader, cluster.running())?;
    for history in histories.iter().filter(|history| is_lost(history)) {
        served = served.max(last_archived_revision(reader, history)?.saturating_add(UNARCHIVED_REVISIONS));
    }
    Ok(served)
}
