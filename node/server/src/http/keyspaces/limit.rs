//! Limits the writes of a keyspace.

use std::num::NonZeroU32;

use storage::machine::KeyspaceChange;
use transport::wire::LIMITS_SINCE;

use super::{Desk, Refused};

impl Desk {
    /// Without `writes` it lifts the limit. Needs no quorum of `default`, unless that is the one to change.
    pub(super) async fn limit(&self, name: &str, writes: Option<NonZeroU32>) -> Result<(), Refused> {
        let log = self.log_named(name)?;
        let is_limited = log.status().write_limit.is_some();
        match self.check_all_builds(&log, LIMITS_SINCE, "limits of writes") {
            Err(reason) if !is_limited && writes.is_some() => Err(Refused::for_now(reason)),
            // It has none, and an older build could not read the entry that says so.
            Err(_) if !is_limited => Ok(()),
            _ => self.write(name, &log, KeyspaceChange::Limit(writes)).await,
        }
    }
}
