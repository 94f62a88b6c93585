//! Repeats the unacknowledged tail of the control stream while a distant path is silent.
//!
//! After an outage, QUIC retransmits only once a newer packet is acknowledged, so a stream stays blocked for another
//! round trip. An election that has started during the outage would wait that long for its promises. The tail is sent
//! as blocks of one row with one parity row, from which the receiver restores it as soon as one copy arrives.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quinn::Connection;

use super::block::{ParityBlock, ParityDatagram};
use crate::TrafficClass;
use crate::link::{MAX_ACK_DELAY, ack_marker};

/// On a path with a shorter round trip, QUIC's retransmission is quick enough.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(10);
/// The first copy is sent after this long plus a round trip without an acknowledgement.
const FIRST_COPY_AFTER: Duration = Duration::from_millis(100);
const MIN_COPY_INTERVAL: Duration = Duration::from_millis(20);
/// No copy is sent after this long. By then, a detour or the election timeout handles the outage.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// Each keyspace adds its pre-vote and its `Prepare`. The copies of a longer tail would be too far apart to help.
const MAX_TAIL_BYTES: usize = 8 << 10;
/// A block of this size fits in one datagram on any path.
const BLOCK_BYTES: usize = 1024;
/// The copies of one silence use at most this fraction of the congestion window, to leave room for new packets.
const WINDOW_SHARE: f64 = 0.25;
/// The approximate size of the QUIC headers and the authentication tag in a copy's packet.
const PACKET_OVERHEAD: usize = 40;

/// The most recent bytes of a stream.
#[derive(Debug)]
struct Tail {
    /// The stream offset after the last byte.
    end: u64,
    bytes: VecDeque<u8>,
    /// The time and the length of each write in `bytes`.
    writes: VecDeque<(Instant, usize)>,
}

impl Tail {
    fn new(end: u64) -> Tail {
        Tail {
            end,
            bytes: VecDeque::new(),
            writes: VecDeque::new(),
        }
    }

    /// Appends a write, and drops the oldest ones to make room. A write that is too long empties the tail.
    fn push(&mut self, now: Instant, chunks: &[Bytes]) {
        let length: usize = chunks.iter().map(Bytes::len).sum();
        self.end += length as u64;
        while self.bytes.len() + length > MAX_TAIL_BYTES && self.pop_oldest(|_| true) {}
        if (1..=MAX_TAIL_BYTES).contains(&length) {
            chunks.iter().for_each(|chunk| self.bytes.extend(&chunk[..]));
            self.writes.push_back((now, length));
        }
    }

    /// Drops the oldest write if its time satisfies `predicate`, and returns whether it did.
    fn pop_oldest(&mut self, predicate: impl Fn(Instant) -> bool) -> bool {
        let Some(&(_, length)) = self.writes.front().filter(|(at, _)| predicate(*at)) else {
            return false;
        };
        self.writes.pop_front();
        self.bytes.drain(..length);
        true
    }

    /// Returns the datagrams of one copy.
    fn encode(&mut self) -> Vec<Bytes> {
        let starts = (self.end - self.bytes.len() as u64..).step_by(BLOCK_BYTES);
        let blocks = self.bytes.make_contiguous().chunks(BLOCK_BYTES).zip(starts);
        let datagrams = blocks.map(|(bytes, start)| {
            let block = ParityBlock {
                start,
                length: bytes.len() as u32,
                width: bytes.len() as u16,
                parities: 1,
            };
            let datagram = ParityDatagram {
                block,
                offset: 0,
                bytes: block.parity(bytes).into(),
            };
            datagram.encode(TrafficClass::Control.index() as u8)
        });
        datagrams.collect()
    }
}

/// The time since the first write after the last acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Silence {
    since: Instant,
    /// `None` once the copies have stopped.
    next_copy: Option<Instant>,
}

/// Sends copies of the tail of one connection's control stream.
pub(crate) struct TailRepeater {
    connection: Connection,
    tail: Tail,
    /// The connection's [`ack_marker`], and when it was read.
    acks: (u128, Instant),
    silence: Option<Silence>,
}

impl TailRepeater {
    /// Creates the repeater for a stream to which `written` bytes have already been written.
    pub(crate) fn new(connection: Connection, written: u64) -> TailRepeater {
        TailRepeater {
            acks: (ack_marker(&connection), Instant::now()),
            connection,
            tail: Tail::new(written),
            silence: None,
        }
    }

    /// Returns whether a path with this minimum round trip needs a repeater.
    pub(crate) fn is_needed(min_round_trip: Duration) -> bool {
        min_round_trip >= MIN_ROUND_TRIP
    }

    /// Records the chunks that are about to be written to the stream.
    pub(crate) fn before_write(&mut self, chunks: &[Bytes]) {
        let now = Instant::now();
        self.check_acks(now);
        self.tail.push(now, chunks);
        let connection = &self.connection;
        self.silence.get_or_insert_with(|| Silence {
            since: now,
            next_copy: Some(now + connection.rtt() + FIRST_COPY_AFTER),
        });
    }

    /// Ends the silence after a new acknowledgement. QUIC can then detect the loss of all earlier packets by itself.
    fn check_acks(&mut self, now: Instant) {
        let latest = ack_marker(&self.connection);
        let (previous, read_at) = std::mem::replace(&mut self.acks, (latest, now));
        if latest != previous {
            self.silence = None;
            let in_flight = self.connection.rtt() + MAX_ACK_DELAY;
            while self.tail.pop_oldest(|written| written + in_flight < read_at) {}
        }
    }

    /// Waits until a copy is due, and returns its datagrams. Safe to cancel.
    pub(crate) async fn next_copy(&mut self) -> Vec<Bytes> {
        if let Some(due) = self.silence.and_then(|silence| silence.next_copy) {
            tokio::time::sleep_until(due.into()).await;
            if let Some(datagrams) = self.take_copy(Instant::now()) {
                return datagrams;
            }
        }
        std::future::pending().await
    }

    /// Returns a copy and schedules the next one, unless the silence has ended or copies cannot help.
    fn take_copy(&mut self, now: Instant) -> Option<Vec<Bytes>> {
        self.check_acks(now);
        let silence = self.silence.as_mut()?;
        silence.next_copy = None;
        // If the first write of the silence has left the tail, a copy would leave a gap.
        let (oldest, _) = *self.tail.writes.front()?;
        if oldest > silence.since || now.duration_since(silence.since) > MAX_SILENCE {
            return None;
        }
        let budget = self.connection.stats().path.cwnd as f64 * WINDOW_SHARE;
        // Make room for two copies. The writes before the silence are the most likely to have arrived.
        while self.tail.bytes.len() as f64 > budget / 2.0 && self.tail.pop_oldest(|written| written < silence.since) {}
        let datagrams = self.tail.encode();
        let bytes: usize = datagrams.iter().map(|datagram| datagram.len() + PACKET_OVERHEAD).sum();
        let budget_share = bytes as f64 / budget;
        if budget_share > 1.0 {
            return None;
        }
        silence.next_copy = Some(now + MAX_SILENCE.mul_f64(budget_share).max(MIN_COPY_INTERVAL));
        Some(datagrams)
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::{collection::vec, prelude::*};

    use super::super::reassembly::Reassembler;
    use super::*;

    proptest! {
        #[test]
        fn a_copy_restores_the_lost_writes_if_they_all_fit_and_otherwise_nothing(
            writes in vec(vec(any::<u8>(), 0..MAX_TAIL_BYTES * 9 / 8), 1..8),
            lost in 1..4_usize,
        ) {
            let (mut tail, now) = (Tail::new(7), Instant::now());
            for write in &writes {
                let (first, second) = write.split_at(write.len() / 3);
                tail.push(now, &[first, second].map(Bytes::copy_from_slice));
            }
            let (delivered, lost) = writes.split_at(writes.len().saturating_sub(lost));
            let mut reassembly = Reassembler::new(7 + delivered.concat().len() as u64);
            for datagram in tail.encode() {
                let decoded = ParityDatagram::decode(datagram.slice(1..));
                reassembly.insert_parity(decoded.expect("a valid datagram"));
            }
            let mut read = BytesMut::new();
            reassembly.deliver(&mut read);
            let expected = Some(lost.concat()).filter(|lost| lost.len() <= MAX_TAIL_BYTES);
            prop_assert_eq!(read.to_vec(), expected.unwrap_or_default());
        }
    }
}
