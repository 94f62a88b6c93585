//! The sender's side: adds parity to the bytes written to a stream, in proportion to the path's loss rate.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quinn::Connection;

use super::{
    super::{TrafficClass, congestion, metrics::PeerMetrics},
    block::{HEADER_LEN, MAX_PARITY_ROWS, MAX_ROWS, ParityBlock, ParityDatagram},
};

/// The maximum number of bytes by which a packet's stream payload can exceed a datagram's payload.
const STREAM_PAYLOAD_EXTRA: usize = 32;
/// The target for the fraction of blocks that cannot be restored because too many of their packets are lost.
const MAX_UNRESTORED_RATE: f64 = 0.002;
/// Paths with a lower loss rate than this get no parity.
const MIN_LOSS_RATE: f64 = 0.0001;
/// How often the path's loss rate is sampled, and the decay factor for older samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const DECAY_FACTOR: f64 = 0.98;
/// The loss rate is computed over at least this many packets, so that one early loss is not overrated.
const MIN_SAMPLE_PACKETS: f64 = 500.0;
/// How long an incomplete block waits for more bytes before its parity is sent: a sixteenth of the round trip, clamped
/// to these bounds.
const MIN_BLOCK_DELAY: Duration = Duration::from_millis(1);
const MAX_BLOCK_DELAY: Duration = Duration::from_millis(10);

/// Collects the bytes written to a stream into blocks, and sends their parity.
pub(crate) struct ParityEncoder {
    connection: Connection,
    class: TrafficClass,
    metrics: PeerMetrics,
    /// The stream offset of the next byte.
    end: u64,
    block: Vec<u8>,
    /// The chunks that are being written, if they need parity.
    writing: Vec<Bytes>,
    /// The time at which the parity of the current block is sent, even if the block is not full.
    due: Option<Instant>,
    path: LossEstimator,
}

impl ParityEncoder {
    /// Creates the encoder for a stream to which `after_write` bytes have already been written.
    pub(crate) fn new(connection: Connection, class: TrafficClass, metrics: PeerMetrics, after_write: u64) -> Self {
        Self {
            path: LossEstimator::new(Instant::now()),
            connection,
            class,
            metrics,
            end: after_write,
            block: Vec::new(),
            writing: Vec::new(),
            due: None,
        }
    }

    /// Resolves when the parity of the current block must be sent. Stays pending if there is no block.
    pub(crate) async fn due(&self) {
        match self.due {
            Some(due) => tokio::time::sleep_until(due.into()).await,
            None => std::future::pending().await,
        }
    }

    /// Records the chunks that are about to be written to the stream, if they need parity.
    pub(crate) fn before_write(&mut self, chunks: &[Bytes]) {
        self.path.sample(Instant::now(), &self.connection);
        if self.class != TrafficClass::Bulk && self.path.wants_parity() {
            self.writing.extend_from_slice(chunks);
        } else {
            self.skip(chunks);
        }
    }

    /// Skips bytes that get no parity.
    fn skip(&mut self, chunks: &[Bytes]) {
        self.end += chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        self.block.clear();
        self.due = None;
    }

    /// Adds the bytes that were just written to the current block.
    pub(crate) fn after_write(&mut self) {
        let chunks = std::mem::take(&mut self.writing);
        if chunks.is_empty() {
            return;
        }
        let Some(width) = self.width() else {
            return self.skip(&chunks);
        };
        let now = Instant::now();
        for chunk in &chunks {
            let mut rest = &chunk[..];
            while !rest.is_empty() {
                let (taken, left) = rest.split_at(rest.len().min((width * MAX_ROWS).saturating_sub(self.block.len())));
                self.block.extend_from_slice(taken);
                self.end += taken.len() as u64;
                rest = left;
                if self.block.len() >= width * MAX_ROWS {
                    self.send();
                }
            }
        }
        match self.due {
            _ if self.block.is_empty() => {}
            None => self.due = Some(now + self.path.wait),
            Some(due) if due <= now => self.send(),
            Some(_) => {}
        }
    }

    /// Sends the parity of the current block, and starts a new block.
    pub(crate) fn send(&mut self) {
        self.due = None;
        let bytes = std::mem::take(&mut self.block);
        let (Some(width), Some(datagram)) = (self.width(), self.connection.max_datagram_size()) else {
            return;
        };
        let width = width.min(bytes.len());
        let rows = bytes.len().div_ceil(width);
        if rows > MAX_ROWS {
            // The path's MTU has shrunk since the block was started.
            return;
        }
        let block = ParityBlock {
            start: self.end - bytes.len() as u64,
            length: bytes.len() as u32,
            width: width as u16,
            parities: parities(rows, self.path.loss()) as u8,
        };
        let parity = Bytes::from(block.parity(&bytes));
        let mut place = 0;
        while place < parity.len() {
            let end = parity.len().min(place + datagram - HEADER_LEN);
            let chunk = ParityDatagram {
                block,
                offset: place as u32,
                bytes: parity.slice(place..end),
            };
            let datagram = chunk.encode(self.class.index() as u8);
            self.metrics.parity.inc_by(datagram.len() as u64);
            // Errors are ignored, because parity is only an optimisation.
            let _ = self.connection.send_datagram(datagram);
            place = end;
        }
        self.block = bytes;
        self.block.clear();
    }

    /// Returns the row width, or `None` if the peer accepts no datagrams.
    fn width(&self) -> Option<usize> {
        Some(self.connection.max_datagram_size()? + STREAM_PAYLOAD_EXTRA)
    }
}

/// Estimates the loss rate of the path.
#[derive(Debug)]
struct LossEstimator {
    sampled_at: Instant,
    /// The total numbers of sent and lost packets at the last sample.
    total: (u64, u64),
    /// The decayed counts of recently sent and lost packets.
    sent: f64,
    lost: f64,
    /// Whether the path has spare capacity.
    has_spare_capacity: bool,
    wait: Duration,
}

impl LossEstimator {
    fn new(now: Instant) -> Self {
        Self {
            sampled_at: now,
            total: (0, 0),
            sent: 0.0,
            lost: 0.0,
            has_spare_capacity: false,
            wait: MIN_BLOCK_DELAY,
        }
    }

    fn sample(&mut self, now: Instant, connection: &Connection) {
        if now.duration_since(self.sampled_at) < SAMPLE_INTERVAL {
            return;
        }
        self.sampled_at = now;
        let path = connection.stats().path;
        let (sent, lost) = std::mem::replace(&mut self.total, (path.sent_packets, path.lost_packets));
        self.sent = self.sent * DECAY_FACTOR + path.sent_packets.saturating_sub(sent) as f64;
        self.lost = self.lost * DECAY_FACTOR + path.lost_packets.saturating_sub(lost) as f64;
        self.has_spare_capacity = congestion::has_spare_capacity(connection);
        self.wait = (path.rtt / 16).clamp(MIN_BLOCK_DELAY, MAX_BLOCK_DELAY);
    }

    fn loss(&self) -> f64 {
        self.lost / self.sent.max(MIN_SAMPLE_PACKETS)
    }

    /// Returns whether parity is worth sending. It is not sent on a congested path, where the extra traffic would cause
    /// more losses.
    fn wants_parity(&self) -> bool {
        self.has_spare_capacity && self.loss() > MIN_LOSS_RATE
    }
}

/// Returns the smallest number of parity rows that almost always restores a block of `rows` rows.
fn parities(rows: usize, loss: f64) -> usize {
    (1..MAX_PARITY_ROWS)
        .find(|parities| loss_tail_probability(*parities, rows + parities + 1, loss) < MAX_UNRESTORED_RATE)
        .unwrap_or(MAX_PARITY_ROWS)
}

/// Returns the probability that more than `most` of `packets` packets are lost.
fn loss_tail_probability(most: usize, packets: usize, loss: f64) -> f64 {
    let (mut exactly, mut up_to) = ((1.0 - loss).powi(packets as i32), 0.0);
    for lost in 0..=most {
        up_to += exactly;
        exactly *= loss / (1.0 - loss) * (packets - lost) as f64 / (lost + 1) as f64;
    }
    1.0 - up_to
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parity_grows_with_what_is_lost_and_not_with_the_block() {
        assert_eq!(parities(1, 0.001), 1);
        assert_eq!([0.001, 0.01, 0.04].map(|loss| parities(12, loss)), [1, 2, 4]);
        assert_eq!([0.001, 0.01, 0.04].map(|loss| parities(32, loss)), [1, 3, 6]);
        assert_eq!(parities(32, 0.9), MAX_PARITY_ROWS);
    }

    #[test]
    fn the_probability_matches_that_of_two_dice() {
        let two_sixes = loss_tail_probability(1, 2, 1.0 / 6.0);
        assert!((two_sixes - 1.0 / 36.0).abs() < 1e-12);
    }
}
