//! A bounded queue of frames between any thread and one writer task.
//!
//! The lock is a normal mutex, held for a few instructions and never across an await. Senders wake the writer only if it sleeps.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{QueueLimits, frames::Frame};

/// The result of queueing a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PushOutcome {
    Queued,
    Full,
    Closed,
}

#[derive(Debug)]
pub(super) struct FrameQueue {
    limits: QueueLimits,
    state: Mutex<QueueState>,
    ready: Notify,
}

#[derive(Debug, Default)]
struct QueueState {
    frames: VecDeque<Frame>,
    bytes: usize,
    phase: QueuePhase,
    /// Set when the queue overflows. No further frame is accepted until the queue is empty, so that later frames cannot
    /// overtake the dropped frame when it is resent.
    overrun: bool,
    writer_sleeps: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum QueuePhase {
    /// There is no connection: no frame is accepted.
    #[default]
    Closed,
    Open,
    /// No frame is accepted; queued ones are still sent.
    Draining,
}

impl FrameQueue {
    pub(super) fn new(limits: QueueLimits) -> Self {
        Self {
            limits,
            state: Mutex::default(),
            ready: Notify::new(),
        }
    }

    /// Appends a frame if it fits. An empty queue accepts any frame, because a large frame could otherwise never be
    /// sent.
    pub(super) fn push(&self, frame: impl Into<Frame>) -> PushOutcome {
        let frame = frame.into();
        let mut state = self.state.lock();
        if state.phase != QueuePhase::Open {
            return PushOutcome::Closed;
        }
        let full = state.frames.len() >= self.limits.frames || state.bytes + frame.length() > self.limits.bytes;
        let full = full && !state.frames.is_empty();
        if state.overrun || full {
            state.overrun = true;
            return PushOutcome::Full;
        }
        state.bytes += frame.length();
        state.frames.push_back(frame);
        let wake = std::mem::take(&mut state.writer_sleeps);
        drop(state);
        if wake {
            self.ready.notify_one();
        }
        PushOutcome::Queued
    }

    /// Starts accepting frames, once there is a connection.
    pub(super) fn open(&self) {
        self.state.lock().phase = QueuePhase::Open;
    }

    /// Stops accepting frames. [`FrameQueue::drain`] returns false once the queue is empty.
    pub(super) fn finish(&self) {
        let mut state = self.state.lock();
        if state.phase == QueuePhase::Open {
            state.phase = QueuePhase::Draining;
        }
        drop(state);
        self.ready.notify_one();
    }

    /// Stops accepting frames, drops the queued ones, and returns their number.
    pub(super) fn close(&self) -> usize {
        let dropped = std::mem::take(&mut *self.state.lock());
        self.ready.notify_one();
        dropped.frames.len()
    }

    /// Returns whether the queue has overflowed and is now empty again. In that case, clears the overflow flag, so that
    /// frames are accepted again.
    pub(super) fn take_recovered(&self) -> bool {
        let mut state = self.state.lock();
        state.frames.is_empty() && std::mem::take(&mut state.overrun)
    }

    /// Waits for frames and appends them to `batch`, oldest first, until about `bytes` bytes have been moved. Returns
    /// false, with nothing moved, once the queue is closed or drained.
    pub(super) async fn drain(&self, batch: &mut Vec<Frame>, bytes: usize) -> bool {
        loop {
            {
                let mut state = self.state.lock();
                let (mut taken, before) = (0, batch.len());
                while taken < bytes {
                    let Some(frame) = state.frames.pop_front() else { break };
                    taken += frame.length();
                    state.bytes -= frame.length();
                    batch.push(frame);
                }
                if batch.len() > before {
                    return true;
                }
                if state.phase != QueuePhase::Open {
                    return false;
                }
                state.writer_sleeps = true;
            }
            self.ready.notified().await;
            // The logs of several keyspaces may send at the same moment. Yield, so that their frames can share packets.
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn queue() -> FrameQueue {
        let queue = FrameQueue::new(QueueLimits { frames: 3, bytes: 10 });
        queue.open();
        queue
    }

    #[test]
    fn both_bounds_hold() {
        let queue = queue();
        assert_eq!(queue.push(Bytes::from_static(b"12345678")), PushOutcome::Queued);
        assert_eq!(
            queue.push(Bytes::from_static(b"123")),
            PushOutcome::Full,
            "11 bytes of 10"
        );
        let queue = self::queue();
        for _ in 0..3 {
            assert_eq!(queue.push(Bytes::new()), PushOutcome::Queued);
        }
        assert_eq!(queue.push(Bytes::new()), PushOutcome::Full, "4 frames of 3");
    }

    #[tokio::test]
    async fn an_empty_queue_accepts_an_oversized_frame() {
        let queue = queue();
        assert_eq!(queue.push(Bytes::from_static(b"12345678901")), PushOutcome::Queued);
        assert_eq!(queue.push(Bytes::from_static(b"1")), PushOutcome::Full);
        assert!(queue.drain(&mut Vec::new(), 100).await && queue.take_recovered());
    }

    #[tokio::test]
    async fn after_a_drop_nothing_goes_in_until_the_queue_is_empty() {
        let queue = queue();
        assert_eq!(queue.push(Bytes::from_static(b"12345678")), PushOutcome::Queued);
        assert_eq!(queue.push(Bytes::from_static(b"123")), PushOutcome::Full);
        assert_eq!(
            queue.push(Bytes::from_static(b"4")),
            PushOutcome::Full,
            "it would overtake the one that was dropped"
        );
        assert!(!queue.take_recovered());
        assert!(queue.drain(&mut Vec::new(), 100).await);
        assert!(queue.take_recovered() && !queue.take_recovered());
        assert_eq!(queue.push(Bytes::from_static(b"123")), PushOutcome::Queued);
    }

    #[tokio::test]
    async fn a_closed_queue_accepts_and_returns_no_frames() {
        let queue = queue();
        assert_eq!(queue.push(Bytes::from_static(b"1")), PushOutcome::Queued);
        assert_eq!(queue.close(), 1);
        assert_eq!(queue.push(Bytes::from_static(b"2")), PushOutcome::Closed);
        let mut batch = Vec::new();
        assert!(!queue.drain(&mut batch, 100).await);
        assert_eq!(queue.close(), 0);
    }

    #[tokio::test]
    async fn a_draining_queue_returns_its_remaining_frames() {
        let queue = queue();
        assert_eq!(queue.push(Bytes::from_static(b"1")), PushOutcome::Queued);
        queue.finish();
        assert_eq!(queue.push(Bytes::from_static(b"2")), PushOutcome::Closed);
        let mut batch = Vec::new();
        assert!(queue.drain(&mut batch, 100).await);
        assert!(matches!(&batch[..], [only] if only.last == "1"));
        batch.clear();
        assert!(!queue.drain(&mut batch, 100).await);
    }

    #[tokio::test]
    async fn a_sleeping_writer_is_woken() {
        let queue = std::sync::Arc::new(queue());
        let writer = tokio::spawn({
            let queue = queue.clone();
            async move {
                let mut batch = Vec::new();
                while batch.len() < 20 && queue.drain(&mut batch, 1).await {}
                batch.len()
            }
        });
        for _ in 0..20 {
            while queue.push(Bytes::from_static(b"x")) == PushOutcome::Full {
                tokio::task::yield_now().await;
            }
            tokio::task::yield_now().await;
        }
        assert_eq!(writer.await.expect("the writer does not panic"), 20);
    }
}
