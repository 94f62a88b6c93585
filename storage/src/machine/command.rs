//! Commands and reads: the requests of clients, and commands that only nodes propose.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::alarms::AlarmChange;
use super::auth::AuthChange;
use super::copying::CopyChange;
use super::encoding::nested;
use super::keyspaces::KeyspaceChange;
use super::maintenance::PermitChange;

/// A request that changes the state, and so goes through the log.
///
/// The index of a variant is its tag in the log. A new kind of command is a variant of
/// [`LogCommand`](super::LogCommand) instead.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Sets one key.
    Put(Put),
    /// Deletes a key or a range of keys.
    DeleteRange(DeleteRange),
    /// Compares, then executes one of two lists of operations atomically.
    Txn(Txn),
    /// Compacts the store at a revision.
    Compact(Compact),
    /// Grants a lease.
    LeaseGrant(LeaseGrant),
    /// Revokes a lease, and deletes its attached keys.
    LeaseRevoke(LeaseRevoke),
    /// Ends expired leases.
    LeaseExpire(LeaseExpire),
    /// Records that, from this slot on, a new leader decides when leases expire.
    LeaseTerm(LeaseTerm),
    /// Changes users and roles.
    Auth(AuthChange),
    /// A command of an authenticated client, with the auth revision under which it was authorised.
    Guarded(GuardedCommand),
    /// Raises or disarms an alarm.
    Alarm(AlarmChange),
    /// Changes the list of keyspaces.
    Keyspace(KeyspaceChange),
    /// A step of importing another store into this one.
    Copy(CopyChange),
    /// Changes the list of maintenance permits.
    Leave(PermitChange),
}

/// Sets one key; creates it or replaces its value, and detaches it from an earlier lease.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Put {
    /// The key; not empty.
    pub key: Bytes,
    /// The new value; empty if `ignore_value` is set.
    #[serde(deserialize_with = "super::encoding::shared")]
    pub value: Bytes,
    /// The lease to attach the key to, or 0 for none.
    pub lease: i64,
    /// Whether the reply contains the previous version.
    pub prev_kv: bool,
    /// Whether to keep the current value. The key must exist.
    pub ignore_value: bool,
    /// Whether to keep the current lease. The key must exist.
    pub ignore_lease: bool,
}

/// Deletes the keys of a range.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DeleteRange {
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    pub range_end: Bytes,
    /// Whether the reply contains the deleted keys.
    pub prev_kv: bool,
}

/// Compares, then executes `success` if every comparison holds, and `failure` otherwise, atomically and in one revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Txn {
    /// The conditions. They are evaluated on the state before the transaction, as are the conditions of nested
    /// transactions.
    pub compare: Vec<Compare>,
    /// Executed in this order if all of `compare` holds.
    pub success: Vec<Op>,
    /// Executed in this order otherwise.
    pub failure: Vec<Op>,
}

/// Removes every version that no reader at `revision` or later sees.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Compact {
    /// The oldest revision that can still be read. It must be above the last compacted revision, and at most the
    /// current revision.
    pub revision: i64,
}

/// Grants a lease.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// The lease id; not 0.
    pub id: i64,
    /// The number of seconds that the lease lasts without a keep-alive.
    pub ttl: i64,
}

impl LeaseGrant {
    /// The longest possible lease in seconds, as in etcd.
    pub const MAX_TTL: i64 = 9_000_000_000;
}

/// Revokes a lease before it expires.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseRevoke {
    /// The lease id.
    pub id: i64,
}

/// Ends leases that have expired on the leader's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseExpire {
    /// The term of the proposing leader. The command has no effect if a later leader's term has begun (K4).
    pub term: LeaseTerm,
    /// The lease ids, each with the slot of its grant, so that a later lease with the same id is not affected.
    pub leases: Vec<(i64, u64)>,
}

/// The term of the leader that decides when leases expire, identified by its ballot.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseTerm {
    /// The round of the ballot.
    pub round: u64,
    /// The node id of the leader.
    pub leader: u64,
}

/// A command together with the auth revision under which it was authorised.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardedCommand {
    /// The auth revision at the time of the check. The command has no effect under any other revision.
    pub auth: u64,
    /// The encoded command, which must not be guarded itself.
    #[serde(deserialize_with = "super::encoding::shared")]
    pub payload: Bytes,
}

/// One operation of a transaction. Each sees the changes of earlier ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Op {
    /// Reads a key or a range of keys.
    Range(Range),
    /// Sets a key.
    Put(Put),
    /// Deletes keys.
    DeleteRange(DeleteRange),
    /// A nested transaction.
    Txn(#[serde(deserialize_with = "nested")] Txn),
}

/// Reads a key or the keys of a range, now or at a past revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Range {
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    pub range_end: Bytes,
    /// Maximum number of keys to return, after filters and sorting. A value of 0 or less means no limit.
    pub limit: i64,
    /// The revision to read at. A value of 0 or less means the current revision.
    pub revision: i64,
    /// The order.
    pub sort_order: SortOrder,
    /// The sort key.
    pub sort_target: SortTarget,
    /// Leave the values out.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// Excludes keys last changed before this revision, unless it is 0.
    pub min_mod_revision: i64,
    /// Excludes keys last changed after this revision, unless it is 0.
    pub max_mod_revision: i64,
    /// Excludes keys created before this revision, unless it is 0.
    pub min_create_revision: i64,
    /// Excludes keys created after this revision, unless it is 0.
    pub max_create_revision: i64,
}

/// The order in which a range is returned.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SortOrder {
    /// Ascending.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

/// The field by which the results of a range are sorted. Results with equal values in that field are sorted by key.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The modification revision.
    Mod,
    /// The value.
    Value,
}

/// A comparison of every key of a range with one number or value.
///
/// If there is no key in the range, the comparison is made against a nonexistent key: its numeric fields are 0, and any
/// comparison of its value is false.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Compare {
    /// The relation of the stored value to the operand.
    pub result: CompareResult,
    /// The compared field, and the operand.
    pub target: CompareTarget,
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    pub range_end: Bytes,
}

/// The required relation of the stored value to the operand.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CompareResult {
    /// The stored value equals the operand.
    Equal,
    /// The stored value is greater than the operand.
    Greater,
    /// The stored value is less than the operand.
    Less,
    /// The stored value differs from the operand.
    NotEqual,
}

/// The compared field, with the operand.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CompareTarget {
    /// The version.
    Version(i64),
    /// The create revision.
    Create(i64),
    /// The modification revision.
    Mod(i64),
    /// The value, byte by byte.
    Value(Bytes),
    /// The lease.
    Lease(i64),
}

impl Command {
    /// Returns whether this is a client's command that needs permissions. Commands that only nodes propose need none.
    pub(super) fn needs_guard(&self) -> bool {
        match self {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::LeaseRevoke(_)
            | Command::Auth(_)
            | Command::Alarm(_) => true,
            // A read-only transaction, such as the canary's, changes nothing.
            Command::Txn(txn) => !txn.is_read_only(),
            Command::Compact(_)
            | Command::LeaseGrant(_)
            | Command::LeaseExpire(_)
            | Command::LeaseTerm(_)
            | Command::Keyspace(_)
            | Command::Copy(_)
            | Command::Leave(_)
            | Command::Guarded(_) => false,
        }
    }

    /// Returns the size that request limits apply to: the keys and values, plus an overhead for each operation.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Command::Put(put) => put.size(),
            Command::DeleteRange(delete) => delete.size(),
            Command::Txn(txn) => txn.size(),
            Command::Compact(_)
            | Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
            | Command::LeaseTerm(_)
            | Command::Leave(_)
            | Command::Alarm(_) => OP_OVERHEAD,
            Command::LeaseExpire(expire) => OP_OVERHEAD * (1 + expire.leases.len()),
            Command::Auth(change) => OP_OVERHEAD + change.size(),
            Command::Keyspace(change) => OP_OVERHEAD + change.size(),
            Command::Copy(change) => OP_OVERHEAD + change.step.size(),
            Command::Guarded(guarded) => OP_OVERHEAD + guarded.payload.len(),
        }
    }
}

/// Approximate overhead of an operation or comparison.
const OP_OVERHEAD: usize = 16;

impl Put {
    fn size(&self) -> usize {
        OP_OVERHEAD + self.key.len() + self.value.len()
    }
}

impl DeleteRange {
    fn size(&self) -> usize {
        OP_OVERHEAD + self.key.len() + self.range_end.len()
    }
}

impl Txn {
    /// Returns whether neither branch could change anything, so that the transaction need not go through the log.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            Op::Range(_) => true,
            Op::Put(_) | Op::DeleteRange(_) => false,
            Op::Txn(txn) => txn.is_read_only(),
        })
    }

    fn size(&self) -> usize {
        let compares = self.compare.iter().map(|compare| {
            let operand = if let CompareTarget::Value(value) = &compare.target {
                value.len()
            } else {
                0
            };
            OP_OVERHEAD + compare.key.len() + compare.range_end.len() + operand
        });
        let ops = self.success.iter().chain(&self.failure).map(|op| match op {
            Op::Range(range) => OP_OVERHEAD + range.key.len() + range.range_end.len(),
            Op::Put(put) => put.size(),
            Op::DeleteRange(delete) => delete.size(),
            Op::Txn(txn) => txn.size(),
        });
        OP_OVERHEAD + compares.sum::<usize>() + ops.sum::<usize>()
    }
}
