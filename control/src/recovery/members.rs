//! The configurations with which a log goes on without the lost nodes, and takes them back.

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Proposal, Role, SystemSpec, Voters};

use super::record::{KeyspaceVerdict, LogRecord, RecoveryRecord};
use crate::system_chooser::{MemberFitError, SystemChooser};
use crate::view::ClusterView;

/// Returns the members of `present`, with all but the survivors as learners.
pub(super) fn with_survivors_voting(present: &Configuration, survives: impl Fn(&Member) -> bool) -> Vec<Member> {
    let demote = |member: &Member| Member {
        role: if survives(member) { member.role } else { Role::Learner },
        ..member.clone()
    };
    present.members().iter().map(demote).collect()
}

/// Returns the successor of `present` in which a majority of these members' voters decides.
pub(super) fn majority_of(present: &Configuration, members: Vec<Member>) -> Result<Configuration, ConfigurationErrors> {
    Configuration::new(Proposal {
        epoch: quorum::Epoch(present.epoch().0 + 1),
        alpha: present.proposal().alpha,
        system: SystemSpec::Majority,
        members,
    })
}

/// Returns the ordinary change for a log whose leader still commits, or `None` if the survivors could elect another.
///
/// # Errors
/// Fails if no survivor may lead.
pub fn demote_lost(
    present: &Configuration,
    survivors: &BTreeSet<NodeId>,
) -> Result<Option<Configuration>, ConfigurationErrors> {
    let voters = Voters::new(slice::from_ref(present), |node| survivors.contains(&node));
    let members = with_survivors_voting(present, |member| survivors.contains(&member.node));
    voters
        .missing_quorum()
        .map(|_| majority_of(present, members))
        .transpose()
}

/// Returns the change of `default` that gives these fenced nodes new incarnations. It needs no assessment, because their
/// earlier disks can never vote again.
///
/// # Errors
/// Fails if the result is invalid.
pub fn readmit(present: &Configuration, nodes: &BTreeSet<NodeId>) -> Result<Configuration, ConfigurationErrors> {
    let mut proposal = present.proposal().clone();
    for member in proposal
        .members
        .iter_mut()
        .filter(|member| nodes.contains(&member.node))
    {
        member.incarnation = present.next_incarnation(member.node);
    }
    present.followed_by(proposal)
}

/// Returns a keyspace in which a node that rejoins has not caught up yet.
#[must_use]
pub fn awaited_keyspace<'v>(view: &'v ClusterView, record: &RecoveryRecord, node: NodeId) -> Option<&'v str> {
    let awaited = view.logs().find(|log| {
        let recorded = log.row.as_ref().and_then(|row| record.logs.get(&row.id));
        let runs = !log.is_deleted() && recorded.is_none_or(|log| log.verdict != KeyspaceVerdict::NoReplica);
        runs && !log.votes(node) && log.newest().is_some_and(|newest| newest.member(node).is_some())
    });
    awaited.map(|log| log.name())
}

/// Returns the change that gives the `returned` nodes their roles back, or `None` if none is needed. It also restores the
/// quorum system once all earlier voters are back, unless the log has a goal or an administrator has chosen another kind.
///
/// # Errors
/// Fails if no quorum system is found for the members.
pub fn restore(
    present: &Configuration,
    before: &LogRecord,
    returned: &BTreeSet<NodeId>,
    chooser: &SystemChooser,
) -> Result<Option<Configuration>, MemberFitError> {
    let earlier_role = |node: NodeId| {
        before
            .roles
            .iter()
            .find(|(known, _)| *known == node)
            .map(|(_, role)| *role)
    };
    let mut members = present.members().to_vec();
    for member in members
        .iter_mut()
        .filter(|member| returned.contains(&member.node) && !member.role.votes())
    {
        member.role = earlier_role(member.node).unwrap_or(member.role);
    }
    let is_complete = members
        .iter()
        .all(|member| member.role.votes() || !earlier_role(member.node).is_some_and(Role::votes));
    let has_earlier_leader = members
        .iter()
        .any(|member| member.role.leads() && earlier_role(member.node) == Some(Role::Voter));
    // The recovery may have needed an acceptor as its leader, and a keyspace promotes learners to the cluster's role.
    for member in members.iter_mut().filter(|_| is_complete && has_earlier_leader) {
        if earlier_role(member.node) == Some(Role::Acceptor) {
            member.role = Role::Acceptor;
        }
    }
    // A keyspace that was not interrupted derives other weights when it follows the cluster's members.
    let is_provisional = |earlier: &SystemSpec| {
        matches!(
            (present.spec(), earlier),
            (SystemSpec::Majority, _) | (SystemSpec::Weighted { .. }, SystemSpec::Weighted { .. })
        )
    };
    let earlier = before
        .system
        .parse()
        .ok()
        .filter(|_| is_complete && chooser.goal.is_none());
    let restored = earlier.filter(is_provisional).and_then(|system| {
        let proposal = Proposal {
            system,
            members: members.clone(),
            ..present.proposal().clone()
        };
        present.followed_by(proposal).ok()
    });
    let next = restored.map_or_else(|| chooser.with_members(present, members), Ok)?;
    Ok((!next.is_same(present)).then_some(next))
}
