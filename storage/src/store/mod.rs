//! A node's data directory: journal and state, opened together.

mod create;
mod diverged;
mod fenced;
mod state;
mod volume;

pub use create::DirectoryStatus;
pub(crate) use create::{CREATION_DIR, interrupted_message, status as directory_status};
pub(crate) use diverged::DIVERGED_STATE_DIR;
pub(crate) use state::{DAMAGED_STATE_DIR, STATE_DAMAGED_FILE, read_marker};
pub(crate) use volume::is_file_system_entry;

use std::path::{Path, PathBuf};

use os_display::Quotable;
use paxos::RecoveredState;
use prometheus::Registry;
use quorum::NodeId;
use thiserror::Error;

use crate::files::exists;
use crate::journal::{Identity, Journal, JournalSettings, JournalView, OpenError, WriterHooks, write_ahead_log_bytes};
use crate::machine::{HEAD_CACHE_BYTES, StateMachine};
use crate::memory::MemoryBudget;
use crate::snapshot::installed;
use crate::tables::rocks::value_rows::OWNER_KEY;
use crate::tables::{RocksTables, StateSettings, TableBatch, TablesError};

/// The opened and checked data of a node.
pub struct Store {
    /// Promises, votes, chosen values.
    pub journal: Journal,
    /// The state machine, with the changes that were durable when the store was opened.
    pub machine: StateMachine<RocksTables>,
    /// The recovered state from which the Paxos core starts.
    pub recovered: RecoveredState,
}

/// Options of a store.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct StoreSettings {
    /// The options of the journal.
    pub journal: JournalSettings,
    /// The options of the state.
    pub state: StateSettings,
    /// The size of the cache for the metadata of recently used keys.
    pub head_cache_bytes: usize,
    /// Whether the cluster started with this node as its only member. As long as there is no other member, a damaged
    /// state is not replaced, because no peer could supply a snapshot.
    pub alone: bool,
}

impl Default for StoreSettings {
    fn default() -> StoreSettings {
        StoreSettings {
            journal: JournalSettings::default(),
            state: StateSettings::default(),
            head_cache_bytes: HEAD_CACHE_BYTES,
            alone: false,
        }
    }
}

/// A data directory cannot be opened or created.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StoreError {
    /// The journal cannot be opened or created.
    #[error(transparent)]
    Journal(#[from] OpenError),
    /// The state cannot be opened or created.
    #[error(transparent)]
    State(#[from] TablesError),
    /// The directory already has a node's data.
    #[error("{} holds a node's data already: a new node needs an empty directory", dir.display())]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory has other files.
    #[error("{} is not empty, and its files do not belong to a node ({names}): a new node needs an empty directory. Move the files away, or choose another directory, such as {}", dir.display(), dir.join("synod").display())]
    Strangers {
        /// The directory.
        dir: PathBuf,
        /// The names of some of those files.
        names: String,
    },
    /// The creation of the directory was interrupted.
    #[error("{}", interrupted_message(dir))]
    HalfMade {
        /// The directory.
        dir: PathBuf,
    },
    /// The journal was marked as unusable while the node ran, because it is damaged (A6) or an outdated copy (A10).
    #[error("the journal in {} was marked as unusable while the node ran ({why}): it may have lost promises and votes, and the node must not vote any more. Keep the directory; `synod disk check {}` checks all of it, and docs/outages/troubleshooting.md, \"A node that must not vote\", explains how to replace the node", dir.display(), dir.maybe_quote())]
    Condemned {
        /// The directory.
        dir: PathBuf,
        /// The recorded reason.
        why: String,
    },
    /// The initial state of a new store cannot be created.
    #[error("{0}")]
    Staging(String),
    /// The state belongs to a different node than the journal.
    #[error("the state in {} belongs to a different node than the journal: {what}. If the journal is this node's own, move that state away and start again: the node fetches a snapshot", dir.display())]
    Foreign {
        /// The state's directory.
        dir: PathBuf,
        /// Which fields differ.
        what: String,
    },
    /// The state is unusable, and neither the journal nor a peer can restore it.
    #[error("the state in {} cannot be used ({why}), and this cluster has no other node to fetch it from. Nothing was changed: `synod disk check {}` lists all errors, and docs/operating/restore.md, \"Restore into a new cluster\", explains how to restore a backup", dir.display(), dir.maybe_quote())]
    OnlyCopy {
        /// The directory.
        dir: PathBuf,
        /// What is wrong with the state.
        why: String,
    },
    /// The directory cannot be used.
    #[error("{} cannot be used as a data directory: {reason}", dir.display())]
    Folder {
        /// The directory.
        dir: PathBuf,
        /// The I/O error.
        reason: String,
    },
}

/// The marker file that records why the journal is unusable. Without it, a later start might not read the damaged part,
/// and would accept the journal.
pub(crate) const JOURNAL_UNUSABLE_FILE: &str = "journal.condemned";

impl Store {
    /// Returns what the directory `dir` contains.
    ///
    /// # Errors
    /// Returns [`StoreError::Folder`] if the directory cannot be read.
    pub fn try_directory_status(dir: &Path) -> Result<DirectoryStatus, StoreError> {
        create::status(dir).map_err(|error| state::directory(dir, &error))
    }

    /// Returns an upper bound of the disk space that opening the store in `dir` needs temporarily. Opening flushes the
    /// journal's write-ahead log, and creates a few small files.
    #[must_use]
    pub fn bytes_to_open(dir: &Path) -> u64 {
        const NEW_FILES_BYTES: u64 = 1 << 20;
        write_ahead_log_bytes(&journal_dir(dir)) + NEW_FILES_BYTES
    }

    /// Creates an empty store for a new node in `dir`, which must be empty, missing or [partly
    /// created](DirectoryStatus::HalfMade). After a crash, either the store is complete and durable, or
    /// [`Store::start`] rejects the directory.
    ///
    /// # Errors
    /// Returns a [`StoreError`]. A data directory that a node has used is never modified.
    pub fn create(dir: &Path, identity: &Identity) -> Result<(), StoreError> {
        Store::create_with(dir, identity, |_| Ok(()))
    }

    /// Creates a store with an initial state for a new node. `stage` builds that state in the directory that it is
    /// given, in the same way as a peer's snapshot is staged ([`RocksSink`](crate::snapshot::RocksSink)).
    ///
    /// # Errors
    /// Returns a [`StoreError`], or the error of `stage`.
    pub fn create_with(
        dir: &Path,
        identity: &Identity,
        stage: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<(), StoreError> {
        create::create_store(dir, identity, stage)
    }

    /// Returns the identity of the node that owns the directory `dir`. No node may have the directory open.
    ///
    /// # Errors
    /// Returns [`StoreError::Journal`] if the identity cannot be read from the journal.
    pub fn owner(dir: &Path) -> Result<Identity, StoreError> {
        Ok(JournalView::open(&journal_dir(dir))?.owner()?)
    }

    /// Opens the store in `dir` if its journal is undamaged and belongs to `expected`, and starts the writer thread.
    ///
    /// The journal is opened first, which locks the directory against a second process. Then a fetched snapshot is
    /// installed if it is newer than the state. A damaged or missing state is replaced by an empty one, provided that
    /// its data can be fetched again. The state may lag behind the journal, from which the missing slots are replayed,
    /// and may even be older than the start of the journal. It must not be ahead of the end of the journal (A6).
    ///
    /// # Errors
    /// Returns a [`StoreError`], in which case the node must not start.
    pub fn start(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        hooks: WriterHooks,
        registry: &Registry,
    ) -> Result<Store, StoreError> {
        Store::start_with_budget(dir, expected, settings, hooks, registry, None)
    }

    /// Like [`Store::start`], but the store's caches and write buffers are part of `budget`, if there is one. That also
    /// applies to a state that [`Store::open_state`] opens later.
    ///
    /// # Errors
    /// As [`Store::start`].
    pub fn start_with_budget(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        hooks: WriterHooks,
        registry: &Registry,
        budget: Option<&MemoryBudget>,
    ) -> Result<Store, StoreError> {
        let directory = |error| state::directory(dir, &error);
        if Store::try_directory_status(dir)? == DirectoryStatus::HalfMade {
            return Err(StoreError::HalfMade { dir: dir.to_owned() });
        }
        if let Some(why) = read_marker(dir, JOURNAL_UNUSABLE_FILE).map_err(directory)? {
            let dir = dir.to_owned();
            return Err(StoreError::Condemned { dir, why });
        }
        let journal =
            Journal::start_with_budget(&journal_dir(dir), expected, settings.journal, hooks, registry, budget)?;
        create::finish(dir).map_err(directory)?;
        let (machine, recovered) = Store::open_state(dir, expected, settings, &journal)?;
        Ok(Store {
            journal,
            machine,
            recovered,
        })
    }

    /// Opens the state in `dir` like [`Store::start`], including the installation of a fetched snapshot. The journal
    /// must be open and [idle](Journal::wait_until_idle), and the current state must be closed.
    ///
    /// # Errors
    /// As [`Store::start`].
    pub fn open_state(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        journal: &Journal,
    ) -> Result<(StateMachine<RocksTables>, RecoveredState), StoreError> {
        let load = |tables: RocksTables| {
            tables.share_values(journal.files());
            let installed = installed(&tables)?;
            Ok((StateMachine::open(tables, settings.head_cache_bytes)?, installed))
        };
        let (machine, installed) = match load(state::open(dir, expected, settings.state, journal, settings.alone)?) {
            Err(TablesError::Damaged { what }) => load(state::replace_unusable(
                dir,
                expected,
                settings.state,
                journal,
                settings.alone,
                what,
            )?)?,
            loaded => loaded?,
        };
        if let Some(budget) = journal.memory_budget() {
            machine.register_memory(budget);
        }
        let mut recovered = journal.recover_with_snapshot(machine.progress().applied, installed)?;
        // R2: the journal records a configuration change when it is chosen, and the state when it is applied or
        // installed. Either may be newer.
        let known = [recovered.configurations.take(), machine.configurations().cloned()];
        recovered.configurations = known.into_iter().flatten().reduce(paxos::Configurations::newer);
        Ok((machine, recovered))
    }

    /// X1: assigns the new process a number above all earlier process numbers of this node in the journal and the
    /// state. X4: no other incarnation of the node takes that number, whatever `now`, the Unix time in microseconds, is.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the journal cannot be written.
    pub fn begin_process(
        journal: &Journal,
        machine: &StateMachine<RocksTables>,
        node: NodeId,
        now: u64,
    ) -> Result<u64, StoreError> {
        let number = journal.next_process_number(machine.newest_process(node), now)?;
        Ok(journal.begin_process(number)?)
    }

    /// Marks the state in `dir` as damaged, so that the next start moves it aside and fetches a peer's snapshot. The
    /// journal stays valid, so the node continues to vote. May be called while the store is open.
    ///
    /// # Errors
    /// Returns the I/O error if the marker file cannot be written.
    pub fn mark_state_damaged(dir: &Path, why: &str) -> std::io::Result<()> {
        state::mark_damaged(dir, why)
    }

    /// Returns whether the last process that had `dir` open marked its state as damaged. The next start removes the
    /// marker.
    ///
    /// # Errors
    /// Returns the I/O error if that cannot be determined.
    pub fn try_is_state_marked_damaged(dir: &Path) -> std::io::Result<bool> {
        exists(&dir.join(STATE_DAMAGED_FILE))
    }

    /// Marks the journal in `dir` as unusable, because it is damaged or an outdated copy (A6, A10). The store cannot be
    /// opened again afterwards. May be called while the store is open.
    ///
    /// # Errors
    /// Returns the I/O error, in which case a later start may still open the store.
    pub fn mark_journal_unusable(dir: &Path, why: &str) -> std::io::Result<()> {
        state::write_marker(dir, JOURNAL_UNUSABLE_FILE, why)
    }
}

/// Records the owner of the state.
pub(crate) fn put_owner(batch: &mut impl TableBatch, owner: &Identity) {
    batch.put(OWNER_KEY, &owner.to_bytes());
}

/// Returns the owner of the state, if it is known.
pub(crate) fn owner(tables: &RocksTables) -> Result<Option<Identity>, TablesError> {
    Ok(tables.owner()?.and_then(|owner| Identity::from_bytes(&owner)))
}

/// Describes how the state's owner differs from the expected one, if it does.
pub(crate) fn owner_mismatch(tables: &RocksTables, expected: &Identity) -> Result<Option<String>, TablesError> {
    let Some(owner) = tables.owner()? else {
        return Err(TablesError::Damaged {
            what: "it has no node identity".to_owned(),
        });
    };
    Ok(match Identity::from_bytes(&owner) {
        Some(owner) => owner.differences(expected),
        None => Some(format!("{owner:?} is not an identity of this build's format")),
    })
}

pub(crate) fn journal_dir(dir: &Path) -> PathBuf {
    dir.join("journal")
}

pub(crate) fn state_dir(dir: &Path) -> PathBuf {
    dir.join("state")
}

/// Returns the subdirectory in which a peer's snapshot is built.
pub(crate) fn incoming_dir(dir: &Path) -> PathBuf {
    dir.join("incoming")
}
