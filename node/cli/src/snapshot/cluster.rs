//! Restores the backup files of a lost cluster, for `synod bootstrap --from`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use backup::{BackupDirectory, RestoreSteps};
use settings::Limits;
use settings::keyspace::{DEFAULT, check_name};

use super::keyspace::RestoreTarget;
use super::{bucket, read_backup, resolve_backup};
use crate::bucket_flags::BucketFlags;
use crate::create_cluster::ClusterRestore;
use crate::output::print_step;

/// A keyspace's verified backup, as a local file without encryption.
struct Verified<'v> {
    name: &'v str,
    file: &'v Path,
    steps: &'v RestoreSteps,
}

/// Restores the file or the directory `source`.
pub(crate) fn restore_cluster(restore: &ClusterRestore<'_>, source: &Path) -> Result<()> {
    let found = find_keyspaces(source, &restore.options.bucket)?;
    let is_whole_cluster = found.is_some();
    let mut others = found.unwrap_or_default();
    let default = match others.remove(DEFAULT) {
        Some(default) => default,
        None if is_whole_cluster => bail!("{} has no backup of default", source.display()),
        None => source.to_owned(),
    };

    verify(restore, DEFAULT, &default, &mut |default| {
        let selected = select(restore, &default.steps.omitted.keyspaces, &others, is_whole_cluster)?;
        restore_after_verifying(restore, &selected, &[default])
    })
}

/// Returns the backup of each keyspace, or `None` if `source` has that of only one. `synod snapshot save
/// --all-keyspaces` writes a directory for each, and `synod backup restore --all --out` a file `NAME.snap`.
fn find_keyspaces(source: &Path, flags: &BucketFlags) -> Result<Option<BTreeMap<String, PathBuf>>> {
    let mut found = BTreeMap::new();
    match bucket::parse_url(source)? {
        Some(url) if bucket::is_directory(&url) => {
            let reader = flags.open(&url)?;
            for name in reader.block_on(reader.bucket().list_directories(""))? {
                found.insert(name.clone(), reader.bucket().url_of(&name).into());
            }
        }
        None if source.is_dir() => {
            for entry in source.read_dir().with_context(|| source.display().to_string())? {
                let path = entry?.path();
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let name = name
                    .strip_suffix(".snap")
                    .filter(|_| path.is_file())
                    .or(path.is_dir().then_some(&*name));
                found.extend(name.map(|name| (name.to_owned(), path.clone())));
            }
            if !found.contains_key(DEFAULT) && BackupDirectory::open(source)?.newest().is_ok() {
                return Ok(None);
            }
        }
        _ => {}
    }
    found.retain(|name, _| name == DEFAULT || check_name(name).is_ok());
    Ok(Some(found).filter(|found| !found.is_empty()))
}

/// Returns the backups of the keyspaces in the `catalogue` of `default`. A directory also keeps those of deleted ones.
fn select<'f>(
    restore: &ClusterRestore<'_>,
    catalogue: &BTreeMap<String, u64>,
    found: &'f BTreeMap<String, PathBuf>,
    is_whole_cluster: bool,
) -> Result<Vec<(&'f str, &'f Path)>> {
    let is_wanted = |name: &String| !restore.options.skip.contains(name);
    if let Some(name) = (restore.options.skip.iter()).find(|name| !catalogue.contains_key(*name)) {
        bail!("--skip {name}: the saved cluster had no such keyspace");
    }
    for name in catalogue
        .keys()
        .filter(|name| is_wanted(name) && !found.contains_key(*name))
    {
        ensure!(
            !is_whole_cluster,
            "the directory has no backup of the keyspace {name}. Add it, or leave it out with --skip {name}"
        );
        let text =
            format!("{name} is left out. To restore it afterwards: synod snapshot restore FILE --keyspace {name}");
        print_step("warning", &text);
    }

    let mut selected = Vec::new();
    for (name, path) in found.iter().filter(|(name, _)| is_wanted(name)) {
        if catalogue.contains_key(name) {
            selected.push((name.as_str(), path.as_path()));
        } else {
            let text = format!(
                "{name} is left out, because it did not exist when default was saved. To restore it afterwards: synod \
                 snapshot restore {} --keyspace {name}",
                base::shell::quote(path)
            );
            print_step("info", &text);
        }
    }
    Ok(selected)
}

/// Calls `next` while a verified copy of the backup at `path` exists.
fn verify(
    restore: &ClusterRestore<'_>,
    name: &str,
    path: &Path,
    next: &mut dyn FnMut(&Verified<'_>) -> Result<()>,
) -> Result<()> {
    let options = restore.options;
    let unusable = || format!("the backup of {name} cannot be used, so nothing has changed");
    let mut result = Ok(());
    let read = resolve_backup(path).and_then(|path| {
        read_backup(&path, &options.bucket, |file| {
            let steps = &RestoreSteps::check(file, options.bump.stated()?.unwrap_or(1), Limits::MAX_REQUEST_BYTES)?;
            result = next(&Verified { name, file, steps });
            Ok(())
        })
    });
    read.with_context(unusable).and(result)
}

/// Verifies the `remaining` backups, and then restores all. `default` is the first of those that are `verified`.
fn restore_after_verifying(
    restore: &ClusterRestore<'_>,
    remaining: &[(&str, &Path)],
    verified: &[&Verified<'_>],
) -> Result<()> {
    let default = verified[0].steps;
    if let [(name, path), remaining @ ..] = remaining {
        return verify(restore, name, path, &mut |next| {
            ensure!(
                default.omitted.keyspaces.get(*name) == Some(&next.steps.file_summary().cluster_id),
                "the backup of {name} is of another keyspace than the one that the cluster had when default was saved, \
                 so nothing has changed. Leave it out with --skip {name}"
            );
            restore_after_verifying(restore, remaining, &[verified, &[next]].concat())
        });
    }

    if !restore.create_cluster(default)? {
        return Ok(());
    }
    let options = restore.options;
    let (bump, access) = (options.bump.stated()?, options.access.load()?);
    for Verified { name, file, steps } in verified.iter().rev() {
        let target = RestoreTarget::of_lost_cluster(restore, steps.omitted.placement.is_some());
        let restored = target.restore(name, file, bump, &access);
        let summary = restored.with_context(|| format!("{name} is not restored, and the cluster stays closed"))?;
        let (revision, keys) = (summary.revision, summary.keys);
        print_step(
            "restored",
            &format!("{name} has {keys} keys, and continues at revision {revision}"),
        );
    }
    Ok(())
}
