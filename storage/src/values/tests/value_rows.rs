//! Tests of value rows, and of the migration to them.

use std::sync::atomic::AtomicBool;

use super::*;
use crate::snapshot::{CHUNK_BYTES, RocksSink, RocksSinkOptions, SnapshotOrigin, SnapshotSource, SnapshotStager};
use crate::tables::rocks::value_rows::OWNER_KEY;
use crate::tables::{CachePolicy, RocksTables, StateSettings};

impl TestNode {
    /// Returns a node that stores all values in the rows of their versions, like the first release.
    pub(super) fn with_old_layout() -> TestNode {
        TestNode::open_with(TestNode::new().stopped(), usize::MAX).expect("an intact directory")
    }

    /// Returns a node for whose value log all values are too small, so that it stores them in value rows.
    pub(super) fn without_value_log() -> TestNode {
        TestNode::open_with(TestNode::new().stopped(), 100 * VALUE_BYTES).expect("an intact directory")
    }

    /// Restarts the node with the default settings, and scans its rows, which starts the migration.
    pub(super) fn upgraded(self) -> TestNode {
        let expected = self.rows();
        let node = TestNode::open(self.stopped()).expect("an intact directory");
        node.assert_has(&expected);
        node
    }

    pub(super) fn tables(&self) -> &RocksTables {
        self.store.machine.tables()
    }

    /// Returns the number of versions whose rows contain their large values.
    fn unmigrated(&self) -> usize {
        let mut count = 0;
        let skimmed = self.tables().skim(b"k", Some(b"l"), CachePolicy::Once, &mut |_, row| {
            count += usize::from(row.head().len() > VALUE_BYTES);
            ScanStep::Next
        });
        skimmed.expect("a healthy disk");
        count
    }

    /// Returns whether the owner row has the format of a state with value rows.
    fn is_marked(&self) -> bool {
        let owner = self.tables().get(OWNER_KEY).expect("a healthy disk");
        Identity::from_bytes(&owner.expect("an owner")).is_none()
    }

    /// Checks that every way of reading finds exactly these rows.
    fn assert_has(&self, expected: &Rows) {
        assert!(self.rows() == *expected);
        let mut scanned = Vec::new();
        let scan = self.tables().scan(b"", None, &mut |key, row| {
            scanned.extend((key[0] != LOCAL_PREFIX).then(|| (key.to_vec(), row.to_vec())));
            ScanStep::Next
        });
        assert!(scan.is_ok() && scanned == *expected);
        for (key, row) in expected.iter().filter(|(key, _)| key[0] == b'k') {
            let mut found = None;
            let lookup = self
                .tables()
                .first_in_group(key, &mut |_, row| found = Some(row.to_vec()));
            assert!(lookup.is_ok() && found.as_ref() == Some(row) && self.tables().get(key) == Ok(found));
        }
    }
}

pub(super) fn all_keys() -> Range {
    Range {
        key: "key".into(),
        range_end: "kez".into(),
        ..Range::default()
    }
}

/// Returns a value that does not compress.
pub(super) fn random_value(seed: u64, bytes: usize) -> Bytes {
    let mut digest = crate::machine::digest::Digest(seed);
    let words = (0..bytes as u64 / 8).flat_map(|index| {
        digest.number(index);
        digest.0.to_le_bytes()
    });
    words.collect()
}

pub(super) fn a_value_row_is_readable_at_once() {
    let mut node = TestNode::without_value_log();
    let value = random_value(1, 2000);
    node.run(&Command::Put(Put {
        value: value.clone(),
        ..put(1, 1)
    }));
    let (reply, _) = node.store.machine.reader().range(&all_keys()).expect("a healthy disk");
    assert_eq!(reply.kvs[0].value, value);
}

#[test]
fn the_migration_survives_a_kill_after_each_step() {
    let mut node = TestNode::with_old_layout();
    node.fill((0..12).chain(3..9));
    let expected = node.rows();
    let mut node = node.upgraded();
    assert_eq!(node.unmigrated(), 18);
    assert!(!node.is_marked());
    let mut steps = 0;
    while node.unmigrated() > 0 {
        assert_eq!(node.tables().migrate_layout(), Ok(true));
        node.assert_has(&expected);
        node = TestNode::open(node.killed()).expect("an intact directory");
        node.assert_has(&expected);
        assert!(node.is_marked());
        steps += 1;
    }
    assert!(steps > 3, "{steps}");
    assert_eq!(node.tables().migrate_layout(), Ok(false));
    let verdict = Inspection::of(node.stopped().path(), &mut |_| {}).map(|found| found.verdict);
    assert_eq!(verdict, Ok(DiskHealth::Healthy));
}

#[test]
fn with_spare_space_the_migration_writes_less_than_three_times_the_store() {
    let mut node = TestNode::with_old_layout();
    for key in 0..100 {
        let value = random_value(key, 2 * VALUE_BYTES);
        node.run(&Command::Put(Put { value, ..put(key, 0) }));
    }
    node.tables().reclaim().expect("a healthy disk");
    let (before, expected) = (node.tables().size(), node.rows());
    let node = node.upgraded();
    // The size of every blob file that has existed after a step.
    let mut blobs = std::collections::BTreeMap::new();
    while node.tables().migrate_layout_within(3 * before).expect("a healthy disk") {
        let files = std::fs::read_dir(node.dir.path().join("state"))
            .expect("a directory")
            .flatten();
        let files = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "blob"));
        blobs.extend(files.filter_map(|file| Some((file.file_name(), file.metadata().ok()?.len()))));
    }
    assert!(blobs.values().sum::<u64>() < 3 * before, "{blobs:?} for {before}");
    assert!(node.unmigrated() == 0 && node.tables().size() < before * 11 / 10);
    node.assert_has(&expected);
}

#[test]
fn the_migration_needs_little_space_and_compaction_frees_value_rows() {
    // The second size is stored in blob files.
    for bytes in [VALUE_BYTES, 2 * VALUE_BYTES] {
        let mut node = TestNode::with_old_layout();
        for key in 0..100 {
            node.run(&Command::Put(Put {
                value: random_value(key, bytes),
                ..put(key, 0)
            }));
        }
        node.tables().reclaim().expect("a healthy disk");
        let before = node.tables().size();
        let node = node.upgraded();
        while node.tables().migrate_layout().expect("a healthy disk") {
            assert!(
                node.tables().size() < before * 4 / 3,
                "{} after {before}",
                node.tables().size()
            );
        }
        assert_eq!(node.unmigrated(), 0);
        // The key metadata is not cached after a restart.
        let mut node = TestNode::open(node.stopped()).expect("an intact directory");
        for key in 0..100 {
            node.run(&Command::Put(Put {
                value: "small".into(),
                ..put(key, 0)
            }));
        }
        node.compact();
        assert!(node.tables().has_many_unflushed_deletions());
        node.tables().reclaim().expect("a healthy disk");
        assert!(
            node.tables().size() < before / 20,
            "{} after {before}",
            node.tables().size()
        );
    }
}

#[test]
fn a_snapshot_is_installed_with_value_rows() {
    let mut source = TestNode::new();
    source.fill(0..12);
    source.tables().reclaim().expect("a healthy disk");
    assert!(source.is_marked());
    source.fill(10..14);
    source.assert_has(&source.rows());

    let (dir, options) = (
        TestNode::new().stopped(),
        RocksSinkOptions::new(StateSettings::default()),
    );
    let Identity {
        cluster, cluster_id, ..
    } = identity();
    let origin = SnapshotOrigin {
        cluster,
        cluster_id,
        epoch: quorum::Epoch(1),
    };
    let mut snapshot = SnapshotSource::new(source.tables().freeze(), origin, 0, CHUNK_BYTES).expect("a healthy disk");
    let sink = RocksSink::begin(dir.path(), &identity(), &options).expect("a healthy disk");
    let mut stager = SnapshotStager::new(cluster_id, Slot(16), sink);
    let chunk = snapshot.chunk(0).expect("a healthy disk").expect("a first chunk");
    stager.take(&chunk.payload).expect("a valid chunk");
    stager.finish().expect("the only chunk");
    let node = TestNode::open(dir).expect("an intact directory");
    node.assert_has(&source.rows());
    assert_eq!((node.unmigrated(), node.is_marked()), (0, true));
}

#[test]
fn reads_succeed_while_values_are_moved_and_deleted() {
    let mut node = TestNode::new();
    node.fill(0..8);
    let (reader, is_done) = (node.store.machine.reader(), Arc::new(AtomicBool::new(false)));
    let stop = Arc::clone(&is_done);
    let reading = std::thread::spawn(move || {
        while !stop.load(Ordering::Relaxed) {
            let (reply, _) = reader.range(&all_keys()).expect("no value is missing");
            assert_eq!(reply.kvs.iter().filter(|kv| kv.value.len() == VALUE_BYTES).count(), 8);
        }
    });
    for round in 0..24 {
        node.fill([round % 8; 3]);
        node.compact();
        node.collect();
    }
    is_done.store(true, Ordering::Relaxed);
    reading.join().expect("all reads succeed");
    assert!(node.is_marked(), "values were moved to value rows");
}
