//! Creates a data folder atomically, even if the process is killed or the power fails.
//!
//! ```text
//! making/{state,journal}   may be incomplete; no node has run on it, so it is removed and created again
//! restored.toml            renamed into place, if the state came from a backup
//! state                    renamed into place
//! journal                  renamed into place; from here on the directory belongs to a node
//! ```
//!
//! `making` is removed durably before the store is opened. A directory with `making` and no journal was therefore never
//! used, while a directory with neither has lost its journal (A6). All steps happen inside the directory, because it
//! may be a mount point.

use std::fs;
use std::path::{Path, PathBuf};

use super::state::remove_file;
use super::volume::is_vacant;
use super::{ASIDE, CONDEMNED, JOURNAL_CONDEMNED, StoreError, incoming_dir, journal_dir, put_owner, state_dir};
use crate::journal::{Identity, Journal};
use crate::snapshot::rocks::{remove, sync};
use crate::step::{Step, reached};
use crate::tables::{RocksTables, StateSettings, Tables};

/// What a directory contains, which determines whether a store can be created or opened there.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Content {
    /// The directory does not exist, or has only entries that the file system created.
    Nothing,
    /// The directory has files that do not belong to a node.
    Strangers,
    /// A data folder whose creation was interrupted; no node has run on it.
    HalfMade,
    /// A data folder for [`Store::open`](super::Store::open).
    Something,
}

/// Returns the temporary subdirectory in which a new store is built.
fn making_dir(dir: &Path) -> PathBuf {
    dir.join(MAKING)
}

/// The name of the temporary subdirectory in which a new store is built.
pub(crate) const MAKING: &str = "making";

/// The file with the first epoch of a restored node; written when its state is staged.
const RESTORED: &str = "restored.toml";

/// Files besides journal and state that only a node's folder has: each of them proves that there was a journal once (A6).
const TRACES: [&str; 6] = [
    "incoming",
    ASIDE,
    CONDEMNED,
    JOURNAL_CONDEMNED,
    "founded.toml",
    "join.toml",
];

/// Returns the error message for a [partly created](DirectoryStatus::HalfMade) directory.
pub(crate) fn interrupted(dir: &Path) -> String {
    format!(
        "the creation of the data folder {} was interrupted, and no node ever ran on it: if it was a restore, repeat \
         `synod snapshot restore`; otherwise start the node with --bootstrap, which creates it again",
        dir.display()
    )
}

pub(super) fn found(dir: &Path) -> Content {
    let has = |name: &str| dir.join(name).exists();
    if making_dir(dir).exists() && !journal_dir(dir).exists() {
        Content::HalfMade
    } else if journal_dir(dir).exists() || state_dir(dir).exists() || TRACES.into_iter().any(has) {
        Content::Something
    } else if strangers(dir).is_empty() {
        Content::Nothing
    } else {
        Content::Strangers
    }
}

/// Returns the sorted names in the directory, except those that the file system created.
fn strangers(dir: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };
    let strangers = entries.flatten().filter(|entry| !is_vacant(entry));
    let mut names: Vec<String> = strangers
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

/// Returns the error for an attempt to create a store in the non-empty directory `dir`.
fn occupied(dir: &Path, found: Content) -> StoreError {
    let dir = dir.to_owned();
    if found == Content::Something {
        return StoreError::NotEmpty { dir };
    }
    let mut names = strangers(&dir);
    if names.len() > SHOWN {
        names.truncate(SHOWN);
        names.push("…".to_owned());
    }
    let names = names.join(", ");
    StoreError::Strangers { dir, names }
}

/// Maximum number of listed names.
const SHOWN: usize = 4;

/// Creates a store in `dir`, which must be empty or have an unfinished one. The store is empty, or has the state that `stage` stages.
pub(super) fn make(
    dir: &Path,
    identity: &Identity,
    stage: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<(), StoreError> {
    let folder = |error: std::io::Error| StoreError::Folder {
        dir: dir.to_owned(),
        reason: error.to_string(),
    };
    create(dir).map_err(folder)?;
    match found(dir) {
        Content::Nothing => {}
        Content::HalfMade => {
            remove(&state_dir(dir)).map_err(folder)?;
            remove_file(&dir.join(RESTORED)).map_err(folder)?;
            remove(&making_dir(dir)).map_err(folder)?;
        }
        Content::Something | Content::Strangers => return Err(occupied(dir, found(dir))),
    }
    let making = making_dir(dir);
    let named = |part: fn(&Path) -> PathBuf| fs::rename(part(&making), part(dir)).and_then(|()| sync(dir));
    fs::create_dir(&making).and_then(|()| sync(dir)).map_err(folder)?;
    if let Err(error) = build(&making, identity, stage) {
        // If the removal fails, the directory stays partly created, which is treated like an empty one.
        let _ = remove(&making);
        return Err(error);
    }
    sync(&making).map_err(folder)?;
    reached(Step::Made);
    let restored = making.join(RESTORED);
    if restored.exists() {
        sync(&restored)
            .and_then(|()| fs::rename(&restored, dir.join(RESTORED)))
            .map_err(folder)?;
    }
    named(state_dir).map_err(folder)?;
    reached(Step::StateNamed);
    named(journal_dir).map_err(folder)?;
    reached(Step::JournalNamed);
    finish(dir).map_err(folder)
}

/// Creates a folder and its parents durably.
fn create(dir: &Path) -> std::io::Result<()> {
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
    if staged.exists() {
        let folder = |error: std::io::Error| StoreError::Folder {
            dir: making.to_owned(),
            reason: error.to_string(),
        };
        fs::rename(&staged, state_dir(making)).map_err(folder)?;
        remove(&incoming_dir(making)).map_err(folder)?;
    } else {
        build_empty(making, identity)?;
    }
    Ok(Journal::create(&journal_dir(making), identity)?)
}

/// Creates a durable state without rows in the folder `making`.
pub(super) fn build_empty(making: &Path, identity: &Identity) -> Result<(), StoreError> {
    let tables = RocksTables::open(&state_dir(making), true, StateSettings::default())?;
    let mut batch = tables.batch(128);
    put_owner(&mut batch, identity);
    tables.write(batch)?;
    tables.flush()?;
    Ok(())
}

/// Removes the temporary subdirectory from a complete data directory.
pub(super) fn finish(dir: &Path) -> std::io::Result<()> {
    let making = making_dir(dir);
    if !making.exists() {
        return Ok(());
    }
    remove(&making)?;
    sync(dir)
}
