//! Parity for a part of a stream, from which the receiver restores lost bytes.
//!
//! A block of the stream is arranged in rows of equal width. Each column gets a few bytes of Reed-Solomon parity, which
//! can restore the same number of lost bytes in that column. A row is at least as wide as a packet's payload, so a lost
//! packet removes at most one byte from each column, wherever the packet starts. The parity rows are sent in datagrams,
//! and a lost datagram likewise removes at most one byte from each column.
//!
//! ```text
//!  stream   │ r r r r r r r r r r r r │      a lost packet ▒ takes one byte of each column
//!           │ r r r r r r ▒ ▒ ▒ ▒ ▒ ▒ │
//!           │ ▒ ▒ ▒ ▒ ▒ ▒ r r r r     │
//!  parity   │ p p p p p p p p p p p p │
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    field::{add_multiple, inverse, product},
    sparse_buffer::SparseBuffer,
};

/// The maximum number of data rows and of parity rows in a block.
pub(super) const MAX_ROWS: usize = 32;
pub(super) const MAX_PARITY_ROWS: usize = 8;
/// Length of a datagram's header.
pub(super) const HEADER_LEN: usize = 20;

/// A part of a stream, arranged in rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ParityBlock {
    /// The block's offset in the stream.
    pub(super) start: u64,
    pub(super) length: u32,
    pub(super) width: u16,
    /// The number of parity rows.
    pub(super) parities: u8,
}

/// The part of a block's parity that fits in one datagram.
///
/// ```text
/// datagram = class u8 | parities u8 | width u16 | length u32 | start u64 | place u32 | bytes
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParityDatagram {
    pub(super) block: ParityBlock,
    /// The offset of `bytes` within the parity rows.
    pub(super) offset: u32,
    pub(super) bytes: Bytes,
}

impl ParityDatagram {
    pub(super) fn encode(&self, class: u8) -> Bytes {
        let mut datagram = BytesMut::with_capacity(HEADER_LEN + self.bytes.len());
        datagram.put_u8(class);
        datagram.put_u8(self.block.parities);
        datagram.put_u16_le(self.block.width);
        datagram.put_u32_le(self.block.length);
        datagram.put_u64_le(self.block.start);
        datagram.put_u32_le(self.offset);
        datagram.put_slice(&self.bytes);
        datagram.freeze()
    }

    /// Decodes a datagram after its class byte. Returns `None` if it is invalid.
    pub(super) fn decode(mut datagram: Bytes) -> Option<ParityDatagram> {
        if datagram.len() < HEADER_LEN - 1 {
            return None;
        }
        let parities = datagram.get_u8();
        let width = datagram.get_u16_le();
        let block = ParityBlock {
            parities,
            width,
            length: datagram.get_u32_le(),
            start: datagram.get_u64_le(),
        };
        let offset = datagram.get_u32_le();
        let is_valid = width > 0
            && (1..=MAX_ROWS).contains(&block.rows())
            && (1..=MAX_PARITY_ROWS).contains(&usize::from(parities))
            && block.start.checked_add(u64::from(block.length)).is_some()
            && offset as usize + datagram.len() <= block.parity_length();
        is_valid.then_some(ParityDatagram {
            block,
            offset,
            bytes: datagram,
        })
    }
}

/// Adjacent columns in which the same rows are lost.
struct DamagedColumns {
    columns: Range<usize>,
    lost: Vec<usize>,
    /// The parity rows to use, one for each lost row.
    parities: Vec<usize>,
}

impl ParityBlock {
    fn rows(&self) -> usize {
        (self.length as usize).div_ceil(usize::from(self.width))
    }

    pub(super) fn range(&self) -> Range<u64> {
        self.start..self.start + u64::from(self.length)
    }

    pub(super) fn parity_length(&self) -> usize {
        usize::from(self.width) * usize::from(self.parities)
    }

    /// Returns the byte range that `columns` cover in a data row or parity row. The last row may be shorter than the
    /// others.
    fn part(&self, row: usize, columns: &Range<usize>, length: usize) -> Range<usize> {
        let begin = row * usize::from(self.width);
        (begin + columns.start).min(length)..(begin + columns.end).min(length)
    }

    /// Computes the parity rows for the block's bytes.
    pub(super) fn parity(&self, bytes: &[u8]) -> Vec<u8> {
        let width = usize::from(self.width);
        let mut parity = vec![0; self.parity_length()];
        for (index, sum) in parity.chunks_mut(width).enumerate() {
            for (row, bytes) in bytes.chunks(width).enumerate() {
                add_multiple(sum, coefficient(row, index), bytes);
            }
        }
        parity
    }

    /// Restores the missing bytes of the block, if there is enough parity, and returns the complete block.
    pub(super) fn restore(&self, stream: &SparseBuffer, parity: &SparseBuffer) -> Option<Vec<u8>> {
        let damaged_columns = self.damaged_columns(stream, parity)?;
        let mut bytes = stream.copy(self.range());
        let parity = parity.copy(0..self.parity_length() as u64);
        for strip in damaged_columns {
            // Subtract the known bytes from each parity row, so that only the contribution of the lost bytes remains.
            let sums: Vec<Vec<u8>> = strip
                .parities
                .iter()
                .map(|index| {
                    let mut sum = parity[self.part(*index, &strip.columns, parity.len())].to_vec();
                    for row in (0..self.rows()).filter(|row| !strip.lost.contains(row)) {
                        add_multiple(
                            &mut sum,
                            coefficient(row, *index),
                            &bytes[self.part(row, &strip.columns, bytes.len())],
                        );
                    }
                    sum
                })
                .collect();
            for (row, factors) in strip.lost.iter().zip(invert_coefficients(&strip.lost, &strip.parities)) {
                let lost = self.part(*row, &strip.columns, bytes.len());
                for (sum, factor) in sums.iter().zip(factors) {
                    add_multiple(&mut bytes[lost.clone()], factor, sum);
                }
            }
        }
        Some(bytes)
    }

    /// Returns the column ranges that have missing bytes, or `None` if any column is missing more bytes than its parity
    /// can restore.
    fn damaged_columns(&self, stream: &SparseBuffer, parity: &SparseBuffer) -> Option<Vec<DamagedColumns>> {
        let (width, length) = (usize::from(self.width), self.length as usize);
        let relative = |range: Range<u64>, start: u64| (range.start - start) as usize..(range.end - start) as usize;
        let missing: Vec<_> = stream
            .missing(self.range())
            .into_iter()
            .map(|range| relative(range, self.start))
            .collect();
        let absent: Vec<_> = parity
            .missing(0..self.parity_length() as u64)
            .into_iter()
            .map(|range| relative(range, 0))
            .collect();
        let mut cuts: Vec<usize> = missing
            .iter()
            .chain(&absent)
            .flat_map(|range| [range.start % width, range.end % width])
            .collect();
        cuts.extend([0, length % width, width]);
        cuts.sort_unstable();
        cuts.dedup();
        let within = |ranges: &[Range<usize>], place: usize| ranges.iter().any(|range| range.contains(&place));
        let mut damaged_columns = Vec::new();
        for columns in cuts.windows(2).map(|cut| cut[0]..cut[1]) {
            let at = |row: &usize| row * width + columns.start;
            let lost: Vec<usize> = (0..self.rows()).filter(|row| within(&missing, at(row))).collect();
            let parities: Vec<usize> = (0..usize::from(self.parities))
                .filter(|row| !within(&absent, at(row)))
                .take(lost.len())
                .collect();
            if parities.len() < lost.len() {
                return None;
            }
            if !lost.is_empty() {
                damaged_columns.push(DamagedColumns {
                    columns,
                    lost,
                    parities,
                });
            }
        }
        Some(damaged_columns)
    }
}

/// Returns the coefficient of a data row in a parity row. The coefficients form a Cauchy matrix, so every square
/// submatrix is invertible.
fn coefficient(row: usize, parity: usize) -> u8 {
    inverse((row ^ (128 + parity)) as u8)
}

/// Inverts the submatrix of coefficients for these data rows and parity rows, by Gauss-Jordan elimination.
fn invert_coefficients(rows: &[usize], parities: &[usize]) -> Vec<Vec<u8>> {
    let size = rows.len();
    // The submatrix, augmented with the identity matrix.
    let mut matrix: Vec<Vec<u8>> = parities
        .iter()
        .enumerate()
        .map(|(index, parity)| {
            let unit = (0..size).map(|column| u8::from(column == index));
            rows.iter().map(|row| coefficient(*row, *parity)).chain(unit).collect()
        })
        .collect();
    for column in 0..size {
        let pivot = (column..size)
            .find(|row| matrix[*row][column] != 0)
            .expect("a square submatrix of a Cauchy matrix is invertible");
        matrix.swap(column, pivot);
        let scale = inverse(matrix[column][column]);
        matrix[column].iter_mut().for_each(|byte| *byte = product(*byte, scale));
        let done = matrix[column].clone();
        for (_, other) in matrix.iter_mut().enumerate().filter(|(row, _)| *row != column) {
            let factor = other[column];
            add_multiple(other, factor, &done);
        }
    }
    matrix.into_iter().map(|row| row[size..].to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::subsequence};

    use super::*;

    /// Splits `bytes` into packets of `packet` bytes, and returns those that are not `lost`.
    fn transmit(bytes: &[u8], start: u64, packet: usize, offset: usize, lost: &[usize]) -> SparseBuffer {
        let mut chunks = SparseBuffer::default();
        let (mut at, mut end, mut index) = (0, offset.clamp(1, packet).min(bytes.len()), 0);
        while at < bytes.len() {
            if !lost.contains(&index) {
                chunks.insert(start + at as u64, Bytes::copy_from_slice(&bytes[at..end]));
            }
            (at, end, index) = (end, (end + packet).min(bytes.len()), index + 1);
        }
        chunks
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(300))]

        #[test]
        fn as_many_lost_packets_as_there_are_rows_of_parity_are_restored(
            bytes in vec(any::<u8>(), 1..3000),
            packet in 90..100_usize,
            offset in 1..100_usize,
            start in 0..u64::from(u32::MAX),
            lost in (1..=MAX_PARITY_ROWS).prop_flat_map(|count| subsequence((0..40_usize).collect::<Vec<_>>(), count)),
        ) {
            let block = ParityBlock { start, length: bytes.len() as u32, width: 100, parities: lost.len() as u8 };
            let parity = block.parity(&bytes);
            // `lost` indexes the stream's packets first, and then the parity packets.
            let packets = 1 + bytes.len().saturating_sub(offset.min(packet)).div_ceil(packet);
            let stream = transmit(&bytes, start, packet, offset, &lost);
            let later: Vec<usize> = lost.iter().filter(|index| **index >= packets).map(|index| index - packets).collect();
            let parity = transmit(&parity, 0, packet, packet, &later);
            prop_assert_eq!(block.restore(&stream, &parity), Some(bytes));
        }

        #[test]
        fn more_lost_packets_than_rows_of_parity_are_noticed(
            bytes in vec(any::<u8>(), 1000..3000),
            parities in 1..=4_usize,
        ) {
            let block = ParityBlock { start: 7, length: bytes.len() as u32, width: 100, parities: parities as u8 };
            let lost: Vec<usize> = (0..=parities).collect();
            let stream = transmit(&bytes, 7, 100, 100, &lost);
            let parity = transmit(&block.parity(&bytes), 0, 100, 100, &[]);
            prop_assert_eq!(block.restore(&stream, &parity), None);
        }

        #[test]
        fn random_datagrams_never_panic(bytes in vec(any::<u8>(), 0..60)) {
            if let Some(parity) = ParityDatagram::decode(bytes.into()) {
                prop_assert!(parity.block.rows() <= MAX_ROWS);
            }
        }
    }

    #[test]
    fn a_datagram_round_trips() {
        let block = ParityBlock {
            start: 1 << 40,
            length: 3000,
            width: 1440,
            parities: 2,
        };
        let parity = ParityDatagram {
            block,
            offset: 1400,
            bytes: Bytes::from_static(b"parity"),
        };
        assert_eq!(ParityDatagram::decode(parity.encode(1).slice(1..)), Some(parity));
    }
}
