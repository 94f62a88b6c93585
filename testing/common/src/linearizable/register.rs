//! One key of a key-value store: put, get, compare-and-put, delete.
//!
//! As in etcd, a key's version counts the puts since the key was last created. So a put that took effect twice is
//! visible in the next get, even if no client read between the two.

use std::fmt;

use crate::linearizable::model::Model;

/// The model of a register with transactions.
pub struct Register;

/// The value and version of an existing key.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub struct VersionedValue {
    /// The value. Each put in a history writes a unique value, so every read identifies its put.
    pub value: u64,
    /// The number of puts since the key was created.
    pub version: u64,
}

/// The state of a key: `None` if it does not exist.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug, Default)]
pub struct RegisterState(pub Option<VersionedValue>);

/// The condition that a transaction checks before it puts.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Compare {
    /// The key has this value.
    Value(u64),
    /// The key has this version. Version 0 means that it does not exist.
    Version(u64),
}

/// A client's request.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Op {
    /// Reads the key.
    Get,
    /// Writes a value.
    Put(u64),
    /// Writes if the comparison holds.
    CompareAndPut(Compare, u64),
    /// Deletes the key.
    Delete,
}

/// The answer to a client.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Reply {
    /// The result of a get.
    Got(RegisterState),
    /// The put succeeded.
    Done,
    /// Whether a transaction's comparison held.
    Compared(bool),
    /// Whether there was something to delete.
    Deleted(bool),
}

impl RegisterState {
    fn put(self, value: u64) -> RegisterState {
        let version = self.0.map_or(0, |held| held.version) + 1;
        RegisterState(Some(VersionedValue { value, version }))
    }

    fn satisfies(self, compare: Compare) -> bool {
        match compare {
            Compare::Value(value) => self.0.is_some_and(|held| held.value == value),
            Compare::Version(version) => self.0.map_or(0, |held| held.version) == version,
        }
    }
}

impl Model for Register {
    type State = RegisterState;
    type Op = Op;
    type Reply = Reply;

    fn step(state: &RegisterState, op: &Op, reply: Option<&Reply>) -> Option<RegisterState> {
        let (right, after) = match *op {
            Op::Get => (Reply::Got(*state), *state),
            Op::Put(value) => (Reply::Done, state.put(value)),
            Op::CompareAndPut(compare, value) if state.satisfies(compare) => (Reply::Compared(true), state.put(value)),
            Op::CompareAndPut(..) => (Reply::Compared(false), *state),
            Op::Delete => (Reply::Deleted(state.0.is_some()), RegisterState(None)),
        };
        reply.is_none_or(|reply| *reply == right).then_some(after)
    }

    fn is_read(op: &Op) -> bool {
        *op == Op::Get
    }
}

impl fmt::Display for RegisterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str("nothing"),
            Some(VersionedValue { value, version }) => write!(f, "{value} (version {version})"),
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::Get => f.write_str("get"),
            Op::Put(value) => write!(f, "put {value}"),
            Op::CompareAndPut(Compare::Value(is), value) => write!(f, "put {value} if it holds {is}"),
            Op::CompareAndPut(Compare::Version(is), value) => write!(f, "put {value} if its version is {is}"),
            Op::Delete => f.write_str("delete"),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Got(content) => content.fmt(f),
            Reply::Done => f.write_str("done"),
            Reply::Compared(true) => f.write_str("done"),
            Reply::Compared(false) => f.write_str("not done"),
            Reply::Deleted(true) => f.write_str("deleted"),
            Reply::Deleted(false) => f.write_str("nothing to delete"),
        }
    }
}
