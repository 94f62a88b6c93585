//! What has made a write slow.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The part of the cluster to which most of a slow write's excess time is attributed. Nodes are given by name, and the
/// ends of a link are sorted, so that equal causes are equal on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Cause {
    /// A node's journal took long to sync.
    Disk {
        /// The node.
        node: String,
    },
    /// The round trip of a link is longer than it used to be.
    LinkDelay {
        /// The ends of the link.
        between: [String; 2],
    },
    /// A link loses packets, which are sent again.
    PacketLoss {
        /// The ends of the link.
        between: [String; 2],
    },
    /// A node's process did not run.
    Paused {
        /// The node.
        node: String,
    },
    /// The write took as long as its path requires, but a leader near the client would be much faster.
    DistantLeader {
        /// The leader.
        node: String,
    },
    /// The write waited for a rate limit, for other writes, or for a CPU.
    Queueing {
        /// The node at which it waited.
        node: String,
    },
    /// The write, or those before it, took long to apply.
    Apply {
        /// The node.
        node: String,
    },
    /// The write's batch was so large that its transfer and its sync explain the time.
    LargeValue,
    /// The evidence is missing, or does not single out one cause.
    #[serde(other)]
    Unknown,
}

impl Cause {
    /// Returns the name of the variant, as in JSON.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Cause::Disk { .. } => "disk",
            Cause::LinkDelay { .. } => "link_delay",
            Cause::PacketLoss { .. } => "packet_loss",
            Cause::Paused { .. } => "paused",
            Cause::DistantLeader { .. } => "distant_leader",
            Cause::Queueing { .. } => "queueing",
            Cause::Apply { .. } => "apply",
            Cause::LargeValue => "large_value",
            Cause::Unknown => "unknown",
        }
    }

    /// Returns the names of the nodes that the cause concerns.
    #[must_use]
    pub fn nodes(&self) -> &[String] {
        match self {
            Cause::Disk { node }
            | Cause::Paused { node }
            | Cause::DistantLeader { node }
            | Cause::Queueing { node }
            | Cause::Apply { node } => std::slice::from_ref(node),
            Cause::LinkDelay { between } | Cause::PacketLoss { between } => between,
            Cause::LargeValue | Cause::Unknown => &[],
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Disk { node } => write!(f, "slow disk at {node}"),
            Cause::LinkDelay { between: [a, b] } => write!(f, "slow link between {a} and {b}"),
            Cause::PacketLoss { between: [a, b] } => write!(f, "packet loss between {a} and {b}"),
            Cause::Paused { node } => write!(f, "paused process at {node}"),
            Cause::DistantLeader { node } => write!(f, "distant leader {node}"),
            Cause::Queueing { node } => write!(f, "queueing at {node}"),
            Cause::Apply { node } => write!(f, "slow apply at {node}"),
            Cause::LargeValue => f.write_str("large value"),
            Cause::Unknown => f.write_str("unknown"),
        }
    }
}
