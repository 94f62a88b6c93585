//! M11: what a log may do while disks of its members are full.
//!
//! A deletion is a write, so a log that needs full members could never free space if they stopped voting. They
//! therefore vote on their disk reserves, and all nodes meanwhile reject requests that add data.

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, NodeId, Phase, QuorumSystem as _, Voters};

use crate::mutant::{ControlMutant, mutated};

/// What one node knows about the disks of a log's members.
#[derive(Clone, Debug)]
pub struct FullDisks {
    /// The configurations that are not retired, oldest first.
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
    /// leads and cannot be replaced.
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

    /// Returns whether the members with free space can commit by themselves, if necessary after an election. Only then
    /// does a full member send its clients to them.
    #[must_use]
    pub fn others_suffice(&self) -> bool {
        let has_leader = self.leader.is_some_and(|leader| self.voting.contains(&leader));
        self.suffice(&self.voting, Phase::Two) && (has_leader || self.suffice(&self.voting, Phase::One))
    }

    /// Returns whether the leader's disk is full, and the members with free space cannot replace it by themselves.
    fn has_full_leader(&self) -> bool {
        self.leader.is_some_and(|leader| self.full.contains(&leader)) && !self.suffice(&self.voting, Phase::One)
    }

    /// Returns whether the log can form a quorum of `phase` only with its full members.
    fn are_needed_for(&self, phase: Phase) -> bool {
        self.suffice(&(&self.voting | &self.full), phase) && !self.suffice(&self.voting, phase)
    }

    /// Returns whether these nodes are a quorum. An election also needs one that may lead.
    fn suffice(&self, nodes: &BTreeSet<NodeId>, phase: Phase) -> bool {
        let is_quorum = |known: &Configuration, nodes: &BTreeSet<NodeId>| {
            let voters = Voters::new(slice::from_ref(known), |node| nodes.contains(&node));
            voters.iter().all(|(known, voting)| {
                known.is_quorum(phase, voting) && (phase == Phase::Two || !voting.is_disjoint(known.leaders()))
            })
        };

        // After a recovery, the log goes on without a quorum of the earlier configuration, which only its next leader
        // retires. In any other case the log is stopped, so that using the reserves writes nothing.
        let responding = &self.voting | &self.full;
        self.configurations.split_last().is_none_or(|(newest, earlier)| {
            let mut usable = earlier.iter().filter(|known| is_quorum(known, &responding));
            is_quorum(newest, nodes) && usable.all(|known| is_quorum(known, nodes))
        })
    }
}

#[cfg(test)]
mod tests {
    use quorum::Role;

    use super::*;
    use crate::permits::testing::cluster;

    /// Nodes 4 and 5 may not lead.
    fn build_disks(system: &str, leader: Option<u64>, voting: &[u64], full: &[u64]) -> FullDisks {
        let mut proposal = cluster(system, "aabbc").default.configurations[0].proposal().clone();
        proposal.members[3..]
            .iter_mut()
            .for_each(|member| member.role = Role::Acceptor);
        let [voting, full] = [voting, full].map(|nodes| nodes.iter().copied().map(NodeId).collect());
        FullDisks {
            configurations: vec![Configuration::new(proposal).unwrap()],
            leader: leader.map(NodeId),
            voting,
            full,
        }
    }

    /// Returns whether reserves are used, and whether puts are rejected.
    fn decide(system: &str, leader: Option<u64>, voting: &[u64], full: &[u64]) -> (bool, bool) {
        let disks = build_disks(system, leader, voting, full);
        (disks.needs_reserve(), disks.commits_on_reserve())
    }

    #[test]
    fn the_others_suffice_if_they_commit_and_have_or_can_elect_a_leader() {
        let suffice = |leader, voting: &[u64]| build_disks("counts 4/2", leader, voting, &[1]).others_suffice();
        assert!(suffice(None, &[2, 3, 4, 5]));
        assert!(suffice(Some(1), &[2, 3, 4, 5]));
        assert!(suffice(Some(2), &[2, 3]));
        assert!(!suffice(None, &[2, 3]));
        assert!(!suffice(Some(1), &[2, 3]));
        assert!(!suffice(Some(2), &[2]));
    }

    #[test]
    fn a_full_leader_stays_only_if_the_others_cannot_replace_it() {
        assert_eq!(decide("counts 4/2", Some(1), &[2, 3, 4, 5], &[1]), (false, false));
        assert_eq!(decide("counts 4/2", Some(1), &[2, 3], &[1]), (true, true));
        assert_eq!(decide("counts 4/2", Some(3), &[3, 4, 5], &[1, 2]), (false, false));
    }

    #[test]
    fn an_election_gets_the_reserves_of_the_only_nodes_that_may_lead() {
        let system = "weighted 5 of (1, 2, 3, 4=3, 5=3)";
        assert_eq!(decide(system, None, &[4, 5], &[1, 2, 3]), (true, false));
        assert_eq!(decide(system, None, &[3, 4, 5], &[1, 2]), (false, false));
    }
}
