//! From one configuration to another, which may be several changes away.

use alloc::vec::Vec;

use crate::{Configuration, Epoch, Faults, Incarnation, Member, NodeId, Proposal, Role};

impl Configuration {
    /// Whether the other has the same members and quorum system.
    #[must_use]
    pub fn is_same(&self, other: &Configuration) -> bool {
        self.spec() == other.spec() && self.members() == other.members()
    }

    /// The lowest incarnation that a node may have in the next configuration: its present one, or for a new node the next epoch,
    /// which no configuration so far has handed out (R9).
    #[must_use]
    pub fn least_incarnation(&self, node: NodeId) -> Incarnation {
        let present = self.member(node).map(|present| present.incarnation);
        present.unwrap_or(Incarnation(self.epoch().0 + 1))
    }

    /// The incarnation for a new disk of this node in the next configuration. It is the next epoch, unless the present one is ahead of
    /// that: a keyspace begins in epoch 1 with the incarnations of its cluster.
    #[must_use]
    pub fn next_incarnation(&self, node: NodeId) -> Incarnation {
        let present = self.member(node).map_or(0, |present| present.incarnation.0);
        Incarnation(present.max(self.epoch().0).saturating_add(1))
    }

    /// The proposal as the configuration after this one.
    ///
    /// Epochs and incarnations are not the operator's to count: the epoch is the next one, a member keeps its incarnation
    /// unless a later one is given, and a new member begins in an incarnation that no earlier life of its number can have had (R9).
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn followed_by(&self, mut proposal: Proposal) -> Result<Configuration, Faults> {
        proposal.epoch = Epoch(self.epoch().0 + 1);
        for member in &mut proposal.members {
            member.incarnation = member.incarnation.max(self.least_incarnation(member.node));
        }
        Configuration::new(proposal)
    }

    /// The next configuration on the way to `goal`: voters of new nodes join as learners first (R5). The other new voters of the result
    /// ([`Configuration::new_voters`]) must have caught up before it is proposed.
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn towards(&self, goal: &Configuration) -> Result<Configuration, Faults> {
        // The new disk of a learner has as little of the log as a new node.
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
