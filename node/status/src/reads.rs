//! How the linearizable reads of a log are served, and why some nodes still go through the leader.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use paxos::ReadLeaseDenial;
use quorum::NodeId;
use quorum::local_reads::{DEFAULT_MAX_ROUND_TRIP, LocalReadModel, max_visibility_delay};
use serde::{Deserialize, Serialize};

use super::NodeStatus;

/// How the linearizable reads of a log are served.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReadsStatus {
    /// Whether local reads are enabled, so that every node serves linearizable reads itself.
    pub everywhere: bool,
    /// How long a write may be delayed with local reads, so that several writes become visible together.
    pub write_within_ms: u64,
    /// The setting `reads.max_round_trip`.
    pub farthest_ms: Option<u64>,
    /// Whether `reads.lease` is set.
    pub leases: bool,
    /// At the leader: the duration of the read leases that it grants. A write may become visible up to this long after
    /// it was proposed.
    pub lent_ms: Option<u64>,
    /// At a node other than the leader: the remaining time of its read lease.
    pub borrowed_ms: Option<u64>,
    /// At the leader: the members that have no read lease and so read through the leader, as a map from node number to
    /// reason.
    pub asking: BTreeMap<NodeId, NoReadLeaseReason>,
}

/// The reason why a node reads through the leader although local reads are enabled.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoReadLeaseReason {
    /// The leader holds no leader lease.
    NoLease,
    /// A leader change or a membership change is in progress.
    Changing,
    /// The node does not respond to the leader.
    Silent,
    /// The node's clock drifts too much.
    Clock,
    /// The node is farther from the leader than `reads.max_round_trip`.
    Distance,
    /// The node is too far behind.
    Behind,
    /// A reason that only a newer build knows.
    #[serde(other)]
    Other,
}

impl From<ReadLeaseDenial> for NoReadLeaseReason {
    fn from(reason: ReadLeaseDenial) -> NoReadLeaseReason {
        match reason {
            ReadLeaseDenial::NoLease => NoReadLeaseReason::NoLease,
            ReadLeaseDenial::Changing => NoReadLeaseReason::Changing,
            ReadLeaseDenial::Silent => NoReadLeaseReason::Silent,
            ReadLeaseDenial::Clock => NoReadLeaseReason::Clock,
            ReadLeaseDenial::Distance => NoReadLeaseReason::Distance,
            ReadLeaseDenial::Behind => NoReadLeaseReason::Behind,
        }
    }
}

impl fmt::Display for NoReadLeaseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoReadLeaseReason::NoLease => "the leader holds no lease",
            NoReadLeaseReason::Changing => "leader or members are changing",
            NoReadLeaseReason::Silent => "silent",
            NoReadLeaseReason::Clock => "wrong clock",
            NoReadLeaseReason::Distance => "too far, see reads.max_round_trip",
            NoReadLeaseReason::Behind => "behind",
            NoReadLeaseReason::Other => "for a reason that this build does not know",
        })
    }
}

impl ReadsStatus {
    /// Returns the planner's model of local reads at this write rate. `write_within` defaults to the current value.
    #[must_use]
    pub fn planned(&self, writes_per_second: f64, write_within: Option<Duration>) -> LocalReadModel {
        let write_within = write_within.unwrap_or(Duration::from_millis(self.write_within_ms));
        let farthest = self.farthest_ms.map_or(DEFAULT_MAX_ROUND_TRIP, Duration::from_millis);
        LocalReadModel::new(writes_per_second, write_within, farthest)
    }
}

impl NodeStatus {
    /// Returns a description of how reads are served, if local reads are enabled. Only the leader knows the details.
    #[must_use]
    pub fn reads_everywhere(&self) -> Option<String> {
        let reads = Some(&self.reads).filter(|reads| reads.everywhere)?;
        let mut parts = vec!["at every node".to_owned()];
        if let Some(lent) = reads.lent_ms {
            let [lent, within] = [lent, reads.write_within_ms].map(Duration::from_millis);
            let longest = max_visibility_delay(lent, within).as_millis();
            parts.push(format!("a write waits up to {longest} ms for that"));
        }
        let mut by_reason: BTreeMap<NoReadLeaseReason, Vec<&str>> = BTreeMap::new();
        for member in &self.members {
            if let Some(reason) = reads.asking.get(&member.node) {
                by_reason.entry(*reason).or_default().push(&member.name);
            }
        }
        parts.extend(by_reason.iter().map(|(reason, names)| {
            let verb = if names.len() == 1 { "asks" } else { "ask" };
            format!("{} {verb} the leader ({reason})", names.join(", "))
        }));
        Some(parts.join("; "))
    }
}
