//! Routes frames from peers to their logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use paxos::ClusterId;
use paxos::wire::Envelope;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tracing::debug;
use transport::{FrameSink, InboundFrames};

/// The maximum number of frame batches queued for one core.
const QUEUE_CAPACITY: usize = 4096;

/// How long the router waits for a log whose queue is full, which also delays the frames of all other logs. After this
/// time the router drops the frames for the full queue. Peers retransmit values and promises (N2, N3), but the outcome
/// of a forwarded command becomes unknown.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(100);

/// Routes incoming frames to the logs of this node. Clones share the same routes.
#[derive(Clone)]
pub struct FrameRouter {
    logs: Arc<RwLock<BTreeMap<ClusterId, LogQueue>>>,
    queue_bytes: u32,
}

#[derive(Clone)]
struct LogQueue {
    sender: mpsc::Sender<InboundFrames>,
    free_bytes: Arc<Semaphore>,
}

impl FrameRouter {
    /// Creates a router that queues up to `queue_bytes` for each log, or one batch if that is larger.
    #[must_use]
    pub fn new(queue_bytes: usize) -> FrameRouter {
        FrameRouter {
            logs: Arc::default(),
            queue_bytes: u32::try_from(queue_bytes).unwrap_or(u32::MAX),
        }
    }

    /// Waits for room in `queue`, and adds the frames. Returns `false` if the log has stopped.
    async fn send(&self, queue: LogQueue, mut inbound: InboundFrames) -> bool {
        let bytes: usize = inbound.frames.iter().map(Bytes::len).sum();
        let bytes = bytes.min(self.queue_bytes as usize) as u32;
        inbound.permit = queue.free_bytes.acquire_many_owned(bytes).await.ok();
        queue.sender.send(inbound).await.is_ok()
    }

    /// Registers a log, and returns the receiver of its frames.
    #[must_use]
    pub fn connect(&self, log: ClusterId) -> mpsc::Receiver<InboundFrames> {
        let (sender, frames) = mpsc::channel(QUEUE_CAPACITY);
        let free_bytes = Arc::new(Semaphore::new(self.queue_bytes as usize));
        self.logs.write().insert(log, LogQueue { sender, free_bytes });
        frames
    }

    /// Unregisters a log, whose frames are dropped from now on.
    pub fn disconnect(&self, log: ClusterId) {
        self.logs.write().remove(&log);
    }

    /// Returns the queue of the only registered log, or `None` unless there is exactly one. A single log can receive
    /// all frames, because its core ignores those for other logs.
    fn only(&self) -> Option<LogQueue> {
        let logs = self.logs.read();
        logs.values().next().filter(|_| logs.len() == 1).cloned()
    }

    fn log(&self, log: ClusterId) -> Option<LogQueue> {
        let logs = self.logs.read();
        logs.get(&log).cloned()
    }
}

impl FrameSink for FrameRouter {
    async fn deliver(&self, inbound: InboundFrames) -> bool {
        if let Some(only) = self.only() {
            // Apply backpressure to the peers while the queue is full. There is no other log that this could delay.
            return self.send(only, inbound).await;
        }
        let InboundFrames {
            from, class, frames, ..
        } = inbound;
        let mut sorted: BTreeMap<ClusterId, Vec<Bytes>> = BTreeMap::new();
        for frame in frames {
            if let Some(log) = Envelope::cluster_of(&frame) {
                sorted.entry(log).or_default().push(frame);
            }
        }
        for (log, frames) in sorted {
            let Some(queue) = self.log(log) else { continue };
            let inbound = InboundFrames {
                from,
                class,
                frames,
                permit: None,
            };
            if timeout(QUEUE_TIMEOUT, self.send(queue, inbound)).await.is_err() {
                debug!(peer = %from, log = log.0, "inbound queue of log is full, dropping frames from peer");
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use transport::TrafficClass;

    use super::*;

    fn inbound(logs: &[u64]) -> InboundFrames {
        InboundFrames {
            from: NodeId(2),
            permit: None,
            class: TrafficClass::Control,
            frames: logs
                .iter()
                .map(|log| Bytes::copy_from_slice(&log.to_le_bytes()))
                .collect(),
        }
    }

    fn taken(frames: &mut mpsc::Receiver<InboundFrames>) -> usize {
        std::iter::from_fn(|| frames.try_recv().ok())
            .map(|inbound| inbound.frames.len())
            .sum()
    }

    #[tokio::test]
    async fn each_log_gets_its_own_frames() {
        let switch = FrameRouter::new(1 << 20);
        let mut one = switch.connect(ClusterId(1));
        assert!(switch.deliver(inbound(&[1, 9])).await);
        assert_eq!(taken(&mut one), 2, "a single log gets all frames");
        let mut two = switch.connect(ClusterId(2));
        assert!(switch.deliver(inbound(&[1, 2, 9, 2])).await);
        assert_eq!((taken(&mut one), taken(&mut two)), (1, 2));
        switch.disconnect(ClusterId(2));
        assert!(switch.deliver(inbound(&[2])).await);
        assert_eq!((taken(&mut one), taken(&mut two)), (1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_queue_holds_its_bytes_or_one_larger_batch() {
        let switch = FrameRouter::new(3 * size_of::<u64>());
        let (mut one, _other) = (switch.connect(ClusterId(1)), switch.connect(ClusterId(2)));
        for (batch, queued) in [(&[1][..], 3), (&[1; 5], 5)] {
            for _ in 0..10 {
                assert!(switch.deliver(inbound(batch)).await);
            }
            assert_eq!(taken(&mut one), queued);
        }
    }

    #[tokio::test]
    async fn a_full_queue_does_not_block_other_logs() {
        let switch = FrameRouter::new(1 << 20);
        let (mut one, _busy) = (switch.connect(ClusterId(1)), switch.connect(ClusterId(2)));
        for _ in 0..=QUEUE_CAPACITY {
            assert!(switch.deliver(inbound(&[2])).await);
        }
        assert!(switch.deliver(inbound(&[1, 2])).await);
        assert_eq!(taken(&mut one), 1);
    }
}
