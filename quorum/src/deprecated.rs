//! Deprecated aliases for the public items that were renamed after a release.
//!
//! Do not use these names in new code. `tests/systems/deprecated.rs` checks that they keep compiling.
//!
//! Enums, unit structs and tuple structs with public fields are re-exported, because a type alias provides neither importable
//! variants nor a constructor. Other types are aliases, because Rust does not warn about a deprecated re-export.

use alloc::string::String;
use alloc::vec::Vec;

use crate::latency::RoundTrips;
use crate::local_reads::{LocalReadModel, MeanLatency, ReadModeComparison};
use crate::planner::{FailureCounts, PlanChoice, PlanRequest};
use crate::{
    Configuration, ConfigurationError, ConfigurationErrors, ErrorLocation, Member, MemberChange, NodeSet,
    QuorumShortfall, SystemSpec,
};

/// The former name of [`QuorumShortfall`].
#[deprecated(note = "renamed to `QuorumShortfall`")]
pub type Shortage = crate::QuorumShortfall;

/// The former name of [`MemberChange`].
#[deprecated(note = "renamed to `MemberChange`")]
pub use crate::MemberChange as Fate;

/// The former name of [`ChangeObstacle`](crate::ChangeObstacle).
#[deprecated(note = "renamed to `ChangeObstacle`")]
pub use crate::ChangeObstacle as Obstacle;

/// The former name of [`MemberRef`](crate::MemberRef).
#[deprecated(note = "renamed to `MemberRef`")]
pub type Who = crate::MemberRef;

/// The former name of [`ErrorLocation`].
#[deprecated(note = "renamed to `ErrorLocation`")]
pub use crate::ErrorLocation as Place;

/// The former name of [`ConfigurationError`].
#[deprecated(note = "renamed to `ConfigurationError`")]
pub use crate::ConfigurationError as Fault;

/// The former name of [`ConfigurationErrors`].
#[deprecated(note = "renamed to `ConfigurationErrors`")]
pub type Faults = crate::ConfigurationErrors;

/// The former name of [`TooManySetsError`](crate::TooManySetsError).
#[deprecated(note = "renamed to `TooManySetsError`")]
pub type TooMany = crate::TooManySetsError;

/// The former name of [`NodeSetIter`](crate::NodeSetIter).
#[deprecated(note = "renamed to `NodeSetIter`")]
pub type Indexes = crate::NodeSetIter;

/// The former name of [`RuleError`](crate::RuleError).
#[deprecated(note = "renamed to `RuleError`")]
pub use crate::RuleError as RuleFault;

/// The former name of [`GridQuorum`](crate::GridQuorum).
#[deprecated(note = "renamed to `GridQuorum`")]
pub use crate::GridQuorum as Line;

/// The former name of [`GridLayout`](crate::GridLayout).
#[deprecated(note = "renamed to `GridLayout`")]
pub use crate::GridLayout as Layout;

/// The former name of [`VoteResult`](crate::VoteResult).
#[deprecated(note = "renamed to `VoteResult`")]
pub use crate::VoteResult as Verdict;

impl Configuration {
    /// The former name of [`shortfall_without`](Self::shortfall_without).
    #[deprecated(note = "renamed to `shortfall_without`")]
    #[must_use]
    pub fn shortage(&self, going: u8, heard: NodeSet, on_leave: NodeSet) -> Option<QuorumShortfall> {
        self.shortfall_without(going, heard, on_leave)
    }

    /// The former name of [`member_changes`](Self::member_changes).
    #[deprecated(note = "renamed to `member_changes`")]
    #[must_use]
    pub fn fates(&self, before: &Configuration) -> Vec<(Member, Vec<MemberChange>)> {
        self.member_changes(before)
    }

    /// The former name of [`next_step_towards`](Self::next_step_towards).
    #[deprecated(note = "renamed to `next_step_towards`")]
    pub fn towards(&self, goal: &Configuration) -> Result<Configuration, ConfigurationErrors> {
        self.next_step_towards(goal)
    }
}

impl ConfigurationError {
    /// The former name of [`locations`](Self::locations).
    #[deprecated(note = "renamed to `locations`")]
    #[must_use]
    pub fn places(&self) -> Vec<ErrorLocation> {
        self.locations()
    }
}

impl SystemSpec {
    /// The former name of [`is_legacy_compatible`](Self::is_legacy_compatible).
    #[deprecated(note = "renamed to `is_legacy_compatible`")]
    #[must_use]
    pub fn is_known_of_old(&self) -> bool {
        self.is_legacy_compatible()
    }
}

impl RoundTrips {
    /// The former name of [`record`](Self::record).
    #[deprecated(note = "renamed to `record`")]
    pub fn note(&mut self, from: &Member, to: &Member, micros: u64) {
        self.record(from, to, micros)
    }
}

impl LocalReadModel {
    /// The former name of [`latency`](Self::latency).
    #[deprecated(note = "renamed to `latency`")]
    #[must_use]
    pub fn waits(&self, way: u64, commit: u64, members: impl Iterator<Item = u64>) -> MeanLatency {
        self.latency(way, commit, members)
    }

    /// The former name of [`compare_read_modes`](Self::compare_read_modes).
    #[deprecated(note = "renamed to `compare_read_modes`")]
    #[must_use]
    pub fn trades(
        &self,
        configuration: &Configuration,
        leader: &Member,
        trips: &RoundTrips,
        leases: bool,
    ) -> Vec<ReadModeComparison> {
        self.compare_read_modes(configuration, leader, trips, leases)
    }
}

impl PlanChoice {
    /// The former name of [`compare_read_modes`](Self::compare_read_modes).
    #[deprecated(note = "renamed to `compare_read_modes`")]
    #[must_use]
    pub fn trades(&self, request: &PlanRequest) -> Option<Vec<ReadModeComparison>> {
        self.compare_read_modes(request)
    }
}

impl FailureCounts {
    /// The former name of [`default_for`](Self::default_for).
    #[deprecated(note = "renamed to `default_for`")]
    #[must_use]
    pub fn usual(members: &[Member]) -> FailureCounts {
        Self::default_for(members)
    }
}

impl PlanRequest {
    /// The former name of [`with_defaults`](Self::with_defaults).
    #[deprecated(note = "renamed to `with_defaults`")]
    #[must_use]
    pub fn usual(members: Vec<Member>, regions: Vec<String>, round_trips: Vec<Vec<u64>>) -> PlanRequest {
        Self::with_defaults(members, regions, round_trips)
    }
}

/// The former name of [`local_reads`](crate::local_reads).
#[deprecated(note = "renamed to `local_reads`")]
pub mod everywhere {
    use core::time::Duration;

    /// The former name of [`LocalReadModel`](crate::local_reads::LocalReadModel).
    #[deprecated(note = "renamed to `LocalReadModel`")]
    pub type Everywhere = crate::local_reads::LocalReadModel;

    /// The former name of [`MeanLatency`](crate::local_reads::MeanLatency).
    #[deprecated(note = "renamed to `MeanLatency`")]
    pub type Waits = crate::local_reads::MeanLatency;

    /// The former name of [`ReadModeComparison`](crate::local_reads::ReadModeComparison).
    #[deprecated(note = "renamed to `ReadModeComparison`")]
    pub type Trade = crate::local_reads::ReadModeComparison;

    /// The former name of [`HEARTBEAT_INTERVAL`](crate::local_reads::HEARTBEAT_INTERVAL).
    #[deprecated(note = "renamed to `HEARTBEAT_INTERVAL`")]
    pub const HEARTBEAT: Duration = crate::local_reads::HEARTBEAT_INTERVAL;

    /// The former name of [`COALESCE_HEARTBEATS`](crate::local_reads::COALESCE_HEARTBEATS).
    #[deprecated(note = "renamed to `COALESCE_HEARTBEATS`")]
    pub const JOINING: u32 = crate::local_reads::COALESCE_HEARTBEATS;

    /// The former name of [`MIN_LEASE_MARGIN`](crate::local_reads::MIN_LEASE_MARGIN).
    #[deprecated(note = "renamed to `MIN_LEASE_MARGIN`")]
    pub const MARGIN: Duration = crate::local_reads::MIN_LEASE_MARGIN;

    /// The former name of [`DEFAULT_MAX_ROUND_TRIP`](crate::local_reads::DEFAULT_MAX_ROUND_TRIP).
    #[deprecated(note = "renamed to `DEFAULT_MAX_ROUND_TRIP`")]
    pub const FARTHEST: Duration = crate::local_reads::DEFAULT_MAX_ROUND_TRIP;

    /// The former name of [`max_visibility_delay`](crate::local_reads::max_visibility_delay).
    #[deprecated(note = "renamed to `max_visibility_delay`")]
    #[must_use]
    pub fn longest_hidden(span: Duration, write_within: Duration) -> Duration {
        crate::local_reads::max_visibility_delay(span, write_within)
    }

    /// The former name of [`read_lease_duration`](crate::local_reads::read_lease_duration).
    #[deprecated(note = "renamed to `read_lease_duration`")]
    #[must_use]
    pub fn lease_span(farthest: Duration, margin: Duration, heartbeat: Duration) -> Duration {
        crate::local_reads::read_lease_duration(farthest, margin, heartbeat)
    }
}

pub(crate) mod in_latency {
    /// The former name of [`LatencyPrediction`](crate::latency::LatencyPrediction).
    #[deprecated(note = "renamed to `LatencyPrediction`")]
    pub type Prediction = crate::latency::LatencyPrediction;
}

pub(crate) mod in_minimal {
    /// The former name of [`TooManySetsError`](crate::minimal::TooManySetsError).
    #[deprecated(note = "renamed to `TooManySetsError`")]
    pub type TooMany = crate::minimal::TooManySetsError;
}

pub(crate) mod in_resilience {
    /// The former name of [`FailureDomain`](crate::resilience::FailureDomain).
    #[deprecated(note = "renamed to `FailureDomain`")]
    pub use crate::resilience::FailureDomain as Domain;

    /// The former name of [`FailureUnit`](crate::resilience::FailureUnit).
    #[deprecated(note = "renamed to `FailureUnit`")]
    pub type Unit = crate::resilience::FailureUnit;

    /// The former name of [`FaultTolerance`](crate::resilience::FaultTolerance).
    #[deprecated(note = "renamed to `FaultTolerance`")]
    pub type Tolerance = crate::resilience::FaultTolerance;

    /// The former name of [`DurabilityHazard`](crate::resilience::DurabilityHazard).
    #[deprecated(note = "renamed to `DurabilityHazard`")]
    pub type Hazard = crate::resilience::DurabilityHazard;

    /// The former name of [`MAX_FATAL_SETS`](crate::resilience::MAX_FATAL_SETS).
    #[deprecated(note = "renamed to `MAX_FATAL_SETS`")]
    pub const FATAL_SETS: u64 = crate::resilience::MAX_FATAL_SETS;
}

pub(crate) mod in_validity {
    /// The former name of [`ProofMethod`](crate::validity::ProofMethod).
    #[deprecated(note = "renamed to `ProofMethod`")]
    pub use crate::validity::ProofMethod as Proof;

    /// The former name of [`ProofLimits`](crate::validity::ProofLimits).
    #[deprecated(note = "renamed to `ProofLimits`")]
    pub type Limits = crate::validity::ProofLimits;
}

pub(crate) mod in_planner {
    use alloc::vec::Vec;

    use crate::latency::RoundTrips;
    use crate::planner::{PlanChoice, PlanError, PlanRequest};
    use crate::{Configuration, SystemSpec};

    /// The former name of [`ChoiceReason`](crate::planner::ChoiceReason).
    #[deprecated(note = "renamed to `ChoiceReason`")]
    pub use crate::planner::ChoiceReason as Reason;

    /// The former name of [`PlanChoice`].
    #[deprecated(note = "renamed to `PlanChoice`")]
    pub type Choice = crate::planner::PlanChoice;

    /// The former name of [`ClientLatency`](crate::planner::ClientLatency).
    #[deprecated(note = "renamed to `ClientLatency`")]
    pub type Wait = crate::planner::ClientLatency;

    /// The former name of [`NodeCapacity`](crate::planner::NodeCapacity).
    #[deprecated(note = "renamed to `NodeCapacity`")]
    pub type Capacity = crate::planner::NodeCapacity;

    /// The former name of [`PlanError`].
    #[deprecated(note = "renamed to `PlanError`")]
    pub type Impossible = crate::planner::PlanError;

    /// The former name of [`OutageReport`](crate::planner::OutageReport).
    #[deprecated(note = "renamed to `OutageReport`")]
    pub type Outage = crate::planner::OutageReport;

    /// The former name of [`PlanRequest`].
    #[deprecated(note = "renamed to `PlanRequest`")]
    pub type Wish = crate::planner::PlanRequest;

    /// The former name of [`ClientShare`](crate::planner::ClientShare).
    #[deprecated(note = "renamed to `ClientShare`")]
    pub type Clients = crate::planner::ClientShare;

    /// The former name of [`FailureCounts`](crate::planner::FailureCounts).
    #[deprecated(note = "renamed to `FailureCounts`")]
    pub type Losses = crate::planner::FailureCounts;

    /// The former name of [`evaluate`](crate::planner::evaluate).
    #[deprecated(note = "renamed to `evaluate`")]
    pub fn appraise(request: &PlanRequest, system: &SystemSpec) -> Result<Vec<PlanChoice>, PlanError> {
        crate::planner::evaluate(request, system)
    }

    /// The former name of [`plan_for_home`](crate::planner::plan_for_home).
    #[deprecated(note = "renamed to `plan_for_home`")]
    pub fn at_home(cluster: &Configuration, home: &str, measured: &RoundTrips) -> Result<SystemSpec, PlanError> {
        crate::planner::plan_for_home(cluster, home, measured)
    }
}
