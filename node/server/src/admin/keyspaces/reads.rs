//! Enables and disables local reads for a keyspace.

use std::time::Duration;

use storage::machine::{KeyspaceChange, ReadMode};

use super::{KeyspaceAdmin, KeyspaceError};

/// `write_within` may be at most the request timeout divided by this number.
const TIMEOUT_DIVISOR: u32 = 3;

impl KeyspaceAdmin {
    /// Enables local reads with `write_within`, or disables them with `None`. This needs a quorum of that keyspace
    /// only.
    pub(super) async fn set_read_mode(
        &self,
        name: &str,
        write_within: Option<Duration>,
        dry_run: bool,
    ) -> Result<(), KeyspaceError> {
        let log = self.log_named(name)?;
        let longest = self.default.request_timeout / TIMEOUT_DIVISOR;
        if write_within.is_some_and(|wait| wait > longest) {
            return Err(KeyspaceError::permanent(format!(
                "writes would time out: --max-write-delay may be {}ms at most, a third of timing.request_timeout",
                longest.as_millis()
            )));
        }
        if dry_run {
            return Ok(());
        }

        let reads = write_within.map_or(ReadMode::AtLeader, |write_within| ReadMode::Everywhere { write_within });
        self.write(name, &log, KeyspaceChange::Reads(reads)).await
    }
}
