//! The inspection of a stopped node's data folder: reads all of it, changes nothing, and gives a verdict.
//!
//! The journal is checked first. If it is damaged, promises or votes may be lost, and the node must not vote (A6). If only the state is damaged,
//! the node may still vote and fetches a snapshot from a peer, because the state contains no promises.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use paxos::Slot;
use rustix::fs::FlockOperation;
use thiserror::Error;

use crate::journal::{self, Identity, JournalFindings};
use crate::machine::StateFindings;
use crate::snapshot::installed;
use crate::store::{
    CONDEMNED, Content, JOURNAL_CONDEMNED, MAKING, Store, foreign, interrupted, is_own, journal_condemned, journal_dir,
    owner, state_dir,
};
use crate::tables::{RocksTables, TablesError};

/// The content of a data folder, and a verdict.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inspection {
    /// The data folder.
    pub dir: PathBuf,
    /// Bytes of all files in it.
    pub bytes: u64,
    /// Bytes that are free on its disk for this user.
    pub free_bytes: u64,
    /// The journal.
    pub journal: JournalFindings,
    /// The state.
    pub state: StateFindings,
    /// The owner of the state, if it is known.
    pub owner: Option<Identity>,
    /// The state belongs to another node than the journal.
    pub foreign: bool,
    /// The slot of the last installed snapshot; 0 if there was none.
    pub installed: Slot,
    /// Files and folders beside journal and state.
    pub leftovers: Vec<Leftover>,
    /// The verdict.
    pub verdict: Verdict,
}

/// Another file or folder than journal and state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leftover {
    /// Its name in the data folder.
    pub name: String,
    /// Its meaning.
    pub what: &'static str,
}

/// The permitted use of a data folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// No damage.
    Healthy,
    /// The state is damaged, the journal is not.
    FetchState,
    /// The journal is damaged (A6).
    MustNotVote,
    /// A newer build wrote it.
    NewerBuild,
}

/// A data folder cannot be inspected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InspectError {
    /// It does not exist.
    #[error("{} holds no data folder: there is neither a journal nor a state in it", dir.display())]
    Missing {
        /// The folder.
        dir: PathBuf,
    },
    /// Its creation was interrupted.
    #[error("{}", interrupted(dir))]
    HalfMade {
        /// The folder.
        dir: PathBuf,
    },
    /// A node runs on it.
    #[error("{} is in use by {}: stop it first, a node checks its own disk while it runs", dir.display(), holder.map_or("another process".to_owned(), |pid| format!("process {pid}")))]
    InUse {
        /// The folder.
        dir: PathBuf,
        /// The process, if it is known.
        holder: Option<u32>,
    },
    /// The system denies access.
    #[error("{} cannot be read: {reason}", path.display())]
    Unreadable {
        /// Which file or folder.
        path: PathBuf,
        /// The system's error.
        reason: String,
    },
}

/// The progress of an inspection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Looked {
    /// The part that is being read.
    pub part: &'static str,
    /// Bytes read in it.
    pub bytes: u64,
    /// Size of its files: approximately the bytes to read.
    pub of: u64,
}

impl Inspection {
    /// Reads the complete data folder `dir`. `looked` regularly gets the progress.
    ///
    /// # Errors
    /// [`InspectError`] if there is no verdict; damage of the data is part of the result instead.
    pub fn of(dir: &Path, looked: &mut dyn FnMut(Looked)) -> Result<Inspection, InspectError> {
        let (journal, state) = (journal_dir(dir), state_dir(dir));
        if Store::found(dir) == Content::HalfMade {
            return Err(InspectError::HalfMade { dir: dir.to_owned() });
        }
        if !journal.exists() && !state.exists() {
            return Err(InspectError::Missing { dir: dir.to_owned() });
        }
        // Held to the end, so that no node starts meanwhile.
        let _locks = [hold(dir, &journal)?, hold(dir, &state)?];
        let (journal_bytes, state_bytes) = (size(&journal)?, size(&state)?);
        let mut inspection = Inspection {
            dir: dir.to_owned(),
            bytes: size(dir)?,
            free_bytes: free(dir)?,
            journal: JournalFindings::gather(&journal, &mut counter("journal", journal_bytes, looked)),
            state: StateFindings::default(),
            owner: None,
            foreign: false,
            installed: Slot::ZERO,
            leftovers: leftovers(dir)?,
            verdict: Verdict::Healthy,
        };
        inspection.look_at_state(&state, &mut counter("state", state_bytes, looked));
        inspection.compare();
        if let Some(why) = journal_condemned(dir) {
            inspection.journal.faults.push(format!(
                "it was condemned while the node ran ({why}). An old copy stays one. If it was found damaged, and this is the only fault \
                 of the journal that is listed here, all of it reads well now; find the cause of the earlier fault first, and remove {} \
                 before the node starts",
                dir.join(JOURNAL_CONDEMNED).display()
            ));
        }
        inspection.verdict = inspection.judge();
        Ok(inspection)
    }

    fn look_at_state(&mut self, dir: &Path, read: &mut dyn FnMut(u64)) {
        // RocksDB creates a missing folder, even for reading.
        let what = if !dir.exists() {
            "there is none".to_owned()
        } else if !dir.join("CURRENT").exists() {
            "the file CURRENT is missing".to_owned()
        } else {
            match RocksTables::open_to_look(dir) {
                Ok(tables) => return self.look_at_tables(&tables, read),
                Err(error) => error.to_string(),
            }
        };
        self.state.faults.push(what);
    }

    fn look_at_tables(&mut self, tables: &RocksTables, read: &mut dyn FnMut(u64)) {
        self.state = StateFindings::gather(tables, read);
        if let Ok(why) = fs::read_to_string(self.dir.join(CONDEMNED)) {
            let fault = format!("the node has decided to fetch it again: {why}");
            self.state.faults.push(fault);
        }
        if let Err(error) = self.look_at_marks(tables) {
            self.state.faults.push(error.to_string());
        }
    }

    fn look_at_marks(&mut self, tables: &RocksTables) -> Result<(), TablesError> {
        self.installed = installed(tables)?;
        self.owner = owner(tables)?;
        if let Some(expected) = &self.journal.identity
            && let Some(what) = foreign(tables, expected)?
        {
            self.foreign = true;
            self.state
                .faults
                .push(format!("it belongs to another node than the journal: {what}"));
        }
        Ok(())
    }

    /// Whether journal and state fit together.
    fn compare(&mut self) {
        let journal = &mut self.journal;
        if journal.identity.is_none() {
            return;
        }
        // An undamaged state proves that the journal was durable up to here (A6).
        let (applied, installed) = match self.state.progress {
            Some(progress) if self.state.faults.is_empty() => (progress.applied, self.installed),
            _ => (Slot::ZERO, Slot::ZERO),
        };
        let base = journal.trimmed.max(installed);
        let (due, reached) = (journal.chosen.max(applied), journal.reaches(base));
        if reached < due && journal.faults.is_empty() {
            journal.faults.push(format!(
                "slot {} is missing, although every slot from {} to {due} was recorded as chosen or applied",
                reached.next(),
                base.next(),
            ));
        }
        if let Some(progress) = self.state.progress
            && progress.applied < journal.trimmed
        {
            self.state.faults.push(format!(
                "it has applied only up to slot {}, but the journal begins behind slot {}",
                progress.applied, journal.trimmed
            ));
        }
    }

    fn judge(&self) -> Verdict {
        if self.journal.newer || self.state.newer {
            Verdict::NewerBuild
        } else if !self.journal.faults.is_empty() {
            Verdict::MustNotVote
        } else if !self.state.faults.is_empty() {
            Verdict::FetchState
        } else {
            Verdict::Healthy
        }
    }
}

/// Takes the lock of a RocksDB folder, which detects a running node and prevents a start. The lock belongs to the
/// process, and ends with the open file.
pub(crate) fn hold(dir: &Path, folder: &Path) -> Result<Option<File>, InspectError> {
    let path = folder.join("LOCK");
    let unreadable = |error: std::io::Error| InspectError::Unreadable {
        path: path.clone(),
        reason: error.to_string(),
    };
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(error)),
    };
    match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(Some(file)),
        Err(error) if error == rustix::io::Errno::AGAIN || error == rustix::io::Errno::ACCESS => {
            Err(InspectError::InUse {
                dir: dir.to_owned(),
                holder: journal::holder(&path),
            })
        }
        Err(error) => Err(unreadable(error.into())),
    }
}

/// Number of bytes between two calls of `looked`.
const STRIDE: u64 = 8 << 20;

fn counter<'l>(part: &'static str, of: u64, looked: &'l mut dyn FnMut(Looked)) -> impl FnMut(u64) + use<'l> {
    let (mut bytes, mut told) = (0, 0);
    looked(Looked { part, bytes, of });
    move |read| {
        bytes += read;
        if bytes - told >= STRIDE {
            told = bytes;
            looked(Looked { part, bytes, of });
        }
    }
}

fn entries(dir: &Path) -> Result<Vec<fs::DirEntry>, InspectError> {
    let unreadable = |error: std::io::Error| InspectError::Unreadable {
        path: dir.to_owned(),
        reason: error.to_string(),
    };
    match fs::read_dir(dir) {
        Ok(entries) => entries.collect::<Result<_, _>>().map_err(unreadable),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(unreadable(error)),
    }
}

/// Size of all files in a folder; 0 if it does not exist. `lost+found` is not included, because only root may read it.
fn size(dir: &Path) -> Result<u64, InspectError> {
    size_once(dir, &mut HashSet::new())
}

/// A file of values has two names, and counts at the first that is `seen`.
fn size_once(dir: &Path, seen: &mut HashSet<(u64, u64)>) -> Result<u64, InspectError> {
    let mut bytes = 0;
    for entry in entries(dir)? {
        if is_own(&entry.file_name()) {
            continue;
        }
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes += size_once(&entry.path(), seen)?,
            Ok(metadata) if metadata.nlink() > 1 && !seen.insert((metadata.dev(), metadata.ino())) => {}
            Ok(metadata) => bytes += metadata.len(),
            Err(error) => {
                return Err(InspectError::Unreadable {
                    path: entry.path(),
                    reason: error.to_string(),
                });
            }
        }
    }
    Ok(bytes)
}

fn free(dir: &Path) -> Result<u64, InspectError> {
    match rustix::fs::statvfs(dir) {
        Ok(disk) => Ok(disk.f_bavail.saturating_mul(disk.f_frsize)),
        Err(error) => Err(InspectError::Unreadable {
            path: dir.to_owned(),
            reason: error.to_string(),
        }),
    }
}

fn leftovers(dir: &Path) -> Result<Vec<Leftover>, InspectError> {
    let mut leftovers: Vec<Leftover> = entries(dir)?
        .into_iter()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name != "journal" && name != "state")
        .map(|name| {
            let what = if is_own(name.as_ref()) {
                "the file system's own"
            } else if name == "incoming" {
                "a snapshot that was being fetched; the next start installs it if it is complete, and removes it otherwise"
            } else if name == MAKING {
                "left over from the creation of the folder; the next start removes it"
            } else if name == CONDEMNED {
                "makes the next start fetch the state again"
            } else if name == JOURNAL_CONDEMNED {
                "describes the fault that was found in the journal while the node ran"
            } else if ["founded.toml", "join.toml", "restored.toml"].contains(&name.as_str()) {
                "the first configuration of the cluster"
            } else if name == "peers.toml" {
                "the wire versions of other nodes"
            } else if name == "tenants.txt" {
                "the keyspaces that have had an authority of their own for clients"
            } else if name == "keyspaces" {
                "the other keyspaces"
            } else if name.starts_with("state") {
                "a state that was set aside; remove it once the cause of the damage is known"
            } else {
                "not part of a data folder"
            };
            Leftover { name, what }
        })
        .collect();
    leftovers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(leftovers)
}
