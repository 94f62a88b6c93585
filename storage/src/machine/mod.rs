//! The state machine: a key-value store that keeps every version of every key.
//!
//! It has the semantics of etcd (version 3), for its clients and tools: revisions that count changes of the whole
//! store, ranges, transactions with comparisons and nested operations, reads of the past. It is deterministic: the same
//! entries give the same state, the same replies and the same digest on every node, independent of batches.
//!
//! * A **command** ([`Command`]) goes through the log; [`validate()`] refuses invalid ones before they are proposed.
//! * [`Machine`] applies chosen entries. It is the only writer. Changes of many entries are collected (`pending`) and
//!   written to the tables in one batch, together with the applied slot (C2). A put need not read, because the numbers
//!   of recently used keys are kept in memory (`heads`).
//! * Each **version** of a key is one table key, newest first (`keys`, `record`). Nothing is overwritten, so a reader at
//!   a revision needs no lock and no snapshot: it looks for the newest version at or before its revision (`view`).
//! * Recently read versions are cached (`newest`).
//! * The keys of a range can be counted without reading all of them (`census`, [`Surveyor`]), because every page includes the count.
//! * [`Reader`] reads from any thread, [`Flusher`] makes changes durable from any thread.
//!
//! A fault in a request ([`KvError`]) is part of the reply and the same on every node. A fault of the tables or a command
//! from a newer build stops the node ([`ApplyError`]), because otherwise its state would differ from the others'.
//!
//! The configurations that govern the log are part of the state (`governance`), so a node gets them with a peer's snapshot.
//!
//! Compaction is in two parts. A command compacts the store at a revision, on every node at the same slot. Each node's
//! [`Sweeper`] removes the dropped versions ([`Leftovers`]) later; no answer, snapshot or hash depends on its progress.
//!
//! The finished commands are part of the state as well (`sessions`): a command that is chosen twice takes effect once (X1).
//!
//! A [`watch::Hub`] reports changes to clients that watch.
//!
//! [`Content`] is the form of rows for conversions from and to other stores.
//!
//! Keys may be attached to a lease (`leases`), and are deleted at its end. Leases end, and alarms (`alarms`) are raised, only by
//! commands: there are no clocks here, and no gRPC.
//!
//! An empty store can become the copy of a backup or of a live etcd, through its log (`copying`).
//!
//! `keyspaces` lists the other keyspaces, each of which has its own state machine, and `absence` the nodes that may stop.

mod absence;
mod alarms;
mod apply;
pub mod auth;
mod census;
mod command;
mod contents;
mod copying;
pub(crate) mod digest;
mod encoding;
mod error;
mod founding;
pub(crate) mod governance;
mod hash;
mod heads;
#[cfg(feature = "rocks")]
mod inspect;
pub(crate) mod keys;
mod keyspaces;
mod leases;
mod leftovers;
mod newest;
mod pending;
mod progress;
mod published;
mod range;
mod reader;
mod record;
mod reply;
mod sessions;
#[doc(hidden)]
pub mod slip;
mod span;
mod surveyor;
mod sweeper;
#[cfg(test)]
mod testing;
mod validate;
mod view;
pub mod watch;
mod write;

pub use absence::{Hearing, Indispensable, Leave, LeaveChange, LeaveKind, Leaves};
pub use alarms::{Alarm, AlarmChange, Alarms};
pub use apply::{ApplyError, HEAD_CACHE_BYTES, Machine};
pub use command::{
    Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, Guarded, LeaseExpire, LeaseGrant,
    LeaseRevoke, LeaseTerm, Op, Put, Range, SortOrder, SortTarget, Txn,
};
pub use contents::{Content, Version, progress_row};
pub use copying::{
    Copied, CopiedPut, CopiedVersion, CopyChange, CopyStep, Extent, Fingerprint, Inventory, Mirror, MirrorChange,
    MirrorPage, MirrorStep, Objection, Origin, Outcome, Round, Sighting, Switch,
};
pub use encoding::{FORMAT, MAX_DEPTH, Undecodable};
pub use error::KvError;
pub use founding::Founding;
pub use governance::is_governance;
pub use hash::Hash;
#[cfg(feature = "rocks")]
pub use inspect::{StateFindings, Stretch};
pub use keyspaces::{FoundKeyspace, Keyspace, KeyspaceChange, Keyspaces, Place, Reads};
pub use leases::{Lease, LeaseNews, is_lease_term};
pub use leftovers::{KeyCount, Leftovers};
pub use progress::Progress;
pub use range::{Page, Summary};
pub use reader::{Flusher, ReadError, Reader};
pub use reply::{
    Applied, DeleteRangeReply, KeyValue, OpReply, OpResult, PutReply, RangeReply, Reply, Revision, TxnReply,
};
pub use sessions::is_session;
pub use surveyor::Surveyor;
pub use sweeper::{Stride, Sweeper, Swept};
pub use validate::{Limits, validate, validate_range, validate_txn};
pub use view::{Found, Wanted};
