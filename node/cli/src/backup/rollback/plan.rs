//! Rebuilds and checks the state to which a keyspace is rolled back. Nothing changes in the cluster.

use anyhow::{Context, Result, bail};
use archive::{ArchiveReader, BucketUrl, History, RestoredKeyspace, RunningCluster, Target};
use backup::RestoreSteps;
use base::space::ByteSize;
use settings::keyspace::DEFAULT;
use tempfile::TempDir;

use super::RollbackArgs;
use super::keyspace::LiveKeyspace;
use crate::backup::command_line::PrintedCommand;
use crate::backup::final_upload::last_archived_revision;
use crate::backup::lineage::{choices, list_kept};
use crate::backup::live::{LiveCluster, is_same_archive};
use crate::backup::node_backup::{NodeBackup, hex};
use crate::backup::origin;
use crate::backup::restore::{rebuild, rebuild_allowing_idle};
use crate::restore::{MAX_JOURNAL_BYTES, fetch_tombstone};
use crate::work_directory::work_directory;

/// More revisions than a lost keyspace can have served after the end of its archive.
const UNARCHIVED_REVISIONS: i64 = 1_000_000_000;

/// A verified state, ready to be staged.
pub(super) struct RollbackPlan {
    pub(super) restored: RestoredKeyspace,
    pub(super) steps: RestoreSteps,
    /// Identifies the state, and how it is split into pages.
    pub(super) source: u64,
    /// The highest revision that earlier keyspaces of this name may have served.
    pub(super) floor: i64,
    /// The archive from which the state comes.
    pub(super) url: BucketUrl,
    /// The command that selects the same state again.
    pub(super) command: PrintedCommand,
    _dir: TempDir,
}

impl RollbackPlan {
    pub(super) fn build(args: &RollbackArgs, keyspace: &LiveKeyspace<'_>) -> Result<RollbackPlan> {
        let (name, command) = (&args.name, PrintedCommand::current("rollback"));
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
        let dir = work_directory(args.work_dir.as_deref())?;
        let file = dir.path().join("rollback.snap");
        let restored = rebuild_allowing_idle(&cluster, &reader, history, args.point.target(), &file)?;
        origin::check(&args.source, &cluster, &reader, history, restored.summary.revision)?;
        let largest = keyspace.read_limits()?.max_request_bytes;
        // With a bump, the steps have only the newest version of each key.
        let steps = RestoreSteps::check(&file, 1, largest)?;
        let tombstone = fetch_tombstone(&args.admin.nodes, name)?;
        let is_lost = |other: &History| {
            let id = other.id();
            (&id.cluster, &id.keyspace) == (&history.id().cluster, name)
                && !is_live(other)
                && !tombstone.ids.contains(&id.id)
        };
        let floor = served_by_lost(&reader, &cluster, is_lost)?.max(tombstone.revision);
        Ok(RollbackPlan {
            source: steps.source ^ largest as u64,
            floor: floor.max(restored.summary.revision),
            url: reader.bucket().url().clone(),
            command: command.pinned(history.id(), args.point.target(), &restored),
            restored,
            steps,
            _dir: dir,
        })
    }

    /// Rebuilds the current state from the keyspace's archive at `url`, which must reach `revision`. The nodes only know
    /// what they have uploaded, and not whether it is still intact.
    pub(super) fn check_undo(
        &self,
        args: &RollbackArgs,
        keyspace: &LiveKeyspace<'_>,
        url: &str,
        revision: i64,
    ) -> Result<()> {
        let live = LiveCluster::fetch(&args.admin.nodes);
        let reader = if is_same_archive(url, &self.url) {
            args.source.open(&live, Some(&args.name))?
        } else {
            args.source.open_own(&live, url)?
        };
        reader.bucket().wait_for_first_response();
        let history = reader
            .histories()?
            .into_iter()
            .find(match_live_history(args, keyspace)?);
        let history = history.with_context(|| format!("{url} has no archive of {}", args.name))?;
        let dir = work_directory(args.work_dir.as_deref())?;
        let reached = rebuild(&reader, &history, Target::Latest, &dir.path().join("current.snap"))?
            .summary
            .revision;
        if reached < revision {
            bail!("{url} ends with revision {reached}, although revision {revision} was uploaded");
        }
        Ok(())
    }

    /// Checks that every replica has space and quota for the versions that the switch may add, and unless `is_staged`,
    /// for the staged state too. The switch cannot be stopped, and the staged state is freed only later.
    pub(super) fn check_capacity(&self, keyspace: &LiveKeyspace<'_>, is_staged: bool) -> Result<()> {
        let (stored, journal) = if is_staged {
            (self.steps.stored_bytes, 0)
        } else {
            (2 * self.steps.stored_bytes, self.steps.raw_bytes.min(MAX_JOURNAL_BYTES))
        };
        let status = keyspace.read_status()?;
        let total = status.store_bytes + stored;
        // Above the limit, the next write of a client would raise the alarm in the middle of the rollback.
        if let Some(limit) = status.size_limit.filter(|limit| *limit < total) {
            let (total, limit) = (ByteSize(total), ByteSize(limit));
            bail!(
                "the store would have {total}, and its size limit is {limit}: raise it with \
                 synod keyspace limit {} --size-limit SIZE",
                keyspace.name()
            );
        }
        Ok(keyspace.read_limits()?.capacity.check(journal + stored, total)?)
    }
}

/// Returns a function that recognizes the history of the running keyspace.
fn match_live_history(args: &RollbackArgs, keyspace: &LiveKeyspace<'_>) -> Result<impl Fn(&History) -> bool + use<>> {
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
