//! HTTP/2 frames (RFC 9113): parses frame headers, and writes the frames that the fast path sends.

use bytes::{BufMut, BytesMut};
use h2::Reason;

/// The length of a frame header.
pub(super) const HEADER_LEN: usize = 9;
/// The maximum payload size in both directions. This is HTTP/2's default, which the node does not raise.
pub(super) const MAX_PAYLOAD_LEN: usize = 16 << 10;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

/// The length of one setting in a SETTINGS frame.
pub(super) const SETTING_LEN: usize = 6;
/// The identifier of the setting for the initial window of a stream.
pub(super) const INITIAL_WINDOW_SIZE: u16 = 4;

/// Frame flags. Each flag applies only to certain frame types.
pub(super) const END_STREAM: u8 = 0x01;
pub(super) const ACK: u8 = 0x01;
pub(super) const END_HEADERS: u8 = 0x04;
pub(super) const PADDED: u8 = 0x08;
pub(super) const PRIORITY: u8 = 0x20;

/// The header of an HTTP/2 frame.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    /// The payload length in bytes.
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

impl FrameHeader {
    pub(super) fn parse(to_bytes: &[u8]) -> Option<FrameHeader> {
        let [first, second, third, kind, flags, stream @ ..] = *to_bytes.first_chunk::<HEADER_LEN>()?;
        Some(FrameHeader {
            length: u32::from_be_bytes([0, first, second, third]) as usize,
            kind,
            flags,
            stream: u32::from_be_bytes(stream) & !(1 << 31),
        })
    }

    pub(super) fn to_bytes(self) -> [u8; HEADER_LEN] {
        let [_, first, second, third] = (self.length as u32).to_be_bytes();
        let [a, b, c, d] = self.stream.to_be_bytes();
        [first, second, third, self.kind, self.flags, a, b, c, d]
    }

    pub(super) fn has_flag(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Returns the header and the total length of the first frame in `bytes`, or `None` if it is incomplete. A HEADERS
/// frame includes its CONTINUATION frames, because no other frame may come between them.
pub(super) fn next_complete(bytes: &[u8]) -> Option<(FrameHeader, usize)> {
    let first = FrameHeader::parse(bytes)?;
    let (mut last, mut length) = (first, HEADER_LEN + first.length);
    while matches!(last.kind, HEADERS | CONTINUATION) && !last.has_flag(END_HEADERS) {
        last = FrameHeader::parse(bytes.get(length..)?)?;
        length += HEADER_LEN + last.length;
    }
    (length <= bytes.len()).then_some((first, length))
}

/// Writes one frame. The payload must not exceed [`MAX_PAYLOAD_LEN`].
pub(super) fn write(kind: u8, flags: u8, stream: u32, payload: &[u8], to: &mut BytesMut) {
    let length = payload.len();
    let head = FrameHeader {
        length,
        kind,
        flags,
        stream,
    };
    to.put_slice(&head.to_bytes());
    to.put_slice(payload);
}

/// Writes a header block as a HEADERS frame and as many CONTINUATION frames as needed.
pub(super) fn write_headers(flags: u8, stream: u32, mut block: &[u8], to: &mut BytesMut) {
    let mut kind = HEADERS;
    let mut flags = flags & !END_HEADERS;
    while block.len() > MAX_PAYLOAD_LEN {
        let (chunk, rest) = block.split_at(MAX_PAYLOAD_LEN);
        write(kind, flags, stream, chunk, to);
        (kind, flags, block) = (CONTINUATION, 0, rest);
    }
    write(kind, flags | END_HEADERS, stream, block, to);
}

pub(super) fn write_window_update(stream: u32, bytes: u32, to: &mut BytesMut) {
    write(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes(), to);
}

pub(super) fn write_reset(stream: u32, reason: Reason, to: &mut BytesMut) {
    write(RST_STREAM, 0, stream, &u32::from(reason).to_be_bytes(), to);
}

pub(super) fn write_go_away(last: u32, reason: Reason, to: &mut BytesMut) {
    let payload = u64::from(last) << 32 | u64::from(u32::from(reason));
    write(GOAWAY, 0, 0, &payload.to_be_bytes(), to);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_header_block_is_split_into_frames_that_are_read_together() {
        for length in [
            0,
            1,
            MAX_PAYLOAD_LEN - 1,
            MAX_PAYLOAD_LEN,
            MAX_PAYLOAD_LEN + 1,
            3 * MAX_PAYLOAD_LEN + 5,
        ] {
            let block: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let mut bytes = BytesMut::new();
            write_headers(END_STREAM, 7, &block, &mut bytes);
            let whole = bytes.len();
            write_reset(7, Reason::CANCEL, &mut bytes);
            for cut in [HEADER_LEN - 1, whole - 1] {
                assert_eq!(next_complete(&bytes[..cut]), None, "{length}");
            }
            let (head, total) = next_complete(&bytes).expect("it is whole");
            assert!(
                head.has_flag(END_STREAM) && head.stream == 7 && total == whole,
                "{length}"
            );
            let (mut at, mut payloads) = (0, Vec::new());
            while at < whole {
                let head = FrameHeader::parse(&bytes[at..]).expect("a frame");
                assert!(head.length <= MAX_PAYLOAD_LEN);
                payloads.extend_from_slice(&bytes[at + HEADER_LEN..][..head.length]);
                at += HEADER_LEN + head.length;
            }
            assert_eq!(payloads, block);
        }
    }
}
