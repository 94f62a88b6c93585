//! Converts the clients' requests and replies to single-key operations for the linearizability checker.

use bytes::Bytes;
use storage::machine::reply::{CommandResult, Reply as StoreReply};
use storage::machine::{Command, CompareTarget, KeyValue, LogCommand, Op as TxnOp};
use test_common::linearizable::register::{Compare, Op, RegisterState, Reply, VersionedValue};

use crate::world::workload::{OpId, Query, QueryResult, Request};

/// Returns the key and the operation of a request, or `None` if it is not a single-key operation.
pub(crate) fn to_operation(request: &Request) -> Option<(Bytes, Op)> {
    match request {
        Request::Query(query) => match &**query {
            Query::Range(range) if range.range_end.is_empty() => Some((range.key.clone(), Op::Get)),
            _ => None,
        },
        Request::Command(payload) => match LogCommand::decode(payload).ok()? {
            LogCommand::Store(Command::Put(put)) => Some((put.key, Op::Put(OpId::of(&put.value).0))),
            LogCommand::Store(Command::DeleteRange(delete)) if delete.range_end.is_empty() => {
                Some((delete.key, Op::Delete))
            }
            LogCommand::Store(Command::Txn(txn)) => {
                let ([compare], [TxnOp::Put(put)]) = (&txn.compare[..], &txn.success[..]) else {
                    return None;
                };
                let wanted = match &compare.target {
                    CompareTarget::Value(value) => Compare::Value(OpId::of(value).0),
                    CompareTarget::Version(version) => Compare::Version(version.cast_unsigned()),
                    _ => return None,
                };
                Some((put.key.clone(), Op::CompareAndPut(wanted, OpId::of(&put.value).0)))
            }
            _ => None,
        },
    }
}

/// Converts the reply to a write.
pub(crate) fn write_reply(request: &Request, told: &CommandResult) -> Option<Reply> {
    let Request::Command(_) = request else { return None };
    Some(match told.result.as_ref().ok()? {
        StoreReply::Put(_) => Reply::Done,
        StoreReply::DeleteRange(reply) => Reply::Deleted(reply.deleted > 0),
        StoreReply::Txn(reply) => Reply::Compared(reply.succeeded),
        _ => return None,
    })
}

/// Converts the result of a read.
pub(crate) fn found(found: &QueryResult) -> Option<Reply> {
    let QueryResult::Range(Ok((reply, _))) = found else {
        return None;
    };
    let held = |kv: &KeyValue| VersionedValue {
        value: OpId::of(&kv.value).0,
        version: kv.version.cast_unsigned(),
    };
    Some(Reply::Got(RegisterState(reply.kvs.first().map(held))))
}
