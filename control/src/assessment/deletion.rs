//! Decides whether a keyspace that is deleted now can be undeleted later (M1).

use quorum::{Configuration, Member, NodeId, Voters};
use storage::machine::Keyspace;

use super::MissingQuorum;

/// The reason why an undelete might fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    /// Later assessments would miss a configuration, because the catalogue lists only the newest that it knows.
    #[error("its configuration is changing")]
    Changing,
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
    if configurations.len() > 1 || configurations.iter().any(|known| Some(known.epoch()) > listed) {
        return Err(DeletionError::Changing);
    }
    let members = || configurations.iter().flat_map(Configuration::members);
    let current = |member: &Member| cluster.iter().find(|known| known.node == member.node);
    if members().all(|member| !member.role.votes() || current(member).is_some()) {
        return Ok(());
    }
    // M3: a removed voter may stand in for one whose disk is lost or replaced.
    let has_disk =
        |member| current(member).is_some_and(|known| row.disk_of(member).is_none_or(|disk| disk >= known.incarnation));
    let remaining = Voters::new(configurations, |node| {
        votes(node) && members().any(|member| member.node == node && has_disk(member))
    });
    MissingQuorum::of(&remaining).map_or(Ok(()), |missing| Err(DeletionError::NeedsRemoved(missing)))
}
