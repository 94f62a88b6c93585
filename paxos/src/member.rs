//! The identifiers with which messages are addressed (A8).

use core::fmt;

use quorum::{Incarnation, Member, NodeId};

/// Identifies a cluster. Messages from another cluster are ignored and counted (A8).
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub struct ClusterId(pub u64);

/// Identifies a member: a node with one incarnation of its disk. A message addressed to another incarnation is ignored
/// (A8).
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash)]
pub struct MemberId {
    /// The node.
    pub node: NodeId,
    /// The incarnation of its disk.
    pub incarnation: Incarnation,
}

impl MemberId {
    /// Returns the ID of a member of a configuration.
    #[must_use]
    pub fn of(member: &Member) -> MemberId {
        MemberId {
            node: member.node,
            incarnation: member.incarnation,
        }
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)?;
        if self.incarnation.0 != 1 {
            write!(f, "/{}", self.incarnation.0)
        } else {
            Ok(())
        }
    }
}
