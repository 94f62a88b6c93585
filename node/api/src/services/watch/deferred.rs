//! Sends a revision that does not fit into memory, reading it in parts as the client receives it.
//!
//! A gRPC message begins with its length, so the parts are read twice unless the client accepts fragments. If the
//! current part is evicted while the client pauses, it is read again.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{BoxStream, try_unfold};
use proto::etcdserverpb::WatchResponse;
use storage::machine::watch::{CachedPart, DeferredReadError, DeferredRevision, PartPosition, RevisionPart};
use storage::tables::TablesError;
use tokio::sync::Semaphore;
use tonic::Status;
use tracing::error;

use super::encoder::{EventSizer, FrameQueue, FrameSize, event_len};
use super::memory::charge_frame;

/// Limits the parts that are being read, and so their memory, over all keyspaces.
static READ_PERMITS: Semaphore = Semaphore::const_new(4);

/// Returns the frames of the responses for `revision`. `envelope` has their fields other than the events. A fragment
/// has about `max_bytes` at most.
pub(super) fn frames(
    revision: DeferredRevision,
    envelope: WatchResponse,
    max_bytes: usize,
    sizer: Option<EventSizer>,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let sender = RevisionSender {
        is_length_due: !revision.fragment,
        position: Some(revision.start()),
        source: Arc::new(PartSource {
            revision,
            envelope,
            max_bytes,
            sizer,
        }),
        part: EncodedPart::default(),
        offset: 0,
    };
    Box::pin(try_unfold(sender, |mut sender| async move {
        let Some(frame) = sender.next_frame().await? else {
            return Ok(None);
        };
        let capacity = frame.len();
        Ok(Some((charge_frame(frame, capacity), sender)))
    }))
}

struct PartSource {
    revision: DeferredRevision,
    envelope: WatchResponse,
    max_bytes: usize,
    sizer: Option<EventSizer>,
}

#[derive(Default)]
struct EncodedPart {
    bytes: CachedPart,
    length: usize,
    events: usize,
    next: Option<PartPosition>,
}

impl PartSource {
    fn read(&self, at: &PartPosition) -> Result<RevisionPart, Status> {
        self.revision.read(at).map_err(|error| {
            if matches!(&error, DeferredReadError::Tables(cause) if *cause != TablesError::Closing) {
                error!(%error, "cannot read events for a watch");
            }
            interrupted(&error)
        })
    }

    /// Encodes a part. Also returns its frame at `offset`, so that the client progresses even if it is evicted at once.
    fn encode(&self, at: &PartPosition, offset: usize) -> Result<(EncodedPart, Bytes), Status> {
        let part = self.read(at)?;
        let mut frames = FrameQueue::new(self.sizer);
        let mut rest = &part.events[..];
        loop {
            let (mut count, mut bytes) = (0, 0);
            for length in rest.iter().map(|event| event_len(event, true)) {
                if count > 0 && bytes + length > self.max_bytes {
                    break;
                }
                (count, bytes) = (count + 1, bytes + length);
            }
            if self.revision.fragment {
                let fragment = count < rest.len() || part.next.is_some();
                frames.push_converted_size(|sizer| sizer.measure(&rest[..count], true));
                frames.push_response(
                    &WatchResponse {
                        fragment,
                        ..self.envelope.clone()
                    },
                    bytes,
                )?;
            }
            rest[..count].iter().for_each(|event| frames.push_event(event, true));
            rest = &rest[count..];
            if rest.is_empty() {
                break;
            }
        }
        let encoded = frames.into_vec();
        let frame = Bytes::copy_from_slice(&encoded[offset..encoded.len().min(offset + FrameSize::current().bytes)]);
        let part = EncodedPart {
            length: encoded.len(),
            bytes: self.revision.cache(encoded),
            events: part.events.len(),
            next: part.next,
        };
        Ok((part, frame))
    }
}

struct RevisionSender {
    source: Arc<PartSource>,
    /// Whether the start of a message with all events must be sent next.
    is_length_due: bool,
    /// The start of the current part, or `None` after the last one.
    position: Option<PartPosition>,
    part: EncodedPart,
    /// The number of bytes of the current part that were sent.
    offset: usize,
}

impl RevisionSender {
    async fn next_frame(&mut self) -> Result<Option<Bytes>, Status> {
        if std::mem::take(&mut self.is_length_due) {
            let (bytes, converted) = self.measure().await?;
            let mut frames = FrameQueue::new(self.source.sizer);
            frames.push_converted_size(|_| converted);
            frames.push_response(&self.source.envelope, bytes)?;
            return Ok(Some(frames.into_vec().into()));
        }
        let (Some(at), offset) = (self.position.clone(), self.offset) else {
            return Ok(None);
        };
        let frame = match self.part.bytes.copy(offset, FrameSize::current().bytes) {
            Some(frame) => frame,
            None => {
                let (part, frame) = self.run_blocking(move |source| source.encode(&at, offset)).await?;
                self.part = part;
                frame
            }
        };
        self.offset += frame.len();
        if self.offset == self.part.length {
            let sent = std::mem::take(&mut self.part);
            self.source.revision.record_sent(sent.events);
            (self.position, self.offset) = (sent.next, 0);
        }
        Ok(Some(frame))
    }

    /// Returns the encoded size of all events, and their size according to the [`EventSizer`].
    async fn measure(&self) -> Result<(usize, usize), Status> {
        let mut total = (0, 0);
        let mut next = self.position.clone();
        while let Some(at) = next {
            let add_part = move |source: &PartSource| {
                let part = source.read(&at)?;
                let bytes: usize = part.events.iter().map(|event| event_len(event, true)).sum();
                let converted = source.sizer.map_or(0, |sizer| sizer.measure(&part.events, true));
                Ok(((total.0 + bytes, total.1 + converted), part.next))
            };
            (total, next) = self.run_blocking(add_part).await?;
        }
        Ok(total)
    }

    async fn run_blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce(&PartSource) -> Result<R, Status> + Send + 'static,
    ) -> Result<R, Status> {
        let source = Arc::clone(&self.source);
        // A separate task holds the permit, because a blocked connection may stop polling this future.
        let task = tokio::spawn(async move {
            let _permit = READ_PERMITS.acquire().await;
            tokio::task::spawn_blocking(move || work(&source)).await
        });
        task.await
            .and_then(|result| result)
            .map_err(|error| interrupted(&error))?
    }
}

/// Returns an error after which clients resume their watches.
fn interrupted(cause: &impl std::fmt::Display) -> Status {
    Status::unavailable(format!(
        "synod: cannot finish sending a large revision, resume the watch: {cause}"
    ))
}
