//! Restores a keyspace in a running cluster, for `synod snapshot restore` and `synod backup`.

mod placement;
mod policy;
mod predecessor;
mod revision_bump;
mod steps;

pub(crate) use placement::{backup_choice, current_placement, inherit_placement, placement_of};
pub(crate) use policy::{Access, AccessOptions, RestorePolicy};
pub(crate) use predecessor::{fetch_tombstone, protect_revisions, served_revision};
pub(crate) use revision_bump::{RevisionBump, choose_bump, clock_revision, resume_or_choose_bump};
pub(crate) use steps::{MAX_JOURNAL_BYTES, check_space, is_unwritten_restore, read_steps, send_restore};
