//! Recognises the entries that a file system creates on a new volume.
//!
//! A data directory is often a mount point, and the root of a new file system may have entries: ext4 has `lost+found`,
//! and other file systems list their snapshots. These entries must not keep a node from starting there.

use std::ffi::OsStr;
use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The directory in which `fsck` puts recovered files.
const LOST_AND_FOUND: &str = "lost+found";

/// Names of directories that file systems create.
const FILE_SYSTEM_ENTRIES: [&str; 4] = [LOST_AND_FOUND, ".snapshot", ".snapshots", ".zfs"];

/// Link count of a directory without subdirectories.
const LEAF_LINK_COUNT: u64 = 2;

/// Returns whether a file system creates this name.
pub(crate) fn is_file_system_entry(name: &OsStr) -> bool {
    FILE_SYSTEM_ENTRIES.iter().any(|own| name == *own)
}

/// Returns whether an entry belongs to the file system and can be ignored. `lost+found` must be empty, because files in
/// it may be a node's journal.
pub(super) fn is_ignorable(entry: &DirEntry) -> io::Result<bool> {
    let name = entry.file_name();
    Ok(is_file_system_entry(&name) && (name != LOST_AND_FOUND || is_empty(&entry.path())?))
}

/// Returns whether a directory is empty. Only root may read `lost+found`, so this falls back to the link count, which
/// shows whether there are subdirectories.
fn is_empty(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut files) => Ok(files.next().transpose()?.is_none()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(fs::metadata(dir)?.nlink() <= LEAF_LINK_COUNT),
        Err(error) => Err(error),
    }
}
