//! Checks that the members on which a new configuration depends are running and voting.
//!
//! The core rejects a change only if the new configuration could not commit anything (R5), and treats every member that
//! responds as available. That would allow promoting a learner that has never started, and the next failure would then
//! stop the log. So, as in etcd, a learner must catch up before it is promoted, and a new node may be added directly as
//! a voter only while all voters vote. No change may need a member that abstains or is in maintenance (V6).

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, Member, NodeId, Phase, Voters};

use super::{Assessment, MissingQuorum, Problem};
use crate::mutant::{ControlMutant, mutated};
use crate::view::is_new;

/// With more absent voters than this, their earlier promises are not relied on, because every subset is checked.
const MAX_ABSENT_VOTERS: usize = 12;

/// The result of a leader's vote check, and the nodes that may stop at any moment.
pub(crate) struct MemberVotes<'a> {
    /// If the leader is unknown, it may be any member that votes.
    pub(crate) leader: Option<NodeId>,
    pub(crate) voting: &'a BTreeSet<NodeId>,
    pub(crate) in_maintenance: &'a BTreeSet<NodeId>,
}

impl MemberVotes<'_> {
    /// Returns a member that the change from `present` to `next` needs, and that is not ready.
    pub(crate) fn find_unready(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        self.find_late(present, next)
            .or_else(|| self.find_needed(present, next))
    }

    /// V7: returns a quorum of `next` that the members cannot form now. An automatic change needs both.
    ///
    /// A new disk starts in a keyspace only after the change. It counts if its node is in `started`, which has the
    /// nodes that vote in `default` with their current disks.
    pub(crate) fn find_missing_quorum(
        &self,
        present: &Configuration,
        next: &Configuration,
        started: &BTreeSet<NodeId>,
    ) -> Option<MissingQuorum> {
        let votes = |node| {
            if is_new(present, next, node) {
                started.contains(&node)
            } else {
                self.voting.contains(&node)
            }
        };
        MissingQuorum::of(&Voters::new(slice::from_ref(next), votes))
    }

    fn is_available(&self, node: NodeId) -> bool {
        self.voting.contains(&node) && !self.in_maintenance.contains(&node)
    }

    /// Returns an unavailable member if `next` cannot commit, has no possible leader, or cannot elect one although
    /// `present` can or the change needs an election.
    fn find_needed(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        let is_new = |node| is_new(present, next, node);
        let votes = |node| !is_new(node) && self.is_available(node);
        let commits = Voters::new(slice::from_ref(next), votes).has_quorum(Phase::Two);

        // As in the core, a new disk is assumed to be available for elections, because it cannot start before the change.
        let stops_elections = |counts: &dyn Fn(NodeId) -> bool| {
            Voters::new(slice::from_ref(present), counts).has_quorum(Phase::One)
                && !Voters::new(slice::from_ref(next), |node| counts(node) || is_new(node)).has_quorum(Phase::One)
        };
        // The nodes in maintenance may be stopped, stay as they are, or all return.
        let keeps_elections = !stops_elections(&|node| self.is_available(node))
            && !stops_elections(&|node| self.voting.contains(&node))
            && !stops_elections(&|node| self.voting.contains(&node) || self.in_maintenance.contains(&node));

        let has_leader = voters(next).any(|member| member.role.leads() && votes(member.node));

        // R8: a leader that may no longer lead steps down at once.
        let may_lead = |node| match self.leader {
            Some(leader) => leader == node,
            None => self.voting.contains(&node),
        };
        let stays = |node| !is_new(node) && next.member(node).is_some_and(|member| member.role.leads());
        let may_depose =
            voters(present).any(|member| member.role.leads() && may_lead(member.node) && !stays(member.node));

        // A leader that has no commit quorum now cannot be relied on to stay either.
        let is_stable =
            Voters::new(slice::from_ref(present), |node| self.voting.contains(&node)).has_quorum(Phase::Two);
        let keeps_leader = (is_stable && !may_depose && self.has_promises(present, next))
            || Voters::new(slice::from_ref(next), votes).has_quorum(Phase::One)
            || mutated(ControlMutant::ElectionUnassessed);

        if commits && has_leader && keeps_leader && keeps_elections {
            return None;
        }

        // An existing member is named first, because a new disk cannot start before the change.
        let missing = voters(next).filter(|member| !votes(member.node) && (has_leader || member.role.leads()));
        missing.map(|member| member.node).min_by_key(|node| is_new(*node))
    }

    /// R3: returns whether the leader gets a phase-1 quorum of `next`, whichever quorum of `present` has elected it. The
    /// core cannot tell, because a member with a full disk responds but does not promise.
    fn has_promises(&self, present: &Configuration, next: &Configuration) -> bool {
        let absent = Vec::from_iter(
            voters(present)
                .map(|member| member.node)
                .filter(|node| !self.is_available(*node)),
        );

        let is_quorum = |configuration: &Configuration, promised: u32| {
            let counts = |node| match absent.iter().position(|other| *other == node) {
                _ if is_new(present, configuration, node) => true,
                Some(index) => promised >> index & 1 == 1,
                None => self.is_available(node),
            };
            Voters::new(slice::from_ref(configuration), counts).has_quorum(Phase::One)
        };

        // Any subset of the absent voters may have promised before it became unavailable. Each bit of `set` stands for
        // one of them.
        absent.len() <= MAX_ABSENT_VOTERS
            && (0..1 << absent.len()).all(|set| is_quorum(next, set) || !is_quorum(present, set))
    }

    /// Returns a learner that is promoted before it has caught up, or a voter that is unavailable while a new node is
    /// added as a voter.
    fn find_late(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        let adds_voter = voters(next).any(|member| present.member(member.node).is_none());
        let is_late = |member: &&Member| (adds_voter || !member.role.votes()) && !self.is_available(member.node);
        let mut known = voters(next).filter_map(|member| present.member(member.node));
        known.find(is_late).map(|member| member.node)
    }
}

/// V6: assesses a new keyspace. The permits that exist have promised nothing about it, so it must not need their nodes.
#[must_use]
pub fn assess_creation(name: &str, genesis: &Configuration, in_maintenance: &BTreeSet<NodeId>) -> Assessment {
    let mut assessment = Assessment::default();
    let staying = Voters::new(slice::from_ref(genesis), |node| !in_maintenance.contains(&node));
    if let Some(missing) = MissingQuorum::of(&staying) {
        assessment.add(name, Problem::Unavailable(missing));
    }
    assessment
}

fn voters(configuration: &Configuration) -> impl Iterator<Item = &Member> {
    configuration.members().iter().filter(|member| member.role.votes())
}

#[cfg(test)]
mod tests {
    use quorum::Role::{self, Acceptor, Learner, Voter};

    use super::*;

    fn configuration(system: &str, roles: &[Role]) -> Configuration {
        let member = |node| {
            format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r{node}\"\naddress = \"h:{node}\"\n")
        };
        let mut proposal: quorum::Proposal =
            toml::from_str(&(1..=roles.len()).map(member).collect::<String>()).expect("valid");
        proposal.system = system.parse().expect("a quorum system");
        for (member, role) in proposal.members.iter_mut().zip(roles) {
            member.role = *role;
        }
        Configuration::new(proposal).expect("safe")
    }

    /// Returns the node that a change of roles waits for while node 1 leads. It must not matter whether the `away` nodes do not vote or are
    /// in maintenance.
    fn awaited(system: &str, before: &[Role], after: &[Role], away: &[u64]) -> Option<u64> {
        let [present, next] = [before, after].map(|roles| configuration(system, roles));
        let all: BTreeSet<NodeId> = (1..=before.len() as u64).map(NodeId).collect();
        let away: BTreeSet<NodeId> = away.iter().copied().map(NodeId).collect();
        let (leader, others, none) = (Some(NodeId(1)), &all - &away, BTreeSet::new());
        let find = |voting, in_maintenance| {
            MemberVotes {
                leader,
                voting,
                in_maintenance,
            }
            .find_unready(&present, &next)
        };
        assert_eq!(find(&others, &none), find(&all, &away), "{after:?}");
        find(&others, &none).map(|node| node.0)
    }

    #[test]
    fn a_learner_gets_a_vote_once_it_has_caught_up() {
        let before = [Voter, Voter, Voter, Learner];
        assert_eq!(awaited("majority", &before, &[Voter; 4], &[3, 4]), Some(4));
        assert_eq!(awaited("majority", &before, &[Voter; 4], &[3]), None);
        assert_eq!(awaited("majority", &before, &before, &[3, 4]), None);
    }

    #[test]
    fn no_change_depends_on_a_member_that_does_not_vote() {
        for (before, after, expected) in [
            ([Voter; 3], &[Voter, Learner, Voter][..], Some(3)),
            ([Voter; 3], &[Voter; 4], Some(3)),
            ([Voter, Voter, Learner], &[Voter; 3], Some(3)),
            ([Voter; 3], &[Acceptor, Acceptor, Voter], Some(3)),
            ([Voter; 3], &[Voter, Voter], None),
            ([Voter; 3], &[Voter, Voter, Learner], None),
            ([Voter; 3], &[Voter, Voter, Voter, Learner], None),
        ] {
            assert_eq!(awaited("majority", &before, after, &[]), None, "{after:?}");
            assert_eq!(awaited("majority", &before, after, &[3]), expected, "{after:?}");
        }
    }

    #[test]
    fn a_vote_check_without_a_quorum_admits_no_system_that_cannot_elect() {
        let [present, next] = ["majority", "counts 3/1"].map(|system| configuration(system, &[Voter; 3]));
        let votes = MemberVotes {
            leader: Some(NodeId(3)),
            voting: &[NodeId(3)].into(),
            in_maintenance: &BTreeSet::new(),
        };
        assert_eq!(votes.find_unready(&present, &next), Some(NodeId(1)));
    }

    #[test]
    fn a_change_relies_only_on_promises_that_the_leader_certainly_has() {
        let votes = MemberVotes {
            leader: Some(NodeId(1)),
            voting: &[1, 2, 3].map(NodeId).into(),
            in_maintenance: &BTreeSet::new(),
        };
        let present = configuration("counts 4/2", &[Voter; 5]);
        let awaited = |system| votes.find_unready(&present, &configuration(system, &[Voter; 5]));
        assert_eq!([awaited("counts 4/3"), awaited("counts 5/1")], [None, Some(NodeId(4))]);
    }

    #[test]
    fn the_leader_is_demoted_only_if_a_successor_can_be_elected() {
        let demote = |away| awaited("counts 4/2", &[Voter; 5], &[Acceptor, Voter, Voter, Voter, Voter], away);
        assert_eq!([demote(&[5]), demote(&[4, 5])], [None, Some(4)]);
        let follower = [Voter, Acceptor, Voter, Voter, Voter];
        assert_eq!(awaited("counts 4/2", &[Voter; 5], &follower, &[4, 5]), None);
    }
}
