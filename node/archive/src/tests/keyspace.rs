//! A keyspace without a cluster: a state machine in memory that archives its entries to a directory.

use std::path::{Path, PathBuf};

use backup::Encoder;
use bytes::Bytes;
use paxos::{Batch, ClusterId, CommandId, Entry, Slot, Value};
use quorum::{Configuration, Epoch, NodeId};
use storage::machine::{Command, Put, Range, Reader, StateMachine};
use storage::snapshot::{CHUNK_BYTES, MemorySink, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{MemoryTables, Tables};
use tempfile::TempDir;

use crate::*;

/// The time of slot 0. Each further slot is one second later.
const START: Timestamp = Timestamp(1_798_280_100_000);

pub(super) fn time_of(slot: u64) -> Timestamp {
    Timestamp(START.0 + slot.cast_signed() * 1000)
}

pub(super) fn history_id() -> HistoryId {
    HistoryId {
        cluster: "test".to_owned(),
        cluster_id: 0xc1,
        keyspace: "orders".to_owned(),
        id: 0x1d,
    }
}

pub(super) fn configuration(epoch: u64, system: &str) -> Configuration {
    let member = |node: u64| {
        let (name, region, address) = (format!("n{node}"), format!("r{node}"), format!("127.0.0.1:{node}"));
        serde_json::json!({ "node": node, "name": name, "region": region, "address": address })
    };
    let proposal = serde_json::json!({ "epoch": epoch, "system": system, "member": [member(1), member(2), member(3)] });
    Configuration::new(serde_json::from_value(proposal).unwrap()).unwrap()
}

pub(super) fn leased_put(key: &str, value: &str, lease: i64) -> Put {
    Put {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        lease,
        ..Put::default()
    }
}

pub(super) fn put(key: &str, value: &str) -> Command {
    Command::Put(leased_put(key, value, 0))
}

pub(super) fn local_reader(dir: &Path) -> ArchiveReader {
    let url = format!("file://{}", dir.display()).parse().unwrap();
    ArchiveReader::new(Bucket::open(&url, &BucketOptions::default()).unwrap()).unwrap()
}

/// Restores a target, and opens the resulting file.
pub(super) fn restore(
    reader: &ArchiveReader,
    target: Target,
) -> Result<(RestoredKeyspace, Reader<MemoryTables>), RestoreError> {
    let (dir, history) = (
        tempfile::tempdir().unwrap(),
        History::new(reader.bucket().clone(), history_id()),
    );
    let file = dir.path().join("restored.snap");
    let restored = reader.restore(&history, target, &file, &mut |_| {});
    let left = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(left, usize::from(restored.is_ok()), "no temporary file remains");
    let restored = restored?;
    let mut stager = SnapshotStager::new(
        ClusterId(history_id().id),
        Slot(restored.summary.slot),
        MemorySink::new(),
    );
    backup::read(&file, &mut |chunk| stager.take(chunk).map(drop)).unwrap();
    let machine = StateMachine::open(stager.finish().unwrap().0, 1 << 10).unwrap();
    Ok((restored, machine.reader()))
}

/// Returns each key with its value, as `key=value`.
pub(super) fn content(state: &Reader<MemoryTables>) -> Vec<String> {
    let everything = Range {
        key: Bytes::from_static(&[0]),
        range_end: Bytes::from_static(&[0]),
        ..Range::default()
    };
    let pairs = state.range(&everything).unwrap().0.kvs.into_iter();
    pairs
        .map(|kv| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii()))
        .collect()
}

pub(super) struct Keyspace {
    pub(super) machine: StateMachine<MemoryTables>,
    pub(super) reader: ArchiveReader,
    pub(super) history: History,
    /// Each entry, and the mark after it.
    pub(super) log: Vec<(Value, Mark)>,
    sequence: u64,
    pub(super) dir: TempDir,
}

impl Keyspace {
    /// Creates an empty keyspace, and archives its descriptor.
    pub(super) fn new() -> Keyspace {
        let dir = tempfile::tempdir().unwrap();
        Keyspace::with_reader(local_reader(dir.path()), dir)
    }

    pub(super) fn with_reader(reader: ArchiveReader, dir: TempDir) -> Keyspace {
        let history = History::new(reader.bucket().clone(), history_id());
        let descriptor = Descriptor {
            history: history_id(),
            home: "r1".to_owned(),
            genesis: configuration(1, "majority"),
        };
        reader.block_on(history.put_descriptor(&descriptor)).unwrap();
        let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).unwrap();
        machine.set_genesis(descriptor.genesis);
        Keyspace {
            machine,
            reader,
            history,
            log: Vec::new(),
            sequence: 0,
            dir,
        }
    }

    /// Applies the commands as one entry.
    pub(super) fn write(&mut self, commands: &[Command]) {
        let numbered = commands.iter().map(|command| paxos::Command {
            id: self.next_id(),
            payload: command.encode(),
        });
        let batch = Batch::pack(&numbered.collect::<Vec<_>>());
        self.apply(Value::Commands(batch));
    }

    /// Applies `count` entries. Each sets the key `k` to its slot, so that slot N has revision N + 1.
    pub(super) fn count_up(&mut self, count: usize) {
        for _ in 0..count {
            self.write(&[put("k", &(self.log.len() + 1).to_string())]);
        }
    }

    pub(super) fn next_id(&mut self) -> CommandId {
        self.sequence += 1;
        CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: self.sequence,
        }
    }

    pub(super) fn apply(&mut self, value: Value) {
        let slot = self.machine.progress().applied.next();
        let entry = Entry { slot, value };
        self.machine.apply_entries([&entry], |_| false, |_, _| {}).unwrap();
        let mark = Mark::new(self.machine.progress(), time_of(slot.0));
        self.log.push((entry.value, mark));
    }

    /// Archives the current state, and returns the path of the object.
    pub(super) fn archive_base(&self) -> PathBuf {
        let (tables, progress) = (self.machine.tables(), self.machine.progress());
        let origin = SnapshotOrigin {
            cluster: history_id().cluster,
            cluster_id: ClusterId(history_id().id),
            epoch: Epoch(1),
        };
        let source = SnapshotSource::new(tables.freeze(), origin, 0, CHUNK_BYTES).unwrap();
        let mut source = source.for_backup(backup::seal);
        let point = Mark::new(progress, time_of(progress.applied.0)).point;
        let (mut upload, mut encoder) = (self.history.upload_base(point), Encoder::default());
        for chunk in (0..).map_while(|number| source.chunk(number).unwrap()) {
            self.reader
                .block_on(upload.write(encoder.chunk(&chunk.payload)))
                .unwrap();
        }
        self.reader.block_on(upload.write(encoder.finish())).unwrap();
        self.reader.block_on(upload.finish()).unwrap();
        self.dir.path().join(self.history.base_key(point))
    }

    /// Archives the slots `first` to `last` with all their marks, and returns the path of the object.
    pub(super) fn archive(&self, first: usize, last: usize) -> PathBuf {
        self.archive_with(first, last, Some)
    }

    /// Like [`Keyspace::archive`], with the marks that `edit` returns.
    pub(super) fn archive_with(&self, first: usize, last: usize, edit: impl Fn(Mark) -> Option<Mark>) -> PathBuf {
        let mut builder = SegmentBuilder::new(self.history.id(), Slot(first as u64));
        for (value, mark) in &self.log[first - 1..last] {
            builder.push(value);
            edit(*mark).into_iter().for_each(|mark| builder.mark(mark));
        }
        let (name, bytes) = builder.finish().unwrap();
        self.reader.block_on(self.history.put_segment(name, bytes)).unwrap();
        self.dir.path().join(self.history.segment_key(name))
    }

    /// Returns the content at a target.
    pub(super) fn content_at(&self, target: Target) -> Vec<String> {
        content(&restore(&self.reader, target).unwrap().1)
    }

    /// Returns the error for a target.
    pub(super) fn refusal(&self, target: Target) -> RestoreError {
        restore(&self.reader, target).map(|(restored, _)| restored).unwrap_err()
    }

    /// Returns the problems that a verification finds.
    pub(super) fn problems(&self) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let verified = self.reader.verify(&self.history, dir.path(), &mut |_| {}).unwrap();
        verified.problems.iter().map(ToString::to_string).collect()
    }
}
