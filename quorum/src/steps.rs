//! Computes the changes that lead from one configuration to another.

use alloc::vec::Vec;

use crate::{Configuration, ConfigurationErrors, Epoch, Incarnation, Member, NodeId, Proposal, Role};

impl Configuration {
    /// Returns whether the other has the same members and quorum system.
    #[must_use]
    pub fn is_same(&self, other: &Configuration) -> bool {
        self.spec() == other.spec() && self.members() == other.members()
    }

    /// Returns the lowest incarnation that a node may have in the next configuration. For a member, that is its current
    /// incarnation. For a new node, it is the number of the next epoch, which no earlier configuration has used as an
    /// incarnation (R9).
    #[must_use]
    pub fn least_incarnation(&self, node: NodeId) -> Incarnation {
        let present = self.member(node).map(|present| present.incarnation);
        present.unwrap_or(Incarnation(self.epoch().0 + 1))
    }

    /// Returns the incarnation for a new disk of this node in the next configuration. It is the number of the next
    /// epoch, or the current incarnation plus one if that is higher. The latter happens when a keyspace starts in epoch
    /// 1 with the incarnations of its cluster.
    #[must_use]
    pub fn next_incarnation(&self, node: NodeId) -> Incarnation {
        let present = self.member(node).map_or(0, |present| present.incarnation.0);
        Incarnation(present.max(self.epoch().0).saturating_add(1))
    }

    /// Turns the proposal into the configuration that follows this one.
    ///
    /// The administrator need not track epochs and incarnations. The epoch becomes the next one, a member keeps its
    /// incarnation unless a later one is given, and a new member gets an incarnation that its node number cannot have
    /// had before (R9).
    ///
    /// # Errors
    /// [`ConfigurationErrors`] if the result is not a valid configuration.
    pub fn followed_by(&self, mut proposal: Proposal) -> Result<Configuration, ConfigurationErrors> {
        proposal.epoch = Epoch(self.epoch().0 + 1);
        for member in &mut proposal.members {
            member.incarnation = member.incarnation.max(self.least_incarnation(member.node));
        }
        Configuration::new(proposal)
    }

    /// Returns the next configuration on the way to `goal`. New nodes that are to become voters join as learners first
    /// (R5). If the result has new voters ([`Configuration::new_voters`]), they must have caught up before it is
    /// proposed.
    ///
    /// # Errors
    /// [`ConfigurationErrors`] if the result is not a valid configuration.
    pub fn next_step_towards(&self, goal: &Configuration) -> Result<Configuration, ConfigurationErrors> {
        // A learner with a new disk has an empty log, just like a new node.
        let lacks_all = |member: &&Member| {
            let present = self.member(member.node);
            present.is_none_or(|present| !present.role.votes() && present.incarnation != member.incarnation)
        };
        let voters = goal.new_voters(self).into_iter();
        let learners = voters.filter(lacks_all).map(|member| Member {
            role: Role::Learner,
            ..member.clone()
        });
        let learners: Vec<Member> = learners.collect();
        if learners.is_empty() {
            return self.followed_by(goal.proposal().clone());
        }
        let mut proposal = self.proposal().clone();
        let stays = |member: &Member| learners.iter().all(|learner| learner.node != member.node);
        proposal.members.retain(stays);
        proposal.members.extend(learners);
        self.followed_by(proposal)
    }
}
