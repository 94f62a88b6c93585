//! The replies to commands and reads.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::copying::{CopyProgress, MirrorRejection};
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

/// A key with its value and metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision in which the key was created. A key that is deleted and put again gets a new create revision.
    pub create_revision: i64,
    /// The revision of the last change.
    pub mod_revision: i64,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The lease that the key is attached to, or 0 for none.
    pub lease: i64,
}

/// The result of a command, equal on all nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandResult {
    /// The store's revision after the command.
    pub revision: Revision,
    /// The reply for the client. An error means that nothing was changed.
    pub result: Result<Reply, KvError>,
}

/// The reply to a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// The reply to a put.
    Put(PutReply),
    /// The reply to a deletion.
    DeleteRange(DeleteRangeReply),
    /// The reply to a transaction.
    Txn(TxnReply),
    /// The store was compacted.
    Compact,
    /// A lease was granted.
    LeaseGrant {
        /// The lease id.
        id: i64,
        /// The time to live, in seconds.
        ttl: i64,
    },
    /// A lease was revoked, and its keys were deleted.
    LeaseRevoke,
    /// Expired leases were ended.
    LeaseExpire {
        /// The number of leases ended.
        ended: u64,
    },
    /// The start of a leader's term for lease expiry was recorded, unless a later term had already begun.
    LeaseTerm,
    /// Users or roles were changed.
    Auth,
    /// The reply to a change of alarms.
    Alarm {
        /// Whether the alarm has changed.
        changed: bool,
    },
    /// The reply to a change of keyspaces, with the catalogue entry if the change concerns one.
    Keyspace(Option<Box<Keyspace>>),
    /// The reply to a step of an import, with the import's progress.
    Copy(Box<CopyProgress>),
    /// A step of a mirror was rejected for this reason.
    MirrorRejected(MirrorRejection),
    /// The reply to a change of maintenance permits.
    Permit {
        /// Whether the change took effect.
        changed: bool,
    },
    /// The reply to a change of admin tokens or revoked certificates.
    Access {
        /// Whether the change took effect.
        changed: bool,
    },
    /// The reply to a change of the keyspace's policy.
    Policy {
        /// Whether the policy has changed.
        changed: bool,
    },
    /// A command without a result was applied: a change of the goal, a step of a rollback, a recovery or a hash.
    Done,
}

/// The reply to a put.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PutReply {
    /// The previous version, if it was requested and existed.
    pub prev_kv: Option<KeyValue>,
}

/// The reply to a deletion.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeleteRangeReply {
    /// How many keys were deleted.
    pub deleted: i64,
    /// The deleted keys, if they were requested, in key order.
    pub prev_kvs: Vec<KeyValue>,
}

/// The reply to a read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeReply {
    /// The found keys, sorted, up to the limit; empty for a count.
    pub kvs: Vec<KeyValue>,
    /// Whether more keys match than the limit allowed to return.
    pub more: bool,
    /// The number of keys in the range, without limit and filters.
    pub count: i64,
}

/// The reply to a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxnReply {
    /// Whether every comparison held.
    pub succeeded: bool,
    /// The replies to the operations of the branch that was taken, in order.
    pub responses: Vec<OpReply>,
}

/// The reply to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpReply {
    /// The revision that the operation saw. This is the store's revision before the transaction, or the transaction's
    /// new revision once an operation has made a change.
    pub revision: Revision,
    /// The reply.
    pub result: OpResult,
}

/// The reply to one operation, by kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpResult {
    /// The reply to a read.
    Range(RangeReply),
    /// The reply to a put.
    Put(PutReply),
    /// The reply to a deletion.
    DeleteRange(DeleteRangeReply),
    /// The reply to a nested transaction.
    Txn(TxnReply),
}
