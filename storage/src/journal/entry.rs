//! The bytes of one slot.
//!
//! Entries carry a checksum of slot and content: so reading an entry detects a disk that returns another slot's
//! block, or an old one, independent of the engine's checks.

use bytes::{Bytes, BytesMut};
use paxos::{Logged, Pieces, Slot};

use crate::values::Place;

const CHECKSUM: usize = 4;

/// Stands behind the checksum of a row that only names a place; no entry begins with it.
const PLACE: u8 = 0xfe;

/// Encodes a slot's entry to `bytes`, whose memory is reused for all entries.
pub(super) fn encode(slot: Slot, logged: &Logged, bytes: &mut BytesMut) {
    bytes.clear();
    bytes.extend_from_slice(&[0; CHECKSUM]);
    logged.encode_behind(bytes);
    let (head, content) = bytes.split_at_mut(CHECKSUM);
    head.copy_from_slice(&checksum(slot, content).to_le_bytes());
}

/// A slot's entry without a copy of a large batch: the checksum, and the pieces of the rest.
pub(super) fn pieces(slot: Slot, logged: &Logged) -> ([u8; CHECKSUM], Vec<Bytes>) {
    let Pieces { mut before, last } = logged.pieces();
    before.extend(Some(last).filter(|last| !last.is_empty()));
    let sum = before
        .iter()
        .fold(checksum(slot, &[]), |sum, piece| crc32c::crc32c_append(sum, piece));
    (sum.to_le_bytes(), before)
}

/// The decoded entry of a slot.
pub(super) fn decode(slot: Slot, bytes: &[u8]) -> Result<Logged, String> {
    Logged::decode(Bytes::copy_from_slice(checked(slot, bytes)?)).map_err(|error| error.to_string())
}

/// The content of a slot's bytes, if their checksum is right.
pub(super) fn checked(slot: Slot, bytes: &[u8]) -> Result<&[u8], String> {
    let Some((stored, content)) = bytes.split_first_chunk::<CHECKSUM>() else {
        return Err(format!("it has {} bytes, fewer than its checksum", bytes.len()));
    };
    let stored = u32::from_le_bytes(*stored);
    let found = checksum(slot, content);
    if stored != found {
        return Err(format!("its checksum is {found:08x}, but {stored:08x} was stored"));
    }
    Ok(content)
}

/// The row of an entry that is in a file of values.
pub(super) fn encode_place(slot: Slot, place: Place) -> Vec<u8> {
    let mut content = vec![PLACE];
    place.encode(&mut content);
    [&checksum(slot, &content).to_le_bytes()[..], &content].concat()
}

/// The place that a row names, if it is an undamaged row of that kind.
pub(super) fn decode_place(slot: Slot, row: &[u8]) -> Option<Place> {
    let (place, _) = Place::decode(row.get(CHECKSUM..)?.strip_prefix(&[PLACE])?)?;
    checked(slot, row).is_ok().then_some(place)
}

fn checksum(slot: Slot, content: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&slot.0.to_le_bytes()), content)
}

#[cfg(test)]
mod tests {
    use paxos::{Ballot, Batch, Value};
    use quorum::NodeId;

    use super::*;

    #[test]
    fn an_entry_of_another_slot_or_with_a_flipped_bit_is_refused() {
        let ballot = Ballot {
            round: 3,
            leader: NodeId(2),
        };
        let logged = Logged::Voted(ballot, Value::Commands(Batch::pack([])));
        let mut bytes = BytesMut::from(&b"another entry"[..]);
        encode(Slot(7), &logged, &mut bytes);
        let (sum, rest) = pieces(Slot(7), &logged);
        assert_eq!([&sum[..], &rest.concat()].concat(), bytes);
        assert_eq!(decode(Slot(7), &bytes), Ok(logged));
        assert!(decode(Slot(8), &bytes).is_err());
        assert!(decode(Slot(7), &bytes[..3]).is_err());
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(decode(Slot(7), &flipped).is_err(), "byte {at}");
        }
    }
}
