//! Self-join: whether a node with an empty disk gets an identity, and whether a new member becomes a voter.
//!
//! The joining node may die at any step and never come back, and no administrator is there to accept a risk. So a step
//! is taken only if its assessment has no finding at all (V7).
//!
//! | who | calls | and then |
//! |---|---|---|
//! | the member that gets a join request | [`admit`] | reconfigures `default`, and responds only if that change takes effect (R2) |
//! | every member, periodically | [`MemberHistory::update`] | |
//! | the admitted node, once | [`PromotionPlan::after_admission`] | stores a due promotion on its disk |
//! | that node, until it is a voter | [`promote`] | reconfigures `default` |
//! | every member, for each configuration | [`VoteHistory::record`] | reports it to a learner that has missed it |
//! | the admitted node, for each configuration | [`judge_votes`] | erases the due promotion once it has had a vote |
//! | a node with a join document instead | [`judge_document`] | creates its data directory |
//! | an initial member with an empty disk | [`judge_empty_disk`] | waits, bootstraps, or asks to join |
//! | the initial members of a new cluster | [`IdentityProposer::next`] | create their stores with one identity |
//! | a command that removes members | [`find_removed_quorum`] | warns that they could bootstrap again |

mod bootstrap;
mod document;
mod empty_disk;
mod history;
mod identity;
mod promotion;
#[cfg(test)]
mod tests;
mod vote_history;

use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Role};

pub use bootstrap::find_removed_quorum;
pub use document::{DocumentVerdict, StartReport, judge_document};
pub use empty_disk::{EmptyDiskStep, PeerDisk, judge_empty_disk};
pub use history::MemberHistory;
pub use identity::{
    ClusterIdentity, ClusterRestore, IdentityBallot, IdentityProposer, IdentityRequest, IdentityVote,
    is_call_of_own_cluster,
};
pub use promotion::{PromotionError, PromotionPlan, UnsafePromotionError, is_promoted, promote, target_role};
pub use vote_history::{VoteHistory, VoteReport, VoteVerdict, judge_votes};

use crate::assessment::{Change, Problem, Refusal, assess};
use crate::mutant::{ControlMutant, mutated};
use crate::view::{ClusterView, LogView};
use history::MAX_REPLACEMENTS;

/// The request of a node with an empty disk.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// The node. Fields other than the number and the name are used only if it is not a member yet.
    pub member: Member,
    /// Whether another process of the node is connected to the deciding node.
    pub is_connected: bool,
}

/// The change that gives a node its new identity.
#[derive(Clone, Debug, PartialEq)]
pub struct Admission {
    /// The next configuration of `default`. It follows the one that was assessed, so it has no effect if the view is
    /// outdated (R2).
    pub next: Configuration,
    /// Whether the node has never run as a member, so that no administrator can have demoted it.
    pub is_new: bool,
}

/// The reason why a node is not admitted. The messages are for the log of that node.
#[derive(Clone, Debug, thiserror::Error)]
pub enum JoinError {
    /// The deciding node does not know the members and the keyspaces yet.
    #[error("that node is starting")]
    Starting,
    /// The node's earlier disk is in use.
    #[error("a process of node {0} runs, or has stopped only just now")]
    StillRunning(NodeId),
    /// A log lacks a quorum without the node's earlier disk, or might.
    #[error(
        "{0}. So the earlier disk of this node may be needed. If its volume is not mounted, mount it. Otherwise bring \
         the other nodes back, or accept the risk: synod member replace {1}"
    )]
    DiskNeeded(Refusal, NodeId),
    /// Only deleted keyspaces need the node's earlier disk.
    #[error("{0}. An undelete needs the earlier disk of this node, so mount its volume if that still exists")]
    DiskNeededToUndelete(Refusal),
    /// Only deleted keyspaces need the node's earlier disk, and some only while other nodes are down.
    #[error(
        "{0}. Until a deleted keyspace is purged, an undelete may need the earlier disk of this node. Mount its volume, \
         bring the other nodes back, or erase the keyspace: synod keyspace purge NAME"
    )]
    DiskMayBeNeededToUndelete(Refusal),
    /// The node has no vote, but `default` lacks a quorum for the change.
    #[error("{0}. A change of members could stop its writes")]
    NoQuorum(Refusal),
    /// The node's number belongs to a member with another name.
    #[error("the certificate of {name} is that of node {node}, which is {owner}: give it one with a free number")]
    NumberTaken {
        /// The name of the joining node.
        name: String,
        /// The number.
        node: NodeId,
        /// The name of the member.
        owner: String,
    },
    /// A new node has no peer address.
    #[error("{0} is not a member yet, and does not know its address: set self_join.address")]
    NoAddress(String),
    /// The configuration with the node would be invalid.
    #[error("{0}")]
    InvalidMembers(ConfigurationErrors),
    /// The node has a fault that a new identity does not repair.
    #[error(
        "{0} has got {MAX_REPLACEMENTS} new identities within a day. Make sure that its disk keeps its data, then: \
         synod member replace {0}"
    )]
    TooOften(String),
}

impl JoinError {
    /// Returns whether the node should repeat its request, because the cause lies in the state of the cluster.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, JoinError::Starting | JoinError::StillRunning(_)) || self.refusal().is_some()
    }

    /// Returns the findings, if it is the assessment that keeps the node out.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            JoinError::DiskNeeded(refusal, _)
            | JoinError::DiskNeededToUndelete(refusal)
            | JoinError::DiskMayBeNeededToUndelete(refusal)
            | JoinError::NoQuorum(refusal) => Some(refusal),
            _ => None,
        }
    }

    /// Selects the advice that goes with a refusal.
    fn of(refusal: Refusal, view: &ClusterView, node: NodeId) -> JoinError {
        let problems = || refusal.findings.iter().map(|finding| &finding.problem);
        let logs = || refusal.findings.iter().filter_map(|finding| view.log(&finding.log));
        // A keyspace may have promoted its learner without this node's knowledge.
        let may_have_voted = logs().any(|log| {
            let mut entries = log.configurations.iter().filter_map(|known| known.member(node));
            entries.any(|member| member.role.votes() || log.row.is_some())
        });

        if problems().any(|problem| matches!(problem, Problem::StillRunning(_))) {
            JoinError::StillRunning(node)
        } else if problems().all(|problem| matches!(problem, Problem::UndeleteLost(_))) {
            JoinError::DiskNeededToUndelete(refusal)
        } else if logs().all(LogView::is_deleted) {
            JoinError::DiskMayBeNeededToUndelete(refusal)
        } else if may_have_voted {
            JoinError::DiskNeeded(refusal, node)
        } else {
            JoinError::NoQuorum(refusal)
        }
    }
}

/// Decides a join request.
///
/// # Errors
/// Returns the reason why the node is not admitted.
pub fn admit(view: &ClusterView, request: &JoinRequest, history: &MemberHistory) -> Result<Admission, JoinError> {
    let node = request.member.node;
    let present = view.default.newest().ok_or(JoinError::Starting)?;

    // The earlier disk is in use, and a new incarnation would take its place in every quorum.
    if request.is_connected {
        return Err(JoinError::StillRunning(node));
    }

    // V7: the earlier disk may only be unmounted. No risk is accepted, because no administrator has asked for its
    // replacement.
    if let Err(refusal) = assess(view, &Change::ReplaceDisk(node)).admit(&[])
        && !mutated(ControlMutant::JoinUnassessed)
    {
        return Err(JoinError::of(refusal, view, node));
    }

    let next = with_new_incarnation(present, request.member.clone())?;
    assert!(
        next.epoch() > present.epoch(),
        "R2: the admission of node {node} has epoch {}, which does not follow {}",
        next.epoch(),
        present.epoch()
    );

    if history.is_replaced_too_often(node) {
        return Err(JoinError::TooOften(request.member.name.clone()));
    }

    let is_new = !history.has_run(node) || present.member(node).is_none();
    Ok(Admission { next, is_new })
}

/// Returns the configuration that gives the joining node a new incarnation. An existing member keeps its role, and a
/// new node is added as a learner.
fn with_new_incarnation(present: &Configuration, joiner: Member) -> Result<Configuration, JoinError> {
    let node = joiner.node;
    let mut proposal = present.proposal().clone();
    // An empty disk has forgotten the promises of its predecessor, so it must not vote as the same member (R9).
    let incarnation = present.next_incarnation(node);

    match proposal.members.iter_mut().find(|member| member.node == node) {
        Some(member) if member.name == joiner.name => member.incarnation = incarnation,
        Some(member) => {
            return Err(JoinError::NumberTaken {
                name: joiner.name,
                node,
                owner: member.name.clone(),
            });
        }
        None if joiner.address.is_empty() => return Err(JoinError::NoAddress(joiner.name)),
        None => proposal.members.push(Member {
            incarnation,
            role: Role::Learner,
            ..joiner
        }),
    }

    present.followed_by(proposal).map_err(JoinError::InvalidMembers)
}
