//! The encoding of a commit in a value log file.
//!
//! ```text
//! head  = crc32c u32 | length of the entries u32 | chosen slot u64 | complete u8      little-endian
//! entry = slot u64 | length u32 | the bytes of `entry`, with their checksum
//! ```
//!
//! The checksum of a head also covers its position and the journal's random salt, so that a client's value cannot be
//! mistaken for a head.

use std::io::{self, IoSlice, Write};

use bytes::Bytes;
use paxos::Slot;

use super::LogPosition;
use crate::journal::engine::WriteSet;
use crate::journal::entry;
use crate::values::ValueLocation;

const HEAD_LEN: usize = 17;
const ENTRY_HEAD_LEN: usize = 12;

/// A commit in a file.
#[derive(Debug)]
pub(super) struct ValueLogCommit {
    /// The entries, in order.
    pub(super) entries: Vec<(Slot, ValueLocation)>,
    /// The chosen prefix, or zero if it did not change.
    pub(super) chosen: Slot,
    /// Whether the file contains all changes of the commit. If not, the commit is valid only together with its rows in
    /// RocksDB (A11).
    pub(super) complete: bool,
    /// The position after the commit.
    pub(super) end: LogPosition,
}

impl ValueLogCommit {
    /// Encodes these changes as a commit at position `at`. The returned buffers share the memory of large values.
    pub(super) fn encode(
        changes: &WriteSet,
        complete: bool,
        salt: u32,
        at: LogPosition,
    ) -> (ValueLogCommit, Vec<Bytes>) {
        let narrow = |bytes: usize| u32::try_from(bytes).expect("files and commits have far less than 4 GiB");
        let mut chunks = vec![Bytes::new()];
        let mut entries = Vec::with_capacity(changes.entries.len());
        let mut offset = at.offset + narrow(HEAD_LEN);

        for (slot, logged) in &changes.entries {
            let (checksum, content) = entry::encode_vectored(*slot, logged);
            let length = narrow(checksum.len() + content.iter().map(Bytes::len).sum::<usize>());
            let head = [&slot.0.to_le_bytes()[..], &length.to_le_bytes(), &checksum];
            chunks.push(head.concat().into());
            chunks.extend(content);

            let location = ValueLocation {
                file: at.file,
                offset: offset + narrow(ENTRY_HEAD_LEN),
                length,
            };
            entries.push((*slot, location));
            offset = location.offset + length;
        }

        // The head has the total length, so its chunk is filled in last.
        let chosen = changes.chosen.unwrap_or(Slot::ZERO);
        let length = offset - at.offset - narrow(HEAD_LEN);
        let fields = [&length.to_le_bytes()[..], &chosen.0.to_le_bytes(), &[complete.into()]].concat();
        chunks[0] = [&checksum(salt, at, &fields).to_le_bytes()[..], &fields]
            .concat()
            .into();

        let commit = ValueLogCommit {
            entries,
            chosen,
            complete,
            end: LogPosition { offset, ..at },
        };
        (commit, chunks)
    }

    /// Decodes the commit at the start of `bytes`, which were read at position `at`. Returns `None` if it is incomplete
    /// or damaged.
    pub(super) fn decode(bytes: &[u8], salt: u32, at: LogPosition) -> Option<ValueLogCommit> {
        let (length, chosen, complete) = head(bytes, salt, at)?;
        let mut rest = bytes.get(HEAD_LEN..HEAD_LEN + length as usize)?;
        let end = at.offset.checked_add(HEAD_LEN as u32)?.checked_add(length)?;

        let mut entries = Vec::new();
        while !rest.is_empty() {
            let (slot, remaining) = rest.split_first_chunk()?;
            let (length, remaining) = remaining.split_first_chunk()?;
            let slot = Slot(u64::from_le_bytes(*slot));
            let length = u32::from_le_bytes(*length);
            let location = ValueLocation {
                file: at.file,
                offset: end - remaining.len() as u32,
                length,
            };

            // A power failure can keep the head of a commit, and lose any of its other pages.
            let (content, remaining) = remaining.split_at_checked(length as usize)?;
            entry::verify(slot, content).ok()?;
            entries.push((slot, location));
            rest = remaining;
        }

        Some(ValueLogCommit {
            entries,
            chosen,
            complete,
            end: LogPosition { offset: end, ..at },
        })
    }

    /// Returns whether a commit starts anywhere after the first byte of `bytes`, which were read at position `at`.
    pub(super) fn exists_later(bytes: &[u8], salt: u32, at: LogPosition) -> bool {
        let mut later = (1..bytes.len()).zip(at.offset + 1..=u32::MAX);
        later.any(|(skipped, offset)| head(&bytes[skipped..], salt, LogPosition { offset, ..at }).is_some())
    }
}

/// Decodes the head at the start of `bytes`, if there is a valid one.
fn head(bytes: &[u8], salt: u32, at: LogPosition) -> Option<(u32, Slot, bool)> {
    let (stored, fields) = bytes.get(..HEAD_LEN)?.split_first_chunk()?;
    let (length, rest) = fields.split_first_chunk()?;
    let (chosen, [complete @ 0..=1]) = rest.split_first_chunk()? else {
        return None;
    };

    let length = u32::from_le_bytes(*length);
    let is_head = length > 0 && u32::from_le_bytes(*stored) == checksum(salt, at, fields);
    is_head.then_some((length, Slot(u64::from_le_bytes(*chosen)), *complete == 1))
}

fn checksum(salt: u32, at: LogPosition, fields: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &at.number().to_le_bytes()), fields)
}

/// Writes chunks with as few system calls as possible.
pub(super) fn write(mut file: impl Write, chunks: &[Bytes]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match file.write_vectored(rest) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut rest, written),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
