//! Sets the write rate limit of a keyspace.

use std::num::NonZeroU32;

use storage::machine::KeyspaceChange;

use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    /// Sets the limit, or removes it if `writes` is `None`. This needs a quorum of that keyspace only.
    pub(super) async fn limit(&self, name: &str, writes: Option<NonZeroU32>) -> Result<(), KeyspaceError> {
        let log = self.log_named(name)?;
        self.write(name, &log, KeyspaceChange::Limit(writes)).await
    }
}
