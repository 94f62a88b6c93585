//! Reads objects. An interrupted download continues after the bytes that have arrived (H11).

use std::ops::Range;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::{GetOptions, GetResultPayload, ObjectMeta, ObjectStoreExt};

use super::{Bucket, BucketError, BucketErrorKind, in_background};
use crate::Timestamp;

/// A large object is read in ranges of this size.
const RANGE_BYTES: u64 = 4 << 20;
/// The number of ranges that are read at once.
const PARALLEL_RANGES: usize = 4;

/// The bytes of a download so far.
#[derive(Default)]
struct Received {
    bytes: Vec<u8>,
    /// The version of the object that they are from, and the range of the whole download.
    origin: Option<(ObjectMeta, Range<u64>)>,
}

impl Bucket {
    /// Reads a whole object.
    pub async fn get(&self, key: &str) -> Result<Bytes, BucketError> {
        self.read(key, None).await
    }

    /// Reads a part of an object.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        self.read(key, Some(range)).await
    }

    /// Reads an object of `size` bytes in pieces.
    pub fn download(&self, key: &str, size: u64) -> impl Stream<Item = Result<Bytes, BucketError>> + Send + use<> {
        let (bucket, key) = (self.clone(), key.to_owned());
        let requests = (0..size.div_ceil(RANGE_BYTES)).map(move |number| {
            let (bucket, key, start) = (bucket.clone(), key.clone(), number * RANGE_BYTES);
            in_background(async move { bucket.get_range(&key, start..size.min(start + RANGE_BYTES)).await })
        });
        stream::iter(requests).buffered(PARALLEL_RANGES)
    }

    /// Returns the size of an object, or `None` if it does not exist.
    pub async fn size(&self, key: &str) -> Result<Option<u64>, BucketError> {
        match self.find(key, |bucket| bucket.head(key)).await {
            Ok(object) => Ok(Some(object.size)),
            Err(error) if error.kind == BucketErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns when an object was written, by the store's clock.
    pub async fn modified(&self, key: &str) -> Result<Timestamp, BucketError> {
        let object = self.find(key, |bucket| bucket.head(key)).await?;
        Ok(Timestamp(object.last_modified.timestamp_millis()))
    }

    pub(crate) async fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.find(key, |bucket| bucket.read_resuming(key, range.clone())).await
    }

    /// Reads from this bucket, or else from the previous one. An object on an unmounted share does not count as missing.
    async fn find<'b, T, F>(&'b self, key: &str, read: impl Fn(&'b Bucket) -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>>,
    {
        let mut bucket = self;
        loop {
            let error = match Box::pin(read(bucket)).await {
                Ok(found) => return Ok(found),
                Err(error) => error,
            };
            bucket.check_mount().await?;
            match &bucket.previous {
                Some(previous) if error.kind == BucketErrorKind::NotFound => {
                    previous.keys().insert(key.to_owned());
                    bucket = &previous.bucket;
                }
                _ => return Err(error),
            }
        }
    }

    async fn head(&self, key: &str) -> Result<ObjectMeta, BucketError> {
        let path = self.path(key)?;
        self.client
            .retry
            .run(|| self.request(key, 0, self.client.store.head(&path)))
            .await
    }

    /// Repeats the request for as long as each attempt gets further than all before it, or an outage is tolerated.
    async fn read_resuming(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let (mut received, mut furthest, mut first_failure) = (Received::default(), 0, None);
        loop {
            let is_resumed = !received.bytes.is_empty();
            let Err(error) = self.read_rest(key, range.clone(), &mut received).await else {
                self.client.retry.record_response();
                return Ok(received.bytes.into());
            };
            if received.bytes.len() > furthest {
                (furthest, first_failure) = (received.bytes.len(), None);
                self.client.retry.record_response();
            } else if is_resumed && !error.kind.is_transient() {
                // The object was replaced, or the server does not support ranges.
                received = Received::default();
            } else {
                self.client.retry.wait_to_retry(error, &mut first_failure).await?;
            }
        }
    }

    async fn read_rest(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        received: &mut Received,
    ) -> Result<(), BucketError> {
        let resumed = received.origin.clone().filter(|_| !received.bytes.is_empty());
        let rest = resumed
            .as_ref()
            .map(|(_, whole)| whole.start + received.bytes.len() as u64..whole.end);
        let (path, options) = (self.path(key)?, GetOptions::new().with_range(rest.or(range)));
        let response = self.request(key, 0, self.client.store.get_opts(&path, options)).await?;
        match resumed {
            Some((version, _)) if version != response.meta => {
                let cause = "the object was replaced during its download".to_owned();
                return Err(BucketError::new(BucketErrorKind::Other, self.url_of(key), cause));
            }
            Some(_) => {}
            None => received.origin = Some((response.meta.clone(), response.range.clone())),
        }
        let length = response.range.end - response.range.start;
        if matches!(response.payload, GetResultPayload::File(..)) {
            // The library streams a file in small pieces, each of which changes the thread twice.
            received.bytes = self.request(key, length, response.bytes()).await?.into();
            return Ok(());
        }
        received.bytes.reserve_exact(length.min(2 * RANGE_BYTES) as usize);
        let mut pieces = response.into_stream();
        while let Some(piece) = self.request(key, 0, pieces.try_next()).await? {
            received.bytes.extend_from_slice(&piece);
        }
        Ok(())
    }
}
