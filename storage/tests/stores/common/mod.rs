//! Common parts of the journal's tests.

#![allow(dead_code, reason = "each test binary uses a part")]

pub(crate) mod directory;

use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};

use paxos::effect::Write;
use paxos::wire::{Envelope, Message};
use paxos::{Ballot, Batch, ClusterId, Command, CommandId, MemberId, Record, Slot, Value, WriteId, message};
use prometheus::Registry;
use quorum::{Epoch, Incarnation, NodeId};
use storage::journal::{Identity, Journal, JournalError, JournalSettings, OpenError, WriterHooks};

/// An event that the journal thread reports.
#[derive(Debug, PartialEq)]
pub(crate) enum JournalEvent {
    Released(Vec<Envelope>),
    Persisted(WriteId),
    Failed(JournalError),
}

pub(crate) fn identity() -> Identity {
    Identity {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(0xabc),
        node: NodeId(2),
        incarnation: Incarnation(1),
    }
}

pub(crate) fn hooks() -> (WriterHooks, Receiver<JournalEvent>) {
    let (sender, events) = sync_channel(65_536);
    let (released, persisted, failed) = (sender.clone(), sender.clone(), sender);
    let hooks = WriterHooks {
        // The test may have dropped the receiver.
        release: Box::new(move |envelopes| drop(released.send(JournalEvent::Released(envelopes)))),
        persisted: Box::new(move |id| drop(persisted.send(JournalEvent::Persisted(id)))),
        failed: Box::new(move |error| drop(failed.send(JournalEvent::Failed(error)))),
    };
    (hooks, events)
}

pub(crate) fn open(dir: &Path) -> Result<(Journal, Receiver<JournalEvent>), OpenError> {
    open_with(
        dir,
        JournalSettings {
            memtable_bytes: 1 << 20,
            // These tests inspect the files of RocksDB. Those of the value log are in `values`.
            large_value_bytes: usize::MAX,
            ..JournalSettings::default()
        },
    )
}

pub(crate) fn open_with(dir: &Path, settings: JournalSettings) -> Result<(Journal, Receiver<JournalEvent>), OpenError> {
    let (hooks, events) = hooks();
    Ok((
        Journal::start(dir, &identity(), settings, hooks, &Registry::new())?,
        events,
    ))
}

/// Returns a fresh journal.
pub(crate) fn fresh(dir: &Path) -> (Journal, Receiver<JournalEvent>) {
    Journal::create(dir, &identity()).expect("an empty directory");
    open(dir).expect("a fresh journal")
}

pub(crate) fn ballot(round: u64) -> Ballot {
    Ballot {
        round,
        leader: NodeId(1),
    }
}

/// Returns a value whose payload is the slot number, repeated to fill about `bytes` bytes.
pub(crate) fn value(slot: u64, bytes: usize) -> Value {
    // The payload ends with a non-zero byte, so that the end of a log file can be told from preallocated zeros.
    let payload = slot.to_be_bytes().repeat(1 + bytes / 8).into();
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot,
    };
    Value::Commands(Batch::pack(&[Command { id, payload }]))
}

pub(crate) fn voted(slot: u64, round: u64) -> Record {
    Record::Voted {
        slot: Slot(slot),
        ballot: ballot(round),
        value: value(slot, 100),
    }
}

pub(crate) fn write(id: u64, records: Vec<Record>) -> Write {
    Write {
        id: WriteId(id),
        records,
        then: vec![accepted(id)],
    }
}

/// Returns an `Accepted` message whose slot is `id`, so that a test can tell which write the message belongs to.
pub(crate) fn accepted(id: u64) -> Envelope {
    let member = |node| MemberId {
        node: NodeId(node),
        incarnation: Incarnation(1),
    };
    Envelope {
        cluster: ClusterId(0xabc),
        from: member(2),
        to: member(1),
        epoch: Epoch(1),
        message: Message::Accepted(message::Accepted {
            ballot: ballot(1),
            slot: Slot(id),
        }),
    }
}

/// Waits until the write `id` is durable. Returns the messages that the journal has released for sending until then.
pub(crate) fn await_write(events: &Receiver<JournalEvent>, id: u64) -> Vec<Envelope> {
    let mut released = Vec::new();
    loop {
        match events.recv().expect("the journal thread is running") {
            JournalEvent::Released(envelopes) => released.extend(envelopes),
            JournalEvent::Persisted(persisted) if persisted.0 >= id => return released,
            JournalEvent::Persisted(_) => {}
            JournalEvent::Failed(error) => panic!("{error}"),
        }
    }
}

/// Returns the content of every file except those that opening always changes: RocksDB's info log and lock.
pub(crate) fn content(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut files: Vec<_> = std::fs::read_dir(dir)
        .expect("the directory")
        .map(|file| file.expect("a file"))
        .map(|file| (file.file_name().into_string().expect("a plain name"), file.path()))
        .filter(|(name, _)| !name.starts_with("LOG") && name != "LOCK")
        .map(|(name, path)| (name, std::fs::read(path).expect("a readable file")))
        .collect();
    files.sort();
    files
}

/// Removes the preallocated zeros, so that the log file ends with its last record.
pub(crate) fn without_zeros(dir: &Path) {
    let log = log_file(dir);
    let bytes = std::fs::read(&log).expect("the log file");
    let written = bytes.iter().rposition(|byte| *byte != 0).expect("it has a record") + 1;
    std::fs::write(&log, &bytes[..written]).expect("a shorter file");
}

/// Returns the largest log file.
pub(crate) fn log_file(dir: &Path) -> std::path::PathBuf {
    std::fs::read_dir(dir)
        .expect("the directory")
        .map(|file| file.expect("a file").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .max_by_key(|path| std::fs::metadata(path).map_or(0, |file| file.len()))
        .expect("a log file")
}
