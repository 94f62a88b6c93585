//! Backups in object storage. They pass through a temporary file, so that they are verified like local ones.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use archive::{ArchiveReader, BucketUrl};
use backup::{BackupDirectory, BackupFileError};
use futures_util::StreamExt;
use settings::permissions;
use tempfile::TempDir;

use super::PickBackup;
use super::download::{Destination, FetchBackup, SavedBackup};
use super::save::prune;
use crate::bucket_flags::BucketFlags;
use crate::output::progress_bar;
use crate::work_directory::work_directory;

const READ_BYTES: u64 = 4 << 20;
/// How much of an object is read to find its header, which is in the first chunk.
const START_BYTES: u64 = 2 * storage::snapshot::CHUNK_BYTES as u64;
const PROGRESS: &str = "{bar:24} {bytes} of {total_bytes}, {bytes_per_sec}";

/// Returns the URL in an argument, or `None` if the argument is a local path.
pub(super) fn parse_url(path: &Path) -> Result<Option<BucketUrl>> {
    let text = path.to_str().filter(|text| text.contains("://"));
    Ok(text.map(str::parse).transpose()?)
}

/// Returns whether a URL may name a directory of backups, from its name alone.
pub(super) fn is_directory(url: &BucketUrl) -> bool {
    let name = url.split_object().map(|(_, name)| name);
    name.is_none_or(|name| !name.contains('.'))
}

/// A temporary copy of a backup.
pub(super) struct LocalCopy {
    pub(super) path: PathBuf,
    _dir: TempDir,
}

impl LocalCopy {
    /// Downloads the object at `url`, or else a backup in that directory.
    pub(super) fn download(url: &BucketUrl, flags: &BucketFlags, pick: PickBackup) -> Result<LocalCopy> {
        if let Some((directory, name)) = url.split_object() {
            let reader = flags.open(&directory)?;
            if let Some(size) = reader.block_on(reader.bucket().size(&name))? {
                return LocalCopy::of(&reader, &name, size);
            }
        }
        let reader = Rc::new(flags.open(url)?);
        let (backups, _dir) = open_directory(&reader)?;
        let newest = match pick(&backups) {
            Err(BackupFileError::NoBackup(_)) => bail!("{url} is neither a backup nor a directory with backups"),
            newest => newest?,
        };
        let name = file_name(&newest)?;
        eprintln!("{}", reader.bucket().url_of(name));
        let size = reader.block_on(reader.bucket().size(name))?;
        LocalCopy::of(&reader, name, size.with_context(|| format!("{name} was just removed"))?)
    }

    fn of(reader: &ArchiveReader, name: &str, size: u64) -> Result<LocalCopy> {
        let dir = work_directory(None)?;
        let path = dir.path().join(name);
        settings::reserve::for_directory(dir.path()).check(size)?;
        let named = || path.display().to_string();
        let mut file = permissions::create(&path).with_context(named)?;
        let (mut ranges, bar) = (Box::pin(reader.bucket().download(name, size)), progress_bar(PROGRESS));
        bar.set_length(size);
        while let Some(range) = reader.block_on(ranges.next()).transpose()? {
            file.write_all(&range).with_context(named)?;
            bar.inc(range.len() as u64);
        }
        bar.finish_and_clear();
        Ok(LocalCopy { path, _dir: dir })
    }
}

/// Saves a backup as the object at `url`, which must not exist.
pub(super) fn save(url: &BucketUrl, flags: &BucketFlags, fetch: &FetchBackup<'_>) -> Result<SavedBackup> {
    let object = url.split_object();
    let (directory, name) = object.with_context(|| format!("{url} names no object: add a name, or use --out"))?;
    let reader = open_for_writing(&directory, flags)?;
    if reader.block_on(reader.bucket().size(&name))?.is_some() {
        bail!("{url} already exists: choose another name");
    }
    let dir = work_directory(None)?;
    let mut saved = fetch(&Destination::File(dir.path().join(&name)))?;
    upload(&reader, &saved.file)?;
    saved.file = reader.bucket().url_of(&name).into();
    Ok(saved)
}

/// Adds a backup to the directory at `url`, and removes the oldest ones of its store beyond `keep`.
pub(super) fn add_to(
    url: &BucketUrl,
    flags: &BucketFlags,
    keep: Option<u32>,
    fetch: &FetchBackup<'_>,
) -> Result<SavedBackup> {
    let reader = Rc::new(open_for_writing(url, flags)?);
    let (bucket, (backups, _dir)) = (reader.bucket(), open_directory(&reader)?);
    let mut saved = fetch(&Destination::Directory(backups.clone()))?;
    upload(&reader, &saved.file)?;
    saved.file = bucket.url_of(file_name(&saved.file)?).into();
    eprintln!("{} is saved", saved.file.display());
    for old in prune(&backups, saved.origin, keep)? {
        reader.block_on(bucket.delete(file_name(&old)?))?;
        eprintln!("{} is removed", bucket.url_of(file_name(&old)?));
    }
    Ok(saved)
}

/// Opens a directory of backups. The library creates the files of a `file://` URL as the umask allows.
fn open_for_writing(url: &BucketUrl, flags: &BucketFlags) -> Result<ArchiveReader> {
    if url.is_local() {
        permissions::restrict_new_files(&url.local_path().join("backup"));
    }
    flags.open(url)
}

/// Creates a directory with an empty file for each `.snap` object, so that [`BackupDirectory`] can choose among them.
fn open_directory(reader: &Rc<ArchiveReader>) -> Result<(BackupDirectory, TempDir)> {
    let parse = |name: &str| name.ends_with(".snap").then(|| name.to_owned());
    let dir = work_directory(None)?;
    for object in reader.block_on(reader.bucket().list("", "", parse))? {
        fs::write(dir.path().join(&object.name), "").context(object.name)?;
    }

    let reader = Rc::clone(reader);
    let read_start = move |path: &Path| {
        let (bucket, name) = (reader.bucket(), file_name(path).ok()?);
        let size = reader.block_on(bucket.size(name)).ok()??;
        let start = reader.block_on(bucket.get_range(name, 0..size.min(START_BYTES)));
        start.ok().map(Vec::from)
    };
    Ok((BackupDirectory::open(dir.path())?.with_remote_content(read_start), dir))
}

/// Uploads a file under its own name.
fn upload(reader: &ArchiveReader, path: &Path) -> Result<()> {
    let named = || path.display().to_string();
    let file = File::open(path).with_context(named)?;
    let (mut upload, bar) = (reader.bucket().upload(file_name(path)?), progress_bar(PROGRESS));
    bar.set_length(file.metadata().with_context(named)?.len());
    loop {
        let mut bytes = Vec::new();
        match (&file).take(READ_BYTES).read_to_end(&mut bytes) {
            Ok(0) => break,
            Ok(count) => bar.inc(count as u64),
            Err(error) => {
                reader.block_on(upload.abort());
                return Err(error).with_context(named);
            }
        }
        reader.block_on(upload.write(bytes.into()))?;
    }
    bar.finish_and_clear();
    reader.block_on(upload.finish())?;
    // A killed run has left parts under the same name, or under an earlier one of a directory of backups.
    let saved = file_name(path)?.to_owned();
    let is_abandoned = move |name: &str| name == saved || BackupDirectory::is_older(name, &saved);
    if let Err(error) = reader.block_on(reader.bucket().remove_partial_uploads("", is_abandoned)) {
        eprintln!("warning: cannot look for and remove incomplete uploads: {error}");
    }
    Ok(())
}

fn file_name(path: &Path) -> Result<&str> {
    let name = path.file_name().and_then(|name| name.to_str());
    name.with_context(|| format!("{} has no file name", path.display()))
}
