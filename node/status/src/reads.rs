//! Where the linearizable reads of a log are served, and why some nodes ask the leader.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use paxos::Unlent;
use quorum::everywhere::{Everywhere, FARTHEST, longest_hidden};
use serde::{Deserialize, Serialize};

use super::NodeStatus;

/// Where the linearizable reads of a log are served. Nodes of older versions do not report it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReadsStatus {
    /// Whether every node serves them by itself.
    pub everywhere: bool,
    /// For how long a write may wait then, so that several show together.
    pub write_within_ms: u64,
    /// The setting `reads.farthest`.
    pub farthest_ms: Option<u64>,
    /// Whether `reads.lease` is set.
    pub leases: bool,
    /// At a leader: the length of the read leases that it lends; a write shows up to so long after it was proposed.
    pub lent_ms: Option<u64>,
    /// At another node: for how long it may still serve reads without a new read lease.
    pub borrowed_ms: Option<u64>,
    /// At a leader: the members that ask it all the same, by number.
    pub asking: BTreeMap<u64, Asking>,
}

/// Why a node asks the leader, although its keyspace is read everywhere.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Asking {
    /// The leader holds no lease.
    NoLease,
    /// The leader or the members change.
    Changing,
    /// It does not answer the leader.
    Silent,
    /// Its build knows no read leases.
    Build,
    /// Its clock is wrong.
    Clock,
    /// It is farther than `reads.farthest`.
    Distance,
    /// It lacks many slots.
    Behind,
    /// A reason that only a newer build knows.
    #[serde(other)]
    Other,
}

impl From<Unlent> for Asking {
    fn from(reason: Unlent) -> Asking {
        match reason {
            Unlent::NoLease => Asking::NoLease,
            Unlent::Changing => Asking::Changing,
            Unlent::Silent => Asking::Silent,
            Unlent::Clock => Asking::Clock,
            Unlent::Distance => Asking::Distance,
            Unlent::Behind => Asking::Behind,
        }
    }
}

impl fmt::Display for Asking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Asking::NoLease => "the leader holds no lease",
            Asking::Changing => "leader or members are changing",
            Asking::Silent => "silent",
            Asking::Build => "older build",
            Asking::Clock => "wrong clock",
            Asking::Distance => "too far, see reads.farthest",
            Asking::Behind => "behind",
            Asking::Other => "for a reason that this build does not know",
        })
    }
}

impl ReadsStatus {
    /// For the planner, at this rate of writes; with the present `write_within`, unless another is given.
    #[must_use]
    pub fn planned(&self, writes_per_second: f64, write_within: Option<Duration>) -> Everywhere {
        let write_within = write_within.unwrap_or(Duration::from_millis(self.write_within_ms));
        let farthest = self.farthest_ms.map_or(FARTHEST, Duration::from_millis);
        Everywhere::new(writes_per_second, write_within, farthest)
    }
}

impl NodeStatus {
    /// How reads are served, if the log is read everywhere. Only the leader knows more than that.
    #[must_use]
    pub fn reads_everywhere(&self) -> Option<String> {
        let reads = Some(&self.reads).filter(|reads| reads.everywhere)?;
        let mut parts = vec!["at every node".to_owned()];
        if let Some(lent) = reads.lent_ms {
            let [lent, within] = [lent, reads.write_within_ms].map(Duration::from_millis);
            let longest = longest_hidden(lent, within).as_millis();
            parts.push(format!("a write waits up to {longest} ms for that"));
        }
        let mut by_reason: BTreeMap<Asking, Vec<&str>> = BTreeMap::new();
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
