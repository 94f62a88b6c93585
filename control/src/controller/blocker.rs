//! M5: the reason why a log has not reached its target.

use quorum::goal::Survive;
use quorum::{ConfigurationError, Epoch, NodeId, SystemSpec};
use serde::{Deserialize, Serialize};

/// What the leader of a log is waiting for. The text completes a sentence about the keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Blocker {
    /// The members that the log has, or should have, cannot meet its goal.
    #[error("the members of the cluster cannot meet its goal to survive a {survive}: {cause}")]
    GoalUnmet {
        /// The goal.
        survive: Survive,
        /// The reason, as text.
        cause: String,
    },
    /// The quorum system does not fit the members that the log should have.
    #[error("its quorum system {system} does not fit the members of the cluster")]
    SystemMismatch {
        /// The quorum system, as text.
        system: String,
        /// The reason, as text.
        cause: String,
    },
    /// R7: the target has a risk that no administrator has accepted.
    #[error("its quorum system {system} could then lose writes with one {domain}")]
    UnacceptedRisk {
        /// The quorum system, as text.
        system: String,
        /// `node` or `zone`.
        domain: String,
    },
    /// V7, G2: the next configuration needs members that do not vote, or are in maintenance.
    #[error("its next configuration would have no quorum without {}", list(unavailable))]
    NoQuorum {
        /// Those members.
        unavailable: Vec<NodeId>,
    },
    /// R5: members must start, catch up or leave maintenance before the next change. Catching up may take hours.
    #[error("it waits for {} to catch up and vote", list(nodes))]
    MembersNotReady {
        /// Those members.
        nodes: Vec<NodeId>,
    },
    /// V7: under the next configuration, no leader would reach its quorums over the links that work.
    #[error("its next configuration would have no quorum while the link between {} and {} is down", between[0], between[1])]
    LinkDown {
        /// The names of the two nodes.
        between: [String; 2],
    },
    /// R6: the previous configuration is not retired yet.
    #[error("the change to epoch {epoch} has not fully taken effect")]
    ChangeInProgress {
        /// The newest epoch.
        epoch: Epoch,
    },
    /// A request to the log of `default` has failed.
    #[error("its leader cannot update the catalogue in the keyspace default: {cause}")]
    CatalogueUnavailable {
        /// The error, as text.
        cause: String,
    },
    /// The leader's node does not have the keyspace's row, because its state of `default` is incomplete or behind.
    #[error("its leader has not caught up in the keyspace default")]
    CatalogueUnknown,
    /// The leader's node was removed from the cluster, so its catalogue gets no more updates.
    #[error("its leader was removed from the cluster, and no other member has taken over")]
    LeaderRemoved,
    /// M13: a deletion has sealed the log.
    #[error("its deletion has begun")]
    Deleting,
    /// The last request to the log itself has failed, and will be repeated.
    #[error("its last attempt has failed: {cause}")]
    RequestFailed {
        /// The error, as text.
        cause: String,
    },
    /// A reason that only a newer release knows.
    #[serde(other)]
    #[error("its leader waits for a reason that this release does not know")]
    Unknown,
}

impl Blocker {
    /// Returns whether the blocker would remain even if all nodes were running and connected.
    #[must_use]
    pub fn needs_administrator(&self) -> bool {
        matches!(
            self,
            Blocker::GoalUnmet { .. } | Blocker::SystemMismatch { .. } | Blocker::UnacceptedRisk { .. }
        )
    }

    /// Returns whether no member could lead afterwards, so that no other quorum system helps. The released JSON has no
    /// separate kind for this.
    #[must_use]
    pub fn lacks_voter(&self) -> bool {
        matches!(self, Blocker::SystemMismatch { cause, .. } if cause.contains(&ConfigurationError::NoVoters.to_string()))
    }

    /// Returns the reason, followed by the command that removes it, if there is one.
    #[must_use]
    pub fn describe(&self, keyspace: &str) -> String {
        match self {
            Blocker::GoalUnmet { .. } => {
                format!("{self}. Add members, or change or end the goal: synod keyspace goal {keyspace} --none")
            }
            Blocker::UnacceptedRisk { system, .. } if *system == SystemSpec::Majority.to_string() => format!(
                "{self}. Add nodes in its regions, or choose other regions or accept the risk: \
                 synod keyspace place {keyspace} --regions REGIONS"
            ),
            Blocker::Deleting => {
                format!("{self}. If that was interrupted, cancel it first: synod keyspace undelete {keyspace}")
            }
            Blocker::LeaderRemoved => format!(
                "{self}. If its voters are lost, see `synod recover --lost`. If they still run, promote another member: \
                 synod member role --keyspace {keyspace} MEMBER voter"
            ),
            _ if self.lacks_voter() => format!(
                "{self}. Add a voter in its regions, or let one of its acceptors lead: \
                 synod member role --keyspace {keyspace} MEMBER voter"
            ),
            Blocker::SystemMismatch { .. } | Blocker::UnacceptedRisk { .. } => format!(
                "{self}. Choose another, such as majority: synod quorum apply --keyspace {keyspace} --system majority. \
                 If that needs removed nodes, apply a file without them"
            ),
            _ => self.to_string(),
        }
    }
}

fn list(nodes: &[NodeId]) -> String {
    let numbers: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", numbers.join(", "))
}
