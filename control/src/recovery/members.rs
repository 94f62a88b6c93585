//! The configurations with which a log goes on without the lost nodes, and readmits them.

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Proposal, Role, SystemSpec, Voters};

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
    if voters.missing_quorum().is_none() {
        return Ok(None);
    }

    let members = with_survivors_voting(present, |member| survivors.contains(&member.node));
    majority_of(present, members).map(Some)
}

/// Returns a keyspace's `members` after the demotion of the voters that are named in `lost`, and have no vote in the
/// `cluster`. Returns `None` if it has no such voter.
#[must_use]
pub fn follow_demotions(members: &[Member], cluster: &[Member], lost: &[String]) -> Option<Vec<Member>> {
    let is_learner = |node| cluster.iter().any(|known| known.node == node && !known.role.votes());
    let mut demoted = members.to_vec();
    for member in &mut demoted {
        if lost.contains(&member.name) && is_learner(member.node) {
            member.role = Role::Learner;
        }
    }
    (demoted != members).then_some(demoted)
}

/// Returns the change of `default` that gives these fenced nodes new incarnations. It needs no assessment, because their
/// earlier disks can never vote again.
///
/// # Errors
/// Fails if the result is invalid.
pub fn readmit(present: &Configuration, nodes: &BTreeSet<NodeId>) -> Result<Configuration, ConfigurationErrors> {
    let mut proposal = present.proposal().clone();
    for member in &mut proposal.members {
        if nodes.contains(&member.node) {
            member.incarnation = present.next_incarnation(member.node);
        }
    }
    present.followed_by(proposal)
}
