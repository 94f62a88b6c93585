//! H16: a keyspace that has lost nothing in a recovery keeps its objects, and so its window.
//!
//! The recovery changes the cluster ID of all keyspaces (H15). Under the new ID, such a keyspace has only an empty
//! object that names the directory in which it continues. Uploaders and readers all follow that object, so they agree
//! whatever they know about the recovery.

use bytes::Bytes;

use crate::{Bucket, BucketError, History, HistoryId};

const PREFIX: &str = "continues-";

impl History {
    /// Returns the history with this ID, in the directory that has its objects.
    pub async fn locate(bucket: Bucket, id: HistoryId) -> Result<History, BucketError> {
        let own = History::new(bucket, id);
        let parse = |name: &str| u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok();
        let records = own.bucket().list(&own.chain_directory(), PREFIX, parse).await?;
        match records.iter().map(|record| record.name).min() {
            // A node of release 0.8 or earlier ignores the record, and begins a new window.
            Some(cluster_id) if !own.has_begun().await? => Ok(own.stored_under(cluster_id)),
            _ => Ok(own),
        }
    }

    /// Lets a history without objects continue the newest that it has replaced. The caller must know that the log has
    /// lost no entry. `replaced` has the cluster IDs, newest first.
    pub async fn continue_replaced(self, replaced: &[u64]) -> Result<History, BucketError> {
        if self.directory() != self.id() || self.has_begun().await? {
            return Ok(self);
        }
        for &cluster_id in replaced {
            let id = HistoryId {
                cluster_id,
                ..self.id().clone()
            };
            let earlier = History::locate(self.bucket().clone(), id).await?;
            if earlier.bases().await?.is_empty() {
                continue;
            }

            for &old in replaced {
                self.record_replacement_of(old).await?;
            }
            let continued = earlier.directory().cluster_id;
            let key = format!("{}/{PREFIX}{continued:016x}", self.chain_directory());
            self.bucket().create(&key, Bytes::new()).await?;
            return Ok(self.stored_under(continued));
        }
        Ok(self)
    }

    /// Returns whether anything was uploaded to this directory. A link precedes each upload (H1).
    async fn has_begun(&self) -> Result<bool, BucketError> {
        if !self.bases().await?.is_empty() {
            return Ok(true);
        }
        let parse = |name: &str| name.ends_with(".json").then_some(());
        let links = self.bucket().list(&self.chain_directory(), "", parse).await?;
        Ok(!links.is_empty())
    }

    /// Returns the directory with the records of recoveries, which is never that of an earlier ID.
    #[must_use]
    pub fn chain_directory(&self) -> String {
        format!("{}/chain", self.id())
    }

    /// Returns the ID that an object has in its content. One at a previous URL may be from another directory.
    pub(crate) fn owner_of(&self, key: &str) -> &HistoryId {
        self.bucket().previous_owner(key).unwrap_or(self.directory())
    }
}
