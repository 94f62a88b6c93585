//! The records of RocksDB's own logs: its write-ahead log and its `MANIFEST` have the same format.
//!
//! A file consists of blocks of 32 KiB. A record has a checksum (4 bytes, masked CRC-32C of type and data), a length (2
//! bytes), a type (1 byte) and data, all little-endian. A record does not cross a block boundary, and fewer than 7
//! bytes at the end of a block are padding. One write is one [`FULL`] record, or a sequence of [`FIRST`], [`MIDDLE`]
//! and [`LAST`] records.
//!
//! RocksDB has more types, mostly for recycled or compressed log files, which are not used here.
//!
//! When the power fails during a write, any subset of the new pages may reach the disk, and the other pages read as
//! zeros. RocksDB treats that as damage, unless only the end of the file is missing. This module can distinguish such a
//! torn write from real damage, because a write begins only after the previous one is synced. The missing pages must
//! therefore belong to the last write, with no readable write after it.
//!
//! The log may be preallocated with zeros. A write that a crash interrupted may therefore end anywhere within its
//! record, followed only by zeros.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock};

pub(crate) const FULL: u8 = 1;
pub(crate) const FIRST: u8 = 2;
pub(crate) const MIDDLE: u8 = 3;
pub(crate) const LAST: u8 = 4;

const BLOCK_SIZE: usize = 32 << 10;
const HEADER_LEN: usize = 7;

/// The size that a disk writes atomically; a page has several of them.
const SECTOR_SIZE: usize = 512;

/// What a file contains at a given offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ParsedRecord<'b> {
    /// A complete record.
    Record {
        /// The record type.
        kind: u8,
        /// The record's payload.
        data: &'b [u8],
        /// The offset of the next record.
        next: usize,
    },
    /// Padding at the end of a block, with the offset of the next record.
    Padding(usize),
    /// The file ends here, or within an incomplete record, or in reserved space.
    End,
    /// A record with missing sectors and no later write: an incomplete last write.
    Torn,
    /// A damaged record.
    Bad,
}

/// Parses the record that should begin at offset `at`. The file counts as ending there only if no readable record
/// follows.
pub(crate) fn at(bytes: &[u8], at: usize) -> ParsedRecord<'_> {
    let last = || (at + 1..bytes.len()).all(|later| !starts_write(bytes, later));
    match read_raw(bytes, at) {
        // Space that was reserved for records which were never written reads as zeros.
        RawRecord::Truncated | RawRecord::Bad if unpadded_len(&bytes[at.min(bytes.len())..]) == 0 => ParsedRecord::End,
        RawRecord::Truncated if last() => ParsedRecord::End,
        RawRecord::Bad if lacks_bytes(bytes, at) && last() => ParsedRecord::Torn,
        RawRecord::Truncated | RawRecord::Bad => ParsedRecord::Bad,
        RawRecord::Padding(next) => ParsedRecord::Padding(next),
        RawRecord::Record(kind, data) => ParsedRecord::Record {
            kind,
            data,
            next: at + HEADER_LEN + data.len(),
        },
    }
}

enum RawRecord<'b> {
    Record(u8, &'b [u8]),
    Padding(usize),
    Truncated,
    Bad,
}

fn read_raw(bytes: &[u8], at: usize) -> RawRecord<'_> {
    let block_end = (at / BLOCK_SIZE + 1) * BLOCK_SIZE;
    if block_end - at < HEADER_LEN && at < bytes.len() {
        return RawRecord::Padding(block_end);
    }
    let Some(header) = bytes.get(at..).and_then(|rest| rest.first_chunk::<HEADER_LEN>()) else {
        return RawRecord::Truncated;
    };
    let [a, b, c, d, low, high, kind] = *header;
    let end = at + HEADER_LEN + usize::from(u16::from_le_bytes([low, high]));
    if kind == 0 || end > block_end {
        return RawRecord::Bad;
    }
    let Some(checked) = bytes.get(at + HEADER_LEN - 1..end) else {
        return RawRecord::Truncated;
    };
    if mask(crc32c::crc32c(checked)) == u32::from_le_bytes([a, b, c, d]) {
        RawRecord::Record(kind, &checked[1..])
    } else {
        RawRecord::Bad
    }
}

/// Returns whether a valid first record of a write begins at offset `at`.
fn starts_write(bytes: &[u8], at: usize) -> bool {
    let kind = bytes.get(at + HEADER_LEN - 1).copied().unwrap_or(0);
    (kind == FULL || kind == FIRST) && matches!(read_raw(bytes, at), RawRecord::Record(..))
}

/// Returns whether the record at `at` looks partly written: one of its sectors contains only zeros, or the file has
/// only zeros from some point in the record on.
fn lacks_bytes(bytes: &[u8], at: usize) -> bool {
    let length = match bytes.get(at + 4..at + 6) {
        Some(&[low, high]) => usize::from(u16::from_le_bytes([low, high])),
        _ => 0,
    };
    let (mut from, end) = (at, (at + HEADER_LEN + length).min(bytes.len()));
    while from < end {
        let to = ((from / SECTOR_SIZE + 1) * SECTOR_SIZE).min(bytes.len());
        if bytes[from..to].iter().all(|byte| *byte == 0) {
            return true;
        }
        from = to;
    }
    end < bytes.len() && unpadded_len(&bytes[at..]) < end - at
}

/// Returns the minimum total length of the records for a write of `data` bytes.
pub(crate) fn length(data: usize) -> usize {
    data + HEADER_LEN * data.div_ceil(BLOCK_SIZE)
}

/// Returns the length of `bytes` without trailing zeros.
pub(crate) fn unpadded_len(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// The incomplete tail of a file, left by a power failure or a killed process. Nothing depends on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TornTail {
    pub(crate) file: PathBuf,
    /// The end of the last complete record.
    pub(crate) from: u64,
    /// The number of bytes after it.
    pub(crate) bytes: u64,
}

impl TornTail {
    /// Returns the tail after offset `from` of a file whose length is `bytes`, or `None` if that tail is empty.
    pub(crate) fn after(file: &Path, from: usize, bytes: usize) -> Option<TornTail> {
        (from < bytes).then(|| TornTail {
            file: file.to_owned(),
            from: from as u64,
            bytes: (bytes - from) as u64,
        })
    }

    /// Truncates the tail durably, so that RocksDB does not treat it as damage. Fails if a process has the directory
    /// open.
    pub(crate) fn truncate(&self) -> io::Result<()> {
        let lock = self.file.with_file_name("LOCK");
        // RocksDB takes the same lock when it opens the directory, so the lock is held only until this function
        // returns.
        let lock = File::options().write(true).create(true).truncate(false).open(lock)?;
        fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive)?;
        let file = File::options().write(true).open(&self.file)?;
        file.set_len(self.from)?;
        file.sync_all()?;
        tracing::warn!(
            file = %self.file.display(), bytes = self.bytes,
            "truncated an incomplete, unacknowledged record at the end of the file"
        );
        Ok(())
    }
}

/// Masks a checksum as RocksDB does, because the CRC of data that contains CRCs is weak.
fn mask(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(0xa282_ead8)
}

/// For tests: a file with records of these types and lengths, and the offset of each.
#[cfg(test)]
pub(crate) fn build_test_file(records: &[(u8, usize)]) -> (Vec<u8>, Vec<usize>) {
    let mut bytes = Vec::new();
    let mut starts = Vec::new();
    for (number, (kind, length)) in records.iter().enumerate() {
        let left = BLOCK_SIZE - bytes.len() % BLOCK_SIZE;
        if left < HEADER_LEN + length {
            bytes.resize(bytes.len() + left, 0);
        }
        starts.push(bytes.len());
        let mut checked = vec![*kind];
        checked.resize(1 + length, number as u8 + 1);
        bytes.extend(mask(crc32c::crc32c(&checked)).to_le_bytes());
        bytes.extend((*length as u16).to_le_bytes());
        bytes.extend(checked);
    }
    (bytes, starts)
}

/// For tests: flips each bit of these records, and checks that `verify` finds the damage in the right record.
#[cfg(test)]
pub(crate) fn assert_every_flip_is_detected(records: &[(u8, usize)], verify: impl Fn(&[u8]) -> Result<(), usize>) {
    let (bytes, starts) = build_test_file(records);
    for at in 0..bytes.len() {
        let start = starts.iter().rfind(|start| **start <= at);
        let start = *start.expect("the first begins at 0");
        if starts.last() == Some(&start) && (4..6).contains(&(at - start)) {
            // A flipped length can make the last record look truncated, which this check cannot tell from an incomplete
            // write.
            continue;
        }
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            assert_eq!(verify(&flipped), Err(start), "bit {bit} of byte {at}");
        }
    }
}
