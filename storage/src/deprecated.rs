//ALIAS //! The former names of public items, kept so that code written for earlier releases still compiles.
//ALIAS //!
//ALIAS //! Each submodule is re-exported by the public module whose aliases it holds. Renamed methods forward to their new names.

//ALIAS #[cfg(feature = "rocks")]
//ALIAS use std::path::Path;
//ALIAS use std::sync::Arc;

//ALIAS #[cfg(feature = "rocks")]
//ALIAS use paxos::Recovered;
//ALIAS use paxos::{MemberId, Slot};
//ALIAS use quorum::{Configuration, Faults, NodeId};

//ALIAS #[cfg(feature = "rocks")]
//ALIAS use crate::journal::{Journal, JournalReport, OpenError};
//ALIAS use crate::machine::auth::SecretHasher;
//ALIAS use crate::machine::watch::{CloseReason, HistoryScan, OpenWatches, WatchHub};
//ALIAS #[cfg(feature = "rocks")]
//ALIAS use crate::machine::{BootstrapOptions, ScrubResult};
//ALIAS use crate::machine::{
//ALIAS     Command, CopyProgress, GarbageCollector, KeyCounter, Keyspace, KeyspaceDiskState, LeaseEvent, LogAvailability,
//ALIAS     MaintenancePermits, Mirror, Participation, PermitChange, PermitKind, PermitRejection, Reader, StateMachine,
//ALIAS };
//ALIAS #[cfg(feature = "rocks")]
//ALIAS use crate::snapshot::RocksSink;
//ALIAS use crate::snapshot::SnapshotSource;
//ALIAS use crate::tables::{Tables, TablesError, TablesSnapshot};
//ALIAS #[cfg(feature = "rocks")]
//ALIAS use crate::{DirectoryStatus, RecoveredDisk, Store};

//ALIAS #[cfg(feature = "rocks")]
//ALIAS pub(crate) mod root {
//ALIAS     /// The former name of [`crate::ExtraEntry`].
//ALIAS     #[deprecated(note = "renamed to `ExtraEntry`")]
//ALIAS     pub type Leftover = crate::ExtraEntry;

//ALIAS     /// The former name of [`crate::DiskHealth`].
//ALIAS     #[deprecated(note = "renamed to `DiskHealth`")]
//ALIAS     pub type Verdict = crate::DiskHealth;

//ALIAS     /// The former name of [`crate::InspectionProgress`].
//ALIAS     #[deprecated(note = "renamed to `InspectionProgress`")]
//ALIAS     pub type Looked = crate::InspectionProgress;

//ALIAS     /// The former name of [`crate::DirectoryStatus`].
//ALIAS     #[deprecated(note = "renamed to `DirectoryStatus`")]
//ALIAS     pub type Content = crate::DirectoryStatus;

//ALIAS     /// The former name of [`crate::RecoveredDisk`].
//ALIAS     #[deprecated(note = "renamed to `RecoveredDisk`")]
//ALIAS     pub type Survivor = crate::RecoveredDisk;

//ALIAS     /// The former name of [`crate::RecoveredDiskError`].
//ALIAS     #[deprecated(note = "renamed to `RecoveredDiskError`")]
//ALIAS     pub type SurvivorError = crate::RecoveredDiskError;

//ALIAS     /// The former name of [`crate::DirectoryStatus`].
//ALIAS     #[deprecated(note = "renamed to `DirectoryStatus`")]
//ALIAS     pub type Found = crate::DirectoryStatus;
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS pub(crate) mod journal {
//ALIAS     /// The former name of [`crate::journal::JournalReport`].
//ALIAS     #[deprecated(note = "renamed to `JournalReport`")]
//ALIAS     pub type JournalFindings = crate::journal::JournalReport;

//ALIAS     /// The former name of [`crate::journal::JournalHooks`].
//ALIAS     #[deprecated(note = "renamed to `JournalHooks`")]
//ALIAS     pub type Hooks = crate::journal::JournalHooks;
//ALIAS }

//ALIAS pub(crate) mod machine {
//ALIAS     /// The former name of [`crate::machine::LogAvailability`].
//ALIAS     #[deprecated(note = "renamed to `LogAvailability`")]
//ALIAS     pub type Hearing = crate::machine::LogAvailability;

//ALIAS     /// The former name of [`crate::machine::PermitRejection`].
//ALIAS     #[deprecated(note = "renamed to `PermitRejection`")]
//ALIAS     pub type Indispensable = crate::machine::PermitRejection;

//ALIAS     /// The former name of [`crate::machine::MaintenancePermits`].
//ALIAS     #[deprecated(note = "renamed to `MaintenancePermits`")]
//ALIAS     pub type Leaves = crate::machine::MaintenancePermits;

//ALIAS     /// The former name of [`crate::machine::MaintenancePermit`].
//ALIAS     #[deprecated(note = "renamed to `MaintenancePermit`")]
//ALIAS     pub type Leave = crate::machine::MaintenancePermit;

//ALIAS     /// The former name of [`crate::machine::PermitKind`].
//ALIAS     #[deprecated(note = "renamed to `PermitKind`")]
//ALIAS     pub type LeaveKind = crate::machine::PermitKind;

//ALIAS     /// The former name of [`crate::machine::PermitChange`].
//ALIAS     #[deprecated(note = "renamed to `PermitChange`")]
//ALIAS     pub type LeaveChange = crate::machine::PermitChange;

//ALIAS     /// The former name of [`crate::machine::StateMachine`].
//ALIAS     #[deprecated(note = "renamed to `StateMachine`")]
//ALIAS     pub type Machine<T> = crate::machine::StateMachine<T>;

//ALIAS     /// The former name of [`crate::machine::GuardedCommand`].
//ALIAS     #[deprecated(note = "renamed to `GuardedCommand`")]
//ALIAS     pub type Guarded = crate::machine::GuardedCommand;

//ALIAS     /// The former name of [`crate::machine::StateRow`].
//ALIAS     #[deprecated(note = "renamed to `StateRow`")]
//ALIAS     pub type Content<'c> = crate::machine::StateRow<'c>;

//ALIAS     /// The former name of [`crate::machine::KeyVersion`].
//ALIAS     #[deprecated(note = "renamed to `KeyVersion`")]
//ALIAS     pub type Version<'c> = crate::machine::KeyVersion<'c>;

//ALIAS     /// The former name of [`crate::machine::CopyTotals`].
//ALIAS     #[deprecated(note = "renamed to `CopyTotals`")]
//ALIAS     pub type Inventory = crate::machine::CopyTotals;

//ALIAS     /// The former name of [`crate::machine::SourceObservation`].
//ALIAS     #[deprecated(note = "renamed to `SourceObservation`")]
//ALIAS     pub type Sighting = crate::machine::SourceObservation;

//ALIAS     /// The former name of [`crate::machine::MirrorOrigin`].
//ALIAS     #[deprecated(note = "renamed to `MirrorOrigin`")]
//ALIAS     pub type Origin = crate::machine::MirrorOrigin;

//ALIAS     /// The former name of [`crate::machine::MirrorRange`].
//ALIAS     #[deprecated(note = "renamed to `MirrorRange`")]
//ALIAS     pub type Extent = crate::machine::MirrorRange;

//ALIAS     /// The former name of [`crate::machine::MirrorRejection`].
//ALIAS     #[deprecated(note = "renamed to `MirrorRejection`")]
//ALIAS     pub type Objection = crate::machine::MirrorRejection;

//ALIAS     /// The former name of [`crate::machine::SyncRound`].
//ALIAS     #[deprecated(note = "renamed to `SyncRound`")]
//ALIAS     pub type Round = crate::machine::SyncRound;

//ALIAS     /// The former name of [`crate::machine::SwitchStep`].
//ALIAS     #[deprecated(note = "renamed to `SwitchStep`")]
//ALIAS     pub type Switch = crate::machine::SwitchStep;

//ALIAS     /// The former name of [`crate::machine::SwitchOutcome`].
//ALIAS     #[deprecated(note = "renamed to `SwitchOutcome`")]
//ALIAS     pub type Outcome = crate::machine::SwitchOutcome;

//ALIAS     /// The former name of [`crate::machine::CopyProgress`].
//ALIAS     #[deprecated(note = "renamed to `CopyProgress`")]
//ALIAS     pub type Copied = crate::machine::CopyProgress;

//ALIAS     /// The former name of [`crate::machine::CommandDecodeError`].
//ALIAS     #[deprecated(note = "renamed to `CommandDecodeError`")]
//ALIAS     pub type Undecodable = crate::machine::CommandDecodeError;

//ALIAS     /// The former name of [`crate::machine::BootstrapOptions`].
//ALIAS     #[deprecated(note = "renamed to `BootstrapOptions`")]
//ALIAS     pub type Founding = crate::machine::BootstrapOptions;

//ALIAS     /// The former name of [`crate::machine::is_configurations_row`].
//ALIAS     #[deprecated(note = "renamed to `is_configurations_row`")]
//ALIAS     pub fn is_governance(table_key: &[u8]) -> bool {
//ALIAS         crate::machine::is_configurations_row(table_key)
//ALIAS     }

//ALIAS     /// The former name of [`crate::machine::StoreHash`].
//ALIAS     #[deprecated(note = "renamed to `StoreHash`")]
//ALIAS     pub type Hash = crate::machine::StoreHash;

//ALIAS     /// The former name of [`crate::machine::StateReport`].
//ALIAS     #[deprecated(note = "renamed to `StateReport`")]
//ALIAS     #[cfg(feature = "rocks")]
//ALIAS     pub type StateFindings = crate::machine::StateReport;

//ALIAS     /// The former name of [`crate::machine::ScrubResult`].
//ALIAS     #[deprecated(note = "renamed to `ScrubResult`")]
//ALIAS     #[cfg(feature = "rocks")]
//ALIAS     pub type Stretch = crate::machine::ScrubResult;

//ALIAS     /// The former name of [`crate::machine::ReadMode`].
//ALIAS     #[deprecated(note = "renamed to `ReadMode`")]
//ALIAS     pub type Reads = crate::machine::ReadMode;

//ALIAS     /// The former name of [`crate::machine::KeyspaceDiskState`].
//ALIAS     #[deprecated(note = "renamed to `KeyspaceDiskState`")]
//ALIAS     pub type FoundKeyspace = crate::machine::KeyspaceDiskState;

//ALIAS     /// The former name of [`crate::machine::Participation`].
//ALIAS     #[deprecated(note = "renamed to `Participation`")]
//ALIAS     pub type Place = crate::machine::Participation;

//ALIAS     /// The former name of [`crate::machine::LeaseEvent`].
//ALIAS     #[deprecated(note = "renamed to `LeaseEvent`")]
//ALIAS     pub type LeaseNews = crate::machine::LeaseEvent;

//ALIAS     /// The former name of [`crate::machine::CompactionFilter`].
//ALIAS     #[deprecated(note = "renamed to `CompactionFilter`")]
//ALIAS     pub type Leftovers = crate::machine::CompactionFilter;

//ALIAS     /// The former name of [`crate::machine::LiveKeyCount`].
//ALIAS     #[deprecated(note = "renamed to `LiveKeyCount`")]
//ALIAS     pub type KeyCount = crate::machine::LiveKeyCount;

//ALIAS     /// The former name of [`crate::machine::ApplyProgress`].
//ALIAS     #[deprecated(note = "renamed to `ApplyProgress`")]
//ALIAS     pub type Progress = crate::machine::ApplyProgress;

//ALIAS     /// The former name of [`crate::machine::RangeSummary`].
//ALIAS     #[deprecated(note = "renamed to `RangeSummary`")]
//ALIAS     pub type Summary = crate::machine::RangeSummary;

//ALIAS     /// The former name of [`crate::machine::CommandResult`].
//ALIAS     #[deprecated(note = "renamed to `CommandResult`")]
//ALIAS     pub type Applied = crate::machine::CommandResult;

//ALIAS     /// The former name of [`crate::machine::KeyCounter`].
//ALIAS     #[deprecated(note = "renamed to `KeyCounter`")]
//ALIAS     pub type Surveyor<T> = crate::machine::KeyCounter<T>;

//ALIAS     /// The former name of [`crate::machine::GarbageCollector`].
//ALIAS     #[deprecated(note = "renamed to `GarbageCollector`")]
//ALIAS     pub type Sweeper<T> = crate::machine::GarbageCollector<T>;

//ALIAS     /// The former name of [`crate::machine::GcLimits`].
//ALIAS     #[deprecated(note = "renamed to `GcLimits`")]
//ALIAS     pub type Stride = crate::machine::GcLimits;

//ALIAS     /// The former name of [`crate::machine::GcStepResult`].
//ALIAS     #[deprecated(note = "renamed to `GcStepResult`")]
//ALIAS     pub type Swept = crate::machine::GcStepResult;

//ALIAS     /// The former name of [`crate::machine::RequestLimits`].
//ALIAS     #[deprecated(note = "renamed to `RequestLimits`")]
//ALIAS     pub type Limits = crate::machine::RequestLimits;

//ALIAS     /// The former name of [`crate::machine::StillWanted`].
//ALIAS     #[deprecated(note = "renamed to `StillWanted`")]
//ALIAS     pub type Wanted<'a> = crate::machine::StillWanted<'a>;

//ALIAS     /// The former name of [`crate::machine::KeyValueRef`].
//ALIAS     #[deprecated(note = "renamed to `KeyValueRef`")]
//ALIAS     pub type Found<'a> = crate::machine::KeyValueRef<'a>;

//ALIAS     /// The former name of [`crate::machine::mutant`].
//ALIAS     #[deprecated(note = "renamed to `mutant`")]
//ALIAS     #[doc(hidden)]
//ALIAS     pub mod slip {
//ALIAS         pub use crate::machine::mutant::*;

//ALIAS         /// The former name of [`StorageMutant`].
//ALIAS         pub type Slip = StorageMutant;
//ALIAS     }
//ALIAS }

//ALIAS pub(crate) mod auth {
//ALIAS     /// The former name of [`crate::machine::auth::AuthState`].
//ALIAS     #[deprecated(note = "renamed to `AuthState`")]
//ALIAS     pub type Auth = crate::machine::auth::AuthState;

//ALIAS     /// The former name of [`crate::machine::auth::KeyRange`].
//ALIAS     #[deprecated(note = "renamed to `KeyRange`")]
//ALIAS     pub type Keys = crate::machine::auth::KeyRange;

//ALIAS     /// The former name of [`crate::machine::auth::SecretHasher`].
//ALIAS     #[deprecated(note = "renamed to `SecretHasher`")]
//ALIAS     pub type Seal = crate::machine::auth::SecretHasher;
//ALIAS }

//ALIAS pub(crate) mod watch {
//ALIAS     /// The former name of [`crate::machine::watch::EventFilter`].
//ALIAS     #[deprecated(note = "renamed to `EventFilter`")]
//ALIAS     pub type Wants = crate::machine::watch::EventFilter;

//ALIAS     /// The former name of [`crate::machine::watch::EventBatch`].
//ALIAS     #[deprecated(note = "renamed to `EventBatch`")]
//ALIAS     pub type Events = crate::machine::watch::EventBatch;

//ALIAS     /// The former name of [`crate::machine::watch::WatchEvent`].
//ALIAS     #[deprecated(note = "renamed to `WatchEvent`")]
//ALIAS     pub type Event = crate::machine::watch::WatchEvent;

//ALIAS     /// The former name of [`crate::machine::watch::WatchHub`].
//ALIAS     #[deprecated(note = "renamed to `WatchHub`")]
//ALIAS     pub type Hub<T> = crate::machine::watch::WatchHub<T>;

//ALIAS     /// The former name of [`crate::machine::watch::WatchLimits`].
//ALIAS     #[deprecated(note = "renamed to `WatchLimits`")]
//ALIAS     pub type Bounds = crate::machine::watch::WatchLimits;

//ALIAS     /// The former name of [`crate::machine::watch::WatchSpec`].
//ALIAS     #[deprecated(note = "renamed to `WatchSpec`")]
//ALIAS     pub type Request = crate::machine::watch::WatchSpec;

//ALIAS     /// The former name of [`crate::machine::watch::WatchStats`].
//ALIAS     #[deprecated(note = "renamed to `WatchStats`")]
//ALIAS     pub type Counts = crate::machine::watch::WatchStats;

//ALIAS     /// The former name of [`crate::machine::watch::WatchMessage`].
//ALIAS     #[deprecated(note = "renamed to `WatchMessage`")]
//ALIAS     pub type Letter = crate::machine::watch::WatchMessage;

//ALIAS     /// The former name of [`crate::machine::watch::WatchPayload`].
//ALIAS     #[deprecated(note = "renamed to `WatchPayload`")]
//ALIAS     pub type Told = crate::machine::watch::WatchPayload;

//ALIAS     /// The former name of [`crate::machine::watch::CloseReason`].
//ALIAS     #[deprecated(note = "renamed to `CloseReason`")]
//ALIAS     pub type Closed = crate::machine::watch::CloseReason;

//ALIAS     /// The former name of [`crate::machine::watch::MailboxDelivery`].
//ALIAS     #[deprecated(note = "renamed to `MailboxDelivery`")]
//ALIAS     pub type Delivery = crate::machine::watch::MailboxDelivery;

//ALIAS     /// The former name of [`crate::machine::watch::HistoryScan`].
//ALIAS     #[deprecated(note = "renamed to `HistoryScan`")]
//ALIAS     pub type Pass<T> = crate::machine::watch::HistoryScan<T>;

//ALIAS     /// The former name of [`crate::machine::watch::WatchError`].
//ALIAS     #[deprecated(note = "renamed to `WatchError`")]
//ALIAS     pub type Refusal = crate::machine::watch::WatchError;

//ALIAS     /// The former name of [`crate::machine::watch::OpenWatches`].
//ALIAS     #[deprecated(note = "renamed to `OpenWatches`")]
//ALIAS     pub type Roll = crate::machine::watch::OpenWatches;
//ALIAS }

//ALIAS pub(crate) mod snapshot {
//ALIAS     /// The former name of [`crate::snapshot::SnapshotBuilder`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotBuilder`")]
//ALIAS     pub type Composer = crate::snapshot::SnapshotBuilder;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotOrigin`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotOrigin`")]
//ALIAS     pub type Origin = crate::snapshot::SnapshotOrigin;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotSummary`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotSummary`")]
//ALIAS     pub type Summary = crate::snapshot::SnapshotSummary;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotHeader`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotHeader`")]
//ALIAS     pub type Header = crate::snapshot::SnapshotHeader;

//ALIAS     /// The former name of [`crate::snapshot::PieceSlicer`].
//ALIAS     #[deprecated(note = "renamed to `PieceSlicer`")]
//ALIAS     pub type Slicer<F> = crate::snapshot::PieceSlicer<F>;

//ALIAS     /// The former name of [`crate::snapshot::PieceJoiner`].
//ALIAS     #[deprecated(note = "renamed to `PieceJoiner`")]
//ALIAS     pub type Joiner = crate::snapshot::PieceJoiner;

//ALIAS     /// The former name of [`crate::snapshot::MAX_PIECE_BYTES`].
//ALIAS     #[deprecated(note = "renamed to `MAX_PIECE_BYTES`")]
//ALIAS     pub const LONGEST_PIECE: usize = crate::snapshot::MAX_PIECE_BYTES;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotSource`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotSource`")]
//ALIAS     pub type Source<F> = crate::snapshot::SnapshotSource<F>;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotStager`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotStager`")]
//ALIAS     pub type Staging<S> = crate::snapshot::SnapshotStager<S>;

//ALIAS     /// The former name of [`crate::snapshot::RowVisitor`].
//ALIAS     #[deprecated(note = "renamed to `RowVisitor`")]
//ALIAS     pub type TakeRow<'r> = crate::snapshot::RowVisitor<'r>;

//ALIAS     /// The former name of [`crate::snapshot::AcceptedPiece`].
//ALIAS     #[deprecated(note = "renamed to `AcceptedPiece`")]
//ALIAS     pub type Taken = crate::snapshot::AcceptedPiece;

//ALIAS     /// The former name of [`crate::snapshot::SnapshotVerifier`].
//ALIAS     #[deprecated(note = "renamed to `SnapshotVerifier`")]
//ALIAS     pub type Verifier = crate::snapshot::SnapshotVerifier;
//ALIAS }

//ALIAS pub(crate) mod step {
//ALIAS     /// The former name of [`crate::step::CrashPoint`].
//ALIAS     #[deprecated(note = "renamed to `CrashPoint`")]
//ALIAS     pub type Step = crate::step::CrashPoint;

//ALIAS     /// The former name of [`crate::step::set_observer`].
//ALIAS     #[deprecated(note = "renamed to `set_observer`")]
//ALIAS     pub fn watch(watcher: fn(crate::step::CrashPoint)) {
//ALIAS         crate::step::set_observer(watcher);
//ALIAS     }
//ALIAS }

//ALIAS pub(crate) mod tables {
//ALIAS     /// The former name of [`crate::tables::MemorySnapshot`].
//ALIAS     #[deprecated(note = "renamed to `MemorySnapshot`")]
//ALIAS     pub type FrozenMemory = crate::tables::MemorySnapshot;

//ALIAS     /// The former name of [`crate::tables::TablesSnapshot`].
//ALIAS     #[deprecated(note = "renamed to `TablesSnapshot`")]
//ALIAS     pub use crate::tables::TablesSnapshot as Frozen;

//ALIAS     /// The former name of [`crate::tables::RowFinder`].
//ALIAS     #[deprecated(note = "renamed to `RowFinder`")]
//ALIAS     pub type Finder<'t> = crate::tables::RowFinder<'t>;

//ALIAS     /// The former name of [`crate::tables::CachePolicy`].
//ALIAS     #[deprecated(note = "renamed to `CachePolicy`")]
//ALIAS     pub type Caching = crate::tables::CachePolicy;

//ALIAS     /// The former name of [`crate::tables::StoredRow`].
//ALIAS     #[deprecated(note = "renamed to `StoredRow`")]
//ALIAS     pub use crate::tables::StoredRow as Stored;

//ALIAS     /// The former name of [`crate::tables::ValueSource`].
//ALIAS     #[deprecated(note = "renamed to `ValueSource`")]
//ALIAS     pub type Source = crate::tables::ValueSource;

//ALIAS     /// The former name of [`crate::tables::ScanStep`].
//ALIAS     #[deprecated(note = "renamed to `ScanStep`")]
//ALIAS     pub type Step = crate::tables::ScanStep;

//ALIAS     /// The former name of [`crate::tables::SUFFIX_LEN`].
//ALIAS     #[deprecated(note = "renamed to `SUFFIX_LEN`")]
//ALIAS     pub const SUFFIX: usize = crate::tables::SUFFIX_LEN;

//ALIAS     /// The former name of [`crate::tables::LOCAL_PREFIX`].
//ALIAS     #[deprecated(note = "renamed to `LOCAL_PREFIX`")]
//ALIAS     pub const LOCAL: u8 = crate::tables::LOCAL_PREFIX;

//ALIAS     /// The former name of [`crate::tables::RocksSnapshot`].
//ALIAS     #[deprecated(note = "renamed to `RocksSnapshot`")]
//ALIAS     #[cfg(feature = "rocks")]
//ALIAS     pub type FrozenRocks<'t> = crate::tables::RocksSnapshot<'t>;
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl Journal {
//ALIAS     /// The former name of [`Self::restore_applied_mark`].
//ALIAS     #[deprecated(note = "renamed to `restore_applied_mark`")]
//ALIAS     pub fn recall_applied(&self, recovered: &mut Recovered) -> Result<(), OpenError> {
//ALIAS         self.restore_applied_mark(recovered)
//ALIAS     }

//ALIAS     /// The former name of [`Self::wait_until_idle`].
//ALIAS     #[deprecated(note = "renamed to `wait_until_idle`")]
//ALIAS     pub fn rest(&self) {
//ALIAS         self.wait_until_idle();
//ALIAS     }

//ALIAS     /// The former name of [`Self::recover_with_snapshot`].
//ALIAS     #[deprecated(note = "renamed to `recover_with_snapshot`")]
//ALIAS     pub fn recover_beside(&self, applied: Slot, installed: Slot) -> Result<Recovered, OpenError> {
//ALIAS         self.recover_with_snapshot(applied, installed)
//ALIAS     }
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl JournalReport {
//ALIAS     /// The former name of [`Self::contiguous_end`].
//ALIAS     #[deprecated(note = "renamed to `contiguous_end`")]
//ALIAS     #[must_use]
//ALIAS     pub fn reaches(&self, base: Slot) -> Slot {
//ALIAS         self.contiguous_end(base)
//ALIAS     }
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl Store {
//ALIAS     /// The former name of [`Self::directory_status`].
//ALIAS     #[deprecated(note = "renamed to `directory_status`")]
//ALIAS     #[must_use]
//ALIAS     pub fn found(dir: &Path) -> DirectoryStatus {
//ALIAS         Self::directory_status(dir)
//ALIAS     }

//ALIAS     /// The former name of [`Self::mark_state_damaged`].
//ALIAS     #[deprecated(note = "renamed to `mark_state_damaged`")]
//ALIAS     pub fn condemn_state(dir: &Path, why: &str) -> std::io::Result<()> {
//ALIAS         Self::mark_state_damaged(dir, why)
//ALIAS     }

//ALIAS     /// The former name of [`Self::is_state_marked_damaged`].
//ALIAS     #[deprecated(note = "renamed to `is_state_marked_damaged`")]
//ALIAS     #[must_use]
//ALIAS     pub fn is_state_condemned(dir: &Path) -> bool {
//ALIAS         Self::is_state_marked_damaged(dir)
//ALIAS     }

//ALIAS     /// The former name of [`Self::mark_journal_unusable`].
//ALIAS     #[deprecated(note = "renamed to `mark_journal_unusable`")]
//ALIAS     pub fn condemn_journal(dir: &Path, why: &str) -> std::io::Result<()> {
//ALIAS         Self::mark_journal_unusable(dir, why)
//ALIAS     }
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl RecoveredDisk {
//ALIAS     /// The former name of [`Self::is_journal_intact`].
//ALIAS     #[deprecated(note = "renamed to `is_journal_intact`")]
//ALIAS     #[must_use]
//ALIAS     pub fn is_whole(&self) -> bool {
//ALIAS         self.is_journal_intact()
//ALIAS     }
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl<'o> RocksSink<'o> {
//ALIAS     /// The former name of [`Self::for_bootstrap`].
//ALIAS     #[deprecated(note = "renamed to `for_bootstrap`")]
//ALIAS     #[must_use]
//ALIAS     pub fn founding(self, bootstrap: BootstrapOptions) -> RocksSink<'o> {
//ALIAS         self.for_bootstrap(bootstrap)
//ALIAS     }
//ALIAS }

//ALIAS impl<F: TablesSnapshot> SnapshotSource<F> {
//ALIAS     /// The former name of [`Self::for_backup`].
//ALIAS     #[deprecated(note = "renamed to `for_backup`")]
//ALIAS     #[must_use]
//ALIAS     pub fn for_a_file(self, seal: SecretHasher) -> SnapshotSource<F> {
//ALIAS         self.for_backup(seal)
//ALIAS     }
//ALIAS }

//ALIAS impl LogAvailability {
//ALIAS     /// The former name of [`Self::is_reachable`].
//ALIAS     #[deprecated(note = "renamed to `is_reachable`")]
//ALIAS     #[must_use]
//ALIAS     pub fn hears(&self, node: NodeId) -> bool {
//ALIAS         self.is_reachable(node)
//ALIAS     }
//ALIAS }

//ALIAS impl MaintenancePermits {
//ALIAS     /// The former name of [`Self::needs_check`].
//ALIAS     #[deprecated(note = "renamed to `needs_check`")]
//ALIAS     #[must_use]
//ALIAS     pub fn needs_judging(&self, node: NodeId, kind: PermitKind) -> bool {
//ALIAS         self.needs_check(node, kind)
//ALIAS     }

//ALIAS     /// The former name of [`Self::check`].
//ALIAS     #[deprecated(note = "renamed to `check`")]
//ALIAS     pub fn judge(&self, node: NodeId, logs: &[LogAvailability]) -> Result<(), PermitRejection> {
//ALIAS         self.check(node, logs)
//ALIAS     }

//ALIAS     /// The former name of [`Self::end_after_restart`].
//ALIAS     #[deprecated(note = "renamed to `end_after_restart`")]
//ALIAS     #[must_use]
//ALIAS     pub fn come_back(&self, node: NodeId, begun: Slot) -> Option<PermitChange> {
//ALIAS         self.end_after_restart(node, begun)
//ALIAS     }
//ALIAS }

//ALIAS impl<T: Tables> Reader<T> {
//ALIAS     /// The former name of [`Self::maintenance_permits`].
//ALIAS     #[deprecated(note = "renamed to `maintenance_permits`")]
//ALIAS     #[must_use]
//ALIAS     pub fn leaves(&self) -> Arc<MaintenancePermits> {
//ALIAS         self.maintenance_permits()
//ALIAS     }

//ALIAS     /// The former name of [`Self::copy_progress`].
//ALIAS     #[deprecated(note = "renamed to `copy_progress`")]
//ALIAS     #[must_use]
//ALIAS     pub fn copied(&self) -> Option<Arc<CopyProgress>> {
//ALIAS         self.copy_progress()
//ALIAS     }

//ALIAS     /// The former name of [`Self::is_key_count_complete`].
//ALIAS     #[deprecated(note = "renamed to `is_key_count_complete`")]
//ALIAS     #[must_use]
//ALIAS     pub fn is_surveyed(&self) -> bool {
//ALIAS         self.is_key_count_complete()
//ALIAS     }

//ALIAS     /// The former name of [`Self::collected_revision`].
//ALIAS     #[deprecated(note = "renamed to `collected_revision`")]
//ALIAS     #[must_use]
//ALIAS     pub fn swept(&self) -> i64 {
//ALIAS         self.collected_revision()
//ALIAS     }

//ALIAS     /// The former name of [`Self::check_health`].
//ALIAS     #[deprecated(note = "renamed to `check_health`")]
//ALIAS     pub fn sound(&self) -> Result<(), TablesError> {
//ALIAS         self.check_health()
//ALIAS     }
//ALIAS }

//ALIAS impl Command {
//ALIAS     /// The former name of [`Self::adds_data`].
//ALIAS     #[deprecated(note = "renamed to `adds_data`")]
//ALIAS     #[must_use]
//ALIAS     pub fn adds(&self) -> bool {
//ALIAS         self.adds_data()
//ALIAS     }
//ALIAS }

//ALIAS impl<T: Tables> StateMachine<T> {
//ALIAS     /// The former name of [`Self::set_genesis`].
//ALIAS     #[deprecated(note = "renamed to `set_genesis`")]
//ALIAS     pub fn found(&mut self, genesis: Configuration) {
//ALIAS         self.set_genesis(genesis);
//ALIAS     }

//ALIAS     /// The former name of [`Self::garbage_collector`].
//ALIAS     #[deprecated(note = "renamed to `garbage_collector`")]
//ALIAS     pub fn sweeper(&self) -> Result<GarbageCollector<T>, TablesError> {
//ALIAS         self.garbage_collector()
//ALIAS     }

//ALIAS     /// The former name of [`Self::take_lease_events`].
//ALIAS     #[deprecated(note = "renamed to `take_lease_events`")]
//ALIAS     pub fn lease_news(&mut self) -> Vec<LeaseEvent> {
//ALIAS         self.take_lease_events()
//ALIAS     }
//ALIAS }

//ALIAS impl Mirror {
//ALIAS     /// The former name of [`Self::is_obsolete_fence`].
//ALIAS     #[deprecated(note = "renamed to `is_obsolete_fence`")]
//ALIAS     #[must_use]
//ALIAS     pub fn has_outlived(&self, alarm: u64) -> bool {
//ALIAS         self.is_obsolete_fence(alarm)
//ALIAS     }
//ALIAS }

//ALIAS #[cfg(feature = "rocks")]
//ALIAS impl<T: Tables> Reader<T> {
//ALIAS     /// The former name of [`Self::scrub`].
//ALIAS     #[deprecated(note = "renamed to `scrub`")]
//ALIAS     pub fn examine(&self, from: &[u8], max_bytes: u64) -> Result<ScrubResult, TablesError> {
//ALIAS         self.scrub(from, max_bytes)
//ALIAS     }
//ALIAS }

//ALIAS impl Keyspace {
//ALIAS     /// The former name of [`Self::target_configuration`].
//ALIAS     #[deprecated(note = "renamed to `target_configuration`")]
//ALIAS     pub fn following(&self, own: &Configuration, cluster: &Configuration) -> Result<Configuration, Faults> {
//ALIAS         self.target_configuration(own, cluster)
//ALIAS     }

//ALIAS     /// The former name of [`Self::participation`].
//ALIAS     #[deprecated(note = "renamed to `participation`")]
//ALIAS     #[must_use]
//ALIAS     pub fn place(&self, disk: MemberId, trusted: bool, found: KeyspaceDiskState) -> Participation {
//ALIAS         self.participation(disk, trusted, found)
//ALIAS     }
//ALIAS }

//ALIAS impl<T: Tables> GarbageCollector<T> {
//ALIAS     /// The former name of [`Self::key_counter`].
//ALIAS     #[deprecated(note = "renamed to `key_counter`")]
//ALIAS     #[must_use]
//ALIAS     pub fn surveyor(&self) -> KeyCounter<T> {
//ALIAS         self.key_counter()
//ALIAS     }
//ALIAS }

//ALIAS impl<T: Tables> WatchHub<T> {
//ALIAS     /// The former name of [`Self::on_mailbox_space`].
//ALIAS     #[deprecated(note = "renamed to `on_mailbox_space`")]
//ALIAS     pub fn on_room(&mut self, stream: u64) {
//ALIAS         self.on_mailbox_space(stream);
//ALIAS     }

//ALIAS     /// The former name of [`Self::next_scan`].
//ALIAS     #[deprecated(note = "renamed to `next_scan`")]
//ALIAS     pub fn next_pass(&mut self) -> Option<Box<HistoryScan<T>>> {
//ALIAS         self.next_scan()
//ALIAS     }

//ALIAS     /// The former name of [`Self::return_scan`].
//ALIAS     #[deprecated(note = "renamed to `return_scan`")]
//ALIAS     pub fn passed(&mut self, pass: Box<HistoryScan<T>>) {
//ALIAS         self.return_scan(pass);
//ALIAS     }

//ALIAS     /// The former name of [`Self::detach`].
//ALIAS     #[deprecated(note = "renamed to `detach`")]
//ALIAS     #[must_use]
//ALIAS     pub fn leave(self) -> OpenWatches {
//ALIAS         self.detach()
//ALIAS     }

//ALIAS     /// The former name of [`Self::attach`].
//ALIAS     #[deprecated(note = "renamed to `attach`")]
//ALIAS     pub fn take_over(&mut self, open: OpenWatches) {
//ALIAS         self.attach(open);
//ALIAS     }

//ALIAS     /// The former name of [`Self::set_waker`].
//ALIAS     #[deprecated(note = "renamed to `set_waker`")]
//ALIAS     pub fn on_news(&self, wake: impl Fn() + Send + Sync + 'static) {
//ALIAS         self.set_waker(wake);
//ALIAS     }

//ALIAS     /// The former name of [`Self::close_streams`].
//ALIAS     #[deprecated(note = "renamed to `close_streams`")]
//ALIAS     pub fn dismiss(&mut self, why: CloseReason) {
//ALIAS         self.close_streams(why);
//ALIAS     }

//ALIAS     /// The former name of [`Self::request_progress`].
//ALIAS     #[deprecated(note = "renamed to `request_progress`")]
//ALIAS     pub fn ask_progress(&mut self, stream: u64) {
//ALIAS         self.request_progress(stream);
//ALIAS     }

//ALIAS     /// The former name of [`Self::send_periodic_progress`].
//ALIAS     #[deprecated(note = "renamed to `send_periodic_progress`")]
//ALIAS     pub fn remind(&mut self, stream: u64) {
//ALIAS         self.send_periodic_progress(stream);
//ALIAS     }

//ALIAS     /// The former name of [`Self::process_changes`].
//ALIAS     #[deprecated(note = "renamed to `process_changes`")]
//ALIAS     pub fn hear(&mut self) -> Result<(), TablesError> {
//ALIAS         self.process_changes()
//ALIAS     }
//ALIAS }
