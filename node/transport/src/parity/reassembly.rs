//! Orders the packets of a stream, and restores lost ones from parity.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    block::{ParityBlock, ParityDatagram},
    sparse_buffer::SparseBuffer,
};

/// The number of bytes that are kept after delivery, because they are needed to restore the rest of their block when
/// its parity arrives. This is the size of the longest block.
const RETAINED_BYTES: u64 = 256 << 10;
/// The maximum number of blocks whose parity is buffered.
const MAX_BLOCKS: usize = 256;

/// The received parts of a stream and of its parity.
#[derive(Debug)]
pub(super) struct Reassembler {
    /// The stream offset of the next byte to deliver.
    next: u64,
    stream: SparseBuffer,
    /// The number of buffered bytes that are waiting for earlier ones.
    waiting: usize,
    blocks: BTreeMap<u64, (ParityBlock, SparseBuffer)>,
    restored: u64,
}

impl Reassembler {
    /// Starts reassembly at the stream offset `next`.
    pub(super) fn new(next: u64) -> Self {
        Self {
            next,
            stream: SparseBuffer::default(),
            waiting: 0,
            blocks: BTreeMap::new(),
            restored: 0,
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting
    }

    /// Returns the number of bytes restored from parity since the last call.
    pub(super) fn take_restored(&mut self) -> u64 {
        std::mem::take(&mut self.restored)
    }

    /// Adds a chunk of the stream.
    pub(super) fn insert(&mut self, at: u64, mut bytes: Bytes) {
        let passed = self.next.saturating_sub(at).min(bytes.len() as u64);
        let _ = bytes.split_to(passed as usize);
        self.waiting += self.stream.insert(at + passed, bytes);
    }

    /// Adds a parity datagram.
    pub(super) fn insert_parity(&mut self, parity: ParityDatagram) {
        let block = parity.block;
        if block.range().end <= self.next {
            return;
        }
        let full = self.blocks.len() >= MAX_BLOCKS;
        let (_, chunks) = match self.blocks.entry(block.start) {
            Entry::Occupied(known) if known.get().0 == block => known.into_mut(),
            Entry::Vacant(new) if !full => new.insert((block, SparseBuffer::default())),
            _ => return,
        };
        chunks.insert(u64::from(parity.offset), parity.bytes);
    }

    /// Appends the bytes that are now in order to `to`, and returns their number.
    pub(super) fn deliver(&mut self, to: &mut BytesMut) -> usize {
        let before = self.next;
        loop {
            while let Some(bytes) = self.stream.chunk_at(self.next) {
                self.next += bytes.len() as u64;
                self.waiting -= bytes.len();
                to.put(bytes);
            }
            if !self.restore() {
                break;
            }
        }
        self.stream.discard_before(self.next.saturating_sub(RETAINED_BYTES));
        while let Some(first) = self.blocks.first_entry()
            && first.get().0.range().end <= self.next
        {
            first.remove();
        }
        (self.next - before) as usize
    }

    /// Restores the first missing bytes, if their block has enough parity.
    fn restore(&mut self) -> bool {
        let Some((block, parity)) = self.blocks.range(..=self.next).next_back().map(|(_, known)| known) else {
            return false;
        };
        let range = block.range();
        if range.end <= self.next {
            return false;
        }
        let Some(bytes) = block.restore(&self.stream, parity) else {
            return false;
        };
        let before = self.waiting;
        self.insert(range.start, bytes.into());
        self.restored += (self.waiting - before) as u64;
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// What happens to a packet.
    #[derive(Clone, Copy, Debug)]
    enum Delivery {
        Arrives,
        /// The packet is lost, and is retransmitted after this many other packets.
        Late(usize),
    }

    fn delivery() -> impl Strategy<Value = Delivery> {
        prop_oneof![8 => Just(Delivery::Arrives), 1 => (1..60_usize).prop_map(Delivery::Late)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn a_stream_arrives_as_it_was_sent_whatever_is_lost(
            bytes in vec(any::<u8>(), 1..20_000),
            deliveries in vec(delivery(), 40),
            parities in 1..4_u8,
        ) {
            let mut arrivals: Vec<(usize, u64, Result<Bytes, ParityDatagram>)> = Vec::new();
            let mut sent = 0;
            let mut arrive = |bytes: Result<Bytes, ParityDatagram>, at: u64| {
                let late = match deliveries[sent % deliveries.len()] {
                    Delivery::Arrives => 0,
                    Delivery::Late(by) => by,
                };
                // Lost parity is not retransmitted.
                if late == 0 || bytes.is_ok() {
                    arrivals.push((sent + late, at, bytes));
                }
                sent += 1;
            };
            for (index, part) in bytes.chunks(2500).enumerate() {
                let start = 2500 * index as u64;
                for (packet, bytes) in part.chunks(190).enumerate() {
                    arrive(Ok(Bytes::copy_from_slice(bytes)), start + 190 * packet as u64);
                }
                let block = ParityBlock { start, length: part.len() as u32, width: 200, parities };
                for (packet, bytes) in block.parity(part).chunks(190).enumerate() {
                    let place = 190 * packet as u32;
                    arrive(Err(ParityDatagram { block, offset: place, bytes: Bytes::copy_from_slice(bytes) }), 0);
                }
            }
            arrivals.sort_by_key(|(when, ..)| *when);
            let (mut reassembly, mut read) = (Reassembler::new(0), BytesMut::new());
            for (_, at, bytes) in arrivals {
                match bytes {
                    Ok(bytes) => reassembly.insert(at, bytes),
                    Err(parity) => reassembly.insert_parity(parity),
                }
                reassembly.deliver(&mut read);
            }
            prop_assert_eq!(&read[..], &bytes[..]);
            prop_assert_eq!(reassembly.waiting(), 0);
            prop_assert!(reassembly.blocks.is_empty());
        }
    }

    #[test]
    fn a_lost_packet_does_not_hold_up_what_comes_after_it() {
        let sent: Vec<u8> = (0..1000_u32).map(|byte| byte as u8).collect();
        let block = ParityBlock {
            start: 0,
            length: 1000,
            width: 200,
            parities: 1,
        };
        let (mut reassembly, mut read) = (Reassembler::new(0), BytesMut::new());
        for at in [0, 200, 600, 800] {
            reassembly.insert(at as u64, Bytes::copy_from_slice(&sent[at..at + 200]));
        }
        assert_eq!(reassembly.deliver(&mut read), 400);
        let parity = ParityDatagram {
            block,
            offset: 0,
            bytes: block.parity(&sent).into(),
        };
        reassembly.insert_parity(parity);
        assert_eq!(reassembly.deliver(&mut read), 600);
        assert_eq!(&read[..], &sent[..]);
        assert_eq!(reassembly.take_restored(), 200);
        // The retransmission of the lost packet arrives.
        reassembly.insert(400, Bytes::copy_from_slice(&sent[400..600]));
        assert_eq!(reassembly.deliver(&mut read), 0);
    }
}
