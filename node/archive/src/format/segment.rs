//! Segments: consecutive chosen entries, with marks that date them.
//!
//! ```text
//! magic, format u8, total length u64, cluster ID u64, log ID u64, first slot u64, last slot u64, number of marks u32
//! marks:   slot u64, revision i64, time i64, digest u64, late u8
//! compression u8, then the entries:   length u32, the journal's encoding of a chosen value
//! CRC-32C of all preceding bytes
//! ```

use std::io::{Read, Write};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use paxos::{Entry, JournalEntry, Slot, Value};
use storage::machine::ApplyProgress;

use super::secret::seal_value;
use super::{FORMAT, FormatError, HistoryId, Point, SegmentName};
use crate::Timestamp;

const MAGIC: &[u8; 13] = b"synod segment";
/// The length of the magic, the format and the total length.
const PREFIX_BYTES: usize = MAGIC.len() + 1 + 8;
const CHECKSUM_BYTES: usize = 4;
const STORED: u8 = 0;
const DEFLATE: u8 = 1;

/// A segment is full from this many bytes of entries on.
const FULL_BYTES: usize = 4 << 20;
/// The decoder's limit for the entries of a segment. It is far above the size of any batch.
const MAX_ENTRY_BYTES: u64 = 1 << 30;
/// The size of the sample that decides whether a segment is compressed.
const SAMPLE_BYTES: usize = 32 << 10;

/// Records that a node had applied exactly the slots up to one slot at some time.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The slot, its revision and the time.
    pub point: Point,
    /// The digest of the state machine, with which a replay is compared.
    pub digest: u64,
    /// Whether the entries since the previous mark may have been applied more than a second before the time.
    pub late: bool,
}

impl Mark {
    /// Creates a mark. `time` must be read after `progress`.
    #[must_use]
    pub fn new(progress: ApplyProgress, time: Timestamp) -> Mark {
        Mark {
            point: Point {
                slot: progress.applied,
                revision: progress.revision.0,
                time,
            },
            digest: progress.digest,
            late: false,
        }
    }
}

/// Encodes a segment.
pub struct SegmentBuilder {
    ids: [u64; 2],
    first: Slot,
    next: Slot,
    entries: BytesMut,
    marks: Vec<Mark>,
}

impl SegmentBuilder {
    /// Begins a segment whose first entry is that of the slot `first`.
    #[must_use]
    pub fn new(history: &HistoryId, first: Slot) -> SegmentBuilder {
        SegmentBuilder {
            ids: [history.cluster_id, history.id],
            first,
            next: first,
            entries: BytesMut::new(),
            marks: Vec::new(),
        }
    }

    /// Adds the value of the next slot, without any key that signs tokens.
    pub fn push(&mut self, value: &Value) {
        self.push_sealed(seal_value(value).unwrap_or_else(|| value.clone()));
    }

    /// Adds the entries and marks of a segment that begins at the next slot. Its signing keys are sealed already.
    pub fn append(&mut self, segment: Segment) {
        for entry in segment.entries {
            self.push_sealed(entry.value);
        }
        for mark in segment.marks {
            self.mark(mark);
        }
    }

    fn push_sealed(&mut self, value: Value) {
        let start = self.entries.len();
        self.entries.put_u32_le(0);
        JournalEntry::Learned(value).encode_into(&mut self.entries);
        let length = u32::try_from(self.entries.len() - start - 4).expect("a batch is far smaller than 4 GiB");
        self.entries[start..start + 4].copy_from_slice(&length.to_le_bytes());
        self.next = self.next.next();
    }

    /// Adds a mark. It is ignored unless its slot is in the segment, and after the slot of the previous mark.
    pub fn mark(&mut self, mark: Mark) {
        let least = self.marks.last().map_or(self.first, |last| last.point.slot.next());
        if mark.point.slot >= least {
            self.marks.push(mark);
        }
    }

    /// Returns the slot of the next value.
    #[must_use]
    pub fn next_slot(&self) -> Slot {
        self.next
    }

    /// Returns whether the segment has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.next == self.first
    }

    /// Returns whether further entries belong in the next segment.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.raw_bytes() >= FULL_BYTES
    }

    /// Returns the size of the entries before compression.
    #[must_use]
    pub fn raw_bytes(&self) -> usize {
        self.entries.len()
    }

    /// Compresses the segment, and returns its name and content. Returns `None` if it is empty.
    #[must_use]
    pub fn finish(mut self) -> Option<(SegmentName, Bytes)> {
        if self.is_empty() {
            return None;
        }
        self.marks.retain(|mark| mark.point.slot < self.next);
        let name = SegmentName {
            first: self.first,
            last: Slot(self.next.0 - 1),
            point: self.marks.last().map(|mark| mark.point),
        };
        let mut bytes = [&MAGIC[..], &[FORMAT]].concat();
        for number in [0, self.ids[0], self.ids[1], name.first.0, name.last.0] {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(u32::try_from(self.marks.len()).expect("there is at most one mark for each entry"));
        for mark in &self.marks {
            bytes.put_u64_le(mark.point.slot.0);
            bytes.put_i64_le(mark.point.revision);
            bytes.put_i64_le(mark.point.time.0);
            bytes.put_u64_le(mark.digest);
            bytes.put_u8(mark.late.into());
        }
        if is_compressible(&self.entries) {
            bytes.push(DEFLATE);
            bytes = deflate(&self.entries, bytes);
        } else {
            bytes.reserve_exact(1 + self.entries.len() + CHECKSUM_BYTES);
            bytes.push(STORED);
            bytes.extend_from_slice(&self.entries);
        }
        Some((name, add_length_and_checksum(bytes)))
    }
}

fn add_length_and_checksum(mut bytes: Vec<u8>) -> Bytes {
    let length = (bytes.len() + CHECKSUM_BYTES) as u64;
    bytes[PREFIX_BYTES - 8..PREFIX_BYTES].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c::crc32c(&bytes);
    bytes.put_u32_le(checksum);
    bytes.into()
}

/// Returns whether a sample shrinks by a fifth. Compressing random values would only cost CPU time.
fn is_compressible(entries: &[u8]) -> bool {
    let sample = entries
        .get(entries.len() / 2..)
        .and_then(|half| half.get(..SAMPLE_BYTES));
    sample.is_none_or(|sample| deflate(sample, Vec::new()).len() < SAMPLE_BYTES / 5 * 4)
}

/// Appends the compressed `bytes` to `output`.
fn deflate(bytes: &[u8], output: Vec<u8>) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(output, Compression::fast());
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.expect("writing to a vector does not fail")
}

/// A decoded and verified segment.
#[derive(Clone, Debug, PartialEq)]
pub struct Segment {
    /// One entry for each slot, in order.
    pub entries: Vec<Entry>,
    /// The marks, in the order of their slots.
    pub marks: Vec<Mark>,
}

impl Segment {
    /// Decodes the object that is stored under `name` in the directory of `history`.
    pub fn decode(history: &HistoryId, name: SegmentName, bytes: &Bytes) -> Result<Segment, FormatError> {
        let mut rest = verify_frame(bytes)?;
        let [cluster_id, id, first, last] = read_numbers(&mut rest)?;
        if (cluster_id, id) != (history.cluster_id, history.id) {
            let owner = format!("it is from the log {id:016x} of the cluster {cluster_id:016x}");
            return Err(FormatError::Foreign(owner));
        }
        if (first, last) != (name.first.0, name.last.0) {
            return Err(FormatError::Foreign(format!("it has the slots {first} to {last}")));
        }
        let marks = read_marks(&mut rest, name)?;
        let entries = match rest.try_get_u8().map_err(too_short)? {
            STORED => rest,
            DEFLATE => inflate(&rest)?,
            _ => return Err(damaged("its compression is unknown")),
        };
        let entries = read_entries(entries, name)?;
        Ok(Segment { entries, marks })
    }
}

fn damaged(what: &str) -> FormatError {
    FormatError::Damaged(what.to_owned())
}

fn too_short(_: bytes::TryGetError) -> FormatError {
    damaged("a field is incomplete")
}

/// Checks the magic, the format, the length and the checksum, and returns the bytes between the last two.
fn verify_frame(bytes: &Bytes) -> Result<Bytes, FormatError> {
    if !MAGIC.starts_with(&bytes[..bytes.len().min(MAGIC.len())]) {
        return Err(damaged("it is not a segment"));
    }
    let size = bytes.len() as u64;
    if bytes.len() < PREFIX_BYTES + CHECKSUM_BYTES {
        return Err(FormatError::Truncated(size));
    }
    let (content, mut checksum) = bytes.split_at(bytes.len() - CHECKSUM_BYTES);
    let mut prefix = &content[MAGIC.len()..];
    let (format, length) = (prefix.get_u8(), prefix.get_u64_le());
    let is_intact = crc32c::crc32c(content) == checksum.get_u32_le();
    match format {
        _ if size < length => Err(FormatError::Truncated(size)),
        _ if size > length || !is_intact => Err(damaged("its checksum does not match its content")),
        FORMAT => Ok(bytes.slice(PREFIX_BYTES..content.len())),
        _ => Err(FormatError::Newer(format)),
    }
}

fn read_numbers(rest: &mut Bytes) -> Result<[u64; 4], FormatError> {
    let mut numbers = [0; 4];
    for number in &mut numbers {
        *number = rest.try_get_u64_le().map_err(too_short)?;
    }
    Ok(numbers)
}

fn read_marks(rest: &mut Bytes, name: SegmentName) -> Result<Vec<Mark>, FormatError> {
    let mut marks: Vec<Mark> = Vec::new();
    for _ in 0..rest.try_get_u32_le().map_err(too_short)? {
        let [slot, revision, time, digest] = read_numbers(rest)?;
        let least = marks.last().map_or(name.first, |last| last.point.slot.next());
        if !(least..=name.last).contains(&Slot(slot)) {
            return Err(damaged("its marks are out of order"));
        }
        let point = Point {
            slot: Slot(slot),
            revision: revision.cast_signed(),
            time: Timestamp(time.cast_signed()),
        };
        let late = rest.try_get_u8().map_err(too_short)? != 0;
        marks.push(Mark { point, digest, late });
    }
    if marks.last().map(|mark| mark.point) != name.point {
        return Err(FormatError::Foreign("its last mark differs from its name".to_owned()));
    }
    Ok(marks)
}

fn inflate(compressed: &[u8]) -> Result<Bytes, FormatError> {
    let mut entries = Vec::new();
    let read = DeflateDecoder::new(compressed)
        .take(MAX_ENTRY_BYTES)
        .read_to_end(&mut entries);
    read.map_err(|error| FormatError::Damaged(error.to_string()))?;
    Ok(entries.into())
}

fn read_entries(mut rest: Bytes, name: SegmentName) -> Result<Vec<Entry>, FormatError> {
    let mut entries = Vec::new();
    for slot in (name.first.0..=name.last.0).map(Slot) {
        let length = rest.try_get_u32_le().map_err(too_short)? as usize;
        if length > rest.len() {
            return Err(damaged("an entry is incomplete"));
        }
        match JournalEntry::decode(rest.split_to(length)) {
            Ok(JournalEntry::Learned(value)) => entries.push(Entry { slot, value }),
            _ => return Err(FormatError::Damaged(format!("the entry of slot {slot} is invalid"))),
        }
    }
    if !rest.is_empty() {
        return Err(damaged("it has more entries than slots"));
    }
    Ok(entries)
}
