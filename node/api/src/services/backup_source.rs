//! What a member establishes before it sends a backup: that its state is current, and which store it belongs to.

use std::sync::Arc;
use std::time::Duration;

use backup::{STORE_HEADER, StoreId};
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use tonic::Status;

use crate::Api;

/// Returns the ID of a keyspace's store, or `None` if the cluster cannot assign one now.
pub type StoreIdLookup = Arc<dyn Fn() -> BoxFuture<'static, Option<StoreId>> + Send + Sync>;

impl Api {
    /// Sets how the store of a backup is identified.
    #[must_use]
    pub fn with_store_id(self, lookup: StoreIdLookup) -> Api {
        let store_id = Some(lookup);
        Api { store_id, ..self }
    }

    /// Waits until the state has every write that was acknowledged before the call.
    pub(crate) async fn confirm_backup(&self, timeout: Duration) -> Result<(), Status> {
        // Do not return UNAVAILABLE, because etcdctl would then retry for minutes.
        self.read_barrier(timeout).await.map_err(|refusal| {
            Status::failed_precondition(format!(
                "synod: no quorum confirms that this member has every acknowledged write ({}): try another member. If \
                 no member has a quorum, `synod snapshot save --keyspace {} --allow-stale` saves a local state",
                refusal.message(),
                self.keyspace
            ))
        })
    }

    /// Returns the response headers of a current backup in Synod's format.
    pub(crate) async fn backup_headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(lookup) = &self.store_id
            && let Some(id) = lookup().await
        {
            let value = HeaderValue::try_from(id.to_string()).expect("an ID is ASCII");
            headers.insert(STORE_HEADER, value);
        }
        headers
    }
}
