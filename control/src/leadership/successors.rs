//! Which part of a node's reluctance does not delay its election after a hint that the leader has failed (E9, E17).
//!
//! A node waits so that less reluctant ones can go first. It need not wait for nodes that do not exist.

use quorum::succession::base_reluctance;
use quorum::{Member, NodeId};

/// The steps of reluctance for which other regions wait for the region of a silent leader, at most.
const SILENT_REGION_STEPS: u32 = 2;

/// The members that could succeed a leader.
#[derive(Clone, Debug)]
pub struct Successors(Vec<Successor>);

#[derive(Clone, Debug)]
struct Successor {
    node: NodeId,
    /// The reluctance that it has at least, whatever its condition.
    reluctance: u32,
    /// Whether it is outside the leader's region.
    is_remote: bool,
}

impl Successors {
    /// Finds the successors of `leader`. `configured` returns a node's `reluctance` setting, or 0 if that is unknown.
    #[must_use]
    pub fn of(leader: NodeId, members: &[Member], home: &str, configured: impl Fn(NodeId) -> u32) -> Successors {
        let leader_region = members.iter().find(|it| it.node == leader).map(|it| &it.region);
        let successors = members.iter().filter(|it| it.node != leader && it.role.leads());
        Successors(Vec::from_iter(successors.map(|member| Successor {
            node: member.node,
            reluctance: base_reluctance(configured(member.node), &member.region, home),
            is_remote: Some(&member.region) != leader_region,
        })))
    }

    /// E9: returns the lowest reluctance of any successor.
    #[must_use]
    pub fn min_reluctance(&self) -> u32 {
        self.0.iter().map(|it| it.reluctance).min().unwrap_or(0)
    }

    /// E17: returns the reluctance for which `node` does not wait after the leader's host has fallen silent. Its whole
    /// region may have failed, so other regions wait only long enough for a neighbour's pre-vote to reach them.
    #[must_use]
    pub fn min_reluctance_after_silence(&self, node: NodeId) -> u32 {
        let remote = || self.0.iter().filter(|it| it.is_remote);
        match remote().map(|it| it.reluctance).min() {
            Some(lowest) if remote().any(|it| it.node == node) => {
                self.min_reluctance().max(lowest.saturating_sub(SILENT_REGION_STEPS))
            }
            _ => self.min_reluctance(),
        }
    }
}
