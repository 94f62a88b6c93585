//! Errors of the journal.

use std::path::PathBuf;

use os_display::Quotable;
use paxos::Slot;
use paxos::effect::Write;
use thiserror::Error;

/// The journal has failed permanently (A5). Writes that were not reported as durable may or may not be on the disk.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum JournalError {
    /// The disk or the storage engine failed.
    #[error("a write to the journal failed, so nothing more may be written: {0}")]
    Write(String),
    /// The journal's thread broke an invariant.
    #[error(
        "the journal's thread panicked; its message is in the log above. Start the node again, and report that message as a bug"
    )]
    Panicked,
    /// The journal is being closed.
    #[error("the journal is closed")]
    Closed,
}

/// The submitted writes were not queued.
#[derive(Clone, PartialEq, Debug, Error)]
pub enum AppendError {
    /// Too many writes wait for the disk.
    #[error(
        "{queued_writes} writes with {queued_bytes} bytes are already queued: the disk hangs or is far too slow. Repair the disk, then start the node again"
    )]
    Full {
        /// The writes that were not queued.
        writes: Vec<Write>,
        /// The number of waiting writes.
        queued_writes: usize,
        /// The total size of the queued writes, in bytes.
        queued_bytes: usize,
    },
    /// The journal failed earlier.
    #[error(transparent)]
    Failed(#[from] JournalError),
}

/// Chosen values cannot be read from the journal.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum LoadError {
    /// A slot is missing: it was trimmed, or never written.
    #[error("the journal has no slot {slot}")]
    Missing {
        /// The missing slot.
        slot: Slot,
    },
    /// A slot's entry is damaged.
    #[error("slot {slot} of the journal is damaged: {reason}")]
    Damaged {
        /// The damaged slot.
        slot: Slot,
        /// A description of the damage.
        reason: String,
    },
    /// The storage engine failed to read.
    #[error("the journal cannot be read: {0}")]
    Engine(String),
}

/// A journal cannot be opened or created.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum OpenError {
    /// The directory contains no journal.
    #[error("{} holds no journal. For a new node, `synod start --bootstrap` creates one. A node that lost its disk has lost its promises and must not start again under its old identity: see docs/outages/troubleshooting.md, \"A node that must not vote\"", dir.display())]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory is not empty.
    #[error("{} is not empty: a new journal can only be created in an empty directory", dir.display())]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },
    /// The creation of the journal was interrupted before any promise was made.
    #[error("the journal in {} has no node identity: its creation was interrupted, or it has lost files. Only if this node has never run, remove the data directory and repeat its first start (--bootstrap or --join); otherwise see docs/outages/troubleshooting.md, \"A node that must not vote\"", dir.display())]
    Unfinished {
        /// The directory.
        dir: PathBuf,
    },
    /// The journal belongs to another node.
    #[error("the journal in {} is not this node's: {differences}. Either `data_dir` names another node's disk, or `node` another node: correct the setting, or mount the right disk", dir.display())]
    Foreign {
        /// The directory.
        dir: PathBuf,
        /// Each field that differs, with both values.
        differences: String,
    },
    /// A newer build wrote the journal.
    #[error("the journal in {} is in format {found}, and this build reads formats up to {known}: start a newer build", dir.display())]
    Newer {
        /// The directory.
        dir: PathBuf,
        /// The journal's format.
        found: u32,
        /// The newest format that this build reads.
        known: u32,
    },
    /// Another process has the journal open.
    #[error("the journal in {} is in use by {}: only one process may have it open. Stop that process, or set a different `data_dir`", dir.display(), holder.map_or("another process".to_owned(), |pid| format!("process {pid}")))]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// The id of that process, if it is known.
        holder: Option<u32>,
    },
    /// A6: the journal is damaged, so the node must not vote.
    #[error("the journal in {} is damaged, so this node must not vote: {what}. Nothing was changed. Leave the node stopped and keep the directory; `synod disk check {}` lists all errors, and docs/outages/troubleshooting.md, \"A node that must not vote\", explains how to replace the node", dir.display(), dir.parent().unwrap_or(dir).maybe_quote())]
    Damaged {
        /// The directory.
        dir: PathBuf,
        /// What is wrong, and where.
        what: String,
    },
    /// The disk or the storage engine failed.
    #[error("the journal in {} cannot be opened: {reason}", dir.display())]
    Engine {
        /// The directory.
        dir: PathBuf,
        /// The underlying error.
        reason: String,
    },
}
