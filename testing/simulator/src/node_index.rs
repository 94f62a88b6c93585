//! The index of a node in the simulated cluster.

use std::fmt;

use paxos::MemberId;
use quorum::{Incarnation, NodeId, NodeSet};

/// The zero-based index of a node. It is also the node's index in every [`NodeSet`], because node IDs are assigned in
/// the same order.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct NodeIndex(pub(crate) u8);

impl NodeIndex {
    pub(crate) fn all(count: usize) -> impl Iterator<Item = NodeIndex> {
        (0..count as u8).map(NodeIndex)
    }

    pub(crate) fn of(node: NodeId) -> NodeIndex {
        NodeIndex(u8::try_from(node.0 - 1).expect("a simulated cluster has few nodes"))
    }

    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }

    pub(crate) fn node(self) -> NodeId {
        NodeId(u64::from(self.0) + 1)
    }

    pub(crate) fn member(self) -> MemberId {
        MemberId {
            node: self.node(),
            incarnation: Incarnation(1),
        }
    }

    pub(crate) fn set(self) -> NodeSet {
        NodeSet::single(self.0)
    }
}

impl fmt::Display for NodeIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

impl fmt::Debug for NodeIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
