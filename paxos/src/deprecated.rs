//! Deprecated aliases and adapters for the public items that were renamed or replaced after a release.
//!
//! Do not use these names in new code. `tests/protocol/deprecated.rs` checks that they keep compiling.
//!
//! Enums, unit structs and tuple structs with public fields are re-exported, because a type alias provides neither importable
//! variants nor a constructor. Other types are aliases, because Rust does not warn about a deprecated re-export.

#![allow(deprecated, reason = "the adapters refer to each other")]

mod effect;
mod wire;

use alloc::vec::Vec;
use core::time::Duration;

use bytes::BytesMut;
use quorum::Configuration;

pub use effect::{Input, Output, Write};
pub use wire::{Envelope, Message, extension};

use crate::message::Relay;
use crate::{
    Ballot, ChangeRejection, ConfigChange, Configurations, JournalEntry, LeaseOptions, Lessor, RequestId, RiskWaivers,
    Slot, Time, TimeToLive, TransferRejection,
};

/// The former name of [`ConfigChange`].
#[deprecated(note = "renamed to `ConfigChange`")]
pub type Change = crate::ConfigChange;

/// The former name of [`RiskWaivers`].
#[deprecated(note = "renamed to `RiskWaivers`")]
pub type Waivers = crate::RiskWaivers;

/// The former name of [`ChangeRejection`].
#[deprecated(note = "renamed to `ChangeRejection`")]
pub use crate::ChangeRejection as Objection;

/// The former name of [`EncodedChunks`](crate::EncodedChunks).
#[deprecated(note = "renamed to `EncodedChunks`")]
pub type Pieces = crate::EncodedChunks;

/// The former name of [`JournalEntry`].
#[deprecated(note = "renamed to `JournalEntry`")]
pub use crate::JournalEntry as Logged;

/// The former name of [`RejectionReason`](crate::RejectionReason).
#[deprecated(note = "renamed to `RejectionReason`")]
pub use crate::RejectionReason as Refusal;

/// The former name of [`UnknownOutcome`](crate::UnknownOutcome).
#[deprecated(note = "renamed to `UnknownOutcome`")]
pub use crate::UnknownOutcome as Doubt;

/// The former name of [`SnapshotAbortReason`](crate::SnapshotAbortReason).
#[deprecated(note = "renamed to `SnapshotAbortReason`")]
pub use crate::SnapshotAbortReason as Abandoned;

/// The former name of [`RetentionEndReason`](crate::RetentionEndReason).
#[deprecated(note = "renamed to `RetentionEndReason`")]
pub use crate::RetentionEndReason as LetGo;

/// The former name of [`ReadSource`](crate::ReadSource).
#[deprecated(note = "renamed to `ReadSource`")]
pub use crate::ReadSource as ServedBy;

/// The former name of [`DiskWatermark`](crate::DiskWatermark).
#[deprecated(note = "renamed to `DiskWatermark`")]
pub type Extent = crate::DiskWatermark;

/// The former name of [`TransferRejection`].
#[deprecated(note = "renamed to `TransferRejection`")]
pub use crate::TransferRejection as Stays;

/// The former name of [`ProcessTime`](crate::ProcessTime).
#[deprecated(note = "renamed to `ProcessTime`")]
pub type Moment = crate::ProcessTime;

/// The former name of [`HeartbeatTiming`](crate::HeartbeatTiming).
#[deprecated(note = "renamed to `HeartbeatTiming`")]
pub type Pulse = crate::HeartbeatTiming;

/// The former name of [`AckTiming`](crate::AckTiming).
#[deprecated(note = "renamed to `AckTiming`")]
pub type Echo = crate::AckTiming;

/// The former name of [`LeaseRelease`](crate::LeaseRelease).
#[deprecated(note = "renamed to `LeaseRelease`")]
pub type Release = crate::LeaseRelease;

/// The former name of [`ReadLeaseOptions`](crate::ReadLeaseOptions).
#[deprecated(note = "renamed to `ReadLeaseOptions`")]
pub type LendingOptions = crate::ReadLeaseOptions;

/// The former name of [`ReadLeaseDenial`](crate::ReadLeaseDenial).
#[deprecated(note = "renamed to `ReadLeaseDenial`")]
pub use crate::ReadLeaseDenial as Unlent;

/// The former name of [`ReadLeaseStatus`](crate::ReadLeaseStatus).
#[deprecated(note = "renamed to `ReadLeaseStatus`")]
pub type LendingStatus = crate::ReadLeaseStatus;

/// The former name of [`RenewalResult`](crate::RenewalResult).
#[deprecated(note = "renamed to `RenewalResult`")]
pub use crate::RenewalResult as Renewal;

/// The former name of [`TimeToLive`].
#[deprecated(note = "renamed to `TimeToLive`")]
pub use crate::TimeToLive as Left;

/// The former name of [`MessagePriority`](crate::MessagePriority).
#[deprecated(note = "renamed to `MessagePriority`")]
pub use crate::MessagePriority as Urgency;

/// The former name of [`RecoveredState`](crate::RecoveredState).
#[deprecated(note = "renamed to `RecoveredState`")]
pub type Recovered = crate::RecoveredState;

/// The former name of [`PeerPath`](crate::PeerPath).
#[deprecated(note = "renamed to `PeerPath`")]
pub type Path = crate::PeerPath;

/// The former name of [`QueryOrigin`](crate::QueryOrigin).
#[deprecated(note = "renamed to `QueryOrigin`")]
pub type Inquirer = crate::QueryOrigin;

/// The former name of [`LeaderQuery`](crate::LeaderQuery).
#[deprecated(note = "renamed to `LeaderQuery`")]
pub type Question = crate::LeaderQuery;

/// The former name of [`WakeReason`](crate::WakeReason).
#[deprecated(note = "renamed to `WakeReason`")]
pub use crate::WakeReason as Wake;

/// The former name of [`ReplicaRole`](crate::ReplicaRole).
#[deprecated(note = "renamed to `ReplicaRole`")]
pub use crate::ReplicaRole as Standing;

/// The former name of [`MalformedBatchError`](crate::MalformedBatchError).
#[deprecated(note = "renamed to `MalformedBatchError`")]
pub use crate::MalformedBatchError as MalformedBatch;

/// The former name of [`MemberId`](crate::MemberId).
#[deprecated(note = "renamed to `MemberId`")]
pub type Address = crate::MemberId;

/// The former name of [`DiskSpace`](crate::DiskSpace).
#[deprecated(note = "renamed to `DiskSpace`")]
pub use crate::DiskSpace as Room;

/// The former name of [`MUTANTS_ENABLED`](crate::MUTANTS_ENABLED).
#[deprecated(note = "renamed to `MUTANTS_ENABLED`")]
pub const MUTABLE: bool = crate::MUTANTS_ENABLED;

/// The former name of [`is_expiry_valid`](crate::is_expiry_valid).
#[deprecated(note = "renamed to `is_expiry_valid`")]
#[must_use]
pub fn heeds_expiry(term: Ballot, by: Ballot) -> bool {
    crate::is_expiry_valid(term, by)
}

impl TransferRejection {
    /// The former name of [`NoneFit`](Self::NoneFit).
    #[deprecated(note = "renamed to `NoneFit`")]
    #[expect(non_upper_case_globals, reason = "stands in for a variant")]
    pub const NobodyFit: TransferRejection = TransferRejection::NoneFit;
}

impl Configurations {
    /// The former name of [`validate_change`](Self::validate_change).
    #[deprecated(note = "renamed to `validate_change`")]
    pub fn consider(&self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
        self.validate_change(slot, change)
    }

    /// The former name of [`apply_change`](Self::apply_change).
    #[deprecated(note = "renamed to `apply_change`")]
    pub fn take(&mut self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
        self.apply_change(slot, change)
    }
}

impl JournalEntry {
    /// The former name of [`encode_into`](Self::encode_into).
    #[deprecated(note = "renamed to `encode_into`")]
    pub fn encode_behind(&self, out: &mut BytesMut) {
        self.encode_into(out)
    }
}

impl LeaseOptions {
    /// The former name of [`holder_duration`](Self::holder_duration).
    #[deprecated(note = "renamed to `holder_duration`")]
    #[must_use]
    pub fn held(&self) -> Duration {
        self.holder_duration()
    }
}

impl Lessor {
    /// The former name of [`contains`](Self::contains).
    #[deprecated(note = "renamed to `contains`")]
    #[must_use]
    pub fn knows(&self, id: i64) -> bool {
        self.contains(id)
    }

    /// The former name of [`ids`](Self::ids).
    #[deprecated(note = "renamed to `ids`")]
    pub fn names(&self) -> impl Iterator<Item = i64> {
        self.ids()
    }

    /// The former name of [`pending_term`](Self::pending_term).
    #[deprecated(note = "renamed to `pending_term`")]
    #[must_use]
    pub fn wants_term(&self) -> Option<Ballot> {
        self.pending_term()
    }

    /// The former name of [`time_to_live`](Self::time_to_live).
    #[deprecated(note = "renamed to `time_to_live`")]
    #[must_use]
    pub fn left(&self, ballot: Ballot, now: Time, id: i64) -> TimeToLive {
        self.time_to_live(ballot, now, id)
    }

    /// The former name of [`take_expired`](Self::take_expired).
    #[deprecated(note = "renamed to `take_expired`")]
    pub fn overdue(&mut self, now: Time, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        self.take_expired(now, most)
    }

    /// The former name of [`retry_expiry`](Self::retry_expiry).
    #[deprecated(note = "renamed to `retry_expiry`")]
    pub fn again(&mut self, now: Time, leases: &[(i64, Slot)]) {
        self.retry_expiry(now, leases)
    }
}

impl Relay {
    /// The former name of [`into_message`](Self::into_message).
    #[deprecated(note = "use `into_inner`")]
    #[must_use]
    pub fn into_said(self) -> Message {
        self.into_message()
    }
}

impl RequestId {
    /// The former name of [`non_command`](Self::non_command).
    #[deprecated(note = "renamed to `non_command`")]
    #[must_use]
    pub const fn apart(number: u64) -> RequestId {
        Self::non_command(number)
    }
}

impl RiskWaivers {
    /// The former name of [`required_by`](Self::required_by).
    #[deprecated(note = "renamed to `required_by`")]
    #[must_use]
    pub fn taken_by(configuration: &Configuration) -> RiskWaivers {
        Self::required_by(configuration)
    }
}

pub(crate) mod in_message {
    pub use super::{Envelope, Message};

    /// The former name of [`MessagePriority`](crate::MessagePriority).
    #[deprecated(note = "renamed to `MessagePriority`")]
    pub use crate::MessagePriority as Urgency;
}
