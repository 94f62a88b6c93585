//! V7, G2: assesses a controller's change against the result of its vote check.

use std::collections::BTreeSet;

use quorum::NodeId;

use super::{Blocker, LeaderView, MemberSource, Purpose, Reconfiguration};
use crate::assessment::{MemberVotes, Problem, find_step_problem};

pub(super) fn check_change(
    view: &LeaderView,
    change: &Reconfiguration,
    voting: &BTreeSet<NodeId>,
) -> Result<(), Blocker> {
    let voting = match change.purpose {
        Purpose::Goal { .. } => voting - &view.in_maintenance,
        Purpose::Members { .. } => voting.clone(),
    };
    let started = match &view.members {
        MemberSource::Catalogue(catalogue) => &catalogue.cluster_voting,
        MemberSource::Administrator | MemberSource::Unknown => &BTreeSet::new(),
    };
    let votes = MemberVotes {
        leader: Some(view.node),
        voting: &voting,
        in_maintenance: &view.in_maintenance,
    };
    let Some(problem) = find_step_problem(view.present, &change.next, &votes, started, &view.failed_links) else {
        return Ok(());
    };
    Err(match &problem {
        Problem::MemberNotReady(node) => Blocker::MembersNotReady { nodes: vec![*node] },
        Problem::Unavailable(missing) => {
            let members = change.next.members().iter();
            let members = members.filter(|member| missing.unavailable.contains(&member.name));
            let nodes: Vec<NodeId> = members.map(|member| member.node).collect();
            // Waiting for learners is a normal part of a move.
            let is_learner = |node: &NodeId| view.present.member(*node).is_some_and(|member| !member.role.votes());
            if nodes.iter().all(is_learner) {
                Blocker::MembersNotReady { nodes }
            } else {
                Blocker::NoQuorum { unavailable: nodes }
            }
        }
        Problem::LinkDown(between) => Blocker::LinkDown {
            between: between.clone(),
        },
        other => unreachable!("a step cannot have the problem {other:?}"),
    })
}
