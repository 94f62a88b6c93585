//! The failed links as the verdict reports them.

use std::fmt;

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

use crate::links::FailedLink;

/// A link that does not work although both of its nodes run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkVerdict {
    /// The names of the two nodes.
    pub between: [String; 2],
    /// How long the link has been down.
    pub seconds: u64,
    /// The names of the nodes that forward its traffic; empty without a detour.
    pub via: Vec<String>,
}

impl LinkVerdict {
    /// Returns `None` unless both nodes are members of the cluster.
    pub(super) fn of(link: &FailedLink, cluster: &[Member]) -> Option<LinkVerdict> {
        let name = |node: NodeId| Some(cluster.iter().find(|member| member.node == node)?.name.clone());
        let via = link
            .via
            .iter()
            .map(|node| name(*node).unwrap_or_else(|| format!("node {node}")));
        Some(LinkVerdict {
            between: [name(link.nodes[0])?, name(link.nodes[1])?],
            seconds: link.age.as_secs(),
            via: via.collect(),
        })
    }
}

impl fmt::Display for LinkVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {} s, ", self.between.join(" - "), self.seconds)?;
        match self.via.as_slice() {
            [] => f.write_str("NO DETOUR"),
            via => write!(f, "detour through {}", via.join(" and ")),
        }
    }
}
