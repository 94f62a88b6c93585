//! V7, G2: assesses a controller's change against the result of its vote check. This reads no other log, so it works
//! while `default` has no quorum.

use std::collections::BTreeSet;

use quorum::NodeId;

use super::{Blocker, LeaderView, MemberSource, Purpose, Reconfiguration};
use crate::assessment::{MemberVotes, find_separation_by};
use crate::mutant::{ControlMutant, mutated};

/// The members that vote now must form both quorums of the new configuration, over the links that work.
pub(super) fn check_change(
    view: &LeaderView,
    change: &Reconfiguration,
    voting: &BTreeSet<NodeId>,
) -> Result<(), Blocker> {
    // G2: a change for the goal must not rely on a node in maintenance, which may stop at any moment.
    let voting = match change.purpose {
        Purpose::Goal { .. } => voting - &view.in_maintenance,
        Purpose::Members { .. } => voting.clone(),
    };
    let started = match &view.members {
        MemberSource::Catalogue(catalogue) => &catalogue.cluster_voting,
        MemberSource::Administrator | MemberSource::Unknown => &BTreeSet::new(),
    };
    let present = view.present;
    let next = &change.next;
    let votes = MemberVotes {
        leader: Some(view.node),
        voting: &voting,
        in_maintenance: &view.in_maintenance,
    };

    if let Some(missing) = votes.find_missing_quorum(present, next, started) {
        let members = next
            .members()
            .iter()
            .filter(|member| missing.unavailable.contains(&member.name));
        let nodes: Vec<NodeId> = members.map(|member| member.node).collect();
        // Waiting for learners is a normal part of a move.
        let is_learner = |node: &NodeId| present.member(*node).is_some_and(|member| !member.role.votes());
        return Err(if nodes.iter().all(is_learner) {
            Blocker::MembersNotReady { nodes }
        } else {
            Blocker::NoQuorum { unavailable: nodes }
        });
    }

    if let Some(node) = votes.find_unready(present, next) {
        return Err(Blocker::MembersNotReady { nodes: vec![node] });
    }

    let will_vote = |node| voting.contains(&node) || present.member(node).is_none();
    let separation = find_separation_by(
        &view.failed_links,
        [present, next],
        will_vote,
        &view.in_maintenance,
        Some(view.node),
    );
    match separation {
        Some(between) if !mutated(ControlMutant::StepIgnoresLinks) => Err(Blocker::LinkDown { between }),
        _ => Ok(()),
    }
}
