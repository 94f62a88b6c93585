//! The sender's side: parity for the bytes written to a stream, in proportion to the losses of the path.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quinn::Connection;

use super::{
    super::{Class, congestion, metrics::PeerMetrics},
    block::{Block, HEADER_LEN, PARITIES, Parity, ROWS},
};

/// Maximum difference between the payload of a packet with stream data and of a datagram.
const STREAM_GAIN: usize = 32;
/// Accepted share of blocks that lose more than can be restored.
const UNRESTORED: f64 = 0.002;
/// Paths that lose less than this get no parity.
const NO_LOSS: f64 = 0.0001;
/// Interval of measuring the losses of the path, and the weight of older measurements.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const FADING: f64 = 0.98;
/// Minimum number of packets for a valid measurement.
const FEWEST_PACKETS: f64 = 500.0;
/// Time for which a block waits for more bytes: a sixteenth of the round trip, within these bounds.
const WAIT_MIN: Duration = Duration::from_millis(1);
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The block of a stream that is being written.
pub(crate) struct Cover {
    connection: Connection,
    class: Class,
    metrics: PeerMetrics,
    /// The stream's offset of the next byte.
    end: u64,
    block: Vec<u8>,
    /// The present block, if it gets parity.
    writing: Vec<Bytes>,
    /// The time when the block ends without more bytes.
    due: Option<Instant>,
    path: Path,
}

impl Cover {
    /// Parity for a stream at this offset.
    pub(crate) fn new(connection: Connection, class: Class, metrics: PeerMetrics, written: u64) -> Self {
        Self {
            path: Path::new(Instant::now()),
            connection,
            class,
            metrics,
            end: written,
            block: Vec::new(),
            writing: Vec::new(),
            due: None,
        }
    }

    /// Resolves when the waiting time of the block is over; never without a block.
    pub(crate) async fn due(&self) {
        match self.due {
            Some(due) => tokio::time::sleep_until(due.into()).await,
            None => std::future::pending().await,
        }
    }

    /// Records bytes before they are written.
    pub(crate) fn writing(&mut self, pieces: &[Bytes]) {
        self.path.look(Instant::now(), &self.connection);
        if self.class != Class::Bulk && self.path.wants_parity() {
            self.writing.extend_from_slice(pieces);
        } else {
            self.pass(pieces);
        }
    }

    /// Skips bytes, which get no parity.
    fn pass(&mut self, pieces: &[Bytes]) {
        self.end += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        self.block.clear();
        self.due = None;
    }

    /// Adds the written bytes to the parity.
    pub(crate) fn written(&mut self) {
        let pieces = std::mem::take(&mut self.writing);
        if pieces.is_empty() {
            return;
        }
        let Some(width) = self.width() else {
            return self.pass(&pieces);
        };
        let now = Instant::now();
        for piece in &pieces {
            let mut rest = &piece[..];
            while !rest.is_empty() {
                let (taken, left) = rest.split_at(rest.len().min((width * ROWS).saturating_sub(self.block.len())));
                self.block.extend_from_slice(taken);
                self.end += taken.len() as u64;
                rest = left;
                if self.block.len() >= width * ROWS {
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

    /// Sends the parity of the block, and begins another one.
    pub(crate) fn send(&mut self) {
        self.due = None;
        let bytes = std::mem::take(&mut self.block);
        let (Some(width), Some(datagram)) = (self.width(), self.connection.max_datagram_size()) else {
            return;
        };
        let width = width.min(bytes.len());
        let rows = bytes.len().div_ceil(width);
        if rows > ROWS {
            // The path carries smaller packets than when the block was begun.
            return;
        }
        let block = Block {
            start: self.end - bytes.len() as u64,
            length: bytes.len() as u32,
            width: width as u16,
            parities: parities(rows, self.path.loss()) as u8,
        };
        let parity = Bytes::from(block.parity(&bytes));
        let mut place = 0;
        while place < parity.len() {
            let end = parity.len().min(place + datagram - HEADER_LEN);
            let piece = Parity {
                block,
                place: place as u32,
                bytes: parity.slice(place..end),
            };
            let datagram = piece.encode(self.class.index() as u8);
            self.metrics.parity.inc_by(datagram.len() as u64);
            // A datagram without room is dropped: parity is only an optimisation.
            let _ = self.connection.send_datagram(datagram);
            place = end;
        }
        self.block = bytes;
        self.block.clear();
    }

    /// The width of rows; `None` if the peer accepts no datagrams.
    fn width(&self) -> Option<usize> {
        Some(self.connection.max_datagram_size()? + STREAM_GAIN)
    }
}

/// The losses of the path.
#[derive(Debug)]
struct Path {
    looked: Instant,
    /// Packets up to the last measurement.
    total: (u64, u64),
    /// Recent packets, and the lost ones among them.
    sent: f64,
    lost: f64,
    /// The path has spare capacity.
    has_room: bool,
    wait: Duration,
}

impl Path {
    fn new(now: Instant) -> Self {
        Self {
            looked: now,
            total: (0, 0),
            sent: 0.0,
            lost: 0.0,
            has_room: false,
            wait: WAIT_MIN,
        }
    }

    fn look(&mut self, now: Instant, connection: &Connection) {
        if now.duration_since(self.looked) < LOOK_INTERVAL {
            return;
        }
        self.looked = now;
        let path = connection.stats().path;
        let (sent, lost) = std::mem::replace(&mut self.total, (path.sent_packets, path.lost_packets));
        self.sent = self.sent * FADING + path.sent_packets.saturating_sub(sent) as f64;
        self.lost = self.lost * FADING + path.lost_packets.saturating_sub(lost) as f64;
        self.has_room = congestion::has_room(connection);
        self.wait = (path.rtt / 16).clamp(WAIT_MIN, WAIT_MAX);
    }

    fn loss(&self) -> f64 {
        self.lost / self.sent.max(FEWEST_PACKETS)
    }

    /// If congestion causes the losses, parity would increase it.
    fn wants_parity(&self) -> bool {
        self.has_room && self.loss() > NO_LOSS
    }
}

/// The smallest number of rows of parity that nearly always restores blocks with this number of rows.
fn parities(rows: usize, loss: f64) -> usize {
    (1..PARITIES)
        .find(|parities| more_lost_than(*parities, rows + parities + 1, loss) < UNRESTORED)
        .unwrap_or(PARITIES)
}

/// The probability that more than `most` of these packets are lost.
fn more_lost_than(most: usize, packets: usize, loss: f64) -> f64 {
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
        assert_eq!(parities(32, 0.9), PARITIES);
    }

    #[test]
    fn the_odds_are_those_of_dice() {
        let two_sixes = more_lost_than(1, 2, 1.0 / 6.0);
        assert!((two_sixes - 1.0 / 36.0).abs() < 1e-12);
    }
}
