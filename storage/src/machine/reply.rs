//! The answers to commands and reads.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::copying::{Copied, Objection};
use super::error::KvError;
use super::keyspaces::Keyspace;

/// The store's revision: 1 when empty, one more after each command that changed something.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug, Serialize, Deserialize)]
pub struct Revision(pub i64);

impl Revision {
    /// The revision of a new store.
    pub const FIRST: Revision = Revision(1);
}

impl std::fmt::Display for Revision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A key with its value and history in numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The create revision; a deleted key that is put again is a new one.
    pub create_revision: i64,
    /// The revision of the last change.
    pub mod_revision: i64,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The lease it is attached to; 0: none.
    pub lease: i64,
}

/// The result of a command, equal on all nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The store's revision after it.
    pub revision: Revision,
    /// The client's answer. An error means that nothing was changed.
    pub result: Result<Reply, KvError>,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// To a put.
    Put(PutReply),
    /// To a deletion.
    DeleteRange(DeleteRangeReply),
    /// To a transaction.
    Txn(TxnReply),
    /// To a compaction.
    Compact,
    /// To a grant: the lease exists.
    LeaseGrant {
        /// Its name.
        id: i64,
        /// Its time to live, in seconds.
        ttl: i64,
    },
    /// To a revocation: the lease and its keys are gone.
    LeaseRevoke,
    /// To an expiry: the number of ended leases.
    LeaseExpire {
        /// How many.
        ended: u64,
    },
    /// To the beginning of a leader's term for leases.
    LeaseTerm,
    /// To a change of users and roles.
    Auth,
    /// To a change of alarms.
    Alarm {
        /// Whether the alarm has changed.
        changed: bool,
    },
    /// To a change of keyspaces: the present entry of the keyspace, if the change is about one.
    Keyspace(Option<Box<Keyspace>>),
    /// To a step of a copy: its progress.
    Copy(Box<Copied>),
    /// To a step of a mirror that had no effect: why.
    Objection(Objection),
    /// To a change of leaves.
    Leave {
        /// Whether it has taken effect.
        changed: bool,
    },
}

/// The answer to a put.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PutReply {
    /// The previous version, if it was requested and existed.
    pub prev_kv: Option<KeyValue>,
}

/// The answer to a deletion.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeleteRangeReply {
    /// How many keys were deleted.
    pub deleted: i64,
    /// The deleted keys, if they were requested, in key order.
    pub prev_kvs: Vec<KeyValue>,
}

/// The answer to a read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeReply {
    /// The found keys, sorted, up to the limit; empty for a count.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit has excluded some.
    pub more: bool,
    /// The number of keys in the range, without limit and filters.
    pub count: i64,
}

/// The answer to a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxnReply {
    /// Whether every comparison held.
    pub succeeded: bool,
    /// The answers to the operations of the branch that was taken, in order.
    pub responses: Vec<OpReply>,
}

/// The answer to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpReply {
    /// The revision of the operation: the store's revision before the transaction until an operation makes a change, then the transaction's own.
    pub revision: Revision,
    /// The answer.
    pub result: OpResult,
}

/// The answer to one operation, by kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpResult {
    /// To a read.
    Range(RangeReply),
    /// To a put.
    Put(PutReply),
    /// To a deletion.
    DeleteRange(DeleteRangeReply),
    /// To a nested transaction.
    Txn(TxnReply),
}
