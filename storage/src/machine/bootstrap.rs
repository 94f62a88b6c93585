//! Converts a state into the initial state of a new cluster.
//!
//! Every node of the new cluster converts the state separately, and all must get the same result. The result therefore
//! depends only on the rows and on these options.

use std::borrow::Cow;

use super::access::is_access_row;
use super::auth::{SecretHasher, seal_row};
use super::copying::is_finished_copy;
use super::goal::is_goal_row;
use super::keyspaces::is_keyspaces_row;
use super::maintenance::is_permits_row;
use super::policy::KeyspacePolicy;
use super::progress::ApplyProgress;
use super::rollback::is_rollback_row;
use super::{is_configurations_row, is_lease_term, is_session, keys};
use crate::tables::TablesError;

/// Options for converting a state into the initial state of a new cluster.
#[derive(Copy, Clone, Debug)]
pub struct BootstrapOptions {
    /// The amount by which to raise the revision. This is needed if clients have seen later revisions than the state
    /// contains. If the amount is above 0, the store is also compacted below the new revision, so that clients that
    /// resume from an earlier revision get an error.
    pub bump: i64,
    /// The function that hashes the signing secret. The new cluster creates its own secret.
    pub seal: SecretHasher,
}

impl BootstrapOptions {
    /// Returns the progress that must be stored in addition to the converted rows of a state with this `progress`. A
    /// state that has applied no slot has no progress row that [`BootstrapOptions::row`] could raise.
    #[must_use]
    pub fn added_progress(&self, progress: ApplyProgress) -> Option<ApplyProgress> {
        let is_missing = progress == ApplyProgress::START && self.bump > 0;
        progress.raised(self.bump).filter(|_| is_missing)
    }

    /// Returns the value that a row has in the new cluster, or `None` if the row has no meaning there.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the row is invalid, or the state is an unfinished import of another store.
    pub fn row<'v>(&self, table_key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>, TablesError> {
        // The new cluster takes its members from its settings, and starts without other keyspaces.
        let cluster_specific = [
            is_configurations_row,
            is_session,
            is_lease_term,
            is_keyspaces_row,
            is_permits_row,
            is_goal_row,
            is_rollback_row,
            is_access_row,
        ];
        if cluster_specific.iter().any(|is_specific| is_specific(table_key)) || is_finished_copy(table_key, value)? {
            return Ok(None);
        }
        if let Some(policy) = KeyspacePolicy::from_row(table_key, value)? {
            return Ok(policy.bootstrap_row().map(Cow::Owned));
        }
        if table_key == keys::META && self.bump > 0 {
            return Ok(Some(Cow::Owned(ApplyProgress::raise_row(value, self.bump)?)));
        }
        Ok(Some(seal_row(table_key, value, self.seal)))
    }
}
