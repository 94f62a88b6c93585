//! The state machine: a key-value store that keeps every version of every key.
//!
//! It has the semantics of etcd (version 3), so that etcd's clients and tools work with it. These include store-wide
//! revisions, ranges, transactions with comparisons and nested operations, and reads at past revisions. It is
//! deterministic: the same entries give the same state, replies and digest on every node, regardless of how they are
//! batched.
//!
//! * A **command** ([`LogCommand`]) goes through the log. [`validate()`] rejects invalid commands before they are
//!   proposed.
//! * [`StateMachine`] applies chosen entries, and is the only writer. The changes of many entries are collected
//!   (`pending`) and written to the tables in one batch, together with the applied slot (C2). A put or a comparison
//!   need not read, because the metadata of recently used keys is cached (`metadata_cache`).
//! * Besides its keys, the state consists of `parts`, each of which states the oldest `format` that can hold it.
//! * Each **version** of a key is one table key, newest first (`keys`, `record`). Nothing is overwritten, so a reader
//!   at a revision needs no lock and no snapshot: it looks up the newest version at or before its revision (`view`).
//! * A local index lists the changes in revision order, for watches and garbage collection (`change_index`).
//! * Recently read versions are cached (`read_cache`).
//! * Every page of a range includes the total count, so keys can be counted without reading all of them
//!   (`key_count_index`, [`KeyCounter`]). Scans skip long runs of deleted keys (`scan_hints`).
//! * [`Reader`] reads from any thread, and [`Flusher`] makes changes durable from any thread.
//!
//! An error in a request ([`KvError`]) is part of the reply, and is the same on every node. A failure of the tables or
//! a command from a newer build stops the node ([`ApplyError`]), because its state would otherwise diverge from the
//! others'.
//!
//! The log's configurations are part of the state (`configurations`), so a node receives them with a peer's snapshot.
//!
//! Compaction has two parts. A command compacts the store at a revision, at the same slot on every node. Each node's
//! [`GarbageCollector`] later removes the dropped versions ([`CompactionFilter`]). No reply, snapshot or hash depends
//! on the progress of garbage collection.
//!
//! The state also records which commands were already applied (`sessions`), so a command that is chosen twice takes
//! effect only once (X1).
//!
//! A [`watch::WatchHub`] delivers changes to watching clients.
//!
//! [`StateRow`] is the form of rows for conversions from and to other stores.
//!
//! Keys may be attached to a lease (`leases`), and are deleted when it ends. Only commands end leases and raise alarms
//! (`alarms`): this module uses no clocks and no gRPC.
//!
//! A backup or a live etcd can be imported into an empty store through that store's log (`copying`). A store that is
//! in use can be returned to an earlier state (`rollback`).
//!
//! `keyspaces` lists the other keyspaces, each of which has its own state machine. `maintenance` lists the nodes that
//! may stop. `goal` stores the log's survival goal, and `access` the admin tokens and revoked certificates.
//! `policy` stores the keyspace's size limit, and whether it requires its own client CA.
//! `recovery` applies the mark of a recovery from a lost quorum.

pub(crate) mod access;
mod alarms;
mod apply;
pub mod auth;
mod bootstrap;
mod change_index;
mod command;
mod compaction_filter;
mod comparison;
pub(crate) mod configurations;
mod copying;
mod deferred_reads;
mod deletion;
pub(crate) mod digest;
mod encoding;
mod error;
mod format;
mod garbage_collector;
mod goal;
mod hash;
#[cfg(feature = "rocks")]
mod inspect;
mod key_count_index;
mod key_counter;
pub(crate) mod keys;
mod keyspaces;
mod lease_comparison;
mod leases;
mod log_command;
mod maintenance;
mod metadata_cache;
#[doc(hidden)]
pub mod mutant;
mod parts;
mod pending;
mod policy;
mod progress;
mod published;
mod range;
mod read_cache;
mod reader;
pub(crate) mod record;
mod recovery;
pub mod reply;
pub(crate) mod rollback;
mod scan_hints;
mod sessions;
mod sorter;
mod span;
mod spilled;
mod state_row;
mod tagged;
#[cfg(test)]
mod testing;
mod validate;
mod view;
pub mod watch;
mod write;

pub use access::{AccessCommand, AccessRecords, AdminRole, NodeRevocation, TokenRecord, UnknownRoleError};
pub use alarms::{Alarm, AlarmChange, Alarms};
pub use apply::{ApplyError, HEAD_CACHE_BYTES, StateMachine};
pub use bootstrap::BootstrapOptions;
pub use command::{
    Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, GuardedCommand, LeaseExpire, LeaseGrant,
    LeaseRevoke, LeaseTerm, Op, Put, Range, SortOrder, SortTarget, Txn,
};
pub use compaction_filter::{CompactionFilter, LiveKeyCount};
pub use comparison::{ApplyObserver, hash_rows};
pub use configurations::is_configurations_row;
pub use copying::{
    CopiedPut, CopiedVersion, CopyChange, CopyProgress, CopyStep, CopyTotals, Fingerprint, Mirror, MirrorChange,
    MirrorOrigin, MirrorPage, MirrorRange, MirrorRejection, MirrorStep, SourceObservation, SwitchOutcome, SwitchStep,
    SyncRound,
};
pub use deferred_reads::{DeferredReads, ReadDelegate, ReadPin, ReplyPages};
pub use encoding::MAX_DEPTH;
pub use error::KvError;
pub use garbage_collector::{GarbageCollector, GcLimits, GcStepResult};
pub use goal::{GoalCommand, GoalRecord, GoalReport, SystemChange};
pub use hash::StoreHash;
#[cfg(feature = "rocks")]
pub use inspect::{ScrubResult, StateReport};
pub use key_counter::KeyCounter;
pub use keyspaces::{
    AdoptedPlacement, DeletionCommand, Erasure, Keyspace, KeyspaceChange, KeyspaceDiskState, KeyspaceTombstone,
    Keyspaces, Participation, Placement, PlacementBackup, PlacementCommand, PlacementRule, PlacementStep, ReadMode,
    replica_may_stop,
};
pub use leases::{Lease, LeaseEvent, is_lease_term};
pub use log_command::{CommandDecodeError, FORMAT, LogCommand};
pub use maintenance::{
    LogAvailability, MaintenancePermit, MaintenancePermits, PermitChange, PermitKind, PermitRejection,
};
pub use policy::{ClientCaRequirement, KeyspacePolicy, PolicyCommand};
pub use progress::ApplyProgress;
pub use range::{Page, RangeSummary};
pub use reader::{Flusher, ReadError, Reader};
pub use recovery::{LogReferences, RecoveryCommand};
pub use reply::{DeleteRangeReply, KeyValue, OpReply, OpResult, PutReply, RangeReply, Revision, TxnReply};
pub use rollback::{
    PrefixChanges, PrefixPage, RollbackCommand, RollbackOutcome, RollbackPage, RollbackPhase, RollbackProgress,
    RollbackStep, SkipReason,
};
pub use sessions::is_session;
pub use state_row::{KeyVersion, StateRow, progress_row};
pub use validate::{RequestLimits, validate, validate_range, validate_txn};
pub use view::{KeyValueRef, StillWanted};
