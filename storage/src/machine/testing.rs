//! Common parts of the state machine's tests.

use bytes::Bytes;
use paxos::{Batch, Command as Logged, CommandId, Entry, Value};
use quorum::NodeId;

use super::reply::CommandResult;
use super::{Command, StateMachine};
use crate::tables::{MemoryTables, ScanStep, TableBatch, Tables};

/// Applies one command in the next slot.
pub(super) fn apply(machine: &mut StateMachine<MemoryTables>, command: &Command) -> CommandResult {
    apply_payload(machine, command.encode())
}

/// Applies one encoded command in the next slot.
pub(super) fn apply_payload(machine: &mut StateMachine<MemoryTables>, payload: Bytes) -> CommandResult {
    let slot = machine.progress().applied.next();
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot.0,
    };
    let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
    let mut answer = None;
    machine
        .apply_entries(&[Entry { slot, value }], |_| true, |_, applied| answer = Some(applied))
        .expect("memory does not fail");
    answer.expect("one command, one answer")
}

/// Returns the state machine after a restart.
pub(super) fn reopened(machine: &StateMachine<MemoryTables>) -> StateMachine<MemoryTables> {
    reopened_with_cache(machine, 0)
}

/// Like [`reopened`], with a key metadata cache of `bytes`.
pub(super) fn reopened_with_cache(machine: &StateMachine<MemoryTables>, bytes: usize) -> StateMachine<MemoryTables> {
    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    machine
        .tables()
        .scan(b"", None, &mut |key, value| {
            batch.put(key, value);
            ScanStep::Next
        })
        .expect("memory");
    tables.write(batch).expect("memory");
    StateMachine::open(tables, bytes).expect("what was written")
}
