//! Sets the write rate limit of a keyspace.

use std::num::NonZeroU32;

use storage::machine::KeyspaceChange;
use transport::wire::LIMITS_SINCE;

use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    /// Sets the limit, or removes it if `writes` is `None`. This needs a quorum of that keyspace only.
    pub(super) async fn limit(&self, name: &str, writes: Option<NonZeroU32>) -> Result<(), KeyspaceError> {
        let log = self.log_named(name)?;
        let is_limited = log.status().write_limit.is_some();
        match self.check_all_versions(&log, LIMITS_SINCE, "write rate limits") {
            Err(reason) if !is_limited && writes.is_some() => Err(KeyspaceError::temporary(reason)),
            // There is no limit to remove, so write nothing: an older build could not read the log entry.
            Err(_) if !is_limited => Ok(()),
            _ => self.write(name, &log, KeyspaceChange::Limit(writes)).await,
        }
    }
}
