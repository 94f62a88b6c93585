//! `synod backup restore --all` and `synod bootstrap --from`: restores every keyspace of a cluster from its archive.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use archive::{ArchiveReader, History, RestoreError, RestoredKeyspace, Target};
use backup::RestoreSteps;
use settings::Limits;
use settings::keyspace::DEFAULT;

use super::command_line::PrintedCommand;
use super::idle;
use super::lineage::choices;
use super::live::LiveCluster;
use super::node_backup::{NodeBackup, hex};
use super::omissions::Omissions;
use super::origin;
use super::placement::{DestinationState, resolve_unplaced};
use super::point::target_at_end;
use super::protection::ProtectionReader;
use super::restore::{RestoreArgs, rebuild, rebuild_allowing_idle, restored_json};
use super::revisions::RestorePoint;
use crate::bucket_flags::BucketFlags;
use crate::create_cluster::ClusterRestore;
use crate::keyspace::PlacementChoice;
use crate::output::{print_step, print_step_with};
use crate::restore::{RestorePolicy, check_space, fetch_tombstone, placement_of, read_steps, send_restore};
use crate::work_directory::work_directory;

/// A keyspace whose state is in a file.
struct RebuiltKeyspace {
    name: String,
    history: History,
    file: PathBuf,
    restored: RestoredKeyspace,
    /// The placement in the archived catalogue, which the keyspace's own log may not have adopted yet.
    placement: Option<PlacementChoice>,
}

impl RebuiltKeyspace {
    fn point<'a>(&'a self, live: &'a LiveCluster<'_>, reader: &'a ArchiveReader) -> RestorePoint<'a> {
        RestorePoint {
            live,
            reader,
            history: &self.history,
            revision: self.restored.summary.revision,
        }
    }
}

/// Returns whether `source` is the URL of a continuous backup.
pub(crate) fn is_archive(source: &Path, flags: &BucketFlags) -> Result<bool> {
    match source
        .to_str()
        .filter(|text| text.contains("://") && !text.ends_with(".snap"))
    {
        Some(url) => Ok(!flags.open(&url.parse()?)?.histories()?.is_empty()),
        None => Ok(false),
    }
}

/// Creates a cluster from the archive at `url`.
pub(crate) fn restore_cluster(restore: &ClusterRestore<'_>, url: &str) -> Result<()> {
    let args = &RestoreArgs::of_bootstrap(restore, url);
    // The cluster runs only if this command is repeated.
    let before = LiveCluster::fetch(&args.admin.nodes);
    let reader = &args.source.open(&before, None)?;
    let new = before.default.is_ok().then(|| NodeBackup::fetch_with_id(before.nodes));
    let histories = select_cluster(args, &before, reader, new.transpose()?.as_ref())?;
    let command = pin(PrintedCommand::of_bootstrap(url), args, &histories);
    let mut omissions = Omissions::new(args, &before, &command);
    let dir = work_directory(args.work_dir.as_deref())?;
    let rebuilt = rebuild_all(args, &before, reader, &histories, dir.path(), &mut omissions)?;

    let default = rebuilt.last().context("default is not restored")?;
    if !restore.create_cluster(&RestoreSteps::check(&default.file, 1, Limits::MAX_REQUEST_BYTES)?)? {
        return omissions.into_result();
    }
    let live = LiveCluster::fetch(&args.admin.nodes);
    restore_rebuilt(args, &live, reader, rebuilt, &command)?;
    omissions.into_result()
}

/// Makes a command select the same cluster and point when it is run later.
fn pin(command: PrintedCommand, args: &RestoreArgs, histories: &[History]) -> PrintedCommand {
    let cluster = histories.first().map(|history| hex(history.id().cluster_id));
    command
        .with_target(args.target())
        .with("--cluster", cluster.unwrap_or_default())
}

pub(super) fn restore(args: &RestoreArgs, live: &LiveCluster<'_>, reader: &ArchiveReader) -> Result<()> {
    let new = args.to.is_none().then(|| NodeBackup::fetch_with_id(&args.admin.nodes));
    let new = new.transpose().context("no node of the new cluster responded")?;
    let histories = select_cluster(args, live, reader, new.as_ref())?;
    let command = pin(PrintedCommand::current("restore"), args, &histories);
    let mut omissions = Omissions::new(args, live, &command);
    if let Some(dir) = &args.to {
        write_files(args, live, reader, &histories, dir, &mut omissions)?;
        return omissions.into_result();
    }
    args.access.load()?;
    let dir = work_directory(args.work_dir.as_deref())?;
    if !args.skip.iter().any(|name| name == DEFAULT) {
        args.placement
            .check_keyspace(&args.admin, DEFAULT, None)
            .context("--all needs a new cluster, or --skip default")?;
    }
    // Every file is rebuilt and checked before anything changes.
    let rebuilt = rebuild_all(args, live, reader, &histories, dir.path(), &mut omissions)?;
    restore_rebuilt(args, live, reader, rebuilt, &command)?;
    omissions.into_result()
}

/// Restores the keyspaces into the running cluster, after checking all of them.
fn restore_rebuilt(
    args: &RestoreArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    rebuilt: Vec<RebuiltKeyspace>,
    command: &PrintedCommand,
) -> Result<()> {
    let (bump, access) = (args.bump.stated()?, args.access.load()?);
    let ends = ProtectionReader::new(args, live, reader);
    let mut checked = Vec::new();
    // `default` is checked first, because it tells whether this is the wrong cluster.
    for mut one in rebuilt.into_iter().rev() {
        let name = &one.name;
        let last = ends.read(&one.history, &one.restored.settings);
        // At the end of the archive, the catalogue is ahead of the keyspace's own log.
        let mut placement = one.placement.take();
        if args.target() != Target::Latest {
            let found = ends.find_placement(one.history.id(), &last, placement);
            placement = found.with_context(|| skip_advice(name))?;
        }
        let placement = match placement {
            None => resolve_unplaced(&args.admin, name, PlacementChoice::default()),
            archived => args.placement.resolve(&args.admin, name, archived),
        };
        let placement = placement.with_context(|| skip_advice(name))?;
        let tombstone = fetch_tombstone(&args.admin.nodes, name)?;
        let mut steps = read_steps(&args.admin, name, &one.file, bump, &access)?;
        one.point(live, reader)
            .set_bump(&args.admin, name, &tombstone, bump, &mut steps)?;
        check_space(&args.admin, name, &steps, placement.regions())?;
        let state = args.placement.check_keyspace(&args.admin, name, Some(&steps))?;
        let policy = match state {
            DestinationState::Restored { .. } => None,
            _ => {
                let policy = RestorePolicy::plan(&args.admin, name, &steps, &access, last.original);
                Some(policy.with_context(|| skip_advice(name))?)
            }
        };
        checked.push((one, state, steps, placement, policy));
    }
    eprintln!("if this is interrupted, resume it with: {command}");
    for (mut one, state, steps, placement, policy) in checked.into_iter().rev() {
        let (name, settings) = (&one.name, &one.restored.settings);
        if let Some(policy) = policy {
            if name == DEFAULT {
                args.placement.configure_default(&args.admin, settings)?;
            } else if state == DestinationState::New {
                args.placement.create(&args.admin, name, settings, placement)?;
            }
            send_restore(&args.admin, name, &steps, &policy)?;
        } else {
            let since = match state {
                DestinationState::Restored { is_written: true } => "; the writes since then are kept",
                _ => "",
            };
            print_step("info", &format!("{name} was restored by an earlier run{since}"));
        }
        one.restored.summary = steps.into_summary();
        print_restored(&one, "the cluster");
    }
    Ok(())
}

/// Writes `dir/NAME.snap` for each keyspace, or none of these files.
fn write_files(
    args: &RestoreArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    histories: &[History],
    dir: &Path,
    omissions: &mut Omissions<'_>,
) -> Result<()> {
    let place = |name: &str| dir.join(format!("{name}.snap"));
    let named = || dir.display().to_string();
    settings::permissions::create_directories(dir).with_context(named)?;
    let work = work_directory(Some(dir))?;
    let rebuilt = rebuild_all(args, live, reader, histories, work.path(), omissions)?;
    for one in &rebuilt {
        // An interrupted run may have written the same state.
        let (file, summary) = (place(&one.name), &one.restored.summary);
        if file.try_exists()? && !backup::inspect(&file).is_ok_and(|found| found.checksum == summary.checksum) {
            bail!("{} already exists: choose another directory", file.display());
        }
    }
    for one in rebuilt {
        std::fs::rename(&one.file, place(&one.name)).with_context(named)?;
        one.point(live, reader).warn_of_later_history();
        print_restored(&one, &place(&one.name).display().to_string());
    }
    std::fs::File::open(dir)
        .and_then(|dir| dir.sync_all())
        .with_context(named)
}

/// Returns the histories of the one cluster that the options select. The `new` cluster may archive to the same URL.
fn select_cluster(
    args: &RestoreArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    new: Option<&NodeBackup>,
) -> Result<Vec<History>> {
    let mut histories = args.source.select(reader, None, live.running())?;
    histories.retain(|history| new.is_none_or(|new| !new.owns(history.id())));
    let Some(first) = histories.first().map(|history| history.id().cluster_id) else {
        bail!("the only matching archive is that of the running cluster, and --all restores into a new cluster");
    };
    if histories.iter().any(|history| history.id().cluster_id != first) {
        histories.retain(|history| history.id().keyspace == DEFAULT);
        bail!(
            "the archive has several clusters. Select one:{}",
            choices(reader, &histories)?
        );
    }
    Ok(histories)
}

/// Writes one file into `dir` for each keyspace that existed at the target. `default` is the last in the result,
/// because its users apply to the cluster as soon as it is restored.
fn rebuild_all(
    args: &RestoreArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    histories: &[History],
    dir: &Path,
    omissions: &mut Omissions<'_>,
) -> Result<Vec<RebuiltKeyspace>> {
    let target = args.target();
    let is_after_all = check_time(args, live, reader, histories)?;
    let rebuild_one = |history: &History| {
        let name = history.id().keyspace.clone();
        let file = dir.join(format!("{name}.snap"));
        let rebuilt = match is_after_all {
            true => rebuild_allowing_idle(live, reader, history, target, &file),
            false => rebuild(reader, history, target, &file),
        };
        let restored = match rebuilt {
            Err(RestoreError::AfterEnd { end, last_slot, .. }) if !is_after_all => {
                if idle::has_later_changes(live, history, end.revision, last_slot) {
                    eprintln!(
                        "warning: the archive of {name} ends at {}, and its leader has later changes. To include \
                         those before the requested time, repeat the command when they are archived",
                        end.time
                    );
                }
                rebuild(reader, history, target_at_end(&name, end, last_slot), &file)
            }
            restored => restored,
        }?;
        origin::check(&args.source, live, reader, history, restored.summary.revision)?;
        anyhow::Ok(RebuiltKeyspace {
            name,
            history: history.clone(),
            file,
            restored,
            placement: None,
        })
    };
    let default = histories.iter().find(|history| history.id().keyspace == DEFAULT);
    let advice = "the list of keyspaces is in default, which cannot be restored; restore the others by name";
    let default_history = default.context(advice)?;
    let default = rebuild_one(default_history).context(advice)?;
    let catalogue = &default.restored.settings.keyspaces;
    omissions.report_unserved(reader, histories, catalogue, default.restored.time)?;
    let mut all = Vec::new();
    let served = catalogue.catalogue.values().filter(|entry| entry.deleted.is_none());
    for entry in served.filter(|entry| !args.skip.contains(&entry.name)) {
        if omissions.report_if_elsewhere(entry, default_history) {
            continue;
        }
        let advice = || skip_advice(&entry.name);
        let history = histories.iter().find(|history| history.id().id == entry.id);
        let history = history.context("it is not in the archive").with_context(advice)?;
        all.push(RebuiltKeyspace {
            placement: entry.placement.as_ref().and_then(|placed| placement_of(&placed.rule)),
            ..rebuild_one(history).with_context(advice)?
        });
    }
    all.extend((!args.skip.contains(&default.name)).then_some(default));
    Ok(all)
}

fn skip_advice(name: &str) -> String {
    format!("{name} cannot be restored (--skip {name} leaves it out)")
}

/// Returns whether the target is a time after the end of every keyspace's archive. Fails in that case unless the
/// archived cluster runs, because only its leaders can confirm that it has been idle.
fn check_time(
    args: &RestoreArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    histories: &[History],
) -> Result<bool> {
    let Target::Time(time) = args.target() else {
        return Ok(false);
    };
    let mut ends = Vec::new();
    for history in histories {
        let timeline = reader.block_on(history.recent_timeline())?;
        ends.extend(timeline.windows().last().map(|window| window.to.time));
    }
    let Some(end) = ends.into_iter().max().filter(|end| *end < time) else {
        return Ok(false);
    };
    let is_archived_by = |node: &NodeBackup| histories.iter().any(|history| node.owns(history.id()));
    if !live.default.as_ref().is_ok_and(is_archived_by) {
        bail!("{time} is after the archive, which ends at {end}; --latest restores the end of the archive");
    }
    Ok(true)
}

fn print_restored(one: &RebuiltKeyspace, place: &str) {
    let (name, summary, time) = (&one.name, &one.restored.summary, one.restored.time);
    let (revision, keys) = (summary.revision, summary.keys);
    let text = format!("{name}: the state of {time} is in {place}, with revision {revision} and {keys} keys");
    print_step_with("restored", &text, restored_json(one.history.id(), &one.restored));
}
