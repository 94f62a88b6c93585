//! Commands and reads: the requests of clients, and commands that only nodes propose.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::absence::LeaveChange;
use super::alarms::AlarmChange;
use super::auth::AuthChange;
use super::copying::CopyChange;
use super::encoding::nested;
use super::keyspaces::KeyspaceChange;

/// A request that changes the state, and so goes through the log.
///
/// The order of the variants is part of the encoding: add new ones at the end, with a new [`FORMAT`](super::FORMAT).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Sets one key.
    Put(Put),
    /// Deletes a key or a range of keys.
    DeleteRange(DeleteRange),
    /// Compares, then executes one of two lists of operations atomically.
    Txn(Txn),
    /// Compacts the store at a revision. Since format 2.
    Compact(Compact),
    /// Grants a lease. Since format 3, like the following ones.
    LeaseGrant(LeaseGrant),
    /// Revokes a lease, and deletes its attached keys.
    LeaseRevoke(LeaseRevoke),
    /// Ends expired leases.
    LeaseExpire(LeaseExpire),
    /// A new leader measures the time of all leases from here on.
    LeaseTerm(LeaseTerm),
    /// Changes users and roles.
    Auth(AuthChange),
    /// A command of a client that was logged in and allowed to send it.
    Guarded(Guarded),
    /// Raises or disarms an alarm.
    Alarm(AlarmChange),
    /// Changes the list of keyspaces. Since format 4.
    Keyspace(KeyspaceChange),
    /// Makes this store the copy of another one. Since format 5.
    Copy(CopyChange),
    /// Changes the list of nodes that may stop. Since format 5.
    Leave(LeaveChange),
}

/// Sets one key; creates it or replaces its value, and detaches it from an earlier lease.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Put {
    /// The key; not empty.
    pub key: Bytes,
    /// Its new value; empty if `ignore_value`.
    #[serde(deserialize_with = "super::encoding::shared")]
    pub value: Bytes,
    /// The lease to attach the key to; 0: none.
    pub lease: i64,
    /// Whether the reply contains the previous version.
    pub prev_kv: bool,
    /// Keep the present value; the key must exist.
    pub ignore_value: bool,
    /// Keep the present lease; the key must exist.
    pub ignore_lease: bool,
}

/// Deletes the keys of a range.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DeleteRange {
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// Empty: one key. A zero byte: every key from `key` on. Otherwise the first key beyond the range.
    pub range_end: Bytes,
    /// Whether the reply contains the deleted keys.
    pub prev_kv: bool,
}

/// Compares, then executes `success` if every comparison holds, and `failure` otherwise, atomically and in one revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Txn {
    /// The conditions; the comparisons of nested transactions see the same state as these.
    pub compare: Vec<Compare>,
    /// Executed in this order if all of `compare` holds.
    pub success: Vec<Op>,
    /// Executed in this order otherwise.
    pub failure: Vec<Op>,
}

/// Removes every version that no reader at `revision` or later sees.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Compact {
    /// The oldest revision that can still be read; above the one of the last compaction, and not in the future.
    pub revision: i64,
}

/// Makes a lease.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// Its name; not 0.
    pub id: i64,
    /// How many seconds it lasts without a keep-alive.
    pub ttl: i64,
}

impl LeaseGrant {
    /// The longest possible lease in seconds, as in etcd.
    pub const MAX_TTL: i64 = 9_000_000_000;
}

/// Ends a lease before its time.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseRevoke {
    /// Its name.
    pub id: i64,
}

/// Ends leases that have expired on the leader's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseExpire {
    /// The leader that proposes this: it has no effect if a later leader's term has begun (K4).
    pub term: LeaseTerm,
    /// Their ids, each with the slot of its grant, which excludes a later lease with the same id.
    pub leases: Vec<(i64, u64)>,
}

/// A leader that measures the time of leases, identified by its ballot.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseTerm {
    /// The round of its ballot.
    pub round: u64,
    /// Its node.
    pub leader: u64,
}

/// A command that was allowed under a revision of the users.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Guarded {
    /// The revision of the users at the check: under another one the command has no effect.
    pub auth: u64,
    /// The command, encoded; not guarded itself.
    #[serde(deserialize_with = "super::encoding::shared")]
    pub payload: Bytes,
}

/// One operation of a transaction. Each sees the changes of earlier ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Op {
    /// Reads.
    Range(Range),
    /// Sets a key.
    Put(Put),
    /// Deletes keys.
    DeleteRange(DeleteRange),
    /// A transaction of its own.
    Txn(#[serde(deserialize_with = "nested")] Txn),
}

/// Reads a key or the keys of a range, now or at a past revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Range {
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// Empty: one key. A zero byte: every key from `key` on. Otherwise the first key beyond the range.
    pub range_end: Bytes,
    /// Maximum number of keys to return, after filters and sorting; 0 or less: all.
    pub limit: i64,
    /// The revision to read at; 0 or less: now.
    pub revision: i64,
    /// The order.
    pub sort_order: SortOrder,
    /// The sort key.
    pub sort_target: SortTarget,
    /// Leave the values out.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// Leave out keys last changed before this revision; 0: none.
    pub min_mod_revision: i64,
    /// Leave out keys last changed after this revision; 0: none.
    pub max_mod_revision: i64,
    /// Leave out keys created before this revision; 0: none.
    pub min_create_revision: i64,
    /// Leave out keys created after this revision; 0: none.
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

/// The sort key of a range. Equal ones are returned in the order of the keys.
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
/// If there is no key in the range, a key that does not exist is compared: its numbers are 0, and a comparison with
/// its value never holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Compare {
    /// The relation of the stored value to the operand.
    pub result: CompareResult,
    /// The compared field, and the operand.
    pub target: CompareTarget,
    /// The key, or the first key of the range; not empty.
    pub key: Bytes,
    /// Empty: one key. A zero byte: every key from `key` on. Otherwise the first key beyond the range.
    pub range_end: Bytes,
}

/// The required relation of the stored value to the operand.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CompareResult {
    /// Equal to it.
    Equal,
    /// Greater than it.
    Greater,
    /// Less than it.
    Less,
    /// Different from it.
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
    /// Whether this is a client's command that needs rights. Commands that only nodes propose need none.
    pub(super) fn needs_guard(&self) -> bool {
        match self {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::LeaseRevoke(_)
            | Command::Auth(_)
            | Command::Alarm(_) => true,
            // The canary changes nothing.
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

    /// Size of keys and values in the command, with some bytes for each operation; for limits.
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
            | Command::Alarm(_) => OVERHEAD,
            Command::LeaseExpire(expire) => OVERHEAD * (1 + expire.leases.len()),
            Command::Auth(change) => OVERHEAD + change.size(),
            Command::Keyspace(change) => OVERHEAD + change.size(),
            Command::Copy(change) => OVERHEAD + change.step.size(),
            Command::Guarded(guarded) => OVERHEAD + guarded.payload.len(),
        }
    }
}

/// Approximate overhead of an operation or comparison.
const OVERHEAD: usize = 16;

impl Put {
    fn size(&self) -> usize {
        OVERHEAD + self.key.len() + self.value.len()
    }
}

impl DeleteRange {
    fn size(&self) -> usize {
        OVERHEAD + self.key.len() + self.range_end.len()
    }
}

impl Txn {
    /// Whether neither branch could change anything, so that the transaction need not go through the log.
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
            OVERHEAD + compare.key.len() + compare.range_end.len() + operand
        });
        let ops = self.success.iter().chain(&self.failure).map(|op| match op {
            Op::Range(range) => OVERHEAD + range.key.len() + range.range_end.len(),
            Op::Put(put) => put.size(),
            Op::DeleteRange(delete) => delete.size(),
            Op::Txn(txn) => txn.size(),
        });
        OVERHEAD + compares.sum::<usize>() + ops.sum::<usize>()
    }
}
