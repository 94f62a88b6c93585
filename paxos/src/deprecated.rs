//! Deprecated aliases for the public items that were renamed after a release.
//!
//! Do not use these names in new code. `tests/deprecated.rs` checks that they keep compiling.

//ALIAS use alloc::vec::Vec;
//ALIAS use core::time::Duration;

//ALIAS use bytes::BytesMut;
//ALIAS use quorum::Configuration;

//ALIAS use crate::message::Relay;
//ALIAS use crate::{Ballot, ChangeRejection, ConfigChange, Configurations, JournalEntry, LeaseOptions, Lessor, Message, RequestId, RiskWaivers, Slot, Time, TimeToLive, TransferRejection};

//ALIAS /// The former name of [`ConfigChange`](crate::ConfigChange).
//ALIAS #[deprecated(note = "renamed to `ConfigChange`")]
//ALIAS pub type Change = crate::ConfigChange;

//ALIAS /// The former name of [`RiskWaivers`](crate::RiskWaivers).
//ALIAS #[deprecated(note = "renamed to `RiskWaivers`")]
//ALIAS pub type Waivers = crate::RiskWaivers;

//ALIAS /// The former name of [`ChangeRejection`](crate::ChangeRejection).
//ALIAS #[deprecated(note = "renamed to `ChangeRejection`")]
//ALIAS pub type Objection = crate::ChangeRejection;

//ALIAS /// The former name of [`EncodedPieces`](crate::EncodedPieces).
//ALIAS #[deprecated(note = "renamed to `EncodedPieces`")]
//ALIAS pub type Pieces = crate::EncodedPieces;

//ALIAS /// The former name of [`JournalEntry`](crate::JournalEntry).
//ALIAS #[deprecated(note = "renamed to `JournalEntry`")]
//ALIAS pub type Logged = crate::JournalEntry;

//ALIAS /// The former name of [`RejectionReason`](crate::RejectionReason).
//ALIAS #[deprecated(note = "renamed to `RejectionReason`")]
//ALIAS pub type Refusal = crate::RejectionReason;

//ALIAS /// The former name of [`UnknownOutcome`](crate::UnknownOutcome).
//ALIAS #[deprecated(note = "renamed to `UnknownOutcome`")]
//ALIAS pub type Doubt = crate::UnknownOutcome;

//ALIAS /// The former name of [`SnapshotAbortReason`](crate::SnapshotAbortReason).
//ALIAS #[deprecated(note = "renamed to `SnapshotAbortReason`")]
//ALIAS pub type Abandoned = crate::SnapshotAbortReason;

//ALIAS /// The former name of [`RetentionEndReason`](crate::RetentionEndReason).
//ALIAS #[deprecated(note = "renamed to `RetentionEndReason`")]
//ALIAS pub type LetGo = crate::RetentionEndReason;

//ALIAS /// The former name of [`ReadSource`](crate::ReadSource).
//ALIAS #[deprecated(note = "renamed to `ReadSource`")]
//ALIAS pub type ServedBy = crate::ReadSource;

//ALIAS /// The former name of [`DiskWatermark`](crate::DiskWatermark).
//ALIAS #[deprecated(note = "renamed to `DiskWatermark`")]
//ALIAS pub type Extent = crate::DiskWatermark;

//ALIAS /// The former name of [`TransferRejection`](crate::TransferRejection).
//ALIAS #[deprecated(note = "renamed to `TransferRejection`")]
//ALIAS pub type Stays = crate::TransferRejection;

//ALIAS /// The former name of [`ProcessTime`](crate::ProcessTime).
//ALIAS #[deprecated(note = "renamed to `ProcessTime`")]
//ALIAS pub type Moment = crate::ProcessTime;

//ALIAS /// The former name of [`HeartbeatTiming`](crate::HeartbeatTiming).
//ALIAS #[deprecated(note = "renamed to `HeartbeatTiming`")]
//ALIAS pub type Pulse = crate::HeartbeatTiming;

//ALIAS /// The former name of [`AckTiming`](crate::AckTiming).
//ALIAS #[deprecated(note = "renamed to `AckTiming`")]
//ALIAS pub type Echo = crate::AckTiming;

//ALIAS /// The former name of [`LeaseRelease`](crate::LeaseRelease).
//ALIAS #[deprecated(note = "renamed to `LeaseRelease`")]
//ALIAS pub type Release = crate::LeaseRelease;

//ALIAS /// The former name of [`ReadLeaseOptions`](crate::ReadLeaseOptions).
//ALIAS #[deprecated(note = "renamed to `ReadLeaseOptions`")]
//ALIAS pub type LendingOptions = crate::ReadLeaseOptions;

//ALIAS /// The former name of [`ReadLeaseDenial`](crate::ReadLeaseDenial).
//ALIAS #[deprecated(note = "renamed to `ReadLeaseDenial`")]
//ALIAS pub type Unlent = crate::ReadLeaseDenial;

//ALIAS /// The former name of [`ReadLeaseStatus`](crate::ReadLeaseStatus).
//ALIAS #[deprecated(note = "renamed to `ReadLeaseStatus`")]
//ALIAS pub type LendingStatus = crate::ReadLeaseStatus;

//ALIAS /// The former name of [`RenewalResult`](crate::RenewalResult).
//ALIAS #[deprecated(note = "renamed to `RenewalResult`")]
//ALIAS pub type Renewal = crate::RenewalResult;

//ALIAS /// The former name of [`TimeToLive`](crate::TimeToLive).
//ALIAS #[deprecated(note = "renamed to `TimeToLive`")]
//ALIAS pub type Left = crate::TimeToLive;

//ALIAS /// The former name of [`MessagePriority`](crate::MessagePriority).
//ALIAS #[deprecated(note = "renamed to `MessagePriority`")]
//ALIAS pub type Urgency = crate::MessagePriority;

//ALIAS /// The former name of [`RecoveredState`](crate::RecoveredState).
//ALIAS #[deprecated(note = "renamed to `RecoveredState`")]
//ALIAS pub type Recovered = crate::RecoveredState;

//ALIAS /// The former name of [`PeerPath`](crate::PeerPath).
//ALIAS #[deprecated(note = "renamed to `PeerPath`")]
//ALIAS pub type Path = crate::PeerPath;

//ALIAS /// The former name of [`QueryOrigin`](crate::QueryOrigin).
//ALIAS #[deprecated(note = "renamed to `QueryOrigin`")]
//ALIAS pub type Inquirer = crate::QueryOrigin;

//ALIAS /// The former name of [`LeaderQuery`](crate::LeaderQuery).
//ALIAS #[deprecated(note = "renamed to `LeaderQuery`")]
//ALIAS pub type Question = crate::LeaderQuery;

//ALIAS /// The former name of [`WakeReason`](crate::WakeReason).
//ALIAS #[deprecated(note = "renamed to `WakeReason`")]
//ALIAS pub type Wake = crate::WakeReason;

//ALIAS /// The former name of [`ReplicaRole`](crate::ReplicaRole).
//ALIAS #[deprecated(note = "renamed to `ReplicaRole`")]
//ALIAS pub type Standing = crate::ReplicaRole;

//ALIAS /// The former name of [`MalformedBatchError`](crate::MalformedBatchError).
//ALIAS #[deprecated(note = "renamed to `MalformedBatchError`")]
//ALIAS pub type MalformedBatch = crate::MalformedBatchError;

//ALIAS /// The former name of [`MemberId`](crate::MemberId).
//ALIAS #[deprecated(note = "renamed to `MemberId`")]
//ALIAS pub type Address = crate::MemberId;

//ALIAS /// The former name of [`DiskSpace`](crate::DiskSpace).
//ALIAS #[deprecated(note = "renamed to `DiskSpace`")]
//ALIAS pub type Room = crate::DiskSpace;

//ALIAS /// The former name of [`MalformedBatchError`](crate::MalformedBatchError).
//ALIAS #[deprecated(note = "renamed to `MalformedBatchError`")]
//ALIAS #[expect(non_upper_case_globals, reason = "stands in for the value of a unit struct")]
//ALIAS pub const MalformedBatch: crate::MalformedBatchError = crate::MalformedBatchError;

//ALIAS /// The former name of [`MUTANTS_ENABLED`](crate::MUTANTS_ENABLED).
//ALIAS #[deprecated(note = "renamed to `MUTANTS_ENABLED`")]
//ALIAS pub const MUTABLE: bool = crate::MUTANTS_ENABLED;

//ALIAS /// The former name of [`is_expiry_valid`](crate::is_expiry_valid).
//ALIAS #[deprecated(note = "renamed to `is_expiry_valid`")]
//ALIAS #[must_use]
//ALIAS pub fn heeds_expiry(term: Ballot, by: Ballot) -> bool {
//ALIAS     crate::is_expiry_valid(term, by)
//ALIAS }

//ALIAS impl TransferRejection {
//ALIAS     /// The former name of [`NoneFit`](Self::NoneFit).
//ALIAS     #[deprecated(note = "renamed to `NoneFit`")]
//ALIAS     #[expect(non_upper_case_globals, reason = "stands in for a variant")]
//ALIAS     pub const NobodyFit: TransferRejection = TransferRejection::NoneFit;
//ALIAS }

//ALIAS impl Configurations {
//ALIAS     /// The former name of [`validate_change`](Self::validate_change).
//ALIAS     #[deprecated(note = "renamed to `validate_change`")]
//ALIAS     pub fn consider(&self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
//ALIAS         self.validate_change(slot, change)
//ALIAS     }

//ALIAS     /// The former name of [`apply_change`](Self::apply_change).
//ALIAS     #[deprecated(note = "renamed to `apply_change`")]
//ALIAS     pub fn take(&mut self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
//ALIAS         self.apply_change(slot, change)
//ALIAS     }
//ALIAS }

//ALIAS impl JournalEntry {
//ALIAS     /// The former name of [`encode_into`](Self::encode_into).
//ALIAS     #[deprecated(note = "renamed to `encode_into`")]
//ALIAS     pub fn encode_behind(&self, out: &mut BytesMut) {
//ALIAS         self.encode_into(out)
//ALIAS     }
//ALIAS }

//ALIAS impl LeaseOptions {
//ALIAS     /// The former name of [`holder_duration`](Self::holder_duration).
//ALIAS     #[deprecated(note = "renamed to `holder_duration`")]
//ALIAS     #[must_use]
//ALIAS     pub fn held(&self) -> Duration {
//ALIAS         self.holder_duration()
//ALIAS     }
//ALIAS }

//ALIAS impl Lessor {
//ALIAS     /// The former name of [`contains`](Self::contains).
//ALIAS     #[deprecated(note = "renamed to `contains`")]
//ALIAS     #[must_use]
//ALIAS     pub fn knows(&self, id: i64) -> bool {
//ALIAS         self.contains(id)
//ALIAS     }

//ALIAS     /// The former name of [`ids`](Self::ids).
//ALIAS     #[deprecated(note = "renamed to `ids`")]
//ALIAS     pub fn names(&self) -> impl Iterator<Item = i64> {
//ALIAS         self.ids()
//ALIAS     }

//ALIAS     /// The former name of [`pending_term`](Self::pending_term).
//ALIAS     #[deprecated(note = "renamed to `pending_term`")]
//ALIAS     #[must_use]
//ALIAS     pub fn wants_term(&self) -> Option<Ballot> {
//ALIAS         self.pending_term()
//ALIAS     }

//ALIAS     /// The former name of [`time_to_live`](Self::time_to_live).
//ALIAS     #[deprecated(note = "renamed to `time_to_live`")]
//ALIAS     #[must_use]
//ALIAS     pub fn left(&self, ballot: Ballot, now: Time, id: i64) -> TimeToLive {
//ALIAS         self.time_to_live(ballot, now, id)
//ALIAS     }

//ALIAS     /// The former name of [`take_expired`](Self::take_expired).
//ALIAS     #[deprecated(note = "renamed to `take_expired`")]
//ALIAS     pub fn overdue(&mut self, now: Time, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
//ALIAS         self.take_expired(now, most)
//ALIAS     }

//ALIAS     /// The former name of [`retry_expiry`](Self::retry_expiry).
//ALIAS     #[deprecated(note = "renamed to `retry_expiry`")]
//ALIAS     pub fn again(&mut self, now: Time, leases: &[(i64, Slot)]) {
//ALIAS         self.retry_expiry(now, leases)
//ALIAS     }
//ALIAS }

//ALIAS impl Relay {
//ALIAS     /// The former name of [`into_message`](Self::into_message).
//ALIAS     #[deprecated(note = "renamed to `into_message`")]
//ALIAS     #[must_use]
//ALIAS     pub fn into_said(self) -> Message {
//ALIAS         self.into_message()
//ALIAS     }
//ALIAS }

//ALIAS impl RequestId {
//ALIAS     /// The former name of [`non_command`](Self::non_command).
//ALIAS     #[deprecated(note = "renamed to `non_command`")]
//ALIAS     #[must_use]
//ALIAS     pub const fn apart(number: u64) -> RequestId {
//ALIAS         Self::non_command(number)
//ALIAS     }
//ALIAS }

//ALIAS impl RiskWaivers {
//ALIAS     /// The former name of [`required_by`](Self::required_by).
//ALIAS     #[deprecated(note = "renamed to `required_by`")]
//ALIAS     #[must_use]
//ALIAS     pub fn taken_by(configuration: &Configuration) -> RiskWaivers {
//ALIAS         Self::required_by(configuration)
//ALIAS     }
//ALIAS }

//ALIAS pub(crate) mod in_message {
//ALIAS     /// The former name of [`MessagePriority`](crate::MessagePriority).
//ALIAS     #[deprecated(note = "renamed to `MessagePriority`")]
//ALIAS     pub type Urgency = crate::MessagePriority;
//ALIAS }
