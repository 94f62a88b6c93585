//! Decides whether a keyspace that is deleted can be undeleted later (M1).

use quorum::{Configuration, Member, NodeId, Voters};
use storage::machine::Keyspace;

use super::MissingQuorum;

/// M13: how often a deletion commits the seal before its last [`check_deletion`]. A change that the leader has proposed
/// before it applied the first seal precedes the second.
pub const SEAL_COMMITS: u8 = 2;

/// The reason why an undelete might fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    /// Later assessments would miss a configuration, because the catalogue lists only the newest that it knows.
    #[error("its configuration is changing")]
    Changing,
    /// A node that has left the cluster would stop its replica, and never learn of the undelete. A replaced disk does
    /// not return either.
    #[error("it still needs removed nodes or replaced disks, and has {0}")]
    NeedsRemoved(MissingQuorum),
}

/// Checks a keyspace with these unretired configurations. `cluster` has the members of `default`, and `votes` tells
/// which nodes vote in the keyspace. `is_sealed` tells whether this deletion, or an interrupted one, has sealed it.
///
/// # Errors
/// Returns the reason why the deletion should wait.
pub fn check_deletion(
    row: &Keyspace,
    configurations: &[Configuration],
    cluster: &[Member],
    is_sealed: bool,
    votes: impl Fn(NodeId) -> bool,
) -> Result<(), DeletionError> {
    let listed_epoch = row.newest().map(|listed| listed.epoch());
    let voters = || {
        configurations
            .iter()
            .flat_map(Configuration::members)
            .filter(|member| member.role.votes())
    };

    let current = |node| cluster.iter().find(|known| known.node == node);
    let is_replaced = |member: &Member| {
        let disks = row.disk_of(member).zip(current(member.node));
        disks.is_some_and(|(disk, known)| disk < known.incarnation)
    };

    // The leader replaces such a member at any moment, but never in a sealed keyspace (M13).
    let has_pending_step = !is_sealed && voters().any(is_replaced);
    let has_unlisted = configurations.iter().any(|known| Some(known.epoch()) > listed_epoch);
    if configurations.len() > 1 || has_unlisted || has_pending_step {
        return Err(DeletionError::Changing);
    }

    let is_gone = |member: &Member| current(member.node).is_none() || is_replaced(member);
    let gone = Vec::from_iter(voters().filter(|member| is_gone(member)).map(|member| member.node));
    if gone.is_empty() {
        return Ok(());
    }

    // A removed voter may stand in for one whose disk is lost.
    let remaining = Voters::new(configurations, |node| votes(node) && !gone.contains(&node));
    match MissingQuorum::of(&remaining) {
        Some(missing) => Err(DeletionError::NeedsRemoved(missing)),
        None => Ok(()),
    }
}
