//! Repeats the unacknowledged tail of the control stream while a distant path is silent.
//!
//! After an outage, QUIC retransmits only once a newer packet is acknowledged, so a stream stays blocked for another
//! round trip. An election that has started during the outage would wait that long for its promises. The tail is sent
//! as a block of one row with one parity row, from which the receiver restores it as soon as one copy arrives.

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
/// A copy fits in one datagram on any path.
const MAX_TAIL_BYTES: usize = 1024;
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

    fn encode(&mut self) -> Option<ParityDatagram> {
        let length = u16::try_from(self.bytes.len()).ok().filter(|length| *length > 0)?;
        let block = ParityBlock {
            start: self.end - u64::from(length),
            length: length.into(),
            width: length,
            parities: 1,
        };
        let bytes = block.parity(self.bytes.make_contiguous()).into();
        Some(ParityDatagram {
            block,
            offset: 0,
            bytes,
        })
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

    /// Waits until a copy is due, and returns its datagram. Safe to cancel.
    pub(crate) async fn next_copy(&mut self) -> Bytes {
        if let Some(due) = self.silence.and_then(|silence| silence.next_copy) {
            tokio::time::sleep_until(due.into()).await;
            if let Some(datagram) = self.take_copy(Instant::now()) {
                return datagram;
            }
        }
        std::future::pending().await
    }

    /// Returns a copy and schedules the next one, unless the silence has ended or copies cannot help.
    fn take_copy(&mut self, now: Instant) -> Option<Bytes> {
        self.check_acks(now);
        let silence = self.silence.as_mut()?;
        silence.next_copy = None;
        // If the first write of the silence has left the tail, a copy would leave a gap.
        let (oldest, _) = *self.tail.writes.front()?;
        if oldest > silence.since || now.duration_since(silence.since) > MAX_SILENCE {
            return None;
        }
        let datagram = self.tail.encode()?.encode(TrafficClass::Control.index() as u8);
        let budget = self.connection.stats().path.cwnd.max(1) as f64 * WINDOW_SHARE;
        let interval = MAX_SILENCE.mul_f64((datagram.len() + PACKET_OVERHEAD) as f64 / budget);
        silence.next_copy = Some(now + interval.max(MIN_COPY_INTERVAL));
        Some(datagram)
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
            writes in vec(vec(any::<u8>(), 0..1200), 1..8),
            lost in 1..4_usize,
        ) {
            let (mut tail, now) = (Tail::new(7), Instant::now());
            for write in &writes {
                let (first, second) = write.split_at(write.len() / 3);
                tail.push(now, &[first, second].map(Bytes::copy_from_slice));
            }
            let (delivered, lost) = writes.split_at(writes.len().saturating_sub(lost));
            let mut reassembly = Reassembler::new(7 + delivered.concat().len() as u64);
            if let Some(copy) = tail.encode() {
                let decoded = ParityDatagram::decode(copy.encode(0).slice(1..));
                reassembly.insert_parity(decoded.expect("a valid datagram"));
            }
            let mut read = BytesMut::new();
            reassembly.deliver(&mut read);
            let expected = Some(lost.concat()).filter(|lost| lost.len() <= MAX_TAIL_BYTES);
            prop_assert_eq!(read.to_vec(), expected.unwrap_or_default());
        }
    }
}
