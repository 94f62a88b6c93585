//! M11: what a log may do while disks of its members are full.
//!
//! A deletion is a write, so a log that needs full members could never free space if they stopped voting. They
//! therefore vote on their disk reserves, and all nodes meanwhile reject requests that add data.

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, NodeId, Phase, Voters};

use crate::mutant::{ControlMutant, mutated};

/// What one node knows about the disks of a log's members.
#[derive(Clone, Debug)]
pub struct FullDisks {
    /// The configurations that are not retired.
    pub configurations: Vec<Configuration>,
    /// The leader, if this node knows one.
    pub leader: Option<NodeId>,
    /// The members that have free space, and vote.
    pub voting: BTreeSet<NodeId>,
    /// The members that respond, and whose disks are full.
    pub full: BTreeSet<NodeId>,
}

impl FullDisks {
    /// Returns whether commits use a reserve, so that no data may be added: a commit quorum needs a full member, or one
    /// is the leader because its election needed them.
    #[must_use]
    pub fn commits_on_reserve(&self) -> bool {
        self.are_needed_for(Phase::Two) || (self.has_full_leader() && !mutated(ControlMutant::FullLeaderTakesPuts))
    }

    /// Returns whether full members must vote on their reserves. Those that only an election needs stop as soon as a
    /// node with free space leads.
    #[must_use]
    pub fn needs_reserve(&self) -> bool {
        self.are_needed_for(Phase::Two)
            || self.has_full_leader()
            || (self.leader.is_none() && self.are_needed_for(Phase::One))
    }

    /// Returns whether the leader's disk is full, and the members with free space cannot replace it by themselves.
    fn has_full_leader(&self) -> bool {
        self.leader.is_some_and(|leader| self.full.contains(&leader)) && self.are_needed_for(Phase::One)
    }

    /// Returns whether the log can form a quorum of `phase` only with its full members.
    fn are_needed_for(&self, phase: Phase) -> bool {
        let responding = &self.voting | &self.full;
        self.configurations.iter().any(|configuration| {
            let suffice = |nodes: &BTreeSet<NodeId>| {
                Voters::new(slice::from_ref(configuration), |node| nodes.contains(&node)).has_quorum(phase)
            };
            suffice(&responding) && !suffice(&self.voting)
        })
    }
}
