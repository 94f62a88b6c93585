//! Downloads, decrypts and verifies objects.

use std::io::{self, Read};

use backup::encryption::{DecryptError, decrypt, is_encrypted};
use backup::{DecodeError, Decoder};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use storage::snapshot::{SnapshotError, SnapshotHeader};
use storage::tables::TablesError;

use super::{ArchiveReader, RestoreError};
use crate::bucket::in_background;
use crate::{
    BucketError, BucketErrorKind, Descriptor, FormatError, History, HistoryId, Point, Segment, SegmentName,
    StoredObject,
};

/// The number of segments that are downloaded ahead of the replay.
const PARALLEL_SEGMENTS: usize = 16;
const READ_BUFFER_BYTES: u64 = 4 << 20;

impl ArchiveReader {
    /// Reads the newest usable copy of the descriptor. If there is none, returns the error of the newest.
    pub(super) fn read_descriptor(&self, history: &History) -> Result<Descriptor, RestoreError> {
        let read = |key: String, decode: fn(&HistoryId, &[u8]) -> Result<Descriptor, FormatError>| {
            let response = self.block_on(history.bucket().get(&key));
            let url = history.bucket().location_of(&key);
            let bytes = response.map_err(unreadable(&url))?;
            decode(history.owner_of(&key), &bytes).map_err(invalid(&url))
        };
        let mut first_error = None;
        for base in self.block_on(history.list_base_descriptors())?.into_iter().rev() {
            match read(history.base_descriptor_key(base), Descriptor::decode_with_checksum) {
                Err(RestoreError::Bucket(error)) if error.stalled_url().is_some() => {
                    // The other copies are tried only if the store responds.
                    self.block_on(history.list_base_descriptors())?;
                    first_error = first_error.or(Some(error.into()));
                }
                Err(RestoreError::Bucket(error)) => return Err(error.into()),
                Err(
                    error @ RestoreError::InvalidObject {
                        cause: FormatError::Newer(_),
                        ..
                    },
                ) => return Err(error),
                Err(error) => first_error = first_error.or(Some(error)),
                Ok(descriptor) => return Ok(descriptor),
            }
        }
        read(history.descriptor_key(), Descriptor::decode).map_err(|error| first_error.unwrap_or(error))
    }

    /// Reads segments in the given order.
    pub(super) fn read_segments(
        &self,
        history: &History,
        segments: &[StoredObject<SegmentName>],
    ) -> impl Iterator<Item = Result<Segment, RestoreError>> {
        let requests = segments
            .iter()
            .map(|segment| in_background(read_segment(history.clone(), segment.name)));
        let mut responses = Box::pin(stream::iter(requests).buffered(PARALLEL_SEGMENTS));
        std::iter::from_fn(move || self.block_on(responses.next()))
    }

    /// Reads a base, and passes each verified chunk to `take`, which returns whether to go on. After an error, the
    /// caller must discard the chunks.
    pub(super) fn read_base(
        &self,
        history: &History,
        base: StoredObject<Point>,
        take: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<SnapshotHeader, RestoreError> {
        let key = history.base_key(base.name);
        let url = history.bucket().location_of(&key);
        let undecodable = |error| {
            invalid(&url)(match error {
                DecodeError::Truncated { bytes } => FormatError::Truncated(bytes),
                DecodeError::Damaged { what } => FormatError::Damaged(what),
                error => FormatError::Damaged(error.to_string()),
            })
        };
        let mut chunk = |chunk: &[u8]| {
            take(chunk)
                .then_some(())
                .ok_or(SnapshotError::from(TablesError::Unwanted))
        };
        let mut ranges = Box::pin(history.bucket().download(&key, base.bytes));
        let stored = RangeReader {
            ranges: std::iter::from_fn(|| self.block_on(ranges.next())).fuse(),
            current: Bytes::new(),
        };
        let mut plaintext = decrypt(stored, history.bucket().identities()).map_err(undecryptable(&url))?;
        let (mut decoder, mut range) = (Decoder::default(), Vec::new());
        loop {
            range.clear();
            let read = plaintext.by_ref().take(READ_BUFFER_BYTES).read_to_end(&mut range);
            if read.map_err(DecryptError::from).map_err(undecryptable(&url))? == 0 {
                break;
            }
            let fed = decoder.feed(&range, &mut chunk, &mut |_, _| Ok(()));
            // A foreign header comes first, because it may be the reason why `take` has stopped.
            if let Some(header) = decoder.header() {
                check_header(history, base.name, header).map_err(invalid(&url))?;
            }
            fed.map_err(undecodable)?;
        }
        Ok(decoder.finish().map_err(undecodable)?.header)
    }
}

/// Reads the ranges of a download. Its errors wrap a [`BucketError`].
struct RangeReader<I> {
    ranges: I,
    current: Bytes,
}

impl<I: Iterator<Item = Result<Bytes, BucketError>>> Read for RangeReader<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self
                .ranges
                .next()
                .transpose()
                .map_err(io::Error::other)?
                .unwrap_or_default();
        }
        (&mut self.current).reader().read(buffer)
    }
}

async fn read_segment(history: History, name: SegmentName) -> Result<Segment, RestoreError> {
    let key = history.segment_key(name);
    let url = history.bucket().location_of(&key);
    let mut bytes = history.bucket().get(&key).await.map_err(unreadable(&url))?;
    if is_encrypted(&bytes) {
        let mut plaintext = Vec::with_capacity(bytes.len());
        let reader = decrypt(bytes.reader(), history.bucket().identities());
        reader
            .and_then(|mut reader| Ok(reader.read_to_end(&mut plaintext)?))
            .map_err(undecryptable(&url))?;
        bytes = plaintext.into();
    }
    Segment::decode(history.owner_of(&key), name, &bytes).map_err(invalid(&url))
}

/// Checks that a base has the state that its name promises.
fn check_header(history: &History, name: Point, header: &SnapshotHeader) -> Result<(), FormatError> {
    let (id, SnapshotHeader { origin, progress, .. }) = (history.id(), header);
    let (log, slot, revision) = (origin.cluster_id.0, progress.applied, progress.revision.0);
    if (&origin.cluster, log, slot, revision) == (&id.cluster, id.id, name.slot, name.revision) {
        return Ok(());
    }
    Err(FormatError::Foreign(format!(
        "it has slot {slot} and revision {revision} of the log {log:016x} in the cluster {}",
        origin.cluster
    )))
}

fn unreadable(url: &str) -> impl Fn(BucketError) -> RestoreError {
    move |error| match error.kind {
        BucketErrorKind::NotFound => RestoreError::MissingObject { url: url.to_owned() },
        BucketErrorKind::ColdStorage
        | BucketErrorKind::Denied
        | BucketErrorKind::ServerError
        | BucketErrorKind::Other => RestoreError::UnreadableObject {
            url: url.to_owned(),
            cause: error,
        },
        _ => error.into(),
    }
}

fn undecryptable(url: &str) -> impl Fn(DecryptError) -> RestoreError {
    move |cause| {
        if let DecryptError::Io(error) = &cause
            && let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<BucketError>())
        {
            return unreadable(url)(error.clone());
        }
        match cause {
            DecryptError::Damaged => invalid(url)(FormatError::Damaged(cause.to_string())),
            cause => RestoreError::Decrypt {
                url: url.to_owned(),
                cause,
            },
        }
    }
}

fn invalid(url: &str) -> impl Fn(FormatError) -> RestoreError {
    move |cause| RestoreError::InvalidObject {
        url: url.to_owned(),
        cause,
    }
}
