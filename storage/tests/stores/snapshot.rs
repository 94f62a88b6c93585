//! Snapshots have the content of the state that they were taken from, and a damaged one is rejected.

use paxos::{ClusterId, Entry, Slot};
use proptest::prelude::*;
use quorum::{Epoch, NodeId};
use storage::machine::{ApplyProgress, Command, DeleteRange, KvError, Put, StateMachine};
use storage::snapshot::{
    FORMAT, MemorySink, SnapshotChunk, SnapshotError, SnapshotOrigin, SnapshotSource, SnapshotStager, SnapshotSummary,
    SnapshotVerifier,
};
use storage::tables::{LOCAL_PREFIX, MemorySnapshot, MemoryTables, ScanStep, TableBatch, Tables};

use crate::common::directory::entry_with;

const CLUSTER: ClusterId = ClusterId(7);

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

fn origin() -> SnapshotOrigin {
    SnapshotOrigin {
        cluster: "test".to_owned(),
        cluster_id: CLUSTER,
        epoch: Epoch(1),
    }
}

/// Returns an entry that puts a value of `length` bytes under `key`, or deletes the key if `length` is 0.
fn entry(slot: u64, (key, length): (u8, usize)) -> Entry {
    let key = vec![key].into();
    let command = if length == 0 {
        Command::DeleteRange(DeleteRange {
            key,
            ..DeleteRange::default()
        })
    } else {
        Command::Put(Put {
            key,
            value: vec![slot as u8; length].into(),
            ..Put::default()
        })
    };
    entry_with(slot, &command)
}

/// Returns a state machine that has applied `changes` in batches of `batch`. Its tables also contain some node-local
/// keys with the value `local`.
fn machine(changes: &[(u8, usize)], batch: usize, local: &[u8]) -> StateMachine<MemoryTables> {
    let tables = MemoryTables::new();
    let mut own = tables.batch(0);
    for name in [&[LOCAL_PREFIX][..], &[LOCAL_PREFIX, 0], &[LOCAL_PREFIX, 0xff, 0xff]] {
        own.put(name, local);
    }
    tables.write(own).expect("memory");
    let mut machine = StateMachine::open(tables, 1 << 10).expect("empty tables");
    let entries: Vec<Entry> = (1..).zip(changes).map(|(slot, change)| entry(slot, *change)).collect();
    for entries in entries.chunks(batch) {
        machine.apply_entries(entries, |_| false, |_, _| {}).expect("memory");
    }
    machine
}

fn source(machine: &StateMachine<MemoryTables>, chunk_bytes: usize) -> SnapshotSource<MemorySnapshot> {
    let tables = machine.tables();
    SnapshotSource::new(tables.freeze(), origin(), 42, chunk_bytes).expect("memory")
}

fn chunks(source: &mut SnapshotSource<MemorySnapshot>) -> Vec<SnapshotChunk> {
    (0..)
        .map_while(|number| source.chunk(number).expect("memory"))
        .collect()
}

fn state(tables: &MemoryTables) -> Rows {
    let mut rows = Vec::new();
    tables
        .scan(b"", None, &mut |key, value| {
            if key[0] != LOCAL_PREFIX {
                rows.push((key.to_vec(), value.to_vec()));
            }
            ScanStep::Next
        })
        .expect("memory");
    rows
}

/// Verifies these payloads as a whole snapshot.
fn verify<'p>(payloads: impl IntoIterator<Item = &'p [u8]>) -> Result<(SnapshotSummary, Rows), SnapshotError> {
    let mut verifier = SnapshotVerifier::new();
    let mut rows = Vec::new();
    for payload in payloads {
        verifier.take(payload, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
    }
    let summary = verifier.summary().cloned();
    summary
        .map(|summary| (summary, rows))
        .ok_or(SnapshotError::Misplaced { expected: 0, found: 0 })
}

fn verify_all(chunks: &[SnapshotChunk]) -> Result<(SnapshotSummary, Rows), SnapshotError> {
    verify(chunks.iter().map(|chunk| &chunk.payload[..]))
}

fn stage(chunks: &[SnapshotChunk], slot: Slot) -> Result<(MemoryTables, SnapshotSummary), SnapshotError> {
    let mut staging = SnapshotStager::new(CLUSTER, slot, MemorySink::new());
    for chunk in chunks {
        let taken = staging.take(&chunk.payload)?;
        assert_eq!((taken.number, taken.complete), (chunk.number, chunk.last));
    }
    staging.finish()
}

fn changes() -> impl Strategy<Value = Vec<(u8, usize)>> {
    prop::collection::vec((0..6u8, 0..60usize), 1..80)
}

/// Returns a snapshot of several chunks.
fn sample() -> (ApplyProgress, Vec<SnapshotChunk>) {
    let changes: Vec<_> = (0..40u8).map(|n| (n % 7, usize::from(n) % 5 * 9)).collect();
    let machine = machine(&changes, 5, b"own");
    let chunks = chunks(&mut source(&machine, 400));
    assert!(chunks.len() > 3, "{} pieces are no test of order", chunks.len());
    (machine.progress(), chunks)
}

fn with_checksum(payload: &[u8]) -> Vec<u8> {
    let mut bytes = payload[..payload.len() - 4].to_vec();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

proptest! {
    #[test]
    fn staged_snapshot_equals_its_source(changes in changes(), chunk_bytes in 1..500usize) {
        let machine = machine(&changes, 3, b"mine");
        let chunks = chunks(&mut source(&machine, chunk_bytes));
        let (tables, summary) = stage(&chunks, Slot(changes.len() as u64)).expect("it is intact");
        prop_assert_eq!(state(&tables), state(machine.tables()));
        prop_assert_eq!(tables.get(&[LOCAL_PREFIX]).expect("memory"), None, "local keys stay where they are");
        prop_assert_eq!(summary.header.progress, machine.progress());
        prop_assert_eq!(summary.rows, state(&tables).len() as u64);
        let mut copy = StateMachine::open(tables, 1 << 10).expect("a state");
        prop_assert_eq!(copy.progress(), machine.progress());
        // The restored state machine applies further entries with the same result as the original.
        let mut machine = machine;
        let more = entry(changes.len() as u64 + 1, (3, 5));
        for machine in [&mut copy, &mut machine] {
            machine.apply_entries([&more], |_| false, |_, _| {}).expect("memory");
        }
        prop_assert_eq!(copy.progress(), machine.progress());
        prop_assert_eq!(state(copy.tables()), state(machine.tables()));
    }

    #[test]
    fn equal_slots_give_equal_bytes_whatever_is_local(changes in changes(), a in 1..9usize, b in 1..9usize) {
        let (one, other) = (machine(&changes, a, b"one"), machine(&changes, b, b"other"));
        prop_assert_eq!(chunks(&mut source(&one, 200)), chunks(&mut source(&other, 200)));
        let cut_otherwise = verify_all(&chunks(&mut source(&other, 90))).expect("it is intact");
        prop_assert_eq!(verify_all(&chunks(&mut source(&one, 200))).expect("it is intact"), cut_otherwise);
    }

    #[test]
    fn a_chunk_is_identical_on_every_request(changes in changes(), wanted in prop::collection::vec(0..30u64, 1..20)) {
        let mut machine = machine(&changes, 3, b"mine");
        let whole = chunks(&mut source(&machine, 200));
        let mut again = source(&machine, 200);
        // Writes after the snapshot was taken do not appear in it.
        let more = entry(changes.len() as u64 + 1, (1, 30));
        machine.apply_entries([&more], |_| false, |_, _| {}).expect("memory");
        for number in wanted {
            let chunk = again.chunk(number).expect("memory");
            prop_assert_eq!(chunk.as_ref(), whole.get(number as usize));
        }
    }

    #[test]
    fn garbage_is_refused_without_a_panic(bytes: Vec<u8>, whole: bool) {
        let (_, chunks) = sample();
        let mut payload = chunks[0].payload[..6].to_vec();
        payload.extend(bytes);
        if whole {
            payload.extend([0; 4]);
            payload = with_checksum(&payload);
        }
        prop_assert!(verify([&payload[..]]).is_err());
    }
}

#[test]
fn every_flipped_bit_is_noticed() {
    let (_, chunks) = sample();
    for (at, chunk) in chunks.iter().enumerate() {
        for byte in 0..chunk.payload.len() {
            let mut flipped = chunk.payload.to_vec();
            flipped[byte] ^= 1 << (byte % 8);
            let payloads = chunks.iter().map(|chunk| &chunk.payload[..]);
            let payloads = payloads
                .enumerate()
                .map(|(n, whole)| if n == at { &flipped[..] } else { whole });
            assert!(verify(payloads).is_err(), "byte {byte} of piece {at}");
        }
    }
}

/// Simulates faulty memory, which produces wrong bytes with a valid chunk checksum. The only change that may go
/// undetected is one to the estimated row count in the header.
#[test]
fn corruption_before_checksumming_is_detected_at_the_end() {
    let (_, chunks) = sample();
    let (_, rows) = verify_all(&chunks).expect("it is intact");
    let mut harmless = 0;
    for (at, chunk) in chunks.iter().enumerate() {
        for byte in 0..chunk.payload.len() - 4 {
            let mut flipped = chunk.payload.to_vec();
            flipped[byte] ^= 1 << (byte % 8);
            let flipped = with_checksum(&flipped);
            let payloads = chunks.iter().map(|chunk| &chunk.payload[..]);
            let payloads = payloads
                .enumerate()
                .map(|(n, whole)| if n == at { &flipped[..] } else { whole });
            if let Ok((summary, found)) = verify(payloads) {
                assert_ne!(summary.header.estimated_rows, 42, "byte {byte} of piece {at}");
                assert_eq!(found, rows);
                harmless += 1;
            }
        }
    }
    assert!(harmless <= 2, "the estimate takes a byte or two, not {harmless}");
}

#[test]
fn chunks_are_accepted_only_complete_in_order_and_once() {
    let (progress, chunks) = sample();
    for at in 0..chunks.len() {
        for end in 0..chunks[at].payload.len() {
            let cut = &chunks[at].payload[..end];
            let payloads = chunks[..at].iter().map(|chunk| &chunk.payload[..]).chain([cut]);
            assert!(verify(payloads).is_err(), "piece {at} cut at {end}");
        }
        let mut repeated = chunks.clone();
        repeated.insert(at, chunks[at].clone());
        assert!(matches!(verify_all(&repeated), Err(SnapshotError::Misplaced { .. })));
        let mut missing = chunks.clone();
        missing.remove(at);
        assert!(verify_all(&missing).is_err(), "without piece {at}");
        if at > 0 {
            let mut swapped = chunks.clone();
            swapped.swap(at - 1, at);
            assert!(matches!(verify_all(&swapped), Err(SnapshotError::Misplaced { .. })));
        }
    }
    let Err(error) = stage(&chunks[..chunks.len() - 1], progress.applied) else {
        panic!("a snapshot without its last piece was accepted")
    };
    assert!(error.to_string().contains("its last piece is missing"));
}

#[test]
fn no_chunk_is_accepted_after_a_rejected_one() {
    let (_, chunks) = sample();
    let mut verifier = SnapshotVerifier::new();
    let mut take = |payload: &[u8]| verifier.take(payload, &mut |_, _| Ok(()));
    take(&chunks[0].payload).expect("the first");
    let error = take(&chunks[2].payload).expect_err("the third is not the second");
    assert_eq!(take(&chunks[1].payload), Err(error));
}

#[test]
fn a_newer_format_is_rejected_with_advice() {
    let (_, chunks) = sample();
    let mut newer = chunks[0].payload.to_vec();
    newer[4..6].copy_from_slice(&(FORMAT + 1).to_le_bytes());
    let error = verify([&newer[..]]).expect_err("a newer format");
    assert_eq!(error, SnapshotError::Newer { found: FORMAT + 1 });
    assert!(error.to_string().contains("upgrade this node first"), "{error}");
    newer[4..6].copy_from_slice(&0u16.to_le_bytes());
    assert!(verify([&newer[..]]).is_err());
}

#[test]
fn another_clusters_or_slots_snapshot_is_refused() {
    let (progress, chunks) = sample();
    assert!(matches!(
        stage(&chunks, progress.applied.next()),
        Err(SnapshotError::Foreign { .. })
    ));
    let mut staging = SnapshotStager::new(ClusterId(8), progress.applied, MemorySink::new());
    assert!(matches!(
        staging.take(&chunks[0].payload),
        Err(SnapshotError::Foreign { .. })
    ));
    // Follow the first chunk with the chunks of an older snapshot of the same cluster.
    let older = machine(&[(0, 9); 30], 5, b"own");
    let older = self::chunks(&mut source(&older, 400));
    let mixed = [&chunks[..1], &older[1..]].concat();
    assert!(matches!(verify_all(&mixed), Err(SnapshotError::Foreign { .. })));
}

#[test]
fn an_empty_state_is_a_snapshot_too() {
    let machine = machine(&[], 1, b"own");
    let chunks = chunks(&mut source(&machine, 100));
    assert_eq!(chunks.len(), 1);
    let (tables, summary) = stage(&chunks, Slot::ZERO).expect("it is intact");
    assert_eq!((summary.rows, state(&tables)), (0, Vec::new()));
}

#[test]
fn a_row_longer_than_a_chunk_is_a_chunk_of_its_own() {
    let machine = machine(&[(0, 10), (1, 5000), (2, 10)], 3, b"own");
    let chunks = chunks(&mut source(&machine, 1000));
    assert_eq!(chunks.len(), 3);
    assert!(stage(&chunks, Slot(3)).is_ok());
}

/// X1: the state records which commands of each node have been executed, so a node that installs a snapshot executes no
/// command twice.
#[test]
fn a_command_that_is_chosen_again_after_a_snapshot_has_no_effect() {
    let mut original = machine(&[(1, 5), (2, 5), (3, 5)], 2, b"");
    let (tables, _) = stage(&chunks(&mut source(&original, 100)), Slot(3)).expect("an intact snapshot");
    let mut copy = StateMachine::open(tables, 1 << 10).expect("an intact snapshot");
    assert_eq!(copy.newest_process(NodeId(1)), 1);
    let again = Entry {
        slot: Slot(4),
        ..entry(2, (2, 5))
    };
    for machine in [&mut original, &mut copy] {
        let before = machine.progress();
        let mut told = Vec::new();
        machine
            .apply_entries([&again], |_| true, |_, applied| told.push(applied.result))
            .expect("memory");
        assert_eq!(told, [Err(KvError::TooLate)]);
        assert_eq!(machine.progress().revision, before.revision);
        machine
            .apply_entries([&entry(5, (2, 5))], |_| false, |_, _| {})
            .expect("memory");
        assert!(
            machine.progress().revision > before.revision,
            "a new one has its effect"
        );
    }
    assert_eq!(state(original.tables()), state(copy.tables()));
}
