//! The end of a keyspace whose clients go back to etcd (`synod take-over --back`).
//!
//! An alarm in the log stops writes, and [`holding`](super::holding) refuses new calls at each node that has applied it. The checks here are
//! for calls that were admitted earlier, or by a node that was behind.

use std::time::Duration;

use storage::machine::Revision;
use tonic::Status;

use super::holding::ELSEWHERE;
use crate::Api;

impl Api {
    /// Sends the client to its next endpoint, if the applied state is handed back. After a read barrier that covers every hand-back that
    /// was acknowledged before the call.
    pub(crate) fn check_not_handed_back(&self) -> Result<(), Status> {
        let store = &self.inner.store;
        let copied = self.further.as_ref().and_then(|_| store.copied());
        match copied {
            Some(copied) if copied.is_handed_back(&store.alarms()) => Err(Status::unavailable(ELSEWHERE)),
            _ => Ok(()),
        }
    }

    /// Whether this keyspace was migrated from an etcd. A node that has applied no write yet cannot rule that out.
    pub(crate) fn may_be_handed_back(&self) -> bool {
        let store = &self.inner.store;
        let is_migrated = || store.copied().is_some_and(|copied| copied.mirror.is_some());
        self.further.is_some() && (store.revision() == Revision::FIRST || is_migrated())
    }

    /// The backup of a migrated keyspace may become its successor, so it must have every acknowledged write. A node that is cut off does
    /// not know whether that is the purpose.
    pub(crate) async fn confirm_backup(&self, deadline: Duration) -> Result<(), Status> {
        if !self.may_be_handed_back() {
            return Ok(());
        }
        // etcdctl would repeat the call for minutes after UNAVAILABLE.
        self.barrier(deadline).await.map_err(|refusal| {
            Status::failed_precondition(format!(
                "synod: no quorum confirms that this member has every acknowledged write ({}): ask another member. If none has a quorum, \
                 `synod snapshot save --keyspace NAME` saves what is left",
                refusal.message()
            ))
        })?;
        self.check_open().await
    }
}
