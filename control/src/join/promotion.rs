//! A new member promotes itself to a voter. It does so only once, so that an administrator can demote it later.

use paxos::MemberId;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem as _, Role};

use crate::assessment::{Change, Refusal, assess};
use crate::permits::awaited_log;
use crate::system_chooser::{MemberFitError, SystemChooser};
use crate::view::ClusterView;

/// Whether a node that has just been admitted is to promote itself.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PromotionPlan {
    /// It promotes itself once it has caught up.
    Due,
    /// It is a voter already, or was meant to be a learner from the start.
    KeepsRole,
    /// It has run before, so an administrator may have demoted it.
    StaysLearner,
}

impl PromotionPlan {
    /// Returns the plan for the admitted `member`. `genesis` is the cluster's first configuration, and `is_new` is
    /// [`Admission::is_new`](super::Admission::is_new).
    #[must_use]
    pub fn after_admission(genesis: &Configuration, member: &Member, is_new: bool) -> PromotionPlan {
        let initial = genesis.member(member.node);
        if member.role.votes() || initial.is_some_and(|initial| initial.role == Role::Learner) {
            PromotionPlan::KeepsRole
        } else if is_new {
            PromotionPlan::Due
        } else {
            PromotionPlan::StaysLearner
        }
    }
}

/// The reason why a node is still a learner.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PromotionError {
    /// The node's disk is not in the newest configuration that it knows.
    #[error("it has not learned of its admission yet")]
    NotMember,
    /// The node has not caught up in this log.
    #[error("it does not vote in {0} yet: it is catching up, or `synod keyspace list` at this node says why")]
    NotVoting(String),
    /// The promotion has to wait for other nodes.
    #[error("{0}")]
    Postponed(Refusal),
    /// The promotion would do harm, whichever nodes run.
    #[error("{0}. An administrator decides: `synod member promote`, or `synod quorum apply` with another system")]
    Unsafe(#[from] UnsafePromotionError),
}

/// How a promotion would make a log worse.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UnsafePromotionError {
    /// No configuration of `default` has the node as a voter.
    #[error("the quorum system {system} has no place for it: {cause}")]
    NoPlace {
        /// The present quorum system.
        system: String,
        /// The reason why the members do not fit it.
        cause: Box<MemberFitError>,
    },
    /// `default` would tolerate fewer failures.
    #[error("with its vote, {0} would survive the loss of fewer {1}s")]
    LessSlack(Phase, FailureDomain),
    /// An administrator would have to accept a risk.
    #[error("with its vote: {0}")]
    Refused(Refusal),
}

/// Returns a node's role after its promotion. An initial member that was removed and has rejoined gets its first role.
#[must_use]
pub fn target_role(genesis: &Configuration, node: NodeId) -> Role {
    match genesis.member(node) {
        Some(initial) if initial.role.votes() => initial.role,
        _ => Role::Voter,
    }
}

/// Returns whether one of `members` is this disk, with a vote. That ends its promotion for good, whoever has made it.
#[must_use]
pub fn is_promoted(members: &[Member], disk: MemberId) -> bool {
    members
        .iter()
        .any(|member| MemberId::of(member) == disk && member.role.votes())
}

/// Returns the configuration of `default` that gives `learner` this role, or `None` if it is a voter already.
///
/// # Errors
/// Returns the reason why it stays a learner for now. That reason stays valid if the view lacks keyspaces.
pub fn promote(view: &ClusterView, learner: MemberId, role: Role) -> Result<Option<Configuration>, PromotionError> {
    let node = learner.node;
    let present = view.default.newest().ok_or(PromotionError::NotMember)?;
    let member = present.member(node).ok_or(PromotionError::NotMember)?;
    if MemberId::of(member) != learner {
        return Err(PromotionError::NotMember);
    }
    if member.role.votes() {
        return Ok(None);
    }

    let chooser = SystemChooser::of(&view.default, &view.round_trips);
    let next = with_role(present, node, role, &chooser)?;

    // The keyspaces follow the promotion (S4), and would wait for a node that has not caught up there.
    if let Some(log) = awaited_log(view, node) {
        return Err(PromotionError::NotVoting(log.name().to_owned()));
    }

    let change = Change::Promote {
        node,
        next: next.clone(),
    };
    match assess(view, &change).admit(&[]) {
        Ok(()) => Ok(Some(next)),
        Err(refusal) if refusal.is_temporary() => Err(PromotionError::Postponed(refusal)),
        Err(refusal) => Err(UnsafePromotionError::Refused(refusal).into()),
    }
}

/// Returns the configuration in which the node has this role. Nobody has asked for that change, so it must not cost any
/// fault tolerance, even where that is no risk. With a survival goal, it need only meet the goal.
fn with_role(
    present: &Configuration,
    node: NodeId,
    role: Role,
    chooser: &SystemChooser,
) -> Result<Configuration, UnsafePromotionError> {
    let mut members = present.members().to_vec();
    for member in members.iter_mut().filter(|member| member.node == node) {
        member.role = role;
    }

    let next = chooser.with_members(present, members);
    let next = next.map_err(|cause| UnsafePromotionError::NoPlace {
        system: present.spec().to_string(),
        cause: Box::new(cause),
    })?;

    if chooser.goal.is_some() {
        return Ok(next);
    }

    for domain in FailureDomain::ALL {
        for phase in Phase::BOTH {
            let slack = |of: &Configuration| of.slack(phase, domain, of.universe()).ok();
            if slack(&next) < slack(present) {
                return Err(UnsafePromotionError::LessSlack(phase, domain));
            }
        }
    }
    Ok(next)
}
