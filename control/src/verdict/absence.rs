//! The members that count in no quorum, as the verdict reports them.

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::abstention::Abstention;

/// A member of a keyspace that is down, or does not vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsentMember {
    /// The member's number.
    pub node: NodeId,
    /// The member's name.
    pub name: String,
    /// Why it does not vote; `None` if it is down.
    pub abstention: Option<Abstention>,
    /// Whether its disk is full, but it votes in elections and for deletions if a quorum needs it.
    pub can_use_reserve: bool,
}
