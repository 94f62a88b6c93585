//! Decides whether a keyspace that is deleted now can be undeleted later (M1).

use quorum::{Configuration, Member, Voters};

use super::MissingQuorum;

/// The reason why an undelete might fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    /// Later assessments would miss the earlier configuration, because the catalogue lists only the newest.
    #[error("its configuration is changing")]
    Changing,
    /// A node that has left the cluster would stop its replica, and never learn of the undelete.
    #[error("it still needs removed nodes, and has {0}")]
    NeedsRemoved(MissingQuorum),
}

/// Checks a keyspace with these unretired configurations. `cluster` has the members of `default`.
///
/// # Errors
/// Returns the reason why the deletion should wait.
pub fn check_deletion(configurations: &[Configuration], cluster: &[Member]) -> Result<(), DeletionError> {
    if configurations.len() > 1 {
        return Err(DeletionError::Changing);
    }
    let remaining = Voters::new(configurations, |node| cluster.iter().any(|member| member.node == node));
    MissingQuorum::of(&remaining).map_or(Ok(()), |missing| Err(DeletionError::NeedsRemoved(missing)))
}
