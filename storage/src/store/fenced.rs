//! The changes that a recovery makes to a data directory.

use std::path::Path;
use std::{fs, io};

use super::volume::is_file_system_entry;
use super::{Store, incoming_dir};
use crate::snapshot::rocks::{remove, sync};

impl Store {
    /// The subdirectory of a data directory that has the data which recoveries have excluded. A data directory with
    /// nothing else counts as empty.
    pub const FENCED_DIR: &str = "fenced";

    /// The file in that subdirectory that exists while the node is fenced. Its field `record` describes the recovery.
    pub const FENCE_MARKER: &str = "active.json";

    /// Moves everything in the data directory `dir`, except the files named in `keep`, to the existing directory `to`.
    /// Repeating the call completes an interrupted one.
    ///
    /// # Errors
    /// Returns the I/O error, with the name of the entry that could not be moved.
    pub fn move_data(dir: &Path, to: &Path, keep: &[&str]) -> io::Result<()> {
        for entry in fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()? {
            let name = entry.file_name();
            if name != Store::FENCED_DIR && !is_file_system_entry(&name) && !keep.iter().any(|kept| name == *kept) {
                fs::rename(entry.path(), to.join(&name))
                    .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", name.display())))?;
            }
        }
        sync(to)?;
        sync(dir)
    }

    /// Returns the bytes in a data directory that no node uses.
    ///
    /// # Errors
    /// Fails if one of its entries cannot be read.
    pub fn directory_bytes(dir: &Path) -> io::Result<u64> {
        crate::inspect::size(dir).map_err(io::Error::other)
    }

    /// Durably deletes a data directory that no node uses, and its entry `last` after all others. Mount points stay,
    /// with the entries that their file systems have created.
    ///
    /// # Errors
    /// Returns the I/O error with its path. Also fails at a link to a directory, whose target may be in use.
    pub fn delete_data(dir: &Path, last: &str) -> io::Result<()> {
        let named =
            |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        if dir.is_symlink() {
            return Err(named(
                dir,
                io::Error::other("this is a symbolic link: delete its data and the link yourself"),
            ));
        }
        let mut entries: Vec<_> = fs::read_dir(dir)
            .and_then(Iterator::collect)
            .map_err(|error| named(dir, error))?;
        entries.retain(|entry| !is_file_system_entry(&entry.file_name()));
        entries.sort_by_key(|entry| entry.file_name() == last);
        for path in entries.iter().map(fs::DirEntry::path) {
            if path.is_dir() {
                Store::delete_data(&path, last)?;
            } else {
                fs::remove_file(&path).map_err(|error| named(&path, error))?;
            }
        }
        sync(dir)?;
        match fs::remove_dir(dir) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::ResourceBusy | io::ErrorKind::DirectoryNotEmpty
                ) =>
            {
                Ok(())
            }
            removed => removed.map_err(|error| named(dir, error)),
        }
    }

    /// Marks a directory without a store as [partly created](super::DirectoryStatus::HalfMade), so that one can be created
    /// there beside the node's other files.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn begin_creation(dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir.join(super::create::CREATION_DIR))?;
        sync(dir)
    }

    /// Durably removes a peer's snapshot that was received but not installed.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn discard_received_snapshot(dir: &Path) -> io::Result<()> {
        remove(&incoming_dir(dir))?;
        sync(dir)
    }
}
