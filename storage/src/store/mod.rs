//! A node's data folder: journal and state, opened together.

mod making;
mod state;
mod volume;

pub use making::Content;
pub(crate) use making::{MAKING, interrupted};
pub(crate) use state::{ASIDE, CONDEMNED};
pub(crate) use volume::is_own;

use std::path::{Path, PathBuf};

use paxos::Recovered;
use prometheus::Registry;
use quorum::NodeId;
use thiserror::Error;

use crate::journal::{Hooks, Identity, Journal, JournalSettings, JournalView, OpenError};
use crate::machine::{HEAD_CACHE_BYTES, Machine};
use crate::snapshot::installed;
use crate::tables::{RocksTables, StateSettings, TableBatch, Tables, TablesError};

/// The opened and checked data of a node.
pub struct Store {
    /// Promises, votes, chosen values.
    pub journal: Journal,
    /// The state machine, up to its durable changes.
    pub machine: Machine<RocksTables>,
    /// The data for the core.
    pub recovered: Recovered,
}

/// Options of a store.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct StoreSettings {
    /// The journal's part.
    pub journal: JournalSettings,
    /// The state's part.
    pub state: StateSettings,
    /// Size of the cache for the numbers of recently used keys.
    pub head_cache_bytes: usize,
    /// Whether the cluster began with this node alone: as long as it has no other, its state is not replaced.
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

/// A data folder cannot be opened or created.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StoreError {
    /// The journal's part.
    #[error(transparent)]
    Journal(#[from] OpenError),
    /// The state's part.
    #[error(transparent)]
    State(#[from] TablesError),
    /// The folder already has a node's data.
    #[error("{} holds a node's data already: a new node begins in an empty folder", dir.display())]
    NotEmpty {
        /// The folder.
        dir: PathBuf,
    },
    /// The folder has other files.
    #[error("{} is not empty, and its files are not a node's ({names}): a new node begins in an empty folder. Move that away, or name another folder, such as {}", dir.display(), dir.join("synod").display())]
    Strangers {
        /// The folder.
        dir: PathBuf,
        /// The content of the folder.
        names: String,
    },
    /// Its creation was interrupted.
    #[error("{}", interrupted(dir))]
    HalfMade {
        /// The folder.
        dir: PathBuf,
    },
    /// The journal was condemned while the node ran: it is damaged (A6), or an old copy (A10).
    #[error("the journal in {} was condemned while the node ran ({why}): it may have forgotten promises and votes, and the node must not vote any more. Keep the folder; `synod disk check {}` reads all of it, and docs/node-down.md, \"A node that must not vote\", tells how the node comes back", dir.display(), dir.display())]
    Condemned {
        /// The folder.
        dir: PathBuf,
        /// The content that was found.
        why: String,
    },
    /// The initial state of a new store cannot be created.
    #[error("{0}")]
    Staging(String),
    /// The state belongs to another node than the journal.
    #[error("the state in {} belongs to another node than the journal beside it: {what}. If the journal is this node's own, move that state away and start again: the node fetches a snapshot", dir.display())]
    Foreign {
        /// The state's folder.
        dir: PathBuf,
        /// Which fields differ.
        what: String,
    },
    /// The state cannot be used, and nothing else has its content.
    #[error("the state in {} cannot be used ({why}), and this cluster has no other node to fetch it from. Nothing was changed: `synod disk check {}` lists all that is wrong, and docs/restore.md, \"Restore into a new cluster\", tells how a backup brings the data back", dir.display(), dir.display())]
    OnlyCopy {
        /// The folder.
        dir: PathBuf,
        /// What is wrong with the state.
        why: String,
    },
    /// The folder cannot be used.
    #[error("{} cannot be used as a data folder: {reason}", dir.display())]
    Folder {
        /// The folder.
        dir: PathBuf,
        /// The system's error.
        reason: String,
    },
}

/// A file in the data folder with the fault that was found in the journal, so that no later start accepts the journal without
/// reading the damaged place.
pub(crate) const JOURNAL_CONDEMNED: &str = "journal.condemned";

/// The reason why the journal in `dir` is condemned, if it is.
pub(crate) fn journal_condemned(dir: &Path) -> Option<String> {
    match std::fs::read_to_string(dir.join(JOURNAL_CONDEMNED)) {
        Ok(why) => Some(why),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => Some(format!("{JOURNAL_CONDEMNED} cannot be read: {error}")),
    }
}

/// The key of the owner in the state.
const OWNER: &[u8] = b"i";

impl Store {
    /// The content of the folder `dir`.
    #[must_use]
    pub fn found(dir: &Path) -> Content {
        making::found(dir)
    }

    /// Makes an empty store for a new node in `dir`, which must be empty, not exist, or be [unfinished](Content::HalfMade). The
    /// store is complete and durable, or [`Store::open`] refuses the folder.
    ///
    /// # Errors
    /// [`StoreError`]; a used data folder is never changed.
    pub fn create(dir: &Path, identity: &Identity) -> Result<(), StoreError> {
        Store::create_with(dir, identity, |_| Ok(()))
    }

    /// Makes a store for a new node with a first state: `stage` stages it in the given folder, like a peer's snapshot in a data folder
    /// ([`RocksSink`](crate::snapshot::RocksSink)).
    ///
    /// # Errors
    /// [`StoreError`], or the error of `stage`.
    pub fn create_with(
        dir: &Path,
        identity: &Identity,
        stage: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<(), StoreError> {
        making::make(dir, identity, stage)
    }

    /// The member that began in the folder `dir`, which no node has open.
    ///
    /// # Errors
    /// [`StoreError`]: its journal does not say.
    pub fn owner(dir: &Path) -> Result<Identity, StoreError> {
        Ok(JournalView::open(&journal_dir(dir))?.owner()?)
    }

    /// Opens the store in `dir` if its journal is undamaged and belongs to `expected`.
    ///
    /// The journal is opened first and locks the folder against a second process. Then a fetched snapshot is installed, if
    /// there is a newer one; and a damaged or missing state is replaced by an empty one, if it can be fetched again. The
    /// state may be behind the journal, which replays the missing slots, or even before the journal's beginning; but it must
    /// not be ahead of the journal's end (A6).
    ///
    /// # Errors
    /// [`StoreError`]: the node must not participate.
    pub fn open(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        hooks: Hooks,
        registry: &Registry,
    ) -> Result<Store, StoreError> {
        if Store::found(dir) == Content::HalfMade {
            return Err(StoreError::HalfMade { dir: dir.to_owned() });
        }
        if let Some(why) = journal_condemned(dir) {
            let dir = dir.to_owned();
            return Err(StoreError::Condemned { dir, why });
        }
        let journal = Journal::open(&journal_dir(dir), expected, settings.journal, hooks, registry)?;
        making::finish(dir).map_err(|error| StoreError::Folder {
            dir: dir.to_owned(),
            reason: error.to_string(),
        })?;
        let (machine, recovered) = Store::open_state(dir, expected, settings, &journal)?;
        Ok(Store {
            journal,
            machine,
            recovered,
        })
    }

    /// Opens the state in `dir` like [`Store::open`], while its journal is open and [idle](Journal::rest): a fetched snapshot is
    /// installed. The present state must be closed.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_state(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        journal: &Journal,
    ) -> Result<(Machine<RocksTables>, Recovered), StoreError> {
        let load = |tables: RocksTables| {
            tables.share_values(journal.files());
            let installed = installed(&tables)?;
            Ok((Machine::open(tables, settings.head_cache_bytes)?, installed))
        };
        let (machine, installed) = match load(state::open(dir, expected, settings.state, journal, settings.alone)?) {
            Err(TablesError::Damaged { what }) => load(state::give_up(
                dir,
                expected,
                settings.state,
                journal,
                settings.alone,
                what,
            )?)?,
            loaded => loaded?,
        };
        let mut recovered = journal.recover_beside(machine.progress().applied, installed)?;
        // R2: the journal has a change from the time when it was chosen, the state from when it was applied or installed.
        let known = [recovered.configurations.take(), machine.configurations().cloned()];
        recovered.configurations = known.into_iter().flatten().reduce(paxos::Configurations::newer);
        Ok((machine, recovered))
    }

    /// X1: gives the new process a number above every earlier one of this node in journal and state. `now` is the time in
    /// microseconds since 1970, which makes the number higher even on a new disk, unless the clock was set back.
    ///
    /// # Errors
    /// [`StoreError`] if the journal cannot be written.
    pub fn begin_process(
        journal: &Journal,
        machine: &Machine<RocksTables>,
        node: NodeId,
        now: u64,
    ) -> Result<u64, StoreError> {
        let least = now.max(machine.newest_process(node) + 1);
        Ok(journal.begin_process(least)?)
    }

    /// Condemns the damaged state in `dir`: the next start sets it aside and fetches a peer's snapshot. The journal stays
    /// valid, so the node continues to vote. May be called while the store is open.
    ///
    /// # Errors
    /// The system's error; then nothing is changed.
    pub fn condemn_state(dir: &Path, why: &str) -> std::io::Result<()> {
        state::condemn(dir, why)
    }

    /// Whether the process that had `dir` open last has condemned its state. The next start removes the mark.
    #[must_use]
    pub fn is_state_condemned(dir: &Path) -> bool {
        dir.join(state::CONDEMNED).exists()
    }

    /// Condemns the journal in `dir`, which is damaged or an old copy (A6, A10): no start opens the store any more. May be called
    /// while the store is open.
    ///
    /// # Errors
    /// The system's error; then a start may open it.
    pub fn condemn_journal(dir: &Path, why: &str) -> std::io::Result<()> {
        state::write_down(dir, JOURNAL_CONDEMNED, why)
    }
}

/// Records the owner of the state.
pub(crate) fn put_owner(batch: &mut impl TableBatch, owner: &Identity) {
    batch.put(OWNER, &owner.to_bytes());
}

/// The owner of the state, if it is known.
pub(crate) fn owner(tables: &RocksTables) -> Result<Option<Identity>, TablesError> {
    Ok(tables.get(OWNER)?.and_then(|owner| Identity::from_bytes(&owner)))
}

/// The differences between the state's owner and the expected one, if there are any.
pub(crate) fn foreign(tables: &RocksTables, expected: &Identity) -> Result<Option<String>, TablesError> {
    let Some(owner) = tables.get(OWNER)? else {
        return Err(TablesError::Damaged {
            what: "it does not name its node".to_owned(),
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

/// The subfolder in which a peer's snapshot is built.
pub(crate) fn incoming_dir(dir: &Path) -> PathBuf {
    dir.join("incoming")
}
