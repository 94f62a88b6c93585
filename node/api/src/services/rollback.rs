//! Detects that a keyspace's migration was rolled back (`synod migrate --rollback`), and sends its clients back to
//! etcd.
//!
//! A rollback raises an alarm through the log. The alarm blocks writes, and [`admission`](super::admission) rejects new
//! calls on each node that has applied it. The checks in this module cover calls that were admitted before the
//! rollback, or by a lagging node.

use status::OutOfService;
use storage::machine::Revision;
use tonic::Status;

use super::admission::redirect_for;
use crate::Api;

impl Api {
    /// Fails if the applied state shows that the migration was rolled back. The error makes the client try its next
    /// endpoint. If called after a read barrier, this detects every rollback that was acknowledged before the call.
    pub(crate) fn check_not_rolled_back(&self) -> Result<(), Status> {
        let store = &self.inner.store;
        let copied = self.keyspace_urls.as_ref().and_then(|_| store.copied());
        match copied {
            Some(copied) if copied.is_rolled_back(&store.alarms()) => Err(redirect_for(OutOfService::RolledBack)),
            _ => Ok(()),
        }
    }

    /// Returns whether this keyspace may have been migrated from etcd, and could therefore be rolled back. A node that
    /// has not applied any write yet cannot rule that out.
    pub(crate) fn may_be_rolled_back(&self) -> bool {
        let store = &self.inner.store;
        let is_migrated = || store.copied().is_some_and(|copied| copied.mirror.is_some());
        self.keyspace_urls.is_some() && (store.revision() == Revision::FIRST || is_migrated())
    }
}
