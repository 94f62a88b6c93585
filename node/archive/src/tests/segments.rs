//! The segment decoder returns what was encoded, detects all damage, and never panics.

use base::random::Random;
use bytes::Bytes;
use paxos::{Batch, Command, CommandId, Slot, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use quorum::NodeId;

use super::keyspace::{history_id, time_of};
use crate::{FormatError, Mark, Point, Segment, SegmentBuilder, SegmentName};

fn commands(payloads: Vec<Vec<u8>>) -> Value {
    let commands = (1..).zip(payloads).map(|(sequence, payload)| Command {
        id: CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence,
        },
        payload: payload.into(),
    });
    Value::Commands(Batch::pack(&commands.collect::<Vec<_>>()))
}

/// Values, each of which may be followed by a mark with this digest.
fn log() -> impl Strategy<Value = Vec<(Value, Option<u64>)>> {
    let batch = vec(vec(any::<u8>(), 0..40), 1..4).prop_map(commands);
    vec((prop_oneof![Just(Value::Noop), batch], any::<Option<u64>>()), 1..8)
}

fn encode(log: &[(Value, Option<u64>)]) -> (SegmentName, Bytes, Vec<Mark>) {
    let (mut builder, mut marks) = (SegmentBuilder::new(&history_id(), Slot(5)), Vec::new());
    for (value, digest) in log {
        let slot = builder.next_slot();
        let (revision, time) = (slot.0.cast_signed(), time_of(slot.0));
        builder.push(value);
        marks.extend(digest.map(|digest| Mark {
            point: Point { slot, revision, time },
            digest,
            late: digest.is_multiple_of(2),
        }));
    }
    marks.iter().for_each(|mark| builder.mark(*mark));
    let (name, bytes) = builder.finish().unwrap();
    (name, bytes, marks)
}

fn decode(name: SegmentName, bytes: &[u8]) -> Result<Segment, FormatError> {
    Segment::decode(&history_id(), name, &Bytes::copy_from_slice(bytes))
}

/// Gives changed bytes a valid length and checksum, so that the decoder parses them.
fn reframe(mut bytes: Vec<u8>) -> Vec<u8> {
    let (length, end) = (bytes.len() as u64, bytes.len() - 4);
    bytes[14..22].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c::crc32c(&bytes[..end]);
    bytes[end..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        rng_seed: RngSeed::Fixed(56),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_segment_decodes_to_its_entries_and_any_damage_is_detected(log in log(), at: Index, bit in 0..8_u8) {
        let (name, bytes, marks) = encode(&log);
        prop_assert_eq!(SegmentName::parse(&name.file_name()), Some(name));
        let segment = decode(name, &bytes).unwrap();
        prop_assert!(segment.entries.iter().map(|entry| &entry.value).eq(log.iter().map(|(value, _)| value)));
        prop_assert_eq!(segment.marks, marks);
        let at = at.index(bytes.len());
        prop_assert_eq!(decode(name, &bytes[..at]), Err(FormatError::Truncated(at as u64)));
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 1_u8 << bit;
        prop_assert!(decode(name, &flipped).is_err());
    }

    #[test]
    fn garbage_with_a_valid_checksum_is_refused_or_has_the_named_slots(
        log in log(),
        stored: bool,
        edits in vec((any::<Index>(), 0..9_usize, vec(any::<u8>(), 0..9)), 1..4),
    ) {
        let (name, bytes, marks) = encode(&log);
        let mut bytes = bytes.to_vec();
        if stored {
            // Without compression, the edits reach the parser of entries.
            let start = 58 + 33 * marks.len();
            let mut entries = vec![0];
            std::io::copy(&mut flate2::bufread::DeflateDecoder::new(&bytes[start + 1..]), &mut entries).unwrap();
            bytes = reframe([&bytes[..start], &entries, &[0; 4]].concat());
            prop_assert!(decode(name, &bytes).is_ok());
        }
        for (at, removed, inserted) in edits {
            let at = 22 + at.index(bytes.len() - 26);
            bytes.splice(at..(at + removed).min(bytes.len() - 4), inserted);
        }
        if let Ok(segment) = decode(name, &reframe(bytes)) {
            prop_assert!(segment.entries.iter().map(|entry| entry.slot.0).eq(name.first.0..=name.last.0));
        }
    }

    #[test]
    fn any_name_is_parsed_without_a_panic(parts in vec(prop_oneof![
        Just("-"), Just("00000000000000000007"), Just("18446744073709551615"), Just("20261226T101500.000Z"), Just("é"),
    ], 0..12)) {
        let name = format!("{}.seg", parts.concat());
        prop_assert!(SegmentName::parse(&name).is_none_or(|parsed| parsed.file_name() == name));
    }
}

#[test]
fn text_is_compressed_and_random_data_is_not() {
    let (random, text) = (Random::new(1).bytes(100_000), b"text ".repeat(20_000));
    for (payload, compression, sizes) in [(random, 0, 100_000..100_200), (text, 1, 0..5_000)] {
        let value = commands(vec![payload]);
        let (name, bytes, _) = encode(&[(value.clone(), None)]);
        assert!(
            bytes[58] == compression && sizes.contains(&bytes.len()),
            "{}",
            bytes.len()
        );
        assert_eq!(decode(name, &bytes).unwrap().entries[0].value, value);
    }
}

#[test]
fn a_segment_of_a_newer_format_asks_for_a_newer_build() {
    let (name, bytes, _) = encode(&[(Value::Noop, None)]);
    let mut bytes = bytes.to_vec();
    bytes[13] = 2;
    assert_eq!(decode(name, &reframe(bytes)), Err(FormatError::Newer(2)));
}
