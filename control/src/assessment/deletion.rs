//! Decides whether a keyspace that is deleted can be undeleted later (M1).

use std::slice;

use quorum::{Configuration, Member, NodeId, Voters};
use storage::machine::Keyspace;

use super::following::Transition;
use super::{MissingQuorum, Problem, Subject};

/// M13: how often a deletion commits the seal before its last [`check_deletion`]. A change that the leader has proposed
/// before it applied the first seal precedes the second.
pub const SEAL_COMMITS: u8 = 2;

/// The reason why an undelete might fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    /// Later assessments would miss a configuration, because the catalogue lists only the newest that it knows.
    #[error("its configuration is changing")]
    Changing,
    /// The leader follows a demotion at any moment. After a later promotion, nothing would show that it took that step.
    #[error(
        "it has not followed the demotion of node {0} (if `synod status` shows that it cannot, promote the node again)"
    )]
    Demoting(NodeId),
    /// A node that has left the cluster would stop its replica, and never learn of the undelete.
    #[error("it still needs removed nodes, and has {0}")]
    NeedsRemoved(MissingQuorum),
}

/// Checks a keyspace with these unretired configurations. `cluster` has the members of `default`, and `votes` tells
/// which nodes vote in the keyspace.
///
/// # Errors
/// Returns the reason why the deletion should wait.
pub fn check_deletion(
    row: &Keyspace,
    configurations: &[Configuration],
    cluster: &[Member],
    votes: impl Fn(NodeId) -> bool,
) -> Result<(), DeletionError> {
    let listed = row.newest().map(|listed| listed.epoch());
    let voters = || {
        configurations
            .iter()
            .flat_map(Configuration::members)
            .filter(|member| member.role.votes())
    };
    let current = |node| cluster.iter().find(|known| known.node == node);
    // The leader replaces such a member at any moment.
    let is_replaced = |member: &Member| {
        let disks = row.disk_of(member).zip(current(member.node));
        disks.is_some_and(|(disk, known)| disk < known.incarnation)
    };
    if configurations.len() > 1
        || configurations.iter().any(|known| Some(known.epoch()) > listed)
        || voters().any(is_replaced)
    {
        return Err(DeletionError::Changing);
    }
    if let Some(demoted) = voters()
        .filter_map(|member| current(member.node))
        .find(|known| !known.role.votes())
    {
        return Err(DeletionError::Demoting(demoted.node));
    }
    if voters().all(|member| current(member.node).is_some()) {
        return Ok(());
    }
    // A removed voter may stand in for one whose disk is lost.
    let remaining = Voters::new(configurations, |node| votes(node) && current(node).is_some());
    MissingQuorum::of(&remaining).map_or(Ok(()), |missing| Err(DeletionError::NeedsRemoved(missing)))
}

impl Subject<'_> {
    /// Checks whether a deleted keyspace may need a disk that is lost for a configuration that the catalogue lacks. A
    /// deletion can interrupt a move or several changes of roles after any step, so every replica then counts.
    pub(super) fn find_interrupted_change(
        &self,
        row: &Keyspace,
        pending: &Transition<'_>,
        is_lost: impl Fn(NodeId) -> bool,
    ) -> Option<Problem> {
        // A placement that is given at creation is met a moment later, but moves nothing.
        let is_as_created = row
            .genesis()
            .is_some_and(|genesis| genesis.members() == self.present.members())
            && row.copies().all(|node| {
                self.present
                    .member(node)
                    .is_some_and(|member| row.allows(&member.region))
            });
        let unmet = row.placement.as_ref().filter(|placement| !placement.met);
        let is_moving = unmet.is_some_and(|placement| placement.version > 1 || !is_as_created);
        // The keyspace may have a learner for good, if its quorum system has no position for another voter.
        let target = if pending.error.is_none() {
            pending.end()
        } else {
            self.cluster
        };
        let changes_role = |own: &&Member| {
            target
                .member(own.node)
                .is_some_and(|next| next.role.votes() != own.role.votes())
        };
        let keeps_quorums = match self.present.members().iter().filter(changes_role).count() {
            0 => true,
            // A single step has either happened or not.
            1 => pending.only_step().is_some_and(|step| {
                let voting = self.voting();
                let remaining = Voters::new(slice::from_ref(step), |node| voting.contains(&node) && !is_lost(node));
                remaining.missing_quorum().is_none()
            }),
            _ => false,
        };
        if !is_moving && keeps_quorums {
            return None;
        }
        let holders = self.holders();
        row.copies()
            .filter(|node| self.cluster.member(*node).is_some())
            .find(|node| is_lost(*node) && (holders.contains(node) || self.present.member(*node).is_none()))
            .map(Problem::DeletedWhileChanging)
    }
}
