//! Deprecated aliases for the public items that were renamed after a release.
//!
//! Do not use these names in new code. `tests/deprecated.rs` checks that they keep compiling.

//ALIAS use alloc::string::String;
//ALIAS use alloc::vec::Vec;

//ALIAS use crate::latency::RoundTrips;
//ALIAS use crate::local_reads::{LocalReadModel, MeanLatency, ReadModeComparison};
//ALIAS use crate::planner::{FailureCounts, PlanChoice, PlanRequest};
//ALIAS use crate::{Configuration, ConfigurationError, ConfigurationErrors, ErrorLocation, Member, MemberChange, NodeSet, QuorumShortfall, SystemSpec};

//ALIAS /// The former name of [`QuorumShortfall`](crate::QuorumShortfall).
//ALIAS #[deprecated(note = "renamed to `QuorumShortfall`")]
//ALIAS pub type Shortage = crate::QuorumShortfall;

//ALIAS /// The former name of [`MemberChange`](crate::MemberChange).
//ALIAS #[deprecated(note = "renamed to `MemberChange`")]
//ALIAS pub type Fate = crate::MemberChange;

//ALIAS /// The former name of [`ChangeObstacle`](crate::ChangeObstacle).
//ALIAS #[deprecated(note = "renamed to `ChangeObstacle`")]
//ALIAS pub type Obstacle = crate::ChangeObstacle;

//ALIAS /// The former name of [`MemberRef`](crate::MemberRef).
//ALIAS #[deprecated(note = "renamed to `MemberRef`")]
//ALIAS pub type Who = crate::MemberRef;

//ALIAS /// The former name of [`ErrorLocation`](crate::ErrorLocation).
//ALIAS #[deprecated(note = "renamed to `ErrorLocation`")]
//ALIAS pub type Place = crate::ErrorLocation;

//ALIAS /// The former name of [`ConfigurationError`](crate::ConfigurationError).
//ALIAS #[deprecated(note = "renamed to `ConfigurationError`")]
//ALIAS pub type Fault = crate::ConfigurationError;

//ALIAS /// The former name of [`ConfigurationErrors`](crate::ConfigurationErrors).
//ALIAS #[deprecated(note = "renamed to `ConfigurationErrors`")]
//ALIAS pub type Faults = crate::ConfigurationErrors;

//ALIAS /// The former name of [`TooManySetsError`](crate::TooManySetsError).
//ALIAS #[deprecated(note = "renamed to `TooManySetsError`")]
//ALIAS pub type TooMany = crate::TooManySetsError;

//ALIAS /// The former name of [`NodeSetIter`](crate::NodeSetIter).
//ALIAS #[deprecated(note = "renamed to `NodeSetIter`")]
//ALIAS pub type Indexes = crate::NodeSetIter;

//ALIAS /// The former name of [`RuleError`](crate::RuleError).
//ALIAS #[deprecated(note = "renamed to `RuleError`")]
//ALIAS pub type RuleFault = crate::RuleError;

//ALIAS /// The former name of [`GridQuorum`](crate::GridQuorum).
//ALIAS #[deprecated(note = "renamed to `GridQuorum`")]
//ALIAS pub type Line = crate::GridQuorum;

//ALIAS /// The former name of [`GridLayout`](crate::GridLayout).
//ALIAS #[deprecated(note = "renamed to `GridLayout`")]
//ALIAS pub type Layout = crate::GridLayout;

//ALIAS /// The former name of [`VoteResult`](crate::VoteResult).
//ALIAS #[deprecated(note = "renamed to `VoteResult`")]
//ALIAS pub type Verdict = crate::VoteResult;

//ALIAS impl Configuration {
//ALIAS     /// The former name of [`shortfall_without`](Self::shortfall_without).
//ALIAS     #[deprecated(note = "renamed to `shortfall_without`")]
//ALIAS     #[must_use]
//ALIAS     pub fn shortage(&self, going: u8, heard: NodeSet, on_leave: NodeSet) -> Option<QuorumShortfall> {
//ALIAS         self.shortfall_without(going, heard, on_leave)
//ALIAS     }

//ALIAS     /// The former name of [`member_changes`](Self::member_changes).
//ALIAS     #[deprecated(note = "renamed to `member_changes`")]
//ALIAS     #[must_use]
//ALIAS     pub fn fates(&self, before: &Configuration) -> Vec<(Member, Vec<MemberChange>)> {
//ALIAS         self.member_changes(before)
//ALIAS     }

//ALIAS     /// The former name of [`next_step_towards`](Self::next_step_towards).
//ALIAS     #[deprecated(note = "renamed to `next_step_towards`")]
//ALIAS     pub fn towards(&self, goal: &Configuration) -> Result<Configuration, ConfigurationErrors> {
//ALIAS         self.next_step_towards(goal)
//ALIAS     }
//ALIAS }

//ALIAS impl ConfigurationError {
//ALIAS     /// The former name of [`locations`](Self::locations).
//ALIAS     #[deprecated(note = "renamed to `locations`")]
//ALIAS     #[must_use]
//ALIAS     pub fn places(&self) -> Vec<ErrorLocation> {
//ALIAS         self.locations()
//ALIAS     }
//ALIAS }

//ALIAS impl SystemSpec {
//ALIAS     /// The former name of [`is_legacy_compatible`](Self::is_legacy_compatible).
//ALIAS     #[deprecated(note = "renamed to `is_legacy_compatible`")]
//ALIAS     #[must_use]
//ALIAS     pub fn is_known_of_old(&self) -> bool {
//ALIAS         self.is_legacy_compatible()
//ALIAS     }
//ALIAS }

//ALIAS impl RoundTrips {
//ALIAS     /// The former name of [`record`](Self::record).
//ALIAS     #[deprecated(note = "renamed to `record`")]
//ALIAS     pub fn note(&mut self, from: &Member, to: &Member, micros: u64) {
//ALIAS         self.record(from, to, micros)
//ALIAS     }
//ALIAS }

//ALIAS impl LocalReadModel {
//ALIAS     /// The former name of [`latency`](Self::latency).
//ALIAS     #[deprecated(note = "renamed to `latency`")]
//ALIAS     #[must_use]
//ALIAS     pub fn waits(&self, way: u64, commit: u64, members: impl Iterator<Item = u64>) -> MeanLatency {
//ALIAS         self.latency(way, commit, members)
//ALIAS     }

//ALIAS     /// The former name of [`compare_read_modes`](Self::compare_read_modes).
//ALIAS     #[deprecated(note = "renamed to `compare_read_modes`")]
//ALIAS     #[must_use]
//ALIAS     pub fn trades(&self, configuration: &Configuration, leader: &Member, trips: &RoundTrips, leases: bool) -> Vec<ReadModeComparison> {
//ALIAS         self.compare_read_modes(configuration, leader, trips, leases)
//ALIAS     }
//ALIAS }

//ALIAS impl PlanChoice {
//ALIAS     /// The former name of [`compare_read_modes`](Self::compare_read_modes).
//ALIAS     #[deprecated(note = "renamed to `compare_read_modes`")]
//ALIAS     #[must_use]
//ALIAS     pub fn trades(&self, request: &PlanRequest) -> Option<Vec<ReadModeComparison>> {
//ALIAS         self.compare_read_modes(request)
//ALIAS     }
//ALIAS }

//ALIAS impl FailureCounts {
//ALIAS     /// The former name of [`default_for`](Self::default_for).
//ALIAS     #[deprecated(note = "renamed to `default_for`")]
//ALIAS     #[must_use]
//ALIAS     pub fn usual(members: &[Member]) -> FailureCounts {
//ALIAS         Self::default_for(members)
//ALIAS     }
//ALIAS }

//ALIAS impl PlanRequest {
//ALIAS     /// The former name of [`with_defaults`](Self::with_defaults).
//ALIAS     #[deprecated(note = "renamed to `with_defaults`")]
//ALIAS     #[must_use]
//ALIAS     pub fn usual(members: Vec<Member>, regions: Vec<String>, round_trips: Vec<Vec<u64>>) -> PlanRequest {
//ALIAS         Self::with_defaults(members, regions, round_trips)
//ALIAS     }
//ALIAS }

//ALIAS /// The former name of [`local_reads`](crate::local_reads).
//ALIAS #[deprecated(note = "renamed to `local_reads`")]
//ALIAS pub mod everywhere {
//ALIAS     use core::time::Duration;

//ALIAS     /// The former name of [`LocalReadModel`](crate::local_reads::LocalReadModel).
//ALIAS     #[deprecated(note = "renamed to `LocalReadModel`")]
//ALIAS     pub type Everywhere = crate::local_reads::LocalReadModel;

//ALIAS     /// The former name of [`MeanLatency`](crate::local_reads::MeanLatency).
//ALIAS     #[deprecated(note = "renamed to `MeanLatency`")]
//ALIAS     pub type Waits = crate::local_reads::MeanLatency;

//ALIAS     /// The former name of [`ReadModeComparison`](crate::local_reads::ReadModeComparison).
//ALIAS     #[deprecated(note = "renamed to `ReadModeComparison`")]
//ALIAS     pub type Trade = crate::local_reads::ReadModeComparison;

//ALIAS     /// The former name of [`HEARTBEAT_INTERVAL`](crate::local_reads::HEARTBEAT_INTERVAL).
//ALIAS     #[deprecated(note = "renamed to `HEARTBEAT_INTERVAL`")]
//ALIAS     pub const HEARTBEAT: Duration = crate::local_reads::HEARTBEAT_INTERVAL;

//ALIAS     /// The former name of [`COALESCE_HEARTBEATS`](crate::local_reads::COALESCE_HEARTBEATS).
//ALIAS     #[deprecated(note = "renamed to `COALESCE_HEARTBEATS`")]
//ALIAS     pub const JOINING: u32 = crate::local_reads::COALESCE_HEARTBEATS;

//ALIAS     /// The former name of [`MIN_LEASE_MARGIN`](crate::local_reads::MIN_LEASE_MARGIN).
//ALIAS     #[deprecated(note = "renamed to `MIN_LEASE_MARGIN`")]
//ALIAS     pub const MARGIN: Duration = crate::local_reads::MIN_LEASE_MARGIN;

//ALIAS     /// The former name of [`DEFAULT_MAX_ROUND_TRIP`](crate::local_reads::DEFAULT_MAX_ROUND_TRIP).
//ALIAS     #[deprecated(note = "renamed to `DEFAULT_MAX_ROUND_TRIP`")]
//ALIAS     pub const FARTHEST: Duration = crate::local_reads::DEFAULT_MAX_ROUND_TRIP;

//ALIAS     /// The former name of [`max_visibility_delay`](crate::local_reads::max_visibility_delay).
//ALIAS     #[deprecated(note = "renamed to `max_visibility_delay`")]
//ALIAS     #[must_use]
//ALIAS     pub fn longest_hidden(span: Duration, write_within: Duration) -> Duration {
//ALIAS         crate::local_reads::max_visibility_delay(span, write_within)
//ALIAS     }

//ALIAS     /// The former name of [`read_lease_duration`](crate::local_reads::read_lease_duration).
//ALIAS     #[deprecated(note = "renamed to `read_lease_duration`")]
//ALIAS     #[must_use]
//ALIAS     pub fn lease_span(farthest: Duration, margin: Duration, heartbeat: Duration) -> Duration {
//ALIAS         crate::local_reads::read_lease_duration(farthest, margin, heartbeat)
//ALIAS     }
//ALIAS }

//ALIAS pub(crate) mod in_latency {
//ALIAS     /// The former name of [`LatencyPrediction`](crate::latency::LatencyPrediction).
//ALIAS     #[deprecated(note = "renamed to `LatencyPrediction`")]
//ALIAS     pub type Prediction = crate::latency::LatencyPrediction;
//ALIAS }

//ALIAS pub(crate) mod in_minimal {
//ALIAS     /// The former name of [`TooManySetsError`](crate::minimal::TooManySetsError).
//ALIAS     #[deprecated(note = "renamed to `TooManySetsError`")]
//ALIAS     pub type TooMany = crate::minimal::TooManySetsError;
//ALIAS }

//ALIAS pub(crate) mod in_resilience {
//ALIAS     /// The former name of [`FailureDomain`](crate::resilience::FailureDomain).
//ALIAS     #[deprecated(note = "renamed to `FailureDomain`")]
//ALIAS     pub type Domain = crate::resilience::FailureDomain;

//ALIAS     /// The former name of [`FailureUnit`](crate::resilience::FailureUnit).
//ALIAS     #[deprecated(note = "renamed to `FailureUnit`")]
//ALIAS     pub type Unit = crate::resilience::FailureUnit;

//ALIAS     /// The former name of [`FaultTolerance`](crate::resilience::FaultTolerance).
//ALIAS     #[deprecated(note = "renamed to `FaultTolerance`")]
//ALIAS     pub type Tolerance = crate::resilience::FaultTolerance;

//ALIAS     /// The former name of [`DurabilityHazard`](crate::resilience::DurabilityHazard).
//ALIAS     #[deprecated(note = "renamed to `DurabilityHazard`")]
//ALIAS     pub type Hazard = crate::resilience::DurabilityHazard;

//ALIAS     /// The former name of [`MAX_FATAL_SETS`](crate::resilience::MAX_FATAL_SETS).
//ALIAS     #[deprecated(note = "renamed to `MAX_FATAL_SETS`")]
//ALIAS     pub const FATAL_SETS: u64 = crate::resilience::MAX_FATAL_SETS;
//ALIAS }

//ALIAS pub(crate) mod in_validity {
//ALIAS     /// The former name of [`ProofMethod`](crate::validity::ProofMethod).
//ALIAS     #[deprecated(note = "renamed to `ProofMethod`")]
//ALIAS     pub type Proof = crate::validity::ProofMethod;

//ALIAS     /// The former name of [`ProofLimits`](crate::validity::ProofLimits).
//ALIAS     #[deprecated(note = "renamed to `ProofLimits`")]
//ALIAS     pub type Limits = crate::validity::ProofLimits;
//ALIAS }

//ALIAS pub(crate) mod in_planner {
//ALIAS     use alloc::vec::Vec;

//ALIAS     use crate::latency::RoundTrips;
//ALIAS     use crate::planner::{PlanChoice, PlanError, PlanRequest};
//ALIAS     use crate::{Configuration, SystemSpec};

//ALIAS     /// The former name of [`ChoiceReason`](crate::planner::ChoiceReason).
//ALIAS     #[deprecated(note = "renamed to `ChoiceReason`")]
//ALIAS     pub type Reason = crate::planner::ChoiceReason;

//ALIAS     /// The former name of [`PlanChoice`](crate::planner::PlanChoice).
//ALIAS     #[deprecated(note = "renamed to `PlanChoice`")]
//ALIAS     pub type Choice = crate::planner::PlanChoice;

//ALIAS     /// The former name of [`ClientLatency`](crate::planner::ClientLatency).
//ALIAS     #[deprecated(note = "renamed to `ClientLatency`")]
//ALIAS     pub type Wait = crate::planner::ClientLatency;

//ALIAS     /// The former name of [`NodeCapacity`](crate::planner::NodeCapacity).
//ALIAS     #[deprecated(note = "renamed to `NodeCapacity`")]
//ALIAS     pub type Capacity = crate::planner::NodeCapacity;

//ALIAS     /// The former name of [`PlanError`](crate::planner::PlanError).
//ALIAS     #[deprecated(note = "renamed to `PlanError`")]
//ALIAS     pub type Impossible = crate::planner::PlanError;

//ALIAS     /// The former name of [`OutageReport`](crate::planner::OutageReport).
//ALIAS     #[deprecated(note = "renamed to `OutageReport`")]
//ALIAS     pub type Outage = crate::planner::OutageReport;

//ALIAS     /// The former name of [`PlanRequest`](crate::planner::PlanRequest).
//ALIAS     #[deprecated(note = "renamed to `PlanRequest`")]
//ALIAS     pub type Wish = crate::planner::PlanRequest;

//ALIAS     /// The former name of [`ClientShare`](crate::planner::ClientShare).
//ALIAS     #[deprecated(note = "renamed to `ClientShare`")]
//ALIAS     pub type Clients = crate::planner::ClientShare;

//ALIAS     /// The former name of [`FailureCounts`](crate::planner::FailureCounts).
//ALIAS     #[deprecated(note = "renamed to `FailureCounts`")]
//ALIAS     pub type Losses = crate::planner::FailureCounts;

//ALIAS     /// The former name of [`evaluate`](crate::planner::evaluate).
//ALIAS     #[deprecated(note = "renamed to `evaluate`")]
//ALIAS     pub fn appraise(request: &PlanRequest, system: &SystemSpec) -> Result<Vec<PlanChoice>, PlanError> {
//ALIAS         crate::planner::evaluate(request, system)
//ALIAS     }

//ALIAS     /// The former name of [`plan_for_home`](crate::planner::plan_for_home).
//ALIAS     #[deprecated(note = "renamed to `plan_for_home`")]
//ALIAS     pub fn at_home(cluster: &Configuration, home: &str, measured: &RoundTrips) -> Result<SystemSpec, PlanError> {
//ALIAS         crate::planner::plan_for_home(cluster, home, measured)
//ALIAS     }
//ALIAS }
