//! The part of the fuzz target that feeds stream chunks and parity datagrams to the reassembler.
//!
//! ```text
//! event = kind u8 | length u8 | a datagram after its class, or: offset u16 | bytes of the stream
//! ```

use bytes::{Bytes, BytesMut};

use super::block::{ParityBlock, ParityDatagram};
use super::reassembly::Reassembler;

const DATAGRAM: u8 = 0;
const STREAM: u8 = 1;

pub(crate) const SEED_STREAM: &[u8] = b"the second row of this block is lost";

/// Feeds `events` to a reassembler, and returns the bytes that it delivers in order.
pub(crate) fn run(mut events: &[u8]) -> BytesMut {
    let (mut reassembly, mut stream) = (Reassembler::new(0), BytesMut::new());
    while let [kind, length, rest @ ..] = events {
        let body;
        (body, events) = rest.split_at(rest.len().min(usize::from(*length)));
        if *kind == DATAGRAM {
            if let Some(parity) = ParityDatagram::decode(Bytes::copy_from_slice(body)) {
                reassembly.insert_parity(parity);
            }
        } else if let Some((offset, bytes)) = body.split_first_chunk() {
            reassembly.insert(u16::from_le_bytes(*offset).into(), Bytes::copy_from_slice(bytes));
        }
        let before = stream.len();
        assert_eq!(reassembly.deliver(&mut stream), stream.len() - before);
    }
    stream
}

/// Returns the events for a block with one lost row, and its parity.
pub(crate) fn seed() -> Vec<u8> {
    let block = ParityBlock {
        start: 0,
        length: SEED_STREAM.len() as u32,
        width: 8,
        parities: 2,
    };
    let parity = ParityDatagram {
        block,
        offset: 0,
        bytes: block.parity(SEED_STREAM).into(),
    };
    let events = [
        (STREAM, [&[0, 0], &SEED_STREAM[..8]].concat()),
        (STREAM, [&[16, 0], &SEED_STREAM[16..]].concat()),
        (DATAGRAM, parity.encode(0)[1..].to_vec()),
    ];
    events
        .map(|(kind, body)| [vec![kind, body.len() as u8], body].concat())
        .concat()
}
