//! Sends a range in key order that is too large for memory.
//!
//! A gRPC message begins with its length, so the range is read twice at one revision. The first pass divides it into
//! pieces and measures them. The second reads each piece when the client has received the previous one. The revision
//! is pinned meanwhile, so a compaction fails the call only if its client has stalled or is very slow.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::FutureExt;
use prost::Message;
use proto::etcdserverpb::RangeResponse;
use storage::machine::{KeyValueRef, Page, Range, ReadPin, StillWanted};
use tokio::sync::watch;
use tokio::time;
use tonic::Status;
use tracing::warn;

use super::budget::{ClientBudget, RepeatedRead, UnsentResponse};
use super::chunks::{ChunkWriter, key_value_lengths};
use super::range_encoder::message_length;
use crate::{Api, AppliedState};

/// A piece ends with the key at which it reaches this size.
const PIECE_BYTES: usize = 1 << 20;

/// How far a client may fall behind [`PIECE_TIME`] before its revision is unpinned. A pin delays garbage collection.
const PIN_TIMEOUT: Duration = Duration::from_secs(60);

/// By how much each piece extends the pin.
const PIECE_TIME: Duration = Duration::from_secs(1);

/// The field `kvs` of a `RangeResponse`.
const KEYS_TAG: u32 = 2;

#[derive(Copy, Clone, Default)]
struct PieceSize {
    keys: i64,
    bytes: usize,
}

/// The page of the first pass. It is full at gRPC's maximum message size.
#[derive(Default)]
struct PieceSizes {
    pieces: Vec<PieceSize>,
    bytes: usize,
}

impl Page for PieceSizes {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let (_, bytes) = key_value_lengths(found);
        match self.pieces.last_mut() {
            Some(piece) if piece.bytes < PIECE_BYTES => {
                piece.keys += 1;
                piece.bytes += bytes;
            }
            _ => self.pieces.push(PieceSize { keys: 1, bytes }),
        }

        self.bytes += bytes;
        u32::try_from(self.bytes).is_ok()
    }

    fn holds(&mut self, _: usize) -> bool {
        true
    }

    fn clear(&mut self) {
        *self = PieceSizes::default();
    }
}

/// The page of the second pass.
#[derive(Default)]
struct PieceEncoder {
    writer: ChunkWriter,
    bytes: usize,
    last_key: Vec<u8>,
}

impl Page for PieceEncoder {
    fn take(&mut self, found: &KeyValueRef<'_>) -> bool {
        let (length, bytes) = key_value_lengths(found);
        self.writer.write_key_value(KEYS_TAG, found, length);
        self.bytes += bytes;
        found.key.clone_into(&mut self.last_key);
        true
    }

    fn holds(&mut self, _: usize) -> bool {
        true
    }

    fn clear(&mut self) {
        *self = PieceEncoder::default();
    }
}

/// A pin that is released when this is dropped, or is not renewed often enough. A task owns the pin, because
/// nothing polls the response of a stalled client.
struct ExpiringPin {
    pin: Weak<ReadPin>,
    renewals: watch::Sender<()>,
}

impl ExpiringPin {
    fn new(pin: Arc<ReadPin>) -> ExpiringPin {
        let (renewals, mut renewed) = watch::channel(());
        let weak = Arc::downgrade(&pin);
        tokio::spawn(async move {
            let latest = || time::Instant::now() + PIN_TIMEOUT;
            let mut deadline = latest();
            while let Ok(Ok(())) = time::timeout_at(deadline, renewed.changed()).await {
                deadline = latest().min(deadline + PIECE_TIME);
            }
            drop(pin);
        });
        ExpiringPin { pin: weak, renewals }
    }

    /// Extends the pin for one piece. Returns `None` if the pin has expired.
    fn renew(&self) -> Option<Arc<ReadPin>> {
        self.renewals.send_replace(());
        self.pin.upgrade()
    }
}

/// A response that has been measured.
struct PiecewiseResponse {
    api: Api,
    client: ClientBudget,
    until: Option<Instant>,
    range: Range,
    pin: ExpiringPin,
    /// The parts of the message before and after its keys.
    front: Bytes,
    back: Bytes,
    pieces: Vec<PieceSize>,
    /// Delays [`Api::range_streams_finished`].
    _active: watch::Receiver<()>,
}

impl Api {
    /// Returns the first piece of a range's response, which leads to the others.
    pub(super) async fn read_piecewise(
        &self,
        client: &ClientBudget,
        mut range: Range,
        until: Option<Instant>,
    ) -> Result<Arc<UnsentResponse>, Status> {
        let active = self.inner.range_streams.subscribe();
        let pin = Arc::new(ReadPin::default());
        let measured = range.clone();
        let measuring_pin = pin.clone();
        let measure = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut sizes = PieceSizes::default();
            Ok(
                match store.range_pinned(&measured, &measuring_pin, &mut sizes, wanted)? {
                    Some(found) => Some(Ok((sizes, found))),
                    None => message_length(sizes.bytes).err().map(Err),
                },
            )
        };
        let (sizes, (summary, revision)) = self.read_on_pool(until, measure).await??;
        if range.revision <= 0 {
            range.revision = revision.0;
        }

        let front = RangeResponse {
            header: Some(self.header(revision)),
            ..RangeResponse::default()
        };
        let back = RangeResponse {
            more: summary.more,
            count: summary.count,
            ..RangeResponse::default()
        };
        let length = message_length(front.encoded_len() + sizes.bytes + back.encoded_len())?;
        let front = [&[0], &length.to_be_bytes()[..], &front.encode_to_vec()].concat();

        let first_key = range.key.clone();
        let response = Arc::new(PiecewiseResponse {
            api: self.clone(),
            client: client.clone(),
            until,
            range,
            pin: ExpiringPin::new(pin),
            front: front.into(),
            back: back.encode_to_vec().into(),
            pieces: sizes.pieces,
            _active: active,
        });
        response.read_piece(0, first_key).await
    }
}

impl PiecewiseResponse {
    /// Reads the piece `index`, which begins at `key`.
    async fn read_piece(self: Arc<Self>, index: usize, key: Bytes) -> Result<Arc<UnsentResponse>, Status> {
        let mut chunks = Vec::new();
        if index == 0 {
            chunks.push(self.front.clone());
        }

        // There is no piece if all keys were deleted before the first pass.
        let size = self.pieces.get(index).copied().unwrap_or_default();
        let reservation = self.api.reserve_response(&self.client, size.bytes, self.until).await?;
        let encoder = self.encode(size, key.clone()).await?;
        chunks.extend(encoder.writer.finish());

        let later = self.pieces.get(index + 1..).unwrap_or_default();
        if later.is_empty() {
            chunks.push(self.back.clone());
        }
        chunks.retain(|chunk| !chunk.is_empty());

        let piece = reservation.into_response(chunks);
        piece.allow_resuming(|| self.reader(index, key));
        if !later.is_empty() {
            let bytes = later.iter().map(|size| size.bytes).sum::<usize>() + self.back.len();
            let next_key = [&encoder.last_key[..], &[0]].concat();
            piece.continue_with(bytes, self.reader(index + 1, next_key.into()));
        }
        Ok(piece)
    }

    async fn encode(&self, size: PieceSize, key: Bytes) -> Result<PieceEncoder, Status> {
        // A new pin works unless the revision has been compacted.
        let pin = self.pin.renew().unwrap_or_default();
        // Without a valid pin, only a read that ends by itself, at its limit, notices a concurrent compaction.
        let range = Range {
            key,
            limit: size.keys,
            ..self.range.clone()
        };
        let read = move |store: &dyn AppliedState, wanted: StillWanted<'_>| {
            let mut encoder = PieceEncoder::default();
            Ok(store.range_pinned(&range, &pin, &mut encoder, wanted)?.map(|_| encoder))
        };
        let encoder = self.api.read_on_pool(self.until, read).await?;

        // C13: no further piece may come from a diverged state.
        if encoder.bytes != size.bytes || self.api.status().is_quarantined() {
            return Err(Status::unavailable("synod: the node's state changed during the read"));
        }
        Ok(encoder)
    }

    fn reader(self: &Arc<Self>, index: usize, key: Bytes) -> RepeatedRead {
        let response = self.clone();
        // The message has begun, so the client sees only a reset of its stream.
        let log = |status: &Status| warn!(error = status.message(), "failed to finish sending a large range");
        Box::new(move || {
            let piece = response.clone().read_piece(index, key.clone());
            piece.map(move |piece| piece.inspect_err(log).ok()).boxed()
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pin_lasts_until_its_client_falls_behind_or_its_response_ends() {
        let steady = ExpiringPin::new(Arc::default());
        for _ in 0..1000 {
            sleep(PIECE_TIME / 2).await;
            assert!(steady.renew().is_some());
        }
        sleep(PIN_TIMEOUT * 2).await;
        assert!(steady.renew().is_none());

        let slow = ExpiringPin::new(Arc::default());
        for is_pinned in [true, true, false] {
            sleep(PIN_TIMEOUT * 2 / 5).await;
            assert_eq!(slow.renew().is_some(), is_pinned);
        }

        let pin = Arc::new(ReadPin::default());
        drop(ExpiringPin::new(pin.clone()));
        sleep(PIN_TIMEOUT / 2).await;
        assert_eq!(Arc::strong_count(&pin), 1);
    }
}
