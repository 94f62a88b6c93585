//! The encoding of a journal entry.
//!
//! Each entry has a checksum of its slot number and content. A read therefore detects a disk that returns a stale block
//! or the block of another slot, independently of the engine's checks.

use bytes::{Bytes, BytesMut};
use paxos::{EncodedChunks, JournalEntry, Slot};

use crate::values::ValueLocation;

/// A stored entry is damaged.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum EntryError {
    #[error("the entry has only {length} bytes, too few for a checksum")]
    TooShort { length: usize },
    #[error("checksum mismatch: computed {computed:08x}, stored {stored:08x}")]
    ChecksumMismatch { computed: u32, stored: u32 },
    #[error("{0}")]
    Undecodable(String),
}

const CHECKSUM_LEN: usize = 4;

/// Marks a row that contains a pointer into the value log instead of an entry. The tag follows the checksum, and no
/// encoded entry begins with this byte.
const POINTER_TAG: u8 = 0xfe;

/// Encodes a slot's entry to `bytes`, whose memory is reused for all entries.
pub(super) fn encode(slot: Slot, logged: &JournalEntry, bytes: &mut BytesMut) {
    bytes.clear();
    bytes.extend_from_slice(&[0; CHECKSUM_LEN]);
    logged.encode_into(bytes);

    let (head, content) = bytes.split_at_mut(CHECKSUM_LEN);
    head.copy_from_slice(&checksum(slot, content).to_le_bytes());
}

/// Encodes a slot's entry without copying a large batch. Returns the checksum and the remaining bytes in chunks.
pub(super) fn encode_vectored(slot: Slot, logged: &JournalEntry) -> ([u8; CHECKSUM_LEN], Vec<Bytes>) {
    let EncodedChunks { mut before, last } = logged.pieces();
    if !last.is_empty() {
        before.push(last);
    }

    let sum = before
        .iter()
        .fold(checksum(slot, &[]), |sum, chunk| crc32c::crc32c_append(sum, chunk));
    (sum.to_le_bytes(), before)
}

/// Verifies and decodes a slot's entry.
pub(super) fn decode(slot: Slot, bytes: &[u8]) -> Result<JournalEntry, EntryError> {
    JournalEntry::decode(Bytes::copy_from_slice(verify(slot, bytes)?))
        .map_err(|error| EntryError::Undecodable(error.to_string()))
}

/// Verifies the checksum of a slot's entry, and returns the bytes after it.
pub(super) fn verify(slot: Slot, bytes: &[u8]) -> Result<&[u8], EntryError> {
    let Some((stored, content)) = bytes.split_first_chunk::<CHECKSUM_LEN>() else {
        return Err(EntryError::TooShort { length: bytes.len() });
    };

    let stored = u32::from_le_bytes(*stored);
    let computed = checksum(slot, content);
    if stored != computed {
        return Err(EntryError::ChecksumMismatch { computed, stored });
    }
    Ok(content)
}

/// Encodes the row for an entry that is stored in the value log.
pub(super) fn encode_pointer(slot: Slot, location: ValueLocation) -> Vec<u8> {
    let mut content = vec![POINTER_TAG];
    location.encode(&mut content);
    [&checksum(slot, &content).to_le_bytes()[..], &content].concat()
}

/// Returns the value log location in a row, or `None` if the row is not a valid pointer.
pub(super) fn decode_pointer(slot: Slot, row: &[u8]) -> Option<ValueLocation> {
    let (location, _) = ValueLocation::decode(row.get(CHECKSUM_LEN..)?.strip_prefix(&[POINTER_TAG])?)?;
    verify(slot, row).ok()?;
    Some(location)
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
        let logged = JournalEntry::Voted(ballot, Value::Commands(Batch::pack([])));
        let mut bytes = BytesMut::from(&b"another entry"[..]);
        encode(Slot(7), &logged, &mut bytes);
        let (sum, rest) = encode_vectored(Slot(7), &logged);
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
