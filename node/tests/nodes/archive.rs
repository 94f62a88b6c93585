//! Backup files decode from chunks of any size, and a single flipped bit is detected.

use backup::{DecodeError, Decoder, Encoder};
use paxos::ClusterId;
use proptest::prelude::*;
use quorum::Epoch;
use ring::digest::{SHA256, digest};
use storage::snapshot::{SnapshotOrigin, SnapshotSource, SnapshotSummary};
use storage::tables::{MemoryTables, TableBatch, Tables};

/// Returns a backup file with 50 rows in several snapshot chunks.
fn file() -> Vec<u8> {
    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    for number in 0..50u32 {
        batch.put(format!("a row {number:03}").as_bytes(), &number.to_le_bytes());
    }
    tables.write(batch).expect("memory does not fail");
    let origin = SnapshotOrigin {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(7),
        epoch: Epoch(1),
    };
    let mut source = SnapshotSource::new(tables.freeze(), origin, 50, 200).expect("memory does not fail");
    let mut encoder = Encoder::default();
    let mut file = Vec::new();
    let mut number = 0;
    while let Some(chunk) = source.chunk(number).expect("memory does not fail") {
        file.extend_from_slice(&encoder.chunk(&chunk.payload));
        number += 1;
    }
    assert!(number > 3, "{number} pieces");
    file.extend_from_slice(&encoder.finish());
    file
}

fn decode(file: &[u8], chunk_size: usize) -> Result<SnapshotSummary, DecodeError> {
    let mut decoder = Decoder::default();
    for bytes in file.chunks(chunk_size) {
        decoder.feed(bytes, &mut |_| Ok(()), &mut |_, _| Ok(()))?;
    }
    decoder.finish()
}

#[test]
fn decoding_is_independent_of_the_chunk_size() {
    let file = file();
    let summary = decode(&file, file.len()).expect("the file is intact");
    assert_eq!((summary.rows, summary.header.origin.cluster.as_str()), (50, "test"));
    for chunk_size in [1, 3, 100, 512] {
        assert_eq!(
            decode(&file, chunk_size),
            Ok(summary.clone()),
            "chunks of {} bytes",
            chunk_size
        );
    }
}

/// Repeats the check that `etcdctl snapshot save` makes.
#[test]
fn trailer_has_the_checksum_that_etcdctl_expects() {
    let file = file();
    assert_eq!(file.len() % 512, 32);
    let (body, sum) = file.split_at(file.len() - 32);
    assert_eq!(digest(&SHA256, body).as_ref(), sum);
}

#[test]
fn truncated_or_extended_file_is_rejected() {
    let file = file();
    for len in 0..file.len() {
        let fault = decode(&file[..len], 4096).expect_err("the file is truncated");
        assert_eq!(fault, DecodeError::Truncated { bytes: len as u64 });
    }
    let longer = [&file[..], b"x"].concat();
    let end = file.len() as u64;
    for chunk_size in [1, 4096] {
        assert_eq!(decode(&longer, chunk_size), Err(DecodeError::TrailingBytes { end }));
    }
}

#[test]
fn unknown_and_newer_formats_have_distinct_errors() {
    assert_eq!(
        decode(b"SQLite format 3\0 and so on", 4096),
        Err(DecodeError::NotSnapshot)
    );
    let mut newer = file();
    newer[15] = b'2';
    let fault = decode(&newer, 4096).expect_err("it is newer");
    assert_eq!(fault, DecodeError::UnsupportedVersion { found: '2' });
    assert!(
        fault
            .to_string()
            .contains("its format is '2', and this build reads format '1'"),
        "{fault}"
    );
}

proptest! {
    #[test]
    fn any_flipped_bit_is_detected(at in any::<prop::sample::Index>(), bit in 0..8u32) {
        let mut file = file();
        let at = at.index(file.len());
        file[at] ^= 1 << bit;
        prop_assert!(decode(&file, 4096).is_err(), "bit {} of byte {}", bit, at);
    }

    #[test]
    fn arbitrary_input_does_not_panic(garbage: Vec<u8>) {
        let bytes = [&b"synod snapshot 1"[..], &garbage].concat();
        prop_assert!(decode(&bytes, 4096).is_err());
    }
}
