//! `synod backup restore --all`: restores every keyspace of a cluster from its archive alone.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use backup::{ArchiveReader, History, RestoreError, Restored, Target};
use serde_json::json;
use settings::keyspace::DEFAULT;
use storage::machine::Keyspaces;

use super::restore::{RestoreArgs, rebuild, restored_json};
use super::source::{NodeBackup, choices, hex};
use super::work_directory;
use crate::PrintFormat;
use crate::output::print_step;
use crate::snapshot::{check_restore, send_restore};

/// A keyspace whose state is in a file.
struct Rebuilt {
    name: String,
    file: PathBuf,
    restored: Restored,
}

pub(super) fn restore(args: &RestoreArgs, reader: &ArchiveReader, output: PrintFormat) -> Result<()> {
    let histories = select_cluster(args, reader)?;
    let dir = match &args.to {
        Some(dir) => {
            std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
            let rebuilt = rebuild_all(args, reader, &histories, dir, output)?;
            rebuilt
                .iter()
                .for_each(|one| print_restored(one, &one.file.display().to_string(), output));
            return Ok(());
        }
        None => work_directory(args.work_dir.as_deref())?,
    };
    let check = |name: &str| args.placement.check_keyspace(&args.admin, name);
    if !args.skip.iter().any(|name| name == DEFAULT) {
        check(DEFAULT).context("--all needs a new cluster, or --skip default")?;
    }
    // Every file is rebuilt and checked before anything changes.
    let rebuilt = rebuild_all(args, reader, &histories, dir.path(), output)?;
    let mut checked = Vec::new();
    for one in rebuilt {
        let is_new = check(&one.name)?;
        let steps = check_restore(&args.admin, &one.name, &one.file, args.bump.amount()?)?;
        checked.push((one, is_new, steps));
    }
    for (mut one, is_new, steps) in checked {
        let (name, settings) = (&one.name, &one.restored.settings);
        if name == DEFAULT {
            args.placement.configure_default(&args.admin, settings, output)?;
        } else if is_new {
            args.placement.create(&args.admin, name, settings)?;
        }
        send_restore(&args.admin, name, &steps)?;
        one.restored.summary = steps.into_summary();
        print_restored(&one, "the cluster", output);
    }
    Ok(())
}

/// Returns the histories of the one cluster that the options select.
fn select_cluster(args: &RestoreArgs, reader: &ArchiveReader) -> Result<Vec<History>> {
    let mut histories = args.source.select(reader, None)?;
    if args.to.is_none() {
        // The new cluster may already archive to the same URL.
        let (new, _) = NodeBackup::fetch(&args.admin.nodes, DEFAULT).context("no node of the new cluster responded")?;
        histories.retain(|history| !new.owns(history.id()));
    }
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
    reader: &ArchiveReader,
    histories: &[History],
    dir: &Path,
    output: PrintFormat,
) -> Result<Vec<Rebuilt>> {
    let target = args.target();
    check_time(reader, histories, target)?;
    let rebuild_one = |history: &History| {
        let name = history.id().keyspace.clone();
        let file = dir.join(format!("{name}.snap"));
        let restored = match rebuild(reader, history, target, &file) {
            // An idle keyspace uploads nothing.
            Err(RestoreError::AfterEnd { .. }) => rebuild(reader, history, Target::Latest, &file),
            restored => restored,
        };
        restored.map(|restored| Rebuilt { name, file, restored })
    };
    let default = histories.iter().find(|history| history.id().keyspace == DEFAULT);
    let advice = "the list of keyspaces is in default, which cannot be restored; restore the others by name";
    let default = rebuild_one(default.context(advice)?).context(advice)?;
    let catalogue = &default.restored.settings.keyspaces;
    print_omitted(histories, catalogue, output);
    let mut all = Vec::new();
    let served = catalogue.catalogue.values().filter(|entry| entry.deleted.is_none());
    for entry in served.filter(|entry| !args.skip.contains(&entry.name)) {
        let advice = || format!("{0} cannot be restored (--skip {0} leaves it out)", entry.name);
        let history = histories.iter().find(|history| history.id().id == entry.id);
        let history = history.context("it is not in the archive").with_context(advice)?;
        all.push(rebuild_one(history).with_context(advice)?);
    }
    if args.skip.contains(&default.name) {
        std::fs::remove_file(&default.file).with_context(|| default.file.display().to_string())?;
    } else {
        all.push(default);
    }
    Ok(all)
}

/// Refuses a time after the end of every keyspace's archive.
fn check_time(reader: &ArchiveReader, histories: &[History], target: Target) -> Result<()> {
    let Target::Time(time) = target else { return Ok(()) };
    let mut ends = Vec::new();
    for history in histories {
        let timeline = reader.block_on(history.recent_timeline())?;
        ends.extend(timeline.windows().last().map(|window| window.to.time));
    }
    if let Some(end) = ends.into_iter().max().filter(|end| *end < time) {
        bail!("{time} is after the archive, which ends at {end}; --latest restores the end of the archive");
    }
    Ok(())
}

/// Names the archived keyspaces that the cluster did not serve at the target.
fn print_omitted(histories: &[History], catalogue: &Keyspaces, output: PrintFormat) {
    for id in histories.iter().map(History::id).filter(|id| id.keyspace != DEFAULT) {
        let reason = match catalogue.catalogue.get(&id.keyspace).filter(|entry| entry.id == id.id) {
            Some(entry) if entry.deleted.is_none() => continue,
            Some(_) => "it was deleted",
            None => "it was purged earlier or created later",
        };
        let (name, id) = (&id.keyspace, hex(id.id));
        let text = format!("{name} (--id {id}) is left out, because {reason}; you can restore it by name");
        print_step(output, "info", &text);
    }
}

fn print_restored(one: &Rebuilt, place: &str, output: PrintFormat) {
    let (name, summary, time) = (&one.name, &one.restored.summary, one.restored.time);
    let (revision, keys) = (summary.revision, summary.keys);
    let text = format!("{name}: the state of {time} is in {place}, with revision {revision} and {keys} keys");
    match output {
        PrintFormat::Table => println!("{text}"),
        PrintFormat::Json => {
            let mut fields = restored_json(name, &one.restored);
            (fields["step"], fields["text"]) = (json!("restored"), json!(text));
            println!("{fields}");
        }
    }
}
