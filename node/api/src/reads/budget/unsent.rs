//! A response that is being sent, and that may be evicted and resumed meanwhile.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{EvictedError, Placement, RESUMABLE_STALL_TIMEOUT, Reservation, STALL_TIMEOUT};

/// The unsent chunks of one response.
pub(crate) struct UnsentResponse {
    pub(super) state: Mutex<UnsentChunks>,
}

pub(super) struct UnsentChunks {
    chunks: VecDeque<Bytes>,
    queued_bytes: usize,
    /// Covers `chunks`, and the chunk that the connection is sending.
    pub(super) reservation: Reservation,
    /// When the client last took a chunk.
    last_read_at: Instant,
    eviction: Option<EvictionCause>,
    read_again: Option<RepeatedRead>,
    /// If the chunks are only a piece of the response: the size of the later pieces, and the read of the next one.
    continuation: Option<(usize, RepeatedRead)>,
}

#[derive(Copy, Clone, PartialEq, Eq)]
enum EvictionCause {
    Stalled,
    Preempted,
}

/// Starts a read that yields the same bytes as an earlier one, unless it fails.
pub(crate) type RepeatedRead = Box<dyn Fn() -> BoxFuture<'static, Option<Arc<UnsentResponse>>> + Send>;

impl UnsentChunks {
    /// Drops the chunks if the client has stopped reading, and returns whether it has.
    pub(super) fn evict_if_stalled(&mut self) -> bool {
        let timeout = if self.read_again.is_some() {
            RESUMABLE_STALL_TIMEOUT
        } else {
            STALL_TIMEOUT
        };
        let is_stalled = self.last_read_at.elapsed() >= timeout;
        if is_stalled && !std::mem::take(&mut self.chunks).is_empty() {
            self.eviction = Some(EvictionCause::Stalled);
            self.reservation.client.set_stalled(true);
        }
        is_stalled
    }

    /// Drops a read that is in the overflow slot. If it cannot be resumed, its client must repeat the call, so the
    /// write must have `waited` longer.
    pub(super) fn preempt(&mut self, waited: Duration) {
        if self.reservation.placement == Some(Placement::Overflow)
            && self.reservation.client.applied_at.is_none()
            && (self.read_again.is_some() || waited >= STALL_TIMEOUT)
            && !std::mem::take(&mut self.chunks).is_empty()
        {
            self.eviction = Some(EvictionCause::Preempted);
            self.reservation.shrink_to(0);
        }
    }

    fn error(&self) -> EvictedError {
        let applied_at = self.reservation.client.applied_at;
        EvictedError { applied_at }
    }

    /// Returns the read of the next piece, if all of this one was sent.
    fn take_continuation(&mut self) -> Option<RepeatedRead> {
        if self.eviction.is_some() {
            return None;
        }
        self.continuation.take().map(|(_, read)| read)
    }

    /// Drops all but the last `bytes`.
    fn keep_last(&mut self, bytes: usize) {
        while self.queued_bytes > bytes
            && let Some(chunk) = self.chunks.front_mut()
        {
            let dropped = chunk.len().min(self.queued_bytes - bytes);
            chunk.advance(dropped);
            self.queued_bytes -= dropped;
            if chunk.is_empty() {
                self.chunks.pop_front();
            }
        }
    }
}

impl UnsentResponse {
    /// `reservation` must have the size of the chunks.
    pub(super) fn new(chunks: Vec<Bytes>, reservation: Reservation) -> Arc<UnsentResponse> {
        Arc::new(UnsentResponse {
            state: Mutex::new(UnsentChunks {
                chunks: chunks.into(),
                queued_bytes: reservation.bytes(),
                reservation,
                last_read_at: Instant::now(),
                eviction: None,
                read_again: None,
                continuation: None,
            }),
        })
    }

    /// Returns the number of bytes that are not sent yet.
    pub(crate) fn queued_bytes(&self) -> usize {
        let state = self.state.lock();
        state.queued_bytes + state.continuation.as_ref().map_or(0, |(bytes, _)| *bytes)
    }

    /// Appends `bytes` that are not in memory, and of which `read` yields the first piece.
    pub(crate) fn continue_with(&self, bytes: usize, read: RepeatedRead) {
        self.state.lock().continuation = Some((bytes, read));
    }

    /// Lets the response survive preemptions, and one stall. `read_again` is called only if it can be evicted at all.
    pub(crate) fn allow_resuming(&self, read_again: impl FnOnce() -> RepeatedRead) {
        let mut state = self.state.lock();
        state.read_again = state.reservation.placement.map(|_| read_again());
    }

    /// Returns the unsent part of an evicted response, if that can be read again, or else the response's next piece.
    pub(crate) async fn resume(self: Arc<Self>) -> Result<Arc<UnsentResponse>, EvictedError> {
        let continuation = self.state.lock().take_continuation();
        if let Some(read) = continuation {
            let next_piece = read();
            return next_piece.await.ok_or_else(|| self.state.lock().error());
        }

        let (read_again, unsent_bytes, cause, error) = {
            let mut state = self.state.lock();
            state.reservation.client.set_stalled(false);
            (
                state.read_again.take(),
                state.queued_bytes,
                state.eviction,
                state.error(),
            )
        };
        let read_again = read_again.ok_or(error)?;
        let read = read_again();
        let response = read.await.ok_or(error)?;
        let mut state = response.state.lock();
        state.keep_last(unsent_bytes);
        state.read_again = (cause == Some(EvictionCause::Preempted)).then_some(read_again);
        drop(state);
        Ok(response)
    }

    /// Returns the next chunk, and releases the memory of the previous one. Fails if that chunk is not in memory, and
    /// the caller must [resume](UnsentResponse::resume) the response.
    pub(crate) fn next(&self) -> Result<Option<Bytes>, EvictedError> {
        let state = &mut *self.state.lock();
        if state.eviction.is_some() {
            return Err(state.error());
        }
        state.reservation.shrink_to(state.queued_bytes);
        let Some(chunk) = state.chunks.pop_front() else {
            state.reservation.client.set_stalled(false);
            return match state.continuation {
                Some(_) => Err(state.error()),
                None => Ok(None),
            };
        };
        state.queued_bytes -= chunk.len();
        state.last_read_at = Instant::now();
        Ok(Some(chunk))
    }
}
