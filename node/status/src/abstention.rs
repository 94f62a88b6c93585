//! Members that are connected but do not vote.
//!
//! A connection shows that a process is running, not that it votes. Each node determines whether it votes
//! ([`Abstention::own`]), and tells its peers in the driver's vote status reports. Every health check uses
//! [`NodeStatus::votes`].

use control::abstention::Abstention;
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem as _, Voters};

use super::NodeStatus;
use super::capacity::commits_on_reserve;

impl NodeStatus {
    /// Returns why a change has to wait for this member, and what to do about it.
    #[must_use]
    pub fn wait_advice(&self, node: NodeId) -> String {
        let Some(member) = self.member(node) else {
            return format!("Add node {node} as a learner first");
        };
        let name = &member.name;
        if let Some(rejection) = &member.rejection {
            return format!("{} cannot connect to {name}: {}", self.name, rejection.message);
        }
        match self.abstention(node) {
            Some(reason) => format!("{name} does not vote: {reason}. {}", reason.remedy()),
            None if member.on_leave => {
                format!("{name} is in maintenance. Wait until it is back, or: synod maintenance end {name}")
            }
            None if member.connected => format!("{name} is catching up; `synod member list` shows how far it is"),
            None if member.started == Some(false) => {
                format!(
                    "{name} is not connected, and has not started yet: `synod member join {name}` writes its join document"
                )
            }
            None => format!("{name} is not connected. Start it; if its disk is lost: synod member replace {name}"),
        }
    }

    /// Returns the reason why this member does not vote although it is connected.
    #[must_use]
    pub fn abstention(&self, node: NodeId) -> Option<Abstention> {
        // This node's own full disk counts even if `abstaining` lacks it.
        let full = (node == self.node && !self.disk.enough).then_some(Abstention::DiskFull);
        self.abstaining.get(&node).copied().or(full)
    }

    /// Returns whether this member is connected and would vote if its role allows it.
    #[must_use]
    pub fn votes(&self, node: NodeId) -> bool {
        let connected = node == self.node || self.member(node).is_some_and(|member| member.connected);
        connected && self.abstention(node).is_none()
    }

    /// Returns whether there is a leader that gets enough votes to commit, as far as this node knows.
    #[must_use]
    pub fn can_commit(&self) -> bool {
        self.leader.is_some() && self.healthy && !self.short_of_votes
    }

    /// Returns whether this member's disk is full, and it would vote on its reserve.
    #[must_use]
    pub fn can_use_reserve(&self, node: NodeId) -> bool {
        self.abstention(node) == Some(Abstention::DiskFull)
            && self.member(node).is_some_and(|member| member.can_use_reserve)
    }

    /// Returns whether the leader gets enough votes only because full nodes use their disk reserves.
    #[must_use]
    pub fn commits_only_deletions(&self) -> bool {
        let votes = |node| self.votes(node) || self.can_use_reserve(node);
        let needs_votes = self.has_healthy_leader() && self.short_of_votes && !self.stalled;
        needs_votes
            && commits_on_reserve(self)
            && Voters::new(&self.active_configurations(), votes).has_quorum(Phase::Two)
    }
}

/// Returns the members of `configuration` for which `counts` returns true.
pub fn members_where(configuration: &Configuration, counts: impl Fn(&Member) -> bool) -> NodeSet {
    let members = configuration.members().iter().zip(0_u8..);
    let counted = members.filter(|(member, _)| counts(member));
    counted.map(|(_, index)| index).collect()
}

/// Returns whether the responding members form a quorum of `phase` only by including members that abstain.
pub fn short_of_votes(
    configuration: &Configuration,
    phase: Phase,
    answers: impl Fn(&Member) -> bool,
    abstains: impl Fn(&Member) -> bool,
) -> bool {
    let answering = members_where(configuration, &answers);
    let voting = members_where(configuration, |member| answers(member) && !abstains(member));
    voting != answering && configuration.is_quorum(phase, answering) && !configuration.is_quorum(phase, voting)
}
