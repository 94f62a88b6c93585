//! Restores a keyspace in a running cluster, for `synod snapshot restore` and `synod backup`.

mod placement;
mod policy;
mod predecessor;
mod revision_bump;
mod steps;

pub(crate) use placement::{inherit_placement, placement_of};
pub(crate) use policy::RestorePolicy;
pub(crate) use predecessor::{fetch_tombstone, protect_revisions, served_revision};
pub(crate) use revision_bump::RevisionBump;
pub(crate) use steps::{MAX_JOURNAL_BYTES, check_restore, is_unwritten_restore, send_restore};
