//! Offline inspection of a stopped node's data directory. An inspection reads all data, changes nothing, and reports
//! whether the node can use the directory.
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

use crate::files::exists;
use crate::journal::{self, Identity, JournalReport};
use crate::machine::StateReport;
use crate::snapshot::installed;
use crate::store::{
    CREATION_DIR, DIVERGED_STATE_DIR, DirectoryStatus, JOURNAL_UNUSABLE_FILE, STATE_DAMAGED_FILE, directory_status,
    interrupted_message, is_file_system_entry, journal_dir, owner, owner_mismatch, read_marker, state_dir,
};
use crate::tables::{RocksTables, TablesError};

/// The result of inspecting a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inspection {
    /// The data directory.
    pub dir: PathBuf,
    /// The total size of its files, in bytes.
    pub bytes: u64,
    /// The free space on its disk that is available to this user, in bytes.
    pub free_bytes: u64,
    /// The report on the journal.
    pub journal: JournalReport,
    /// The report on the state.
    pub state: StateReport,
    /// The owner of the state, if it is known.
    pub owner: Option<Identity>,
    /// Whether the state belongs to a different node than the journal.
    pub foreign: bool,
    /// The slot of the last installed snapshot; 0 if there was none.
    pub installed: Slot,
    /// The files and directories other than the journal and the state.
    pub leftovers: Vec<ExtraEntry>,
    /// The overall result.
    pub verdict: DiskHealth,
}

/// An entry of a data directory other than the journal and the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExtraEntry {
    /// The name of the file or directory.
    pub name: String,
    /// A description of its purpose.
    pub what: &'static str,
}

/// The condition of a data directory, which determines whether its node may vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskHealth {
    /// No damage.
    Healthy,
    /// The state is damaged, but the journal is intact. The node may vote, and must fetch a snapshot.
    FetchState,
    /// The journal is damaged, so the node must not vote (A6).
    MustNotVote,
    /// A newer build wrote the directory.
    NewerBuild,
}

/// A data directory cannot be inspected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InspectError {
    /// The directory does not exist, or has neither a journal nor a state.
    #[error("{} is not a data directory: it contains neither a journal nor a state", dir.display())]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// The creation of the directory was interrupted.
    #[error("{}", interrupted_message(dir))]
    HalfMade {
        /// The directory.
        dir: PathBuf,
    },
    /// A running node has locked the directory.
    #[error("{} is in use by {}: stop that process first. A running node checks its own disk", dir.display(), holder.map_or("another process".to_owned(), |pid| format!("process {pid}")))]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// The id of the process that holds the lock, if it is known.
        holder: Option<u32>,
    },
    /// A file or directory cannot be read.
    #[error("{} cannot be read: {reason}", path.display())]
    Unreadable {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        reason: String,
    },
}

/// The progress of an inspection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InspectionProgress {
    /// The part that is being read.
    pub part: &'static str,
    /// The number of bytes read from that part so far.
    pub bytes: u64,
    /// The size of that part's files, which is approximately the number of bytes to read.
    pub of: u64,
}

impl Inspection {
    /// Inspects the whole data directory `dir`, and calls `looked` regularly with the progress.
    ///
    /// # Errors
    /// Returns an [`InspectError`] if the inspection cannot run. Damaged data is not an error: it is reported in the
    /// result.
    pub fn of(dir: &Path, looked: &mut dyn FnMut(InspectionProgress)) -> Result<Inspection, InspectError> {
        let (journal, state) = (journal_dir(dir), state_dir(dir));
        let unreadable = |error| unreadable_error(dir, &error);
        if directory_status(dir).map_err(unreadable)? == DirectoryStatus::HalfMade {
            return Err(InspectError::HalfMade { dir: dir.to_owned() });
        }
        if !exists(&journal).map_err(unreadable)? && !exists(&state).map_err(unreadable)? {
            return Err(InspectError::Missing { dir: dir.to_owned() });
        }
        // The locks are held until the end, so that no node starts during the inspection.
        let _locks = [lock_database(dir, &journal)?, lock_database(dir, &state)?];
        let (journal_bytes, state_bytes) = (size(&journal)?, size(&state)?);
        let mut inspection = Inspection {
            dir: dir.to_owned(),
            bytes: size(dir)?,
            free_bytes: free_space(dir)?,
            journal: JournalReport::inspect(&journal, &mut progress_reporter("journal", journal_bytes, looked)),
            state: StateReport::default(),
            owner: None,
            foreign: false,
            installed: Slot::ZERO,
            leftovers: extra_entries(dir)?,
            verdict: DiskHealth::Healthy,
        };
        inspection.inspect_state(&state, &mut progress_reporter("state", state_bytes, looked));
        inspection.check_consistency();
        if let Some(why) = read_marker(dir, JOURNAL_UNUSABLE_FILE).unwrap_or_else(|error| Some(error.to_string())) {
            inspection.journal.faults.push(format!(
                "the journal was marked as unusable while the node ran ({why}). An outdated copy must never be used. If the reason was damage, and no other \
                 journal error is listed here, the whole journal is readable again: find the cause of the earlier error, then remove {} \
                 before the node starts",
                dir.join(JOURNAL_UNUSABLE_FILE).display()
            ));
        }
        inspection.verdict = inspection.health();
        Ok(inspection)
    }

    fn inspect_state(&mut self, dir: &Path, read: &mut dyn FnMut(u64)) {
        // RocksDB creates a missing directory, even for reading.
        let what = match (exists(dir), exists(&dir.join("CURRENT"))) {
            (Err(error), _) | (_, Err(error)) => unreadable_error(dir, &error).to_string(),
            (Ok(false), _) => "the state is missing".to_owned(),
            (_, Ok(false)) => "the file CURRENT is missing".to_owned(),
            (Ok(true), Ok(true)) => match RocksTables::open_read_only(dir) {
                Ok(tables) => return self.inspect_tables(&tables, read),
                Err(error) => error.to_string(),
            },
        };
        self.state.faults.push(what);
    }

    fn inspect_tables(&mut self, tables: &RocksTables, read: &mut dyn FnMut(u64)) {
        self.state = StateReport::inspect(tables, read);
        self.state
            .faults
            .extend(match read_marker(&self.dir, STATE_DAMAGED_FILE) {
                Ok(why) => why.map(|why| format!("the node has marked the state for replacement by a snapshot: {why}")),
                Err(error) => Some(error.to_string()),
            });
        if let Err(error) = self.inspect_metadata(tables) {
            self.state.faults.push(error.to_string());
        }
    }

    fn inspect_metadata(&mut self, tables: &RocksTables) -> Result<(), TablesError> {
        self.installed = installed(tables)?;
        self.owner = owner(tables)?;
        if let Some(expected) = &self.journal.identity
            && let Some(what) = owner_mismatch(tables, expected)?
        {
            self.foreign = true;
            self.state.faults.push(format!(
                "the state belongs to a different node than the journal: {what}"
            ));
        }
        Ok(())
    }

    /// Checks that the journal and the state are consistent with each other.
    fn check_consistency(&mut self) {
        let journal = &mut self.journal;
        if journal.identity.is_none() {
            return;
        }
        // An undamaged state proves that the journal was durable up to the state's applied slot (A6).
        let (applied, installed) = match self.state.progress {
            Some(progress) if self.state.faults.is_empty() => (progress.applied, self.installed),
            _ => (Slot::ZERO, Slot::ZERO),
        };
        let base = journal.trimmed.max(installed);
        let (due, reached) = (journal.chosen.max(applied), journal.contiguous_end(base));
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
                "the state has applied only up to slot {}, but the journal begins after slot {}",
                progress.applied, journal.trimmed
            ));
        }
    }

    fn health(&self) -> DiskHealth {
        if self.journal.newer || self.state.newer {
            DiskHealth::NewerBuild
        } else if !self.journal.faults.is_empty() {
            DiskHealth::MustNotVote
        } else if !self.state.faults.is_empty() {
            DiskHealth::FetchState
        } else {
            DiskHealth::Healthy
        }
    }
}

/// Locks a RocksDB directory. Taking the lock fails if a node is running, and holding it prevents a node from starting.
/// The lock belongs to the process, and is released when the returned file is closed.
pub(crate) fn lock_database(dir: &Path, directory: &Path) -> Result<Option<File>, InspectError> {
    let path = directory.join("LOCK");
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
                holder: journal::lock_holder(&path),
            })
        }
        Err(error) => Err(unreadable(error.into())),
    }
}

/// The number of bytes read between two progress reports.
const PROGRESS_INTERVAL_BYTES: u64 = 8 << 20;

fn progress_reporter<'l>(
    part: &'static str,
    of: u64,
    looked: &'l mut dyn FnMut(InspectionProgress),
) -> impl FnMut(u64) + use<'l> {
    let (mut bytes, mut told) = (0, 0);
    looked(InspectionProgress { part, bytes, of });
    move |read| {
        bytes += read;
        if bytes - told >= PROGRESS_INTERVAL_BYTES {
            told = bytes;
            looked(InspectionProgress { part, bytes, of });
        }
    }
}

fn unreadable_error(path: &Path, error: &std::io::Error) -> InspectError {
    InspectError::Unreadable {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}

fn entries(dir: &Path) -> Result<Vec<fs::DirEntry>, InspectError> {
    let unreadable = |error| unreadable_error(dir, &error);
    match fs::read_dir(dir) {
        Ok(entries) => entries.collect::<Result<_, _>>().map_err(unreadable),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(unreadable(error)),
    }
}

/// Returns the total size of the files in a directory, or 0 if it does not exist. Skips `lost+found`, which only root
/// may read.
pub(crate) fn size(dir: &Path) -> Result<u64, InspectError> {
    size_without_duplicates(dir, &mut HashSet::new())
}

/// Counts each hard-linked file only once, because the journal and the state both link to the value log files.
fn size_without_duplicates(dir: &Path, seen: &mut HashSet<(u64, u64)>) -> Result<u64, InspectError> {
    let mut bytes = 0;
    for entry in entries(dir)? {
        if is_file_system_entry(&entry.file_name()) {
            continue;
        }
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes += size_without_duplicates(&entry.path(), seen)?,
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

fn free_space(dir: &Path) -> Result<u64, InspectError> {
    match rustix::fs::statvfs(dir) {
        Ok(disk) => Ok(disk.f_bavail.saturating_mul(disk.f_frsize)),
        Err(error) => Err(InspectError::Unreadable {
            path: dir.to_owned(),
            reason: error.to_string(),
        }),
    }
}

fn extra_entries(dir: &Path) -> Result<Vec<ExtraEntry>, InspectError> {
    let mut leftovers: Vec<ExtraEntry> = entries(dir)?
        .into_iter()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name != "journal" && name != "state")
        .map(|name| ExtraEntry {
            what: describe_entry(&name),
            name,
        })
        .collect();
    leftovers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(leftovers)
}

/// Describes an entry of a data directory other than the journal and the state.
fn describe_entry(name: &str) -> &'static str {
    match name {
        _ if is_file_system_entry(name.as_ref()) => "created by the file system",
        "incoming" => {
            "a snapshot that was being fetched; the next start installs it if it is complete, and removes it otherwise"
        }
        CREATION_DIR => "left over from the creation of the directory; the next start removes it",
        STATE_DAMAGED_FILE => "makes the next start replace the state with a snapshot",
        JOURNAL_UNUSABLE_FILE => "describes the error that was found in the journal while the node ran",
        DIVERGED_STATE_DIR => {
            "a state that a majority of replicas contradicted; move it away to allow another automatic repair"
        }
        "founded.toml" | "join.toml" | "restored.toml" => "the first configuration of the cluster",
        "peers.toml" => "the wire versions of other nodes",
        "comparison.json" => "the results of comparisons with other replicas",
        "renewals.json" => "the short-lived certificates that the node has used last",
        "tenants.txt" => "the keyspaces that have had their own client CA",
        "keyspaces" => "the other keyspaces",
        "promotion" => "marks a learner that is to be promoted automatically",
        "bootstrap-permit" => "marks an empty disk that `synod bootstrap` has prepared",
        "CLOCK" => "records that the node's clock rate differed from its leader's",
        "LEASE-DURATION" => "the longest leader lease that may still be granted",
        "REVISION-AGES" => "the ages of revisions, for compaction by age",
        "DELETIONS" => "how long the node has known of each deleted keyspace",
        "drill.json" => "the last successful restore drill",
        "recovery.json" => "the last disaster recovery, and the IDs of all earlier ones",
        "refuted-recoveries.json" => "the disaster recoveries that have run on copies of disks",
        "fenced" => "the data that disaster recoveries have excluded",
        _ if name.starts_with("backup-mount-") => "the file system on which the backup directory was last mounted",
        _ if name.starts_with("state") => {
            "a damaged state that was moved aside; remove it once the cause of the damage is known"
        }
        _ => "not part of a data directory",
    }
}
