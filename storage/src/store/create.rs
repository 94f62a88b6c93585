//! Creates a data directory atomically, even if the process is killed or the power fails.
//!
//! ```text
//! making/{state,journal}   may be incomplete; no node has run on it, so it is removed and created again
//! state                    renamed into place
//! journal                  renamed into place; from here on the directory belongs to a node
//! ```
//!
//! The subdirectory `making` is removed durably before the store is opened. A directory that has `making` but no
//! journal was therefore never used. A node's directory that has neither has lost its journal (A6). All steps happen
//! inside the data directory, because that directory may be a mount point and cannot be renamed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use paxos::Slot;

use super::state::{directory, remove_file};
use super::volume::is_ignorable;
use super::{
    DAMAGED_STATE_DIR, DIVERGED_STATE_DIR, JOURNAL_UNUSABLE_FILE, STATE_DAMAGED_FILE, Store, StoreError, incoming_dir,
    journal_dir, put_owner, state_dir,
};
use crate::files::{exists, optional};
use crate::journal::{Identity, Journal};
use crate::snapshot::installed;
use crate::snapshot::rocks::{remove, sync};
use crate::step::{CrashPoint, reached};
use crate::tables::{RocksTables, StateSettings, Tables};

/// What a directory contains, which determines whether a store can be created or opened there.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum DirectoryStatus {
    /// The directory does not exist, or has only entries that the file system created.
    Nothing,
    /// The directory has files that do not belong to a node.
    Strangers,
    /// A data directory whose creation was interrupted; no node has run on it.
    HalfMade,
    /// A data directory for [`Store::start`].
    Something,
}

impl Store {
    /// The file with a node's part in the creation of its cluster. The directory still counts as empty, also with the
    /// temporary file whose name begins alike.
    pub const BOOTSTRAP_PERMIT: &str = "bootstrap-permit";

    /// Creates an empty data directory and its parents durably, unless it exists.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn create_directory(dir: &Path) -> io::Result<()> {
        create_dir_durably(dir)
    }
}

/// Returns the temporary subdirectory in which a new store is built.
fn creation_dir(dir: &Path) -> PathBuf {
    dir.join(CREATION_DIR)
}

/// The name of the temporary subdirectory in which a new store is built.
pub(crate) const CREATION_DIR: &str = "making";

/// A file that an interrupted restore of release 0.8.0 or earlier may have left.
const RESTORED_FILE: &str = "restored.toml";

/// The names, besides those of the journal and the state, that occur only in a node's data directory. Each of them
/// proves that the directory once had a journal (A6).
const NODE_FILES: [&str; 7] = [
    "incoming",
    DAMAGED_STATE_DIR,
    DIVERGED_STATE_DIR,
    STATE_DAMAGED_FILE,
    JOURNAL_UNUSABLE_FILE,
    "founded.toml",
    "join.toml",
];

/// Returns the error message for a [partly created](DirectoryStatus::HalfMade) directory.
pub(crate) fn interrupted_message(dir: &Path) -> String {
    format!(
        "the creation of the data directory {} was interrupted, and no node ever ran on it: if it was a restore, repeat \
         `synod snapshot restore`; otherwise delete the directory, and start the node again",
        dir.display()
    )
}

pub(crate) fn status(dir: &Path) -> io::Result<DirectoryStatus> {
    if exists(&journal_dir(dir))? {
        return Ok(DirectoryStatus::Something);
    }
    if exists(&creation_dir(dir))? {
        return Ok(DirectoryStatus::HalfMade);
    }
    for path in NODE_FILES.iter().map(|name| dir.join(name)).chain([state_dir(dir)]) {
        if exists(&path)? {
            return Ok(DirectoryStatus::Something);
        }
    }
    Ok(if unrelated_entries(dir)?.is_empty() {
        DirectoryStatus::Nothing
    } else {
        DirectoryStatus::Strangers
    })
}

/// Returns the sorted names in the directory, except fenced data, the permit and those that the file system created.
fn unrelated_entries(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in optional(fs::read_dir(dir))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name();
        let is_permit = name.as_encoded_bytes().starts_with(Store::BOOTSTRAP_PERMIT.as_bytes());
        if !is_ignorable(&entry)? && name != Store::FENCED_DIR && !is_permit {
            names.push(name.to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Returns the error for an attempt to create a store in a directory with these unrelated entries.
fn unrelated_entries_error(dir: &Path, mut names: Vec<String>) -> StoreError {
    let dir = dir.to_owned();
    if names.len() > MAX_LISTED_NAMES {
        names.truncate(MAX_LISTED_NAMES);
        names.push("…".to_owned());
    }
    let names = names.join(", ");
    StoreError::Strangers { dir, names }
}

/// Maximum number of listed names.
const MAX_LISTED_NAMES: usize = 4;

/// Creates a store in `dir`, which must be empty or contain only a partly created store. `stage` may build an initial
/// state in the directory that it is given. If it does not, the new store is empty.
pub(super) fn create_store(
    dir: &Path,
    identity: &Identity,
    stage: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<(), StoreError> {
    let directory = |error| directory(dir, &error);
    create_dir_durably(dir).map_err(directory)?;
    match status(dir).map_err(directory)? {
        DirectoryStatus::Nothing => {}
        DirectoryStatus::HalfMade => {
            remove(&state_dir(dir)).map_err(directory)?;
            remove_file(&dir.join(RESTORED_FILE)).map_err(directory)?;
            remove(&creation_dir(dir)).map_err(directory)?;
        }
        DirectoryStatus::Something => return Err(StoreError::NotEmpty { dir: dir.to_owned() }),
        DirectoryStatus::Strangers => {
            return Err(unrelated_entries_error(dir, unrelated_entries(dir).map_err(directory)?));
        }
    }
    let making = creation_dir(dir);
    let named = |part: fn(&Path) -> PathBuf| fs::rename(part(&making), part(dir)).and_then(|()| sync(dir));
    fs::create_dir(&making).and_then(|()| sync(dir)).map_err(directory)?;
    if let Err(error) = build(&making, identity, stage) {
        // If the removal fails, the directory stays partly created, which is treated like an empty one.
        let _ = remove(&making);
        return Err(error);
    }
    sync(&making).map_err(directory)?;
    reached(CrashPoint::Made);
    named(state_dir).map_err(directory)?;
    reached(CrashPoint::StateNamed);
    named(journal_dir).map_err(directory)?;
    reached(CrashPoint::JournalNamed);
    finish(dir).map_err(directory)
}

/// Creates a directory and its parents durably.
fn create_dir_durably(dir: &Path) -> io::Result<()> {
    let missing = dir.ancestors().take_while(|place| !place.exists()).count();
    fs::create_dir_all(dir)?;
    for place in dir.ancestors().take(missing) {
        let parent = place.parent().filter(|parent| *parent != Path::new(""));
        sync(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

fn build(
    making: &Path,
    identity: &Identity,
    stage: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<(), StoreError> {
    stage(making).map_err(StoreError::Staging)?;
    let staged = incoming_dir(making).join("state");
    let directory = |error| directory(making, &error);
    let initial_slot = if exists(&staged).map_err(directory)? {
        fs::rename(&staged, state_dir(making)).map_err(directory)?;
        remove(&incoming_dir(making)).map_err(directory)?;
        installed(&RocksTables::open(&state_dir(making), false, StateSettings::default())?)?
    } else {
        build_empty(making, identity)?;
        Slot::ZERO
    };
    // The journal records where it begins. If the state is lost, the journal is then not mistaken for the whole log.
    Ok(Journal::create_after(&journal_dir(making), identity, initial_slot)?)
}

/// Creates a durable state without rows in the directory `making`.
pub(super) fn build_empty(making: &Path, identity: &Identity) -> Result<(), StoreError> {
    let tables = RocksTables::open(&state_dir(making), true, StateSettings::default())?;
    let mut batch = tables.batch(128);
    put_owner(&mut batch, identity);
    tables.write(batch)?;
    tables.flush()?;
    Ok(())
}

/// Removes the temporary subdirectory from a complete data directory.
pub(super) fn finish(dir: &Path) -> io::Result<()> {
    let making = creation_dir(dir);
    if !exists(&making)? {
        return Ok(());
    }
    remove(&making)?;
    sync(dir)
}
