//! Opens the state when a node starts: the existing state, a fetched snapshot, or a new empty state.
//!
//! A state can be fetched again, while promises cannot. If the journal is undamaged, a missing or damaged state
//! therefore does not stop the node: the state is moved aside and fetched from a peer (C3), unless there is no peer. A
//! fetched snapshot is installed only here, so that a normal installation and an installation after a crash use the
//! same code.
//!
//! ```text
//! staging   DIR/incoming/{rows,building}   may be incomplete; removed at the next start
//! verified  DIR/incoming/state             complete, closed and synced; created by one rename
//! install   incoming/state ⇄ state         one atomic exchange, synced; then incoming/ is removed
//! ```
//!
//! A crash before the exchange leaves the old state, and a crash after it leaves the new one. The next start installs
//! the state in `incoming/` if it is newer, and otherwise removes it.
//!
//! Some file systems cannot exchange two names atomically (ZFS before 2.2, NFS, many user-space file systems). On
//! those, the old state is first moved to `incoming/replaced`, and the new state is then renamed into place. A crash
//! between the two renames leaves no current state, and the next start installs the fetched one.

use std::fs;
use std::path::{Path, PathBuf};

use paxos::Slot;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use tracing::{info, warn};

use super::create::build_empty;
use super::{StoreError, incoming_dir, owner_mismatch, state_dir};
use crate::files::{exists, optional};
use crate::journal::{Identity, Journal};
use crate::machine::ApplyProgress;
use crate::snapshot::installed;
use crate::snapshot::rocks::{remove, sync};
use crate::step::{CrashPoint, reached};
use crate::tables::{RocksTables, StateSettings, TablesError};

/// The marker file that makes the next start replace the state with a snapshot. It contains the reason.
pub(crate) const STATE_DAMAGED_FILE: &str = "state.condemned";

/// The name to which a damaged state is moved.
pub(crate) const DAMAGED_STATE_DIR: &str = "state.damaged";

/// The result of opening a state directory.
enum OpenedState {
    Intact(Box<RocksTables>, ApplyProgress),
    Unusable(String),
}

/// Opens the state that the node starts with, and checks it against this journal.
pub(super) fn open(
    dir: &Path,
    expected: &Identity,
    settings: StateSettings,
    journal: &Journal,
    alone: bool,
) -> Result<RocksTables, StoreError> {
    let mut found = try_open(dir, &state_dir(dir), expected, settings, journal)?;
    if let Some(slot) = fetched_snapshot_slot(dir, expected, settings, journal, &found)? {
        if let OpenedState::Intact(tables, progress) = &found {
            // A6: check the journal against the current state before that state is replaced.
            journal.recover_with_snapshot(progress.applied, installed(&**tables)?)?;
        }
        drop(found);
        exchange(dir).map_err(|error| directory(dir, &error))?;
        info!(%slot, "snapshot from a peer loaded, new state is installed");
        found = try_open(dir, &state_dir(dir), expected, settings, journal)?;
    }
    remove(&incoming_dir(dir)).map_err(|error| directory(dir, &error))?;
    match found {
        OpenedState::Intact(tables, _) => Ok(*tables),
        OpenedState::Unusable(why) => replace_unusable(dir, expected, settings, journal, alone, why),
    }
}

/// Replaces an unusable state, which must be closed, with an empty one. Fails if neither the journal nor a peer could
/// restore the data.
pub(super) fn replace_unusable(
    dir: &Path,
    expected: &Identity,
    settings: StateSettings,
    journal: &Journal,
    alone: bool,
    why: String,
) -> Result<RocksTables, StoreError> {
    if is_only_copy(journal, alone)? {
        let dir = dir.to_owned();
        return Err(StoreError::OnlyCopy { dir, why });
    }
    reset_to_empty(dir, expected, &why)?;
    Ok(open_tables(&state_dir(dir), settings, journal)?)
}

/// Opens existing tables, within the same memory budget as the journal.
fn open_tables(place: &Path, settings: StateSettings, journal: &Journal) -> Result<RocksTables, TablesError> {
    RocksTables::open_with_budget(place, false, settings, journal.memory_budget())
}

/// Returns whether neither the journal nor a peer can restore the state. `alone` is whether the first configuration has
/// a single member.
fn is_only_copy(journal: &Journal, alone: bool) -> Result<bool, StoreError> {
    let alone = match journal.configurations()? {
        Some(changed) => changed.entries().iter().all(|(_, one)| one.members().len() == 1),
        None => alone,
    };
    Ok(alone && journal.trimmed()? > Slot(0))
}

/// Makes the next start fetch the state from a peer.
pub(super) fn mark_damaged(dir: &Path, why: &str) -> std::io::Result<()> {
    write_marker(dir, STATE_DAMAGED_FILE, why)
}

/// Writes a marker file with a reason durably to the data directory.
pub(super) fn write_marker(dir: &Path, name: &str, sentence: &str) -> std::io::Result<()> {
    let file = dir.join(name);
    fs::write(&file, sentence)?;
    sync(&file)?;
    sync(dir)
}

/// Returns the reason in a marker file, or `None` if there is no such marker.
pub(crate) fn read_marker(dir: &Path, name: &str) -> std::io::Result<Option<String>> {
    let reason = optional(fs::read(dir.join(name)));
    let reason = reason.map_err(|error| std::io::Error::new(error.kind(), format!("{name}: {error}")))?;
    Ok(reason.map(|reason| String::from_utf8_lossy(&reason).into_owned()))
}

/// Opens the state in `place`, if it is valid and belongs to this node.
fn try_open(
    dir: &Path,
    place: &Path,
    expected: &Identity,
    settings: StateSettings,
    journal: &Journal,
) -> Result<OpenedState, StoreError> {
    if place == state_dir(dir)
        && let Some(why) = read_marker(dir, STATE_DAMAGED_FILE).map_err(|error| directory(dir, &error))?
    {
        return Ok(OpenedState::Unusable(why));
    }
    if !exists(place).map_err(|error| directory(dir, &error))? {
        return Ok(OpenedState::Unusable("it is missing".to_owned()));
    }
    let trimmed = journal.trimmed()?;
    let tables = open_tables(place, settings, journal).or_else(|error| {
        RocksTables::undo_failed_commit(place, trimmed, error)?;
        open_tables(place, settings, journal)
    });
    let opened = tables.and_then(|tables| {
        let owner = owner_mismatch(&tables, expected)?;
        // Read the row here, so that damage in it is handled like any other damage.
        installed(&tables)?;
        Ok((ApplyProgress::load(&tables)?, owner, tables))
    });
    match opened {
        Ok((progress, None, tables)) => Ok(OpenedState::Intact(Box::new(tables), progress)),
        Ok((_, Some(what), _)) => Err(StoreError::Foreign {
            dir: place.to_owned(),
            what,
        }),
        Err(TablesError::Damaged { what }) => Ok(OpenedState::Unusable(what)),
        Err(error) => Err(error.into()),
    }
}

/// Returns the slot of the fetched snapshot, if that snapshot should replace the current state.
fn fetched_snapshot_slot(
    dir: &Path,
    expected: &Identity,
    settings: StateSettings,
    journal: &Journal,
    present: &OpenedState,
) -> Result<Option<Slot>, StoreError> {
    let trimmed = journal.trimmed()?;
    let place = incoming_dir(dir).join("state");
    if !exists(&place).map_err(|error| directory(dir, &error))? {
        return Ok(None);
    }
    let (slot, applied) = match try_open(dir, &place, expected, settings, journal) {
        Ok(OpenedState::Intact(tables, progress)) => (installed(&*tables)?, progress.applied),
        // After an interrupted exchange, `incoming/state` may be the old state, which can be unusable.
        Ok(OpenedState::Unusable(_)) | Err(StoreError::Foreign { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let newer = match present {
        OpenedState::Intact(_, progress) => slot > progress.applied,
        OpenedState::Unusable(_) => true,
    };
    // In a fetched snapshot, the applied slot equals the installed slot, which distinguishes it from an old state that
    // an exchange left behind. In addition, the journal must not be trimmed beyond that slot.
    Ok((slot == applied && slot >= trimmed && newer).then_some(slot))
}

/// Replaces the current state with the fetched snapshot, atomically and durably.
fn exchange(dir: &Path) -> std::io::Result<()> {
    let (fetched, present) = (incoming_dir(dir).join("state"), state_dir(dir));
    reached(CrashPoint::Exchange);
    if exists(&present)? {
        let exchanged = renameat_with(CWD, &fetched, CWD, &present, RenameFlags::EXCHANGE);
        match exchanged {
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => replace(dir)?,
            done => done?,
        }
    } else {
        fs::rename(&fetched, &present)?;
    }
    reached(CrashPoint::Exchanged);
    // The damage marker of the old state does not apply to the new one.
    remove_file(&dir.join(STATE_DAMAGED_FILE))?;
    sync(&incoming_dir(dir))?;
    sync(dir)?;
    reached(CrashPoint::Installed);
    Ok(())
}

/// Replaces the state with two renames, for a file system without atomic exchange. The first rename is durable before
/// the second begins.
fn replace(dir: &Path) -> std::io::Result<()> {
    let (incoming, present) = (incoming_dir(dir), state_dir(dir));
    fs::rename(&present, incoming.join("replaced"))?;
    sync(&incoming)?;
    sync(dir)?;
    fs::rename(incoming.join("state"), &present)
}

/// Moves the current state aside, and creates an empty one.
fn reset_to_empty(dir: &Path, expected: &Identity, why: &str) -> Result<(), StoreError> {
    let present = state_dir(dir);
    let kept = move_aside(dir).map_err(|error| directory(dir, &error))?;
    match kept {
        Some(kept) => warn!(
            reason = why, kept = %kept.display(),
            "state is unusable but the journal is intact, starting with an empty state to recover from peers"
        ),
        None => warn!(
            reason = why,
            "state is missing but the journal is intact, starting with an empty state to recover from peers"
        ),
    }
    // The damaged state is gone, so its marker is obsolete.
    remove_file(&dir.join(STATE_DAMAGED_FILE)).map_err(|error| directory(dir, &error))?;
    // The new state is renamed into place only when it is complete, so that only a state that was in use is ever moved
    // aside.
    let incoming = incoming_dir(dir);
    fs::create_dir_all(&incoming).map_err(|error| directory(dir, &error))?;
    build_empty(&incoming, expected)?;
    fs::rename(state_dir(&incoming), &present)
        .and_then(|()| remove(&incoming))
        .and_then(|()| sync(dir))
        .map_err(|error| directory(dir, &error))
}

/// Moves the state aside, replacing any state that was moved aside earlier. Returns its new path.
fn move_aside(dir: &Path) -> std::io::Result<Option<PathBuf>> {
    let (present, kept) = (state_dir(dir), dir.join(DAMAGED_STATE_DIR));
    if !exists(&present)? {
        return Ok(None);
    }
    remove(&kept)?;
    fs::rename(&present, &kept)?;
    sync(dir)?;
    Ok(Some(kept))
}

pub(super) fn remove_file(path: &Path) -> std::io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

pub(super) fn directory(dir: &Path, error: &std::io::Error) -> StoreError {
    StoreError::Folder {
        dir: dir.to_owned(),
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restart after a crash between the two renames is tested in `tests/stores/install.rs`.
    #[test]
    fn without_an_exchange_the_fetched_state_takes_the_place_of_the_present_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        for (directory, whose) in [(state_dir(dir), "old"), (incoming_dir(dir).join("state"), "new")] {
            fs::create_dir_all(&directory).expect("made");
            fs::write(directory.join("whose"), whose).expect("written");
        }
        replace(dir).expect("a healthy disk");
        let whose = |directory: PathBuf| fs::read_to_string(directory.join("whose")).expect("it is there");
        assert_eq!(whose(state_dir(dir)), "new");
        assert_eq!(whose(incoming_dir(dir).join("replaced")), "old");
        assert!(!incoming_dir(dir).join("state").exists());
    }
}
