//! Tests the permission to write, without storing an object.
//!
//! An object would remain as a version, or could not be deleted from an immutable bucket. Starting a multipart upload
//! needs the same permission, and aborting it leaves nothing.

use std::time::SystemTime;

use bytes::Bytes;
use object_store::ObjectStoreExt;

use super::{Bucket, BucketError, BucketErrorKind};

const SECONDS_PER_DAY: u64 = 86_400;

/// Repeated tests of one bucket.
#[derive(Debug, Default)]
pub struct WriteTest {
    /// The key and the ID of the last test's upload, if it could not be aborted.
    unaborted: Option<(String, String)>,
}

impl WriteTest {
    /// Fails if `bucket` refuses writes. While an earlier upload cannot be aborted, no other one is started.
    pub async fn run(&mut self, bucket: &Bucket) -> Result<(), BucketError> {
        self.abort(bucket).await;
        if self.unaborted.is_some() {
            return Ok(());
        }

        // Azure discards uncommitted blocks a week after the last one with the same name.
        let day = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / SECONDS_PER_DAY;
        let key = format!("write-test-{day}");
        let path = bucket.path(&key)?;
        let Some(store) = &bucket.client.multipart else {
            bucket.prepare_directory().await?;
            let mut upload = bucket.request("", 0, bucket.client.store.put_multipart(&path)).await?;
            return bucket.request("", 0, upload.abort()).await;
        };
        let id = match bucket.request("", 0, store.create_multipart(&path)).await {
            // Such a store can still hold the archive of a small keyspace.
            Err(error) if error.kind == BucketErrorKind::Unsupported => return Ok(()),
            started => started?,
        };
        if id.is_empty() {
            // Azure has no IDs, and gets no request before the first block.
            let block = store.put_part(&path, &id, 0, Bytes::from_static(b"\n").into());
            return bucket.request("", 1, block).await.map(drop);
        }
        self.unaborted = Some((key, id));
        self.abort(bucket).await;
        Ok(())
    }

    /// Archiving works without the permission to abort, so a failure is no error.
    async fn abort(&mut self, bucket: &Bucket) {
        let (Some((key, id)), Some(store)) = (&self.unaborted, &bucket.client.multipart) else {
            return;
        };
        let abort = async {
            bucket
                .request("", 0, store.abort_multipart(&bucket.path(key)?, id))
                .await
        };
        if abort
            .await
            .err()
            .is_none_or(|error| error.kind == BucketErrorKind::NotFound)
        {
            self.unaborted = None;
        }
    }
}
