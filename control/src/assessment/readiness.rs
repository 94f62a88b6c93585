//! Checks that the members on which a new configuration depends are running and voting.
//!
//! The core rejects a change only if the new configuration could not commit anything (R5), and treats every member that
//! responds as available. That would allow promoting a learner that has never started, and the next failure would then
//! stop the log. So, as in etcd, a learner must catch up before it is promoted, and a new node may be added directly as
//! a voter only while all voters vote. No change may need a member that abstains or is in maintenance (V6).

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use quorum::{Configuration, Member, NodeId, Phase, Voters};

use super::{Assessment, MissingQuorum, Problem};
use crate::view::LogView;

/// The result of a leader's vote check.
#[derive(Clone, Debug, Default)]
pub struct MemberVotes {
    /// The members that vote now, each with the number of slots that it is behind.
    pub lag: BTreeMap<NodeId, u64>,
    /// The nodes that may stop at any moment.
    pub in_maintenance: BTreeSet<NodeId>,
}

impl MemberVotes {
    /// Returns a member that the change from `present` to `next` needs, and that is not ready.
    #[must_use]
    pub fn find_unready(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        self.find_late(present, next)
            .or_else(|| self.find_needed(present, next))
    }

    fn is_available(&self, node: NodeId) -> bool {
        self.lag.contains_key(&node) && !self.in_maintenance.contains(&node)
    }

    /// Returns an unavailable member if `next` cannot commit, has no possible leader, or cannot elect one although
    /// `present` can.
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
            && !stops_elections(&|node| self.lag.contains_key(&node))
            && !stops_elections(&|node| self.lag.contains_key(&node) || self.in_maintenance.contains(&node));
        let has_leader = voters(next).any(|member| member.role.leads() && votes(member.node));
        if commits && has_leader && keeps_elections {
            return None;
        }
        let missing = voters(next).filter(|member| !votes(member.node) && (has_leader || member.role.leads()));
        missing.map(|member| member.node).min_by_key(|node| is_new(*node))
    }

    /// Returns a learner that is promoted before it has caught up, or a voter that is unavailable while a new node is
    /// added as a voter.
    fn find_late(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        let adds_voter = voters(next).any(|member| present.member(member.node).is_none());
        let is_late = |member: &&Member| {
            if member.role.votes() {
                return adds_voter && !self.is_available(member.node);
            }
            !self.is_available(member.node) || self.lag.get(&member.node) > Some(&next.alpha())
        };
        let mut known = voters(next).filter_map(|member| present.member(member.node));
        known.find(is_late).map(|member| member.node)
    }
}

/// V7: assesses a change that a log's leader makes by itself. The members that vote now must form both quorums of
/// `next`. This reads no other log, so it works while `default` has no quorum.
///
/// A new disk starts in a keyspace only after the change. It counts for elections if its node is in `started`, which
/// has the nodes that vote in `default` with their current disks.
#[must_use]
pub fn assess_step(
    log: &LogView,
    next: &Configuration,
    started: &BTreeSet<NodeId>,
    in_maintenance: &BTreeSet<NodeId>,
) -> Assessment {
    let mut assessment = Assessment::default();
    let problem = match (log.newest(), &log.voting) {
        (Some(present), Some(voting)) => find_step_problem(present, next, voting, started, in_maintenance),
        _ => Some(Problem::NoLeader),
    };
    if let Some(problem) = problem {
        assessment.add(log.name(), problem);
    }
    assessment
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

pub(super) fn find_step_problem(
    present: &Configuration,
    next: &Configuration,
    voting: &BTreeSet<NodeId>,
    started: &BTreeSet<NodeId>,
    in_maintenance: &BTreeSet<NodeId>,
) -> Option<Problem> {
    let votes = |node| if is_new(present, next, node) { started } else { voting }.contains(&node);
    let missing = MissingQuorum::of(&Voters::new(slice::from_ref(next), votes));
    missing
        .map(Problem::Unavailable)
        .or_else(|| find_unready(present, next, voting, in_maintenance))
}

/// Like [`MemberVotes::find_unready`], for a view, which does not tell how far members are behind.
pub(super) fn find_unready(
    present: &Configuration,
    next: &Configuration,
    voting: &BTreeSet<NodeId>,
    in_maintenance: &BTreeSet<NodeId>,
) -> Option<Problem> {
    let votes = MemberVotes {
        lag: voting.iter().map(|node| (*node, 0)).collect(),
        in_maintenance: in_maintenance.clone(),
    };
    votes.find_unready(present, next).map(Problem::MemberNotReady)
}

/// Returns whether `next` adds the node, or gives it a new disk.
pub(super) fn is_new(present: &Configuration, next: &Configuration, node: NodeId) -> bool {
    next.member(node)
        .is_some_and(|member| present.index_of(node, member.incarnation).is_none())
}

fn voters(configuration: &Configuration) -> impl Iterator<Item = &Member> {
    configuration.members().iter().filter(|member| member.role.votes())
}
