//! Multipart uploads, and the removal of those that a killed process has left behind.
//!
//! Listings hide incomplete uploads. In a directory, each is a file `NAME#NUMBER`. In a bucket, the object
//! `NAME.upload` holds the ID with which another process can abort it.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};

use super::stall::StallTimer;
use super::{Bucket, BucketError, BucketErrorKind};

const RECORD_SUFFIX: &str = ".upload";
/// How often a part is repeated. The library does not repeat a slow request, and a failure discards all earlier parts.
const PART_RETRIES: u32 = 4;
const PART_RETRY_DELAY: Duration = Duration::from_secs(2);

/// An upload in several parts.
pub(super) enum Multipart {
    /// The store needs no ID to remove the parts.
    Anonymous(Box<dyn MultipartUpload>),
    /// The ID is recorded next to the object.
    Recorded {
        store: Arc<dyn MultipartStore>,
        path: Path,
        id: String,
        parts: Vec<PartId>,
    },
}

impl Multipart {
    pub(super) async fn start(bucket: &Bucket, key: &str) -> Result<Multipart, BucketError> {
        bucket.prepare_directory().await?;
        let path = bucket.path(key)?;
        let Some(store) = bucket.client.multipart.clone() else {
            let started = bucket.request(key, 0, bucket.client.store.put_multipart(&path)).await;
            return started.map(Multipart::Anonymous);
        };
        let id = bucket.request(key, 0, store.create_multipart(&path)).await?;
        // Azure has no IDs, and removes the blocks of an incomplete upload after a week.
        if !id.is_empty() {
            // A policy may allow only the object's own name, which must not prevent a backup.
            let _ = bucket.put(&record_key(key), id.clone().into()).await;
        }
        Ok(Multipart::Recorded {
            store,
            path,
            id,
            parts: Vec::new(),
        })
    }

    pub(super) async fn put_part(
        &mut self,
        bucket: &Bucket,
        key: &str,
        payload: PutPayload,
    ) -> Result<(), BucketError> {
        let (size, mut retries) = (payload.content_length() as u64, 0);
        match self {
            Multipart::Anonymous(upload) => bucket.request(key, size, upload.put_part(payload)).await,
            Multipart::Recorded { store, path, id, parts } => loop {
                match bucket
                    .request(key, size, store.put_part(path, id, parts.len(), payload.clone()))
                    .await
                {
                    Err(error) if error.kind.is_transient() && retries < PART_RETRIES => retries += 1,
                    sent => return sent.map(|part| parts.push(part)),
                }
                tokio::time::sleep(PART_RETRY_DELAY * retries).await;
            },
        }
    }

    /// Makes the object visible, which may take longer the larger its `size` is.
    pub(super) async fn complete(&mut self, bucket: &Bucket, key: &str, size: u64) -> Result<(), BucketError> {
        match self {
            Multipart::Anonymous(upload) => bucket.request(key, size, upload.complete()).await.map(drop),
            Multipart::Recorded { store, path, id, parts } => {
                bucket
                    .request(key, size, store.complete_multipart(path, id, std::mem::take(parts)))
                    .await?;
                // The object is complete even if the bucket refuses deletions.
                let _ = bucket.delete(&record_key(key)).await;
                Ok(())
            }
        }
    }

    pub(super) async fn abort(self, bucket: &Bucket, key: &str) -> Result<(), BucketError> {
        match self {
            Multipart::Anonymous(mut upload) => bucket.request(key, 0, upload.abort()).await,
            Multipart::Recorded { store, path, id, .. } => {
                match bucket.request(key, 0, store.abort_multipart(&path, &id)).await {
                    Err(error) if error.kind != BucketErrorKind::NotFound => Err(error),
                    _ => bucket.delete(&record_key(key)).await,
                }
            }
        }
    }
}

fn record_key(key: &str) -> String {
    format!("{key}{RECORD_SUFFIX}")
}

impl Bucket {
    /// Removes the incomplete uploads in `directory` for whose object names `is_abandoned` returns `true`. If one is
    /// still in progress, it fails.
    pub async fn remove_partial_uploads(
        &self,
        directory: &str,
        is_abandoned: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<(), BucketError> {
        if self.client.mount.is_some() {
            let path = self.url.local_path().join(directory);
            return self
                .run_locally(move |timer| remove_partial_files(&path, is_abandoned, timer))
                .await;
        }
        let Some(store) = &self.client.multipart else {
            return Ok(());
        };
        let parse = |name: &str| name.strip_suffix(RECORD_SUFFIX).map(str::to_owned);
        let mut records = self.list(directory, "", parse).await?;
        records.retain(move |record| is_abandoned(&record.name));
        // The newest comes first, because a bucket that refuses deletions keeps the records of all earlier uploads.
        for record in records.iter().rev() {
            let key = format!("{directory}/{}", record.name);
            let key = key.trim_start_matches('/');
            let id = match self.get(&record_key(key)).await {
                // Only the bucket's lifecycle rule can abort this upload.
                Err(error) if error.kind == BucketErrorKind::ColdStorage => {
                    self.delete(&record_key(key)).await?;
                    continue;
                }
                id => String::from_utf8_lossy(&id?).into_owned(),
            };
            // Without an ID, the request would be one that deletes the object.
            if !id.is_empty() {
                let (store, path, parts) = (store.clone(), self.path(key)?, Vec::new());
                Multipart::Recorded { store, path, id, parts }.abort(self, key).await?;
            }
        }
        Ok(())
    }
}

fn remove_partial_files(
    directory: &std::path::Path,
    is_abandoned: impl Fn(&str) -> bool,
    timer: &StallTimer,
) -> std::io::Result<()> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let path = entry?.path();
        timer.restart();
        let object = path
            .file_name()
            .and_then(|name| super::local_listing::upload_target(name.to_str()?));
        if object.is_some_and(&is_abandoned)
            && let Err(error) = std::fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}
