//! Aliases and adapters for former public items, kept so that code written for earlier releases still compiles.
//!
//! Each submodule is re-exported by the public module whose aliases it holds. Renamed methods forward to their new names.
//!
//! Enums, unit structs and tuple structs with public fields are re-exported, because a type alias provides neither importable
//! variants nor a constructor. Other types are aliases, because Rust does not warn about a deprecated re-export.

#![allow(deprecated, reason = "the adapters refer to each other")]

mod commands;
#[cfg(feature = "rocks")]
mod writes;

#[cfg(feature = "rocks")]
use std::path::Path;
use std::sync::Arc;

#[cfg(feature = "rocks")]
use paxos::RecoveredState;
use paxos::{MemberId, Slot};
use quorum::{Configuration, ConfigurationErrors, NodeId};

#[cfg(feature = "rocks")]
use crate::journal::{Journal, JournalReport, OpenError};
use crate::machine::auth::SecretHasher;
use crate::machine::watch::{CloseReason, HistoryScan, OpenWatches, WatchHub};
#[cfg(feature = "rocks")]
use crate::machine::{BootstrapOptions, ScrubResult};
use crate::machine::{
    Command, CopyProgress, GarbageCollector, KeyCounter, Keyspace, KeyspaceDiskState, LeaseEvent, LogAvailability,
    MaintenancePermits, Mirror, Participation, PermitChange, PermitKind, PermitRejection, Reader, StateMachine,
};
#[cfg(feature = "rocks")]
use crate::snapshot::RocksSink;
use crate::snapshot::SnapshotSource;
use crate::tables::{Tables, TablesError, TablesSnapshot};
#[cfg(feature = "rocks")]
use crate::{DirectoryStatus, RecoveredDisk, Store};

#[cfg(feature = "rocks")]
pub(crate) mod root {
    /// The former name of [`crate::ExtraEntry`].
    #[deprecated(note = "renamed to `ExtraEntry`")]
    pub type Leftover = crate::ExtraEntry;

    /// The former name of [`crate::DiskHealth`].
    #[deprecated(note = "renamed to `DiskHealth`")]
    pub use crate::DiskHealth as Verdict;

    /// The former name of [`crate::InspectionProgress`].
    #[deprecated(note = "renamed to `InspectionProgress`")]
    pub type Looked = crate::InspectionProgress;

    /// The former name of [`crate::DirectoryStatus`].
    #[deprecated(note = "renamed to `DirectoryStatus`")]
    pub use crate::DirectoryStatus as Content;

    /// The former name of [`crate::RecoveredDisk`].
    #[deprecated(note = "renamed to `RecoveredDisk`")]
    pub type Survivor = crate::RecoveredDisk;

    /// The former name of [`crate::RecoveredDiskError`].
    #[deprecated(note = "renamed to `RecoveredDiskError`")]
    pub use crate::RecoveredDiskError as SurvivorError;

    /// The former name of [`crate::DirectoryStatus`].
    #[deprecated(note = "renamed to `DirectoryStatus`")]
    pub use crate::DirectoryStatus as Found;
}

#[cfg(feature = "rocks")]
pub(crate) mod journal {
    pub use super::writes::{JournalHooks, SubmitError};

    /// The former name of [`crate::journal::JournalReport`].
    #[deprecated(note = "renamed to `JournalReport`")]
    pub type JournalFindings = crate::journal::JournalReport;

    /// The former name of [`crate::journal::JournalHooks`].
    #[deprecated(note = "use `WriterHooks`")]
    pub type Hooks = crate::journal::JournalHooks;
}

pub(crate) mod machine {
    pub use super::commands::{CommandResult, HASH_COMMAND, Reply};

    /// The former name of [`crate::machine::LogAvailability`].
    #[deprecated(note = "renamed to `LogAvailability`")]
    pub type Hearing = crate::machine::LogAvailability;

    /// The former name of [`crate::machine::PermitRejection`].
    #[deprecated(note = "renamed to `PermitRejection`")]
    pub use crate::machine::PermitRejection as Indispensable;

    /// The former name of [`crate::machine::MaintenancePermits`].
    #[deprecated(note = "renamed to `MaintenancePermits`")]
    pub type Leaves = crate::machine::MaintenancePermits;

    /// The former name of [`crate::machine::MaintenancePermit`].
    #[deprecated(note = "renamed to `MaintenancePermit`")]
    pub type Leave = crate::machine::MaintenancePermit;

    /// The former name of [`crate::machine::PermitKind`].
    #[deprecated(note = "renamed to `PermitKind`")]
    pub use crate::machine::PermitKind as LeaveKind;

    /// The former name of [`crate::machine::PermitChange`].
    #[deprecated(note = "renamed to `PermitChange`")]
    pub use crate::machine::PermitChange as LeaveChange;

    /// The former name of [`crate::machine::StateMachine`].
    #[deprecated(note = "renamed to `StateMachine`")]
    pub type Machine<T> = crate::machine::StateMachine<T>;

    /// The former name of [`crate::machine::GuardedCommand`].
    #[deprecated(note = "renamed to `GuardedCommand`")]
    pub type Guarded = crate::machine::GuardedCommand;

    /// The former name of [`crate::machine::StateRow`].
    #[deprecated(note = "renamed to `StateRow`")]
    pub use crate::machine::StateRow as Content;

    /// The former name of [`crate::machine::KeyVersion`].
    #[deprecated(note = "renamed to `KeyVersion`")]
    pub type Version<'c> = crate::machine::KeyVersion<'c>;

    /// The former name of [`crate::machine::CopyTotals`].
    #[deprecated(note = "renamed to `CopyTotals`")]
    pub type Inventory = crate::machine::CopyTotals;

    /// The former name of [`crate::machine::SourceObservation`].
    #[deprecated(note = "renamed to `SourceObservation`")]
    pub type Sighting = crate::machine::SourceObservation;

    /// The former name of [`crate::machine::MirrorOrigin`].
    #[deprecated(note = "renamed to `MirrorOrigin`")]
    pub type Origin = crate::machine::MirrorOrigin;

    /// The former name of [`crate::machine::MirrorRange`].
    #[deprecated(note = "renamed to `MirrorRange`")]
    pub type Extent = crate::machine::MirrorRange;

    /// The former name of [`crate::machine::MirrorRejection`].
    #[deprecated(note = "renamed to `MirrorRejection`")]
    pub use crate::machine::MirrorRejection as Objection;

    /// The former name of [`crate::machine::SyncRound`].
    #[deprecated(note = "renamed to `SyncRound`")]
    pub type Round = crate::machine::SyncRound;

    /// The former name of [`crate::machine::SwitchStep`].
    #[deprecated(note = "renamed to `SwitchStep`")]
    pub use crate::machine::SwitchStep as Switch;

    /// The former name of [`crate::machine::SwitchOutcome`].
    #[deprecated(note = "renamed to `SwitchOutcome`")]
    pub use crate::machine::SwitchOutcome as Outcome;

    /// The former name of [`crate::machine::CopyProgress`].
    #[deprecated(note = "renamed to `CopyProgress`")]
    pub type Copied = crate::machine::CopyProgress;

    /// The former name of [`crate::machine::CommandDecodeError`].
    #[deprecated(note = "renamed to `CommandDecodeError`")]
    pub use crate::machine::CommandDecodeError as Undecodable;

    /// The former name of [`crate::machine::BootstrapOptions`].
    #[deprecated(note = "renamed to `BootstrapOptions`")]
    pub type Founding = crate::machine::BootstrapOptions;

    /// The former name of [`crate::machine::is_configurations_row`].
    #[deprecated(note = "renamed to `is_configurations_row`")]
    pub fn is_governance(table_key: &[u8]) -> bool {
        crate::machine::is_configurations_row(table_key)
    }

    /// The former name of [`crate::machine::StoreHash`].
    #[deprecated(note = "renamed to `StoreHash`")]
    pub type Hash = crate::machine::StoreHash;

    /// The former name of [`crate::machine::StateReport`].
    #[deprecated(note = "renamed to `StateReport`")]
    #[cfg(feature = "rocks")]
    pub type StateFindings = crate::machine::StateReport;

    /// The former name of [`crate::machine::ScrubResult`].
    #[deprecated(note = "renamed to `ScrubResult`")]
    #[cfg(feature = "rocks")]
    pub type Stretch = crate::machine::ScrubResult;

    /// The former name of [`crate::machine::ReadMode`].
    #[deprecated(note = "renamed to `ReadMode`")]
    pub use crate::machine::ReadMode as Reads;

    /// The former name of [`crate::machine::KeyspaceDiskState`].
    #[deprecated(note = "renamed to `KeyspaceDiskState`")]
    pub type FoundKeyspace = crate::machine::KeyspaceDiskState;

    /// The former name of [`crate::machine::Participation`].
    #[deprecated(note = "renamed to `Participation`")]
    pub use crate::machine::Participation as Place;

    /// The former name of [`crate::machine::LeaseEvent`].
    #[deprecated(note = "renamed to `LeaseEvent`")]
    pub use crate::machine::LeaseEvent as LeaseNews;

    /// The former name of [`crate::machine::CompactionFilter`].
    #[deprecated(note = "renamed to `CompactionFilter`")]
    pub type Leftovers = crate::machine::CompactionFilter;

    /// The former name of [`crate::machine::LiveKeyCount`].
    #[deprecated(note = "renamed to `LiveKeyCount`")]
    pub type KeyCount = crate::machine::LiveKeyCount;

    /// The former name of [`crate::machine::ApplyProgress`].
    #[deprecated(note = "renamed to `ApplyProgress`")]
    pub type Progress = crate::machine::ApplyProgress;

    /// The former name of [`crate::machine::RangeSummary`].
    #[deprecated(note = "renamed to `RangeSummary`")]
    pub type Summary = crate::machine::RangeSummary;

    /// The former name of [`crate::machine::CommandResult`].
    #[deprecated(note = "use `reply::CommandResult`")]
    pub type Applied = crate::machine::CommandResult;

    /// The former name of [`crate::machine::KeyCounter`].
    #[deprecated(note = "renamed to `KeyCounter`")]
    pub type Surveyor<T> = crate::machine::KeyCounter<T>;

    /// The former name of [`crate::machine::GarbageCollector`].
    #[deprecated(note = "renamed to `GarbageCollector`")]
    pub type Sweeper<T> = crate::machine::GarbageCollector<T>;

    /// The former name of [`crate::machine::GcLimits`].
    #[deprecated(note = "renamed to `GcLimits`")]
    pub type Stride = crate::machine::GcLimits;

    /// The former name of [`crate::machine::GcStepResult`].
    #[deprecated(note = "renamed to `GcStepResult`")]
    pub type Swept = crate::machine::GcStepResult;

    /// The former name of [`crate::machine::RequestLimits`].
    #[deprecated(note = "renamed to `RequestLimits`")]
    pub type Limits = crate::machine::RequestLimits;

    /// The former name of [`crate::machine::StillWanted`].
    #[deprecated(note = "renamed to `StillWanted`")]
    pub type Wanted<'a> = crate::machine::StillWanted<'a>;

    /// The former name of [`crate::machine::KeyValueRef`].
    #[deprecated(note = "renamed to `KeyValueRef`")]
    pub type Found<'a> = crate::machine::KeyValueRef<'a>;

    /// The former name of [`crate::machine::mutant`].
    #[deprecated(note = "renamed to `mutant`")]
    #[doc(hidden)]
    pub mod slip {
        pub use crate::machine::mutant::*;

        /// The former name of [`StorageMutant`].
        pub type Slip = StorageMutant;
    }
}

pub(crate) mod auth {
    /// The former name of [`crate::machine::auth::AuthState`].
    #[deprecated(note = "renamed to `AuthState`")]
    pub type Auth = crate::machine::auth::AuthState;

    /// The former name of [`crate::machine::auth::KeyRange`].
    #[deprecated(note = "renamed to `KeyRange`")]
    pub type Keys = crate::machine::auth::KeyRange;

    /// The former name of [`crate::machine::auth::SecretHasher`].
    #[deprecated(note = "renamed to `SecretHasher`")]
    pub type Seal = crate::machine::auth::SecretHasher;
}

pub(crate) mod watch {
    /// The former name of [`crate::machine::watch::EventFilter`].
    #[deprecated(note = "renamed to `EventFilter`")]
    pub type Wants = crate::machine::watch::EventFilter;

    /// The former name of [`crate::machine::watch::EventBatch`].
    #[deprecated(note = "renamed to `EventBatch`")]
    pub type Events = crate::machine::watch::EventBatch;

    /// The former name of [`crate::machine::watch::WatchEvent`].
    #[deprecated(note = "renamed to `WatchEvent`")]
    pub type Event = crate::machine::watch::WatchEvent;

    /// The former name of [`crate::machine::watch::WatchHub`].
    #[deprecated(note = "renamed to `WatchHub`")]
    pub type Hub<T> = crate::machine::watch::WatchHub<T>;

    /// The former name of [`crate::machine::watch::WatchLimits`].
    #[deprecated(note = "renamed to `WatchLimits`")]
    pub type Bounds = crate::machine::watch::WatchLimits;

    /// The former name of [`crate::machine::watch::WatchSpec`].
    #[deprecated(note = "renamed to `WatchSpec`")]
    pub type Request = crate::machine::watch::WatchSpec;

    /// The former name of [`crate::machine::watch::WatchStats`].
    #[deprecated(note = "renamed to `WatchStats`")]
    pub type Counts = crate::machine::watch::WatchStats;

    /// The former name of [`crate::machine::watch::WatchMessage`].
    #[deprecated(note = "renamed to `WatchMessage`")]
    pub type Letter = crate::machine::watch::WatchMessage;

    /// The former name of [`crate::machine::watch::WatchPayload`].
    #[deprecated(note = "renamed to `WatchPayload`")]
    pub use crate::machine::watch::WatchPayload as Told;

    /// The former name of [`crate::machine::watch::CloseReason`].
    #[deprecated(note = "renamed to `CloseReason`")]
    pub use crate::machine::watch::CloseReason as Closed;

    /// The former name of [`crate::machine::watch::MailboxDelivery`].
    #[deprecated(note = "renamed to `MailboxDelivery`")]
    pub type Delivery = crate::machine::watch::MailboxDelivery;

    /// The former name of [`crate::machine::watch::HistoryScan`].
    #[deprecated(note = "renamed to `HistoryScan`")]
    pub type Pass<T> = crate::machine::watch::HistoryScan<T>;

    /// The former name of [`crate::machine::watch::WatchError`].
    #[deprecated(note = "renamed to `WatchError`")]
    pub use crate::machine::watch::WatchError as Refusal;

    /// The former name of [`crate::machine::watch::OpenWatches`].
    #[deprecated(note = "renamed to `OpenWatches`")]
    pub type Roll = crate::machine::watch::OpenWatches;
}

pub(crate) mod snapshot {
    /// The former name of [`crate::snapshot::SnapshotBuilder`].
    #[deprecated(note = "renamed to `SnapshotBuilder`")]
    pub type Composer = crate::snapshot::SnapshotBuilder;

    /// The former name of [`crate::snapshot::SnapshotOrigin`].
    #[deprecated(note = "renamed to `SnapshotOrigin`")]
    pub type Origin = crate::snapshot::SnapshotOrigin;

    /// The former name of [`crate::snapshot::SnapshotSummary`].
    #[deprecated(note = "renamed to `SnapshotSummary`")]
    pub type Summary = crate::snapshot::SnapshotSummary;

    /// The former name of [`crate::snapshot::SnapshotChunk`].
    #[deprecated(note = "renamed to `SnapshotChunk`")]
    pub type Piece = crate::snapshot::SnapshotChunk;

    /// The former name of [`crate::snapshot::CHUNK_BYTES`].
    #[deprecated(note = "renamed to `CHUNK_BYTES`")]
    pub const PIECE_BYTES: usize = crate::snapshot::CHUNK_BYTES;

    /// The former name of [`crate::snapshot::SnapshotHeader`].
    #[deprecated(note = "renamed to `SnapshotHeader`")]
    pub type Header = crate::snapshot::SnapshotHeader;

    /// The former name of [`crate::snapshot::ChunkSlicer`].
    #[deprecated(note = "renamed to `ChunkSlicer`")]
    pub type Slicer<F> = crate::snapshot::ChunkSlicer<F>;

    /// The former name of [`crate::snapshot::ChunkJoiner`].
    #[deprecated(note = "renamed to `ChunkJoiner`")]
    pub type Joiner = crate::snapshot::ChunkJoiner;

    /// The former name of [`crate::snapshot::MAX_CHUNK_BYTES`].
    #[deprecated(note = "renamed to `MAX_CHUNK_BYTES`")]
    pub const LONGEST_PIECE: usize = crate::snapshot::MAX_CHUNK_BYTES;

    /// The former name of [`crate::snapshot::SnapshotSource`].
    #[deprecated(note = "renamed to `SnapshotSource`")]
    pub type Source<F> = crate::snapshot::SnapshotSource<F>;

    /// The former name of [`crate::snapshot::SnapshotStager`].
    #[deprecated(note = "renamed to `SnapshotStager`")]
    pub type Staging<S> = crate::snapshot::SnapshotStager<S>;

    /// The former name of [`crate::snapshot::RowVisitor`].
    #[deprecated(note = "renamed to `RowVisitor`")]
    pub type TakeRow<'r> = crate::snapshot::RowVisitor<'r>;

    /// The former name of [`crate::snapshot::AcceptedChunk`].
    #[deprecated(note = "renamed to `AcceptedChunk`")]
    pub type Taken = crate::snapshot::AcceptedChunk;

    /// The former name of [`crate::snapshot::SnapshotVerifier`].
    #[deprecated(note = "renamed to `SnapshotVerifier`")]
    pub type Verifier = crate::snapshot::SnapshotVerifier;
}

pub(crate) mod step {
    /// The former name of [`crate::step::CrashPoint`].
    #[deprecated(note = "renamed to `CrashPoint`")]
    pub use crate::step::CrashPoint as Step;

    /// The former name of [`crate::step::set_observer`].
    #[deprecated(note = "renamed to `set_observer`")]
    pub fn watch(watcher: fn(crate::step::CrashPoint)) {
        crate::step::set_observer(watcher);
    }
}

pub(crate) mod tables {
    /// The former name of [`crate::tables::MemorySnapshot`].
    #[deprecated(note = "renamed to `MemorySnapshot`")]
    pub type FrozenMemory = crate::tables::MemorySnapshot;

    /// The former name of [`crate::tables::TablesSnapshot`].
    #[deprecated(note = "renamed to `TablesSnapshot`")]
    pub use crate::tables::TablesSnapshot as Frozen;

    /// The former name of [`crate::tables::RowFinder`].
    #[deprecated(note = "renamed to `RowFinder`")]
    pub type Finder<'t> = crate::tables::RowFinder<'t>;

    /// The former name of [`crate::tables::CachePolicy`].
    #[deprecated(note = "renamed to `CachePolicy`")]
    pub use crate::tables::CachePolicy as Caching;

    /// The former name of [`crate::tables::StoredRow`].
    #[deprecated(note = "renamed to `StoredRow`")]
    pub use crate::tables::StoredRow as Stored;

    /// The former name of [`crate::tables::ValueSource`].
    #[deprecated(note = "renamed to `ValueSource`")]
    pub type Source = crate::tables::ValueSource;

    /// The former name of [`crate::tables::ScanStep`].
    #[deprecated(note = "renamed to `ScanStep`")]
    pub use crate::tables::ScanStep as Step;

    /// The former name of [`crate::tables::SUFFIX_LEN`].
    #[deprecated(note = "renamed to `SUFFIX_LEN`")]
    pub const SUFFIX: usize = crate::tables::SUFFIX_LEN;

    /// The former name of [`crate::tables::LOCAL_PREFIX`].
    #[deprecated(note = "renamed to `LOCAL_PREFIX`")]
    pub const LOCAL: u8 = crate::tables::LOCAL_PREFIX;

    /// The former name of [`crate::tables::RocksSnapshot`].
    #[deprecated(note = "renamed to `RocksSnapshot`")]
    #[cfg(feature = "rocks")]
    pub type FrozenRocks<'t> = crate::tables::RocksSnapshot<'t>;
}

#[cfg(feature = "rocks")]
impl Journal {
    /// The former name of [`Self::restore_applied_mark`].
    #[deprecated(note = "renamed to `restore_applied_mark`")]
    pub fn recall_applied(&self, recovered: &mut RecoveredState) -> Result<(), OpenError> {
        self.restore_applied_mark(recovered)
    }

    /// The former name of [`Self::wait_until_idle`].
    #[deprecated(note = "renamed to `wait_until_idle`")]
    pub fn rest(&self) {
        self.wait_until_idle();
    }

    /// The former name of [`Self::recover_with_snapshot`].
    #[deprecated(note = "renamed to `recover_with_snapshot`")]
    pub fn recover_beside(&self, applied: Slot, installed: Slot) -> Result<RecoveredState, OpenError> {
        self.recover_with_snapshot(applied, installed)
    }
}

#[cfg(feature = "rocks")]
impl JournalReport {
    /// The former name of [`Self::contiguous_end`].
    #[deprecated(note = "renamed to `contiguous_end`")]
    #[must_use]
    pub fn reaches(&self, base: Slot) -> Slot {
        self.contiguous_end(base)
    }
}

#[cfg(feature = "rocks")]
impl crate::RecoveredDisk {
    /// Like [`Self::try_entry`], but returns `None` after any error.
    #[deprecated(note = "use `try_entry`, which reports I/O errors")]
    #[must_use]
    pub fn entry(&self, slot: Slot) -> Option<paxos::JournalEntry> {
        self.try_entry(slot).ok().flatten()
    }
}

#[cfg(feature = "rocks")]
impl Store {
    /// Like [`Self::try_directory_status`], but a directory that cannot be read is assumed to have a node's data.
    #[deprecated(note = "use `try_directory_status`, which reports I/O errors")]
    #[must_use]
    pub fn directory_status(dir: &Path) -> DirectoryStatus {
        Self::try_directory_status(dir).unwrap_or(DirectoryStatus::Something)
    }

    /// The former name of [`Self::directory_status`].
    #[deprecated(note = "use `try_directory_status`, which reports I/O errors")]
    #[must_use]
    pub fn found(dir: &Path) -> DirectoryStatus {
        #[expect(deprecated, reason = "both names are deprecated")]
        Self::directory_status(dir)
    }

    /// The former name of [`Self::mark_state_damaged`].
    #[deprecated(note = "renamed to `mark_state_damaged`")]
    pub fn condemn_state(dir: &Path, why: &str) -> std::io::Result<()> {
        Self::mark_state_damaged(dir, why)
    }

    /// Like [`Self::try_is_state_marked_damaged`], but a marker that cannot be examined is assumed to exist.
    #[deprecated(note = "use `try_is_state_marked_damaged`, which reports I/O errors")]
    #[must_use]
    pub fn is_state_marked_damaged(dir: &Path) -> bool {
        Self::try_is_state_marked_damaged(dir).unwrap_or(true)
    }

    /// The former name of [`Self::is_state_marked_damaged`].
    #[deprecated(note = "use `try_is_state_marked_damaged`, which reports I/O errors")]
    #[must_use]
    pub fn is_state_condemned(dir: &Path) -> bool {
        Self::try_is_state_marked_damaged(dir).unwrap_or(true)
    }

    /// The former name of [`Self::mark_journal_unusable`].
    #[deprecated(note = "renamed to `mark_journal_unusable`")]
    pub fn condemn_journal(dir: &Path, why: &str) -> std::io::Result<()> {
        Self::mark_journal_unusable(dir, why)
    }
}

#[cfg(feature = "rocks")]
impl RecoveredDisk {
    /// The former name of [`Self::is_journal_intact`].
    #[deprecated(note = "renamed to `is_journal_intact`")]
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.is_journal_intact()
    }
}

#[cfg(feature = "rocks")]
impl<'o> RocksSink<'o> {
    /// The former name of [`Self::for_bootstrap`].
    #[deprecated(note = "renamed to `for_bootstrap`")]
    #[must_use]
    pub fn founding(self, bootstrap: BootstrapOptions) -> RocksSink<'o> {
        self.for_bootstrap(bootstrap)
    }
}

impl<F: TablesSnapshot> SnapshotSource<F> {
    /// The former name of [`Self::chunk`].
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the state cannot be read.
    #[deprecated(note = "renamed to `chunk`")]
    pub fn piece(&mut self, number: u64) -> Result<Option<crate::snapshot::SnapshotChunk>, TablesError> {
        self.chunk(number)
    }

    /// The former name of [`Self::for_backup`].
    #[deprecated(note = "renamed to `for_backup`")]
    #[must_use]
    pub fn for_a_file(self, seal: SecretHasher) -> SnapshotSource<F> {
        self.for_backup(seal)
    }
}

impl LogAvailability {
    /// The former name of [`Self::is_reachable`].
    #[deprecated(note = "renamed to `is_reachable`")]
    #[must_use]
    pub fn hears(&self, node: NodeId) -> bool {
        self.is_reachable(node)
    }
}

impl MaintenancePermits {
    /// The former name of [`Self::needs_check`].
    #[deprecated(note = "renamed to `needs_check`")]
    #[must_use]
    pub fn needs_judging(&self, node: NodeId, kind: PermitKind) -> bool {
        self.needs_check(node, kind)
    }

    /// The former name of [`Self::check`].
    #[deprecated(note = "renamed to `check`")]
    pub fn judge(&self, node: NodeId, logs: &[LogAvailability]) -> Result<(), PermitRejection> {
        self.check(node, logs)
    }

    /// The former name of [`Self::end_after_restart`].
    #[deprecated(note = "renamed to `end_after_restart`")]
    #[must_use]
    pub fn come_back(&self, node: NodeId, begun: Slot) -> Option<PermitChange> {
        self.end_after_restart(node, begun)
    }
}

impl<T: Tables> Reader<T> {
    /// The former name of [`Self::maintenance_permits`].
    #[deprecated(note = "renamed to `maintenance_permits`")]
    #[must_use]
    pub fn leaves(&self) -> Arc<MaintenancePermits> {
        self.maintenance_permits()
    }

    /// The former name of [`Self::copy_progress`].
    #[deprecated(note = "renamed to `copy_progress`")]
    #[must_use]
    pub fn copied(&self) -> Option<Arc<CopyProgress>> {
        self.copy_progress()
    }

    /// The former name of [`Self::is_key_count_complete`].
    #[deprecated(note = "renamed to `is_key_count_complete`")]
    #[must_use]
    pub fn is_surveyed(&self) -> bool {
        self.is_key_count_complete()
    }

    /// The former name of [`Self::collected_revision`].
    #[deprecated(note = "renamed to `collected_revision`")]
    #[must_use]
    pub fn swept(&self) -> i64 {
        self.collected_revision()
    }

    /// The former name of [`Self::check_health`].
    #[deprecated(note = "renamed to `check_health`")]
    pub fn sound(&self) -> Result<(), TablesError> {
        self.check_health()
    }
}

impl Command {
    /// The former name of [`Self::adds_data`].
    #[deprecated(note = "renamed to `adds_data`")]
    #[must_use]
    pub fn adds(&self) -> bool {
        self.adds_data()
    }
}

impl<T: Tables> StateMachine<T> {
    /// The former name of [`Self::set_genesis`].
    #[deprecated(note = "renamed to `set_genesis`")]
    pub fn found(&mut self, genesis: Configuration) {
        self.set_genesis(genesis);
    }

    /// The former name of [`Self::garbage_collector`].
    #[deprecated(note = "renamed to `garbage_collector`")]
    pub fn sweeper(&self) -> Result<GarbageCollector<T>, TablesError> {
        self.garbage_collector()
    }

    /// The former name of [`Self::take_lease_events`].
    #[deprecated(note = "renamed to `take_lease_events`")]
    pub fn lease_news(&mut self) -> Vec<LeaseEvent> {
        self.take_lease_events()
    }
}

impl Mirror {
    /// The former name of [`Self::is_obsolete_fence`].
    #[deprecated(note = "renamed to `is_obsolete_fence`")]
    #[must_use]
    pub fn has_outlived(&self, alarm: u64) -> bool {
        self.is_obsolete_fence(alarm)
    }
}

#[cfg(feature = "rocks")]
impl<T: Tables> Reader<T> {
    /// The former name of [`Self::scrub`].
    #[deprecated(note = "renamed to `scrub`")]
    pub fn examine(&self, from: &[u8], max_bytes: u64) -> Result<ScrubResult, TablesError> {
        self.scrub(from, max_bytes)
    }
}

impl Keyspace {
    /// The former name of [`Self::target_configuration`].
    #[deprecated(note = "renamed to `target_configuration`")]
    pub fn following(
        &self,
        own: &Configuration,
        cluster: &Configuration,
    ) -> Result<Configuration, ConfigurationErrors> {
        self.target_configuration(own, cluster)
    }

    /// The former name of [`Self::participation`].
    #[deprecated(note = "renamed to `participation`")]
    #[must_use]
    pub fn place(&self, disk: MemberId, trusted: bool, found: KeyspaceDiskState) -> Participation {
        self.participation(disk, trusted, found)
    }
}

impl<T: Tables> GarbageCollector<T> {
    /// The former name of [`Self::key_counter`].
    #[deprecated(note = "renamed to `key_counter`")]
    #[must_use]
    pub fn surveyor(&self) -> KeyCounter<T> {
        self.key_counter()
    }
}

impl<T: Tables> WatchHub<T> {
    /// The former name of [`Self::on_mailbox_space`].
    #[deprecated(note = "renamed to `on_mailbox_space`")]
    pub fn on_room(&mut self, stream: u64) {
        self.on_mailbox_space(stream);
    }

    /// The former name of [`Self::next_scan`].
    #[deprecated(note = "renamed to `next_scan`")]
    pub fn next_pass(&mut self) -> Option<Box<HistoryScan<T>>> {
        self.next_scan()
    }

    /// The former name of [`Self::return_scan`].
    #[deprecated(note = "renamed to `return_scan`")]
    pub fn passed(&mut self, pass: Box<HistoryScan<T>>) {
        self.return_scan(pass);
    }

    /// The former name of [`Self::detach`].
    #[deprecated(note = "renamed to `detach`")]
    #[must_use]
    pub fn leave(self) -> OpenWatches {
        self.detach()
    }

    /// The former name of [`Self::attach`].
    #[deprecated(note = "renamed to `attach`")]
    pub fn take_over(&mut self, open: OpenWatches) {
        self.attach(open);
    }

    /// The former name of [`Self::set_waker`].
    #[deprecated(note = "renamed to `set_waker`")]
    pub fn on_news(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.set_waker(wake);
    }

    /// The former name of [`Self::close_streams`].
    #[deprecated(note = "renamed to `close_streams`")]
    pub fn dismiss(&mut self, why: CloseReason) {
        self.close_streams(why);
    }

    /// The former name of [`Self::request_progress`].
    #[deprecated(note = "renamed to `request_progress`")]
    pub fn ask_progress(&mut self, stream: u64) {
        self.request_progress(stream);
    }

    /// The former name of [`Self::send_periodic_progress`].
    #[deprecated(note = "renamed to `send_periodic_progress`")]
    pub fn remind(&mut self, stream: u64) {
        self.send_periodic_progress(stream);
    }

    /// The former name of [`Self::process_changes`].
    #[deprecated(note = "renamed to `process_changes`")]
    pub fn hear(&mut self) -> Result<(), TablesError> {
        self.process_changes()
    }
}
