//! The options `--bump-revision` and `--mark-compacted`.

use anyhow::{Result, bail};
use clap::Args;

/// The options that raise the revision of a restored store.
#[derive(Debug, Args)]
pub(crate) struct RevisionBump {
    /// Raises the revision by this number. Use more than the old cluster can have written since the backup, so that
    /// clients do not wait for revisions that they have already seen
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    bump_revision: u64,
    /// Marks all earlier revisions as compacted, so that clients that resume from one get an error and read
    /// again; must be used with --bump-revision
    #[arg(long)]
    mark_compacted: bool,
}

impl RevisionBump {
    /// Returns the number by which the revision is raised.
    pub(crate) fn amount(&self) -> Result<u64> {
        // etcd has the same rule. Without a compaction, a client that resumes from an earlier revision would silently
        // miss changes.
        if self.mark_compacted != (self.bump_revision > 0) {
            bail!("--mark-compacted and a --bump-revision above 0 must be used together");
        }
        Ok(self.bump_revision)
    }
}
