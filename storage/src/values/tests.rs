//! Tests of the value log's rules on real directories, each with its mutants.

mod costs;
mod value_rows;

use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use paxos::effect::Write;
use paxos::{Ballot, Batch, ClusterId, CommandId, Entry, Record, Value, WriteId};
use prometheus::Registry;
use quorum::{Incarnation, NodeId};
use tempfile::TempDir;

use super::mutant::{self, ValueLogMutant};
use super::*;
use crate::journal::{Identity, JournalSettings, OpenError, WriterHooks};
use crate::machine::mutant::{MutantTestCase, assert_killed_with};
use crate::machine::{
    Command, Compact, GcLimits, GuardedCommand, LeaseGrant, Op, Put, Range, ReadError, StateMachine, Txn,
};
use crate::tables::{LOCAL_PREFIX, MemoryTables, ScanStep, Tables, TablesError, TablesSnapshot};
use crate::{DiskHealth, Inspection, RecoveredDisk, Store, StoreError, StoreSettings};

const VALUE_BYTES: usize = 10_000;
/// The number of values in one file.
const VALUES_PER_FILE: u64 = 10;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

struct TestNode {
    store: Store,
    persisted: Receiver<WriteId>,
    writes: u64,
    dir: TempDir,
}

fn identity() -> Identity {
    Identity {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(1),
        node: NodeId(1),
        incarnation: Incarnation(1),
    }
}

fn ballot(round: u64) -> Ballot {
    Ballot {
        round,
        leader: NodeId(1),
    }
}

fn value(seed: u64) -> Bytes {
    (!seed).to_le_bytes().repeat(VALUE_BYTES / 8).into()
}

fn put(key: u64, seed: u64) -> Put {
    Put {
        key: format!("key {key:03}").into(),
        value: value(seed),
        ..Put::default()
    }
}

fn batch(slot: u64, command: &Command) -> Value {
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot,
    };
    let payload = command.encode();
    Value::Commands(Batch::pack(&[paxos::Command { id, payload }]))
}

fn vote(slot: u64, round: u64) -> Record {
    Record::Voted {
        slot: Slot(slot),
        ballot: ballot(round),
        value: batch(slot, &Command::Put(put(slot, round))),
    }
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).expect("it is there");
    change(&mut bytes);
    fs::write(file, bytes).expect("it is writable");
}

/// Returns the rows of the state, without the local ones.
fn rows(frozen: &impl TablesSnapshot) -> Result<Rows, TablesError> {
    let mut rows = Vec::new();
    frozen.scan(b"", None, &mut |key, row| {
        rows.extend((key[0] != LOCAL_PREFIX).then(|| (key.to_vec(), row.to_vec())));
        ScanStep::Next
    })?;
    Ok(rows)
}

impl TestNode {
    fn new() -> TestNode {
        let dir = directory();
        Store::create(dir.path(), &identity()).expect("an empty directory");
        TestNode::open(dir).expect("a fresh store")
    }

    fn open(dir: TempDir) -> Result<TestNode, StoreError> {
        TestNode::open_with(dir, JournalSettings::default().large_value_bytes)
    }

    fn open_with(dir: TempDir, large_value_bytes: usize) -> Result<TestNode, StoreError> {
        let (sender, persisted) = sync_channel(1);
        let hooks = WriterHooks {
            release: Box::new(drop),
            persisted: Box::new(move |id| _ = sender.send(id)),
            failed: Box::new(|error| panic!("{error}")),
        };
        let settings = StoreSettings {
            journal: JournalSettings {
                large_value_bytes,
                value_file_bytes: VALUES_PER_FILE as u32 * VALUE_BYTES as u32,
                ..JournalSettings::default()
            },
            ..StoreSettings::default()
        };
        let store = Store::start(dir.path(), &identity(), settings, hooks, &Registry::new())?;
        Ok(TestNode {
            store,
            persisted,
            writes: 0,
            dir,
        })
    }

    fn commit(&mut self, records: Vec<Record>) {
        self.writes += 1;
        let write = Write {
            id: WriteId(self.writes),
            records,
            then: Vec::new(),
        };
        self.store.journal.append(vec![write]).expect("an empty queue");
        assert_eq!(self.persisted.recv(), Ok(WriteId(self.writes)));
    }

    /// Journals a command as chosen, and applies it.
    fn run(&mut self, command: &Command) -> Entry {
        let slot = self.store.machine.progress().applied.next();
        let value = batch(slot.0, command);
        let entry = Entry { slot, value };
        let value = entry.value.clone();
        self.commit(vec![Record::Learned { slot, value }, Record::Chosen(slot)]);
        let applied = self.store.machine.apply_entries(
            [&entry],
            |_| true,
            |_, applied| {
                applied.result.expect("a valid command");
            },
        );
        applied.expect("a healthy disk");
        entry
    }

    /// Puts these keys, flushes the state, and trims the whole journal.
    fn fill(&mut self, keys: impl IntoIterator<Item = u64>) {
        for key in keys {
            self.run(&Command::Put(put(key, self.store.machine.progress().applied.0)));
        }
        let flushed = self.store.machine.flusher().flush().expect("a healthy disk");
        self.store
            .journal
            .recover_with_snapshot(flushed, flushed)
            .expect("an intact journal");
        self.store.journal.wait_until_idle();
        self.writes = 0;
    }

    /// Compacts at the current revision, and removes the old versions without a flush.
    fn compact(&mut self) {
        let revision = self.store.machine.progress().revision.0;
        self.run(&Command::Compact(Compact { revision }));
        let mut collector = self.store.machine.garbage_collector().expect("a healthy disk");
        while collector.step(GcLimits::default()).expect("a healthy disk").is_some() {}
    }

    fn collect(&self) {
        while self.store.machine.tables().collect().expect("a healthy disk") {}
    }

    fn rows(&self) -> Rows {
        rows(&self.store.machine.tables().freeze()).expect("a healthy disk")
    }

    fn files(&self, part: &str) -> Vec<u64> {
        let mut files = list(&self.dir.path().join(part)).expect("a directory");
        files.sort_unstable();
        files
    }

    fn stopped(self) -> TempDir {
        drop(self.store);
        self.dir
    }

    /// Returns a copy of the directory as a killed process would leave it.
    fn killed(&self) -> TempDir {
        let copy = directory();
        for part in ["journal", "state"] {
            fs::create_dir(copy.path().join(part)).expect("a directory");
            for file in fs::read_dir(self.dir.path().join(part)).expect("a directory") {
                let file = file.expect("a file");
                // RocksDB removes files that it needs no more.
                let _ = fs::copy(file.path(), copy.path().join(part).join(file.file_name()));
            }
        }
        copy
    }

    /// Returns the slots above the applied one, with the rounds of their votes.
    fn votes(&self) -> Vec<(u64, u64)> {
        let votes = self.store.recovered.log.iter().map(|(slot, logged)| match logged {
            paxos::JournalEntry::Voted(ballot, _) => (slot.0, ballot.round),
            paxos::JournalEntry::Learned(_) => (slot.0, 0),
        });
        votes.collect()
    }
}

/// Returns a node with five votes, of which only the first has a row in RocksDB. Also returns the content of the value
/// log's synced mark as it was before the last three votes.
fn voted() -> (TestNode, Vec<u8>) {
    let mut node = TestNode::new();
    (1..=2).for_each(|slot| node.commit(vec![vote(slot, 1)]));
    let mark = fs::read(node.dir.path().join("journal/VALUES-SYNCED")).expect("the mark");
    (3..=5).for_each(|slot| node.commit(vec![vote(slot, 1), Record::Chosen(Slot(slot - 1))]));
    (node, mark)
}

fn first_file(dir: &TempDir, part: &str) -> PathBuf {
    dir.path().join(part).join(name(1))
}

fn damage_report(dir: TempDir) -> String {
    let verdict = Inspection::of(dir.path(), &mut |_| {}).expect("it is readable").verdict;
    assert_eq!(verdict, DiskHealth::MustNotVote);
    match TestNode::open(dir) {
        Err(StoreError::Journal(OpenError::Damaged { what, .. })) => what,
        Err(other) => panic!("{other}"),
        Ok(node) => panic!("it opens with {:?}", node.votes()),
    }
}

fn votes_without_rows_are_found_by_every_reader() {
    let (node, mark) = voted();
    let dir = node.killed();
    // Simulate a power failure as well, by restoring the older mark.
    fs::write(dir.path().join("journal/VALUES-SYNCED"), mark).expect("it is writable");
    let survivor = RecoveredDisk::open(dir.path(), &mut |_| {}).expect("an intact directory");
    assert_eq!((survivor.chosen(), survivor.last()), (Slot(4), Slot(5)));
    assert!(survivor.is_journal_intact() && survivor.try_entry(Slot(5)).expect("a healthy disk").is_some());
    drop(survivor);
    let mut node = TestNode::open(dir).expect("an intact directory");
    assert_eq!(node.votes(), [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]);
    assert_eq!(node.store.recovered.chosen, Slot(4));
    // A small vote replaces a large one, and a large vote replaces another.
    let (slot, ballot, value) = (Slot(5), ballot(2), Value::Noop);
    node.commit(vec![Record::Voted { slot, ballot, value }]);
    node.commit(vec![vote(6, 2)]);
    node.commit(vec![vote(4, 2)]);
    let node = TestNode::open(node.killed()).expect("an intact directory");
    assert_eq!(node.votes(), [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2), (6, 2)]);
}

fn a_vote_counts_only_with_the_promise_that_it_raises() {
    let (mut node, _) = voted();
    let before = node.killed();
    node.commit(vec![vote(6, 2)]);
    // Simulate a crash between the two syncs.
    fs::copy(first_file(&node.dir, "journal"), first_file(&before, "journal")).expect("a copy");
    let node = TestNode::open(before).expect("an intact directory");
    assert_eq!(node.store.recovered.promised, ballot(1));
    assert_eq!(node.votes().last(), Some(&(5, 1)));
}

fn a_file_that_has_lost_its_end_is_refused() {
    let (node, _) = voted();
    for length in [0, 100, VALUE_BYTES + 200, 3 * VALUE_BYTES, 5 * VALUE_BYTES] {
        let dir = node.killed();
        change(&first_file(&dir, "journal"), |bytes| bytes.truncate(length));
        assert!(damage_report(dir).contains("end"), "{length}");
    }
    for lost in [name(1).as_str(), "VALUES-SYNCED"] {
        let dir = node.killed();
        fs::remove_file(dir.path().join("journal").join(lost)).expect("it is there");
        assert!(damage_report(dir).contains(&format!("{lost} is missing")));
    }
}

fn only_the_last_commit_may_be_incomplete() {
    let (node, mark) = voted();
    let without_page = |slot: usize| {
        let dir = node.killed();
        fs::write(dir.path().join("journal/VALUES-SYNCED"), &mark).expect("it is writable");
        change(&first_file(&dir, "journal"), |bytes| {
            bytes[(slot - 1) * VALUE_BYTES + 1000..][..4096].fill(0);
        });
        dir
    };
    assert!(damage_report(without_page(4)).contains("not the last one"));
    let mut node = TestNode::open(without_page(5)).expect("the torn commit was never acknowledged");
    assert_eq!(node.votes().last(), Some(&(4, 1)));
    node.commit(vec![vote(5, 2)]);
    let node = TestNode::open(node.killed()).expect("the remains do no harm");
    assert_eq!(node.votes().last(), Some(&(5, 2)));
}

fn a_crash_after_a_collection_loses_no_value() {
    let mut node = TestNode::new();
    node.fill((0..2 * VALUES_PER_FILE).map(|number| number % 3));
    node.compact();
    node.collect();
    assert_eq!(node.files("state"), [], "all were garbage, or nearly");
    let crashed = TestNode::open(node.killed()).expect("an intact directory");
    assert!(
        !crashed.dir.path().join("state.damaged").exists(),
        "the state is damaged after the crash"
    );
    assert_eq!(crashed.rows(), node.rows());
}

fn a_frozen_state_keeps_its_files() {
    let mut node = TestNode::new();
    node.fill((0..2 * VALUES_PER_FILE).map(|number| number % 3));
    let (before, reader) = (node.rows(), node.store.machine.reader());
    let frozen = reader.freeze();
    node.compact();
    node.collect();
    assert_eq!(rows(&frozen), Ok(before));
    drop(frozen);
    node.collect();
    assert_eq!(node.files("state"), []);
}

fn a_damaged_value_is_not_served() {
    let mut node = TestNode::new();
    node.fill(0..2);
    change(&first_file(&node.dir, "state"), |bytes| bytes[VALUE_BYTES / 2] ^= 1);
    let read = |range: Range| node.store.machine.reader().range(&range).map(|(reply, _)| reply.count);
    let all = Range {
        key: "key".into(),
        range_end: "kez".into(),
        ..Range::default()
    };
    let damaged = read(all.clone());
    assert!(
        matches!(damaged, Err(ReadError::Failed(TablesError::Damaged { .. }))),
        "a damaged value is served: {damaged:?}"
    );
    assert!(
        node.store.machine.reader().scrub(b"", u64::MAX).is_err(),
        "the scrub finds it"
    );
    assert_eq!(read(Range { keys_only: true, ..all }), Ok(2), "keys need no values");
    let verdict = Inspection::of(node.killed().path(), &mut |_| {}).map(|found| found.verdict);
    assert_eq!(verdict, Ok(DiskHealth::FetchState));
}

#[test]
fn each_rule_holds_and_its_mutant_dies() {
    let cases: [MutantTestCase<ValueLogMutant>; ValueLogMutant::ALL.len()] = [
        (
            ValueLogMutant::EndUnread,
            votes_without_rows_are_found_by_every_reader,
            "left: (s0, s1)\n right: (s4, s5)",
        ),
        (
            ValueLogMutant::HalfTaken,
            a_vote_counts_only_with_the_promise_that_it_raises,
            "left: Some((6, 2))\n right: Some((5, 1))",
        ),
        (
            ValueLogMutant::MarkIgnored,
            a_file_that_has_lost_its_end_is_refused,
            "left: Healthy\n right: MustNotVote",
        ),
        (
            ValueLogMutant::LaterIgnored,
            only_the_last_commit_may_be_incomplete,
            "left: Healthy\n right: MustNotVote",
        ),
        (
            ValueLogMutant::RemovedUnflushed,
            a_crash_after_a_collection_loses_no_value,
            "the state is damaged after the crash",
        ),
        (
            ValueLogMutant::RemovedUnderReader,
            a_frozen_state_keeps_its_files,
            ".values is missing",
        ),
        (
            ValueLogMutant::ValueUnchecked,
            a_damaged_value_is_not_served,
            "a damaged value is served",
        ),
        (
            ValueLogMutant::ValueRowBuffered,
            value_rows::a_value_row_is_readable_at_once,
            "is missing",
        ),
    ];
    assert_killed_with(&cases, mutant::set, mutant::hits);
}

#[test]
fn every_kind_of_put_is_written_once_and_gives_the_state_of_any_other_node() {
    let in_txn = |put| Txn {
        success: vec![Op::Put(put)],
        ..Txn::default()
    };
    let nested = Txn {
        success: vec![Op::Put(put(4, 4)), Op::Txn(in_txn(put(5, 5)))],
        ..Txn::default()
    };
    let payload = Command::Txn(in_txn(put(6, 6))).encode();
    let commands = [
        Command::LeaseGrant(LeaseGrant { id: 7, ttl: 60 }),
        Command::Put(put(1, 1)),
        Command::Put(Put { lease: 7, ..put(2, 2) }),
        Command::Txn(in_txn(put(3, 3))),
        Command::Txn(nested),
        Command::Guarded(GuardedCommand { auth: 0, payload }),
    ];
    let mut node = TestNode::new();
    let mut other = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    for command in &commands {
        let entry = node.run(command);
        other.apply_entries([&entry], |_| false, |_, _| {}).expect("memory");
    }
    assert_eq!(node.store.machine.progress(), other.progress());
    assert_eq!(Ok(node.rows()), rows(&other.tables().freeze()));
    node.store.machine.flusher().flush().expect("a healthy disk");
    let size = node.store.machine.tables().size() as usize;
    assert!((6 * VALUE_BYTES..7 * VALUE_BYTES).contains(&size), "{size}");
    // Delete the file. Every read must then fail, which shows that the values were stored only there.
    fs::remove_file(first_file(&node.dir, "state")).expect("it is there");
    // This closes the file.
    node.collect();
    for key in 1..=6 {
        let key = put(key, 0).key;
        let read = node.store.machine.reader().range(&Range {
            key,
            ..Range::default()
        });
        assert!(read.is_err(), "{read:?}");
    }
    let restarted = TestNode::open(node.killed()).expect("the journal is intact");
    assert!(restarted.dir.path().join("state.damaged").exists());
}

#[test]
fn a_trimmed_file_is_deleted_when_the_files_are_half_garbage_or_it_is_old() {
    let mut node = TestNode::new();
    node.fill(0..3 * VALUES_PER_FILE);
    assert_eq!((node.files("journal"), node.files("state")), (vec![], vec![1, 2, 3]));
    // Overwrite all values in the first file, most of those in the second, and three in the third.
    for key in (0..VALUES_PER_FILE + 7).chain(2 * VALUES_PER_FILE..2 * VALUES_PER_FILE + 3) {
        node.run(&Command::Put(put(key, 100 + key)));
    }
    node.compact();
    let before = node.rows();
    node.collect();
    assert_eq!(
        (node.files("journal"), node.files("state")),
        (vec![4, 5], vec![3, 4, 5])
    );
    let file = File::open(node.dir.path().join("state").join(name(3))).expect("it is there");
    file.set_modified(SystemTime::now() - Duration::from_secs(7200))
        .expect("its own file");
    let node = TestNode::open(node.stopped()).expect("an intact directory");
    node.collect();
    assert_eq!(node.files("state"), [4, 5]);
    assert_eq!(node.rows(), before);
}

#[test]
fn a_defragmentation_leaves_no_file_to_the_state_alone() {
    let mut node = TestNode::new();
    node.fill(0..3 * VALUES_PER_FILE);
    let before = node.rows();
    node.store.machine.reader().reclaim().expect("a healthy disk");
    assert_eq!((node.files("state"), node.rows()), (vec![], before));
}

#[test]
fn without_a_link_the_state_has_whole_rows() {
    let mut node = TestNode::new();
    fs::write(first_file(&node.dir, "state"), "in the way").expect("it is writable");
    node.fill(0..2);
    assert!(node.rows().iter().filter(|(_, row)| row.len() > VALUE_BYTES).count() == 2);
}

#[test]
fn a_journal_keeps_its_format_until_it_needs_a_value_log() {
    let format = |node: &TestNode| {
        let found = Inspection::of(node.killed().path(), &mut |_| {});
        found.expect("it is readable").journal.format
    };
    let mut node = TestNode::with_old_layout();
    node.fill(0..2);
    let mut node = node.upgraded();
    node.run(&Command::Compact(Compact { revision: 2 }));
    assert_eq!((format(&node), node.files("state")), (Some(3), vec![]));
    node.fill(0..2);
    assert_eq!((format(&node), node.files("state")), (Some(4), vec![1]));
}

#[test]
fn draining_compresses_old_and_new_values_but_waits_for_a_long_reader() {
    let mut node = TestNode::new();
    node.fill(0..25 * VALUES_PER_FILE);
    let size = |node: &TestNode| {
        node.tables().flush().expect("a healthy disk");
        node.tables().size()
    };
    let (rows, uncompressed, reader) = (node.rows(), size(&node), node.store.machine.reader());
    let frozen = reader.freeze();
    node.tables().drain_value_log(true);
    node.collect();
    assert!(size(&node) > uncompressed / 2, "only the first step has moved values");
    drop(frozen);
    node.collect();
    assert!(size(&node) < uncompressed / 10 && node.rows() == rows);
    node.run(&Command::Put(put(0, 0)));
    assert_eq!(node.files("state"), []);
}
