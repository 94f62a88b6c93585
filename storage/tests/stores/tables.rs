//! The contract of all tables, tested with RocksDB and in memory.

use std::collections::BTreeMap;

use proptest::prelude::*;
use storage::tables::{
    CachePolicy, MemoryTables, RocksTables, ScanStep, StateSettings, TableBatch, Tables, TablesSnapshot,
};

use crate::common::directory::copy;

fn rocks(dir: &std::path::Path) -> RocksTables {
    let settings = StateSettings {
        memtable_bytes: 1 << 20,
        block_cache_bytes: 1 << 20,
        ..StateSettings::default()
    };
    RocksTables::open(dir, !dir.join("CURRENT").exists(), settings).expect("a fresh directory")
}

/// Runs a check over each kind of tables.
fn each(check: impl Fn(&dyn TablesUnderTest)) {
    check(&MemoryTables::new());
    let dir = tempfile::tempdir().expect("a directory");
    check(&rocks(dir.path()));
}

/// A dyn-compatible wrapper of the table operations, so that one check serves all implementations.
trait TablesUnderTest {
    fn apply(&self, changes: &[(Vec<u8>, Option<Vec<u8>>)]);
    fn all(&self, from: &[u8], to: Option<&[u8]>, step: &mut dyn FnMut(&[u8]) -> ScanStep) -> Vec<(Vec<u8>, Vec<u8>)>;
    fn first(&self, from: &[u8]) -> Option<Vec<u8>>;
    /// Looks up the first row at or after each key in `from`, reusing one finder. Calls `meanwhile` after each lookup.
    fn firsts(&self, from: &[Vec<u8>], meanwhile: &mut dyn FnMut()) -> Vec<Option<Vec<u8>>>;
    fn value(&self, key: &[u8]) -> Option<Vec<u8>>;
    fn durable(&self);
    /// Takes a snapshot, calls `meanwhile`, and returns the snapshot's rows.
    fn frozen(&self, meanwhile: &mut dyn FnMut()) -> Vec<(Vec<u8>, Vec<u8>)>;
    fn through(&self, from: &[u8], to: Option<&[u8]>) -> Vec<(Vec<u8>, Vec<u8>)>;
    fn rewritten(&self);
}

impl<T: Tables> TablesUnderTest for T {
    fn apply(&self, changes: &[(Vec<u8>, Option<Vec<u8>>)]) {
        let mut batch = self.batch(100);
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        self.write(batch).expect("a healthy disk");
    }

    fn all(&self, from: &[u8], to: Option<&[u8]>, step: &mut dyn FnMut(&[u8]) -> ScanStep) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut seen = Vec::new();
        self.scan(from, to, &mut |key, value| {
            seen.push((key.to_vec(), value.to_vec()));
            step(key)
        })
        .expect("a healthy disk");
        seen
    }

    fn first(&self, from: &[u8]) -> Option<Vec<u8>> {
        let mut first = None;
        self.first_in_group(from, &mut |key, _| first = Some(key.to_vec()))
            .expect("a healthy disk");
        first
    }

    fn firsts(&self, from: &[Vec<u8>], meanwhile: &mut dyn FnMut()) -> Vec<Option<Vec<u8>>> {
        let mut finder = self.finder();
        let found = from.iter().map(|from| {
            let mut first = None;
            finder(from, &mut |key, _| first = Some(key.to_vec())).expect("a healthy disk");
            meanwhile();
            first
        });
        found.collect()
    }

    fn value(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key).expect("a healthy disk")
    }

    fn durable(&self) {
        self.flush().expect("a healthy disk");
    }

    fn frozen(&self, meanwhile: &mut dyn FnMut()) -> Vec<(Vec<u8>, Vec<u8>)> {
        let frozen = self.freeze();
        meanwhile();
        let mut seen = Vec::new();
        frozen
            .scan(b"", None, &mut |key, value| {
                seen.push((key.to_vec(), value.to_vec()));
                ScanStep::Next
            })
            .expect("a healthy disk");
        seen
    }

    fn through(&self, from: &[u8], to: Option<&[u8]>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut seen = Vec::new();
        self.skim(from, to, CachePolicy::Once, &mut |key, row| {
            seen.push((key.to_vec(), row.whole().expect("a healthy disk").to_vec()));
            ScanStep::Next
        })
        .expect("a healthy disk");
        seen
    }

    fn rewritten(&self) {
        self.reclaim().expect("a healthy disk");
        assert!(self.live_size() <= self.size());
    }
}

#[test]
fn a_snapshot_is_unaffected_by_later_writes() {
    each(|tables| {
        for version in 0..50 {
            tables.apply(&[(key("a", version), Some(vec![1]))]);
        }
        let before = tables.all(b"", None, &mut |_| ScanStep::Next);
        let after = tables.frozen(&mut || {
            tables.apply(&[
                (key("a", 7), None),
                (key("a", 8), Some(vec![2])),
                (key("b", 1), Some(vec![3])),
            ]);
            tables.durable();
        });
        assert_eq!(after, before);
        assert_ne!(tables.all(b"", None, &mut |_| ScanStep::Next), before);
    });
}

/// Returns the row key for a version in a group. The group's name is one or two letters.
fn key(group: &str, version: u64) -> Vec<u8> {
    let mut key = group.as_bytes().to_vec();
    key.extend(version.to_be_bytes());
    key
}

#[test]
fn a_batch_is_done_in_order() {
    each(|tables| {
        let k = key("a", 1);
        tables.apply(&[
            (k.clone(), Some(b"1".into())),
            (k.clone(), None),
            (k.clone(), Some(b"2".into())),
        ]);
        assert_eq!(tables.value(&k), Some(b"2".into()));
        tables.apply(&[(k.clone(), Some(b"3".into())), (k.clone(), None)]);
        assert_eq!(tables.value(&k), None);
    });
}

#[test]
fn the_first_key_of_a_group_is_found_and_nothing_of_another_group() {
    each(|tables| {
        for (group, version) in [("a", 5), ("a", 7), ("b", 2), ("bb", 1)] {
            tables.apply(&[(key(group, version), Some(vec![]))]);
        }
        for _ in 0..2 {
            assert_eq!(tables.first(&key("a", 0)), Some(key("a", 5)));
            assert_eq!(tables.first(&key("a", 6)), Some(key("a", 7)));
            assert_eq!(tables.first(&key("a", 8)), None);
            assert_eq!(tables.first(&key("c", 0)), None);
            assert_eq!(tables.first(&key("bb", 0)), Some(key("bb", 1)));
            assert_eq!(tables.first(&key("ba", 0)), None);
            tables.durable();
        }
    });
}

/// Rows move from the write buffer to RocksDB in batches. A reader must find each row before, during and after the
/// move.
#[test]
fn a_finder_misses_no_row_while_others_read_and_write() {
    each(|tables| {
        let rows: Vec<_> = (0..20).map(|version| key("a", version)).collect();
        for row in &rows {
            tables.apply(&[(row.clone(), Some(vec![1]))]);
        }
        let mut next = 100;
        let found = tables.firsts(&rows, &mut || {
            next += 1;
            if next % 3 == 0 {
                assert!(tables.all(b"", None, &mut |_| ScanStep::Next).len() >= rows.len());
            }
            // Some of these rows are too long for the write buffer.
            tables.apply(&[(key("b", next), Some(vec![0; (next as usize % 2) * 10_000]))]);
        });
        assert_eq!(found, rows.into_iter().map(Some).collect::<Vec<_>>());
    });
}

#[test]
fn a_scan_respects_stop_seek_and_its_upper_bound() {
    each(|tables| {
        for version in 0..100 {
            tables.apply(&[(key("a", version), Some(vec![])), (key("b", version), Some(vec![]))]);
        }
        let mut left = 3;
        let seen = tables.all(&key("a", 10), None, &mut |_| {
            left -= 1;
            if left == 0 { ScanStep::Stop } else { ScanStep::Next }
        });
        assert_eq!(seen.len(), 3);
        let seen = tables.all(&key("a", 10), Some(&key("b", 2)), &mut |at| {
            if at == key("a", 11) {
                ScanStep::Seek(key("b", 0))
            } else {
                ScanStep::Next
            }
        });
        let keys: Vec<_> = seen.into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, [key("a", 10), key("a", 11), key("b", 0), key("b", 1)]);
        assert!(
            tables
                .all(&key("b", 1), Some(&key("a", 1)), &mut |_| ScanStep::Next)
                .is_empty()
        );
        let seen = tables.all(&key("a", 98), Some(&key("b", 0)), &mut |_| ScanStep::Seek(key("c", 0)));
        assert_eq!(seen.len(), 1, "a seek beyond the end ends the scan");
    });
}

#[test]
fn a_scan_sees_one_state_while_others_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let tables = rocks(dir.path());
    for version in 0..1000 {
        tables.apply(&[(key("a", version), Some(vec![0]))]);
    }
    let mut first = true;
    let seen = tables.all(&key("a", 0), None, &mut |_| {
        if std::mem::take(&mut first) {
            // Write re-entrantly, from the scan's callback. RocksDB allows this, although the contract of `Tables` only
            // allows concurrent writes from other threads.
            tables.apply(&[(key("a", 500), None), (key("a", 2000), Some(vec![1]))]);
        }
        ScanStep::Next
    });
    assert_eq!(seen.len(), 1000);
    assert_eq!(tables.all(&key("a", 0), None, &mut |_| ScanStep::Next).len(), 1000);
}

#[test]
fn flushed_rows_survive_and_unflushed_rows_may_be_lost() {
    let memory = MemoryTables::new();
    let dir = tempfile::tempdir().expect("a directory");
    let on_disk = rocks(dir.path());
    for tables in [&memory as &dyn TablesUnderTest, &on_disk] {
        tables.apply(&[(key("a", 1), Some(b"flushed".into()))]);
        tables.durable();
        tables.apply(&[(key("a", 1), Some(b"not".into())), (key("a", 2), Some(b"not".into()))]);
    }
    memory.lose_unflushed();
    assert_eq!(memory.value(&key("a", 1)), Some(b"flushed".into()));
    assert_eq!(memory.value(&key("a", 2)), None);
    // A copy of the directory simulates a crash.
    let crashed = tempfile::tempdir().expect("a directory");
    copy(dir.path(), crashed.path());
    let after = rocks(crashed.path());
    assert_eq!(after.value(&key("a", 1)), Some(b"flushed".into()));
    assert_eq!(after.value(&key("a", 2)), None);
}

#[test]
fn writes_survive_a_clean_close() {
    let dir = tempfile::tempdir().expect("a directory");
    for (version, interrupted) in [(1, false), (2, true)] {
        let tables = rocks(dir.path());
        tables.apply(&[(key("a", version), Some(vec![1]))]);
        if interrupted {
            tables.interrupt();
        }
        drop(tables);
        assert_eq!(rocks(dir.path()).value(&key("a", version)), Some(vec![1]));
    }
}

#[test]
fn the_size_is_that_of_the_rows_wherever_they_are() {
    let dir = tempfile::tempdir().expect("a directory");
    let tables = rocks(dir.path());
    assert!(tables.size() < 10_000, "{} bytes of nothing", tables.size());
    for version in 0..100 {
        // Random bytes, which do not compress.
        let mut word: u64 = version + 1;
        let value = (0..1000).map(|_| {
            word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (word >> 56) as u8
        });
        tables.apply(&[(key("a", version), Some(value.collect()))]);
    }
    let size = || (tables.size(), tables.live_size());
    let waiting = size();
    tables.all(&key("a", 0), None, &mut |_| ScanStep::Next);
    let in_a_memtable = size();
    tables.durable();
    let in_a_file = size();
    for (all, live) in [waiting, in_a_memtable, in_a_file] {
        assert!(
            (90_000..200_000).contains(&all) && (90_000..200_000).contains(&live),
            "{all} and {live}"
        );
    }
}

#[test]
fn a_directory_is_opened_once_and_made_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let missing = dir.path().join("missing");
    let settings = StateSettings::default();
    assert!(RocksTables::open(&missing, false, settings).is_err());
    let open = RocksTables::open(&missing, true, settings).expect("a fresh directory");
    assert!(
        RocksTables::open(&missing, false, settings).is_err(),
        "it is open already"
    );
    drop(open);
    assert!(RocksTables::open(&missing, true, settings).is_err(), "it exists");
    assert!(RocksTables::open(&missing, false, settings).is_ok());
}

#[test]
fn rocksdb_logs_and_option_files_do_not_accumulate() {
    let dir = tempfile::tempdir().expect("a directory");
    let sizes = |prefix: &str| -> Vec<u64> {
        let files = std::fs::read_dir(dir.path()).expect("a directory").flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
        files.map(|file| file.metadata().expect("a file").len()).collect()
    };
    drop(rocks(dir.path()));
    std::fs::write(dir.path().join("LOG"), vec![b'\n'; 2 << 20]).expect("a log without a limit");
    drop(rocks(dir.path()));
    assert_eq!(sizes("LOG").len(), 1, "the oversized log is removed");

    let idle = sizes("LOG")[0];
    for _restart in 0..4 {
        let tables = rocks(dir.path());
        for round in 0..20 {
            tables.apply(&[(vec![b'k'; 32], Some(vec![round]))]);
            tables.durable();
            tables.rewritten();
        }
    }
    let logs = sizes("LOG");
    assert!(
        logs.len() == 3 && logs.iter().all(|size| *size < idle + (4 << 10)),
        "{logs:?} bytes, against {idle} without flushes"
    );
    assert!(sizes("OPTIONS").len() <= 2 && sizes("MANIFEST").len() == 1);
}

/// This build's RocksDB uses the CPU's CRC instruction. Without it, checksums take a fifth of the total time.
#[test]
fn checksums_use_the_cpu_instruction() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(rocks(dir.path()));
    let log = std::fs::read_to_string(dir.path().join("LOG")).expect("RocksDB's log");
    let line = log
        .lines()
        .find(|line| line.contains("Fast CRC32 supported"))
        .expect("the line in RocksDB's log");
    assert!(
        line.contains("Supported on"),
        "built without fast checksums (see .cargo/config.toml): {line}"
    );
    // The crate that checksums the journal's entries must use the instruction too. It selects its implementation at
    // compile time or at startup.
    #[cfg(target_arch = "x86_64")]
    const {
        assert!(
            cfg!(target_feature = "sse4.2"),
            "built without sse4.2 (see .cargo/config.toml)"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn tables_are_an_ordered_map(
        batches in prop::collection::vec(
            prop::collection::vec(("[ab]{1,2}", 0..6u64, prop::option::weighted(0.9, "[xy]{0,3}")), 1..8), 1..20),
        from in ("[ab]{1,2}", 0..6u64),
        to in ("[ab]{1,2}", 0..6u64),
        flush_after in 0..20usize,
    ) {
        each(|tables| {
                let mut map = BTreeMap::new();
                for (number, batch) in batches.iter().enumerate() {
                    let changes: Vec<_> = batch
                        .iter()
                        .map(|(group, version, value)| (key(group, *version), value.clone().map(String::into_bytes)))
                        .collect();
                    tables.apply(&changes);
                    for (key, value) in changes {
                        match value {
                            Some(value) => map.insert(key, value),
                            None => map.remove(&key),
                        };
                    }
                    if number == flush_after {
                        tables.durable();
                    }
                }
                let (from, to) = (key(&from.0, from.1), key(&to.0, to.1));
                let group = &from[..from.len() - 8];
                let first = map
                    .range(from.clone()..)
                    .map(|(key, _)| key)
                    .find(|key| key.len() == from.len() && key.starts_with(group));
                assert_eq!(tables.first(&from).as_ref(), first);
                let value = map.get(&from);
                assert_eq!(tables.value(&from).as_ref(), value);
                let seen = tables.all(&from, Some(&to), &mut |_| ScanStep::Next);
                let expected: Vec<_> = map
                    .iter()
                    .filter(|(key, _)| **key >= from && **key < to)
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect();
                assert_eq!(seen, expected);
                assert_eq!(tables.through(&from, Some(&to)), expected);
                if flush_after % 2 == 0 {
                    tables.rewritten();
                    assert_eq!(tables.through(&from, Some(&to)), expected);
                }
                assert_eq!(tables.first(&from).as_ref(), first);
        });
    }
}

/// A defragmentation flushes the tables. Any other error than `Closing` would stop a node that installs a snapshot
/// meanwhile.
#[test]
fn the_steps_of_an_interrupted_defragmentation_report_that_the_tables_are_closing() {
    let dir = tempfile::tempdir().expect("a directory");
    let tables = rocks(dir.path());
    tables.interrupt();
    tables.apply(&[(key("a", 1), Some(vec![1]))]);
    let closing = Err(storage::tables::TablesError::Closing);
    assert_eq!(tables.flush(), closing);
    assert_eq!(tables.reclaim(), closing);
    assert_eq!(tables.sound(), Ok(()));
}
