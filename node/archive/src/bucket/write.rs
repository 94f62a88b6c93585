//! Writes objects so that each write can be repeated (H10).
//!
//! After a lost response, the object may be stored. A bucket with a retention policy then refuses every further attempt,
//! with an error that depends on the provider, or by closing the connection. So a failed write looks for its object.

use bytes::Bytes;
use object_store::{ObjectStoreExt, PutMode, PutPayload};

use super::{Bucket, BucketError, BucketErrorKind};

impl Bucket {
    /// Writes an object, without encryption.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), BucketError> {
        match self.put_payload(key, bytes.clone().into()).await {
            Err(error) if self.may_be_stored(&error) && self.get(key).await.as_ref() == Ok(&bytes) => Ok(()),
            written => written,
        }
    }

    /// Writes an object unless it exists, and returns whether it did not exist. That is atomic if the store has
    /// conditional writes. After a lost response, the existing object may be this call's own.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<bool, BucketError> {
        self.prepare_directory().await?;
        let (path, size, payload) = (self.path(key)?, bytes.len() as u64, PutPayload::from(bytes));
        let request = self
            .client
            .store
            .put_opts(&path, payload.clone(), PutMode::Create.into());
        let error = match self.request(key, size, request).await {
            Ok(_) => return Ok(true),
            Err(error) if error.kind.is_transient() => return Err(error),
            Err(error) => error,
        };
        // The status does not tell: a retention policy may be checked before the condition, and S3 also reports a
        // conflict with a concurrent request that stores nothing.
        match self.size(key).await {
            Ok(Some(_)) => Ok(false),
            // In a directory, a conditional write needs hard links. File systems without them return various errors.
            Ok(None) if error.kind == BucketErrorKind::Unsupported || self.client.mount.is_some() => {
                self.put_payload(key, payload).await.map(|()| true)
            }
            _ => Err(error),
        }
    }

    /// Writes an object, and leaves it to the caller to look for it after a failure.
    pub(crate) async fn put_payload(&self, key: &str, payload: PutPayload) -> Result<(), BucketError> {
        self.prepare_directory().await?;
        let (path, size) = (self.path(key)?, payload.content_length() as u64);
        self.request(key, size, self.client.store.put(&path, payload)).await?;
        self.stalled.forget(key);
        Ok(())
    }

    /// Returns whether an object that is found after this failure of its write is durable. A file is visible even if its
    /// directory could not be synced.
    pub(crate) fn may_be_stored(&self, error: &BucketError) -> bool {
        self.client.mount.is_none() || error.kind == BucketErrorKind::Denied
    }
}
