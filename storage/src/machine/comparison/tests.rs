use std::sync::Mutex;

use bytes::Bytes;
use paxos::{Batch, CommandId, Entry, Value};
use quorum::NodeId;

use super::*;
use crate::machine::auth::AuthChange;
use crate::machine::testing::{apply_payload, reopened};
use crate::machine::{
    Alarm, AlarmChange, Command, Compact, DeleteRange, GcLimits, KeyspaceChange, LeaseGrant, LeaseRevoke, LeaseTerm,
    LogCommand, Put, Reader, RollbackCommand, RollbackStep,
};
use crate::tables::{MemoryTables, TableBatch};

fn put(key: &'static str, lease: i64) -> Bytes {
    let (key, value) = (key.into(), "a value of more than sixteen bytes".into());
    Command::Put(Put {
        key,
        value,
        lease,
        ..Put::default()
    })
    .encode()
}

fn rollback(step: RollbackStep) -> Bytes {
    RollbackCommand {
        number: 1,
        source: 9,
        step,
    }
    .encode()
}

fn script() -> Vec<Bytes> {
    vec![
        put("a", 0),
        put("b", 0),
        rollback(RollbackStep::Begin { floor: 0 }),
        rollback(RollbackStep::Commit { pages: 0 }),
        Command::LeaseTerm(LeaseTerm { round: 1, leader: 1 }).encode(),
        Command::LeaseGrant(LeaseGrant { id: 7, ttl: 60 }).encode(),
        Command::LeaseGrant(LeaseGrant { id: 8, ttl: 60 }).encode(),
        put("a", 0),
        put("c", 8),
        Command::LeaseRevoke(LeaseRevoke { id: 8 }).encode(),
        put("b", 7),
        Command::Compact(Compact { revision: 9 }).encode(),
        Command::DeleteRange(DeleteRange {
            key: "a".into(),
            ..DeleteRange::default()
        })
        .encode(),
        Command::Auth(AuthChange::AddRole { name: "r".into() }).encode(),
        Command::Keyspace(KeyspaceChange::Home { region: "eu".into() }).encode(),
        Command::Alarm(AlarmChange {
            raise: true,
            alarm: Alarm::NoSpace,
            member: 1,
        })
        .encode(),
    ]
}

fn machine_after(payloads: &[Bytes]) -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).expect("memory");
    for payload in payloads {
        apply_payload(&mut machine, payload.clone())
            .result
            .expect("a valid command");
    }
    machine
}

fn hash(reader: &Reader<MemoryTables>) -> u64 {
    hash_rows(&reader.freeze(), |_| true).expect("memory")
}

/// Never update the digest: replicas and archives of all releases compare it. The hash may change with the version.
#[test]
fn the_digest_and_the_hash_are_stable() {
    let machine = machine_after(&script());
    assert_eq!(
        format!("{:016x} {:016x}", machine.progress().digest, hash(&machine.reader())),
        "1e709b3e66878a09 f940b3822c65be9d"
    );
}

#[test]
fn every_replicated_row_counts_but_no_garbage_or_local_row() {
    let machine = machine_after(&script());
    let expected = hash(&machine.reader());
    let (mut collector, mut removed) = (machine.garbage_collector().expect("memory"), 0);
    while let Some(step) = collector.step(GcLimits { rows: 1, bytes: 1 }).expect("memory") {
        removed += step.removed;
        assert_eq!(hash(&machine.reader()), expected);
    }
    assert!(removed > 0);
    let mut rows = Vec::new();
    let mut collect = |key: &[u8], _: &[u8]| {
        rows.push(key.to_vec());
        ScanStep::Next
    };
    machine.tables().scan(b"", None, &mut collect).expect("memory");
    for key in rows {
        let copy = reopened(&machine);
        let mut batch = copy.tables().batch(0);
        batch.delete(&key);
        copy.tables().write(batch).expect("memory");
        assert_eq!(
            hash(&copy.reader()) == expected,
            key[0] == LOCAL_PREFIX,
            "{}",
            key.escape_ascii()
        );
    }
    assert_eq!(
        hash_rows(&machine.reader().freeze(), |_| false),
        Err(TablesError::Unwanted)
    );
}

#[test]
fn a_build_without_the_command_reaches_the_same_state() {
    let command = LogCommand::Hash.encode();
    assert_eq!(command[0], 0, "no build stops at format 0");
    let mut older = machine_after(&[]);
    assert!(apply_payload(&mut older, "\0unknown".into()).result.is_err());
    assert_eq!(hash(&older.reader()), hash(&machine_after(&[command]).reader()));
}

struct Recorder(Reader<MemoryTables>, Mutex<Vec<u64>>);

impl ApplyObserver for Recorder {
    fn on_digest(&self, _: Slot, digest: u64) {
        self.1.lock().unwrap().push(digest);
    }

    fn on_hash_command(&self, _: Slot) {
        self.1.lock().unwrap().push(hash(&self.0));
    }
}

#[test]
fn batching_affects_neither_digests_nor_hashes() {
    for position in 0..script().len() {
        let mut payloads = script();
        payloads.insert(position, LogCommand::Hash.encode());
        let mut expected =
            Vec::from_iter((1..=payloads.len()).map(|end| machine_after(&payloads[..end]).progress().digest));
        expected.insert(position + 1, hash(&machine_after(&payloads[..=position]).reader()));
        let entries = Vec::from_iter((1..).zip(payloads).map(|(sequence, payload)| {
            let id = CommandId {
                origin: NodeId(1),
                boot: 1,
                sequence,
            };
            Entry {
                slot: Slot(sequence),
                value: Value::Commands(Batch::pack(&[paxos::Command { id, payload }])),
            }
        }));
        let mut machine = machine_after(&[]);
        let recorder = Arc::new(Recorder(machine.reader(), Mutex::default()));
        machine.set_observer(recorder.clone());
        machine.apply_entries(&entries, |_| false, |_, _| {}).expect("memory");
        assert_eq!(*recorder.1.lock().unwrap(), expected, "position {position}");
    }
}
