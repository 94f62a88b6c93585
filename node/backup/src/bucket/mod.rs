//! Access to object storage.

mod client;
mod error;
mod upload;
mod url;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};

pub use client::BucketOptions;
pub use error::{BucketError, BucketErrorKind};
pub use upload::Upload;
pub use url::{BucketUrl, UrlError};

use crate::StoredObject;

/// A large object is read in ranges of this size, so that the timeout and the retries apply to each range.
const RANGE_BYTES: u64 = 4 << 20;
/// The number of ranges that are read at once.
const PARALLEL_RANGES: usize = 4;

/// The objects below a URL. Keys are relative to that URL. An object appears atomically, and is durable once its write
/// has returned.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    url: Arc<BucketUrl>,
}

impl Bucket {
    /// Creates a client, without sending a request.
    pub fn open(url: &BucketUrl, options: &BucketOptions) -> Result<Bucket, BucketError> {
        Ok(Bucket {
            store: client::create(url, options)?,
            url: Arc::new(url.clone()),
        })
    }

    /// Returns the URL.
    #[must_use]
    pub fn url(&self) -> &BucketUrl {
        &self.url
    }

    /// Returns the URL of an object.
    #[must_use]
    pub fn url_of(&self, key: &str) -> String {
        format!("{}/{key}", self.url.location())
            .trim_end_matches('/')
            .to_owned()
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.put_payload(key, bytes.into()).await
    }

    /// Begins to write a large object.
    #[must_use]
    pub fn upload(&self, key: &str) -> Upload {
        Upload::new(self.clone(), key)
    }

    /// Reads a whole object.
    pub async fn get(&self, key: &str) -> Result<Bytes, BucketError> {
        let response = self.store.get(&self.path(key)?).await.map_err(self.failure(key))?;
        response.bytes().await.map_err(self.failure(key))
    }

    /// Returns the size of an object, or `None` if it does not exist.
    pub async fn size(&self, key: &str) -> Result<Option<u64>, BucketError> {
        match self.store.head(&self.path(key)?).await.map_err(self.failure(key)) {
            Ok(object) => Ok(Some(object.size)),
            Err(error) if error.kind == BucketErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads an object of `size` bytes in pieces.
    pub fn download(&self, key: &str, size: u64) -> impl Stream<Item = Result<Bytes, BucketError>> + Send + use<> {
        let (bucket, key) = (self.clone(), key.to_owned());
        let requests = (0..size.div_ceil(RANGE_BYTES)).map(move |number| {
            let (bucket, key, start) = (bucket.clone(), key.clone(), number * RANGE_BYTES);
            in_background(async move {
                let (path, range) = (bucket.path(&key)?, start..size.min(start + RANGE_BYTES));
                bucket.store.get_range(&path, range).await.map_err(bucket.failure(&key))
            })
        });
        stream::iter(requests).buffered(PARALLEL_RANGES)
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, key: &str) -> Result<(), BucketError> {
        match self.store.delete(&self.path(key)?).await.map_err(self.failure(key)) {
            Err(error) if error.kind == BucketErrorKind::NotFound => Ok(()),
            deleted => deleted,
        }
    }

    /// Returns the names of the directories in `directory`.
    pub async fn list_directories(&self, directory: &str) -> Result<Vec<String>, BucketError> {
        let listed = self.store.list_with_delimiter(Some(&self.path(directory)?)).await;
        let prefixes = listed.map_err(self.failure(directory))?.common_prefixes;
        Ok(prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// Returns the objects in `directory` whose names sort after `after`, and which `parse` accepts, in no order.
    pub async fn list<N>(
        &self,
        directory: &str,
        after: &str,
        parse: fn(&str) -> Option<N>,
    ) -> Result<Vec<StoredObject<N>>, BucketError> {
        let prefix = self.path(directory)?;
        let mut objects = match after {
            "" => self.store.list(Some(&prefix)),
            _ => self.store.list_with_offset(Some(&prefix), &prefix.clone().join(after)),
        };
        let mut found = Vec::new();
        while let Some(object) = objects.try_next().await.map_err(self.failure(directory))? {
            let is_child = object.location.parts_count() == prefix.parts_count() + 1;
            let name = object.location.filename().filter(|_| is_child).and_then(parse);
            let bytes = object.size;
            found.extend(name.map(|name| StoredObject { name, bytes }));
        }
        Ok(found)
    }

    async fn put_payload(&self, key: &str, payload: PutPayload) -> Result<(), BucketError> {
        self.prepare_directory().await?;
        let written = self.store.put(&self.path(key)?, payload).await;
        written.map(drop).map_err(self.failure(key))
    }

    /// Creates the directory of a `file://` URL, which the library would make readable for everyone.
    async fn prepare_directory(&self) -> Result<(), BucketError> {
        if !self.url.is_local() {
            return Ok(());
        }
        let path = std::path::PathBuf::from(format!("/{}", self.url.path));
        let created = tokio::task::spawn_blocking(move || client::create_private_directory(&path)).await;
        created.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            let kind = match error.kind() {
                std::io::ErrorKind::PermissionDenied => BucketErrorKind::Denied,
                _ => BucketErrorKind::Other,
            };
            BucketError::new(kind, self.url.to_string(), error.to_string())
        })
    }

    fn path(&self, key: &str) -> Result<Path, BucketError> {
        let path = Path::parse(format!("{}/{key}", self.url.path));
        path.map_err(|_| BucketError::new(BucketErrorKind::Other, self.url_of(key), "invalid name".to_owned()))
    }

    fn failure<'b>(&'b self, key: &'b str) -> impl Fn(object_store::Error) -> BucketError + 'b {
        move |error| BucketError::of_request(self.url_of(key), &error)
    }
}

/// Runs a request as a task of its own, so that it does not time out while a slow consumer is not polling it.
pub(crate) async fn in_background<T: Send + 'static>(request: impl Future<Output = T> + Send + 'static) -> T {
    let finished = tokio::spawn(request).await;
    finished.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
