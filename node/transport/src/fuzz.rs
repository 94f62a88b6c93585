//! The fuzz target for the bytes of a peer's connection.
//!
//! The first byte of an input selects the layer to test. Checksums would reject most mutated inputs, so for one of the
//! input formats the target adds correct checksums itself.

use bytes::Bytes;

use super::detour::message::DetourMessage;
use super::frames::{FrameDecoder, FrameEncoder, HEADER_LEN, MAX_FRAME};
use super::packing::FrameCompressor;
use super::parity;
use super::wire::{HELLO_LEN, StreamHello, StreamKind, VERSIONS, WireError};
use super::{NodeId, TrafficClass};

/// A raw stream: a hello, followed by frames.
const RAW_STREAM: u8 = 0;
/// A list of frames without checksums. Each has the format `is_packed u8 | length u8 | payload`.
const FRAME_LIST: u8 = 1;
/// Chunks of a stream, mixed with parity datagrams.
const PARITY: u8 = 2;
/// Inputs whose first byte has this value or a higher one are ignored by this module.
pub const FIRST_UNUSED_SELECTOR: u8 = 3;

/// Runs one input.
///
/// # Panics
/// If the code under test violates a property.
pub fn run(input: &[u8]) {
    match input {
        [RAW_STREAM, stream @ ..] => {
            let Some((hello, frames)) = stream.split_first_chunk::<HELLO_LEN>() else {
                return;
            };
            match StreamHello::decode(hello, VERSIONS) {
                Ok((decoded, version)) => {
                    assert_eq!(StreamHello::decode(&decoded.encode(), VERSIONS), Ok((decoded, version)))
                }
                Err(error) => assert!(!error.to_string().is_empty()),
            }
            check_frames(frames);
        }
        [FRAME_LIST, list @ ..] => check_frames(&with_checksums(list)),
        [PARITY, events @ ..] => _ = parity::fuzz::run(events),
        _ => {}
    }
}

/// Checks that the result does not depend on the size of reads.
fn check_frames(stream: &[u8]) {
    assert_eq!(decode(stream, 7), decode(stream, usize::MAX));
}

fn decode(stream: &[u8], chunk: usize) -> (Vec<Bytes>, Result<(), WireError>) {
    let (mut decoder, mut frames) = (FrameDecoder::new(MAX_FRAME), Vec::new());
    let result = stream.chunks(chunk).try_for_each(|bytes| {
        decoder.read_buffer().extend_from_slice(bytes);
        while let Some(frame) = decoder.next_frame()? {
            // Any frame may arrive on the stream of detours.
            let _ = DetourMessage::decode(frame.clone());
            frames.push(frame);
        }
        Ok(())
    });
    (frames, result.and_then(|()| decoder.finish()))
}

fn with_checksums(mut list: &[u8]) -> Vec<u8> {
    let mut stream = Vec::new();
    while let [packed, length, rest @ ..] = list {
        let payload;
        (payload, list) = rest.split_at(rest.len().min(usize::from(*length)));
        stream.extend((payload.len() as u32 | u32::from(*packed) << 31).to_le_bytes());
        stream.extend(crc32c::crc32c(payload).to_le_bytes());
        stream.extend(payload);
    }
    stream
}

/// Returns the seed corpus: a sender's output, with and without compression and parity.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let hello = StreamHello {
        kind: StreamKind::Frames(TrafficClass::Replication),
        cluster_id: 1,
        from: NodeId(2),
        incarnation: 3,
        versions: VERSIONS,
    };
    let mut raw = [&[RAW_STREAM], &hello.encode()[..]].concat();
    let mut list = vec![FRAME_LIST];
    let (mut encoder, mut packer) = (FrameEncoder::default(), FrameCompressor::default());
    for repetitions in [0, 1, 100, 200] {
        encoder.push(Bytes::from(b"value".repeat(repetitions)));
        let is_packed = encoder.pack(&mut packer) > 0;
        let frame = encoder.chunks().concat();
        encoder.clear();
        list.extend([u8::from(is_packed), (frame.len() - HEADER_LEN) as u8]);
        list.extend(&frame[HEADER_LEN..]);
        raw.extend(frame);
    }
    vec![raw, list, [&[PARITY], &parity::fuzz::seed()[..]].concat()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_pass_and_are_valid() {
        let seeds = seeds();
        seeds.iter().for_each(|seed| run(seed));
        let (frames, result) = decode(&seeds[0][1 + HELLO_LEN..], 7);
        assert_eq!((frames.len(), result), (4, Ok(())));
        assert_eq!(with_checksums(&seeds[1][1..]), seeds[0][1 + HELLO_LEN..]);
        assert_eq!(parity::fuzz::run(&seeds[2][1..]), parity::fuzz::SEED_STREAM);
    }
}
