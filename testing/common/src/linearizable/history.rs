//! Operations, and how a run records them.

use bytes::Bytes;

use crate::linearizable::model::Model;

/// One operation of one client on one key.
pub struct Operation<M: Model> {
    /// The client that issued the operation.
    pub client: u64,
    /// The key.
    pub key: Bytes,
    /// The request.
    pub op: M::Op,
    /// The time of the call, taken before the request was sent.
    pub called: u64,
    /// The time of the reply, taken after it was received, and the reply. `None` if the outcome is unknown.
    pub answered: Option<(u64, M::Reply)>,
}

impl<M: Model> Operation<M> {
    pub(super) fn reply(&self) -> Option<&M::Reply> {
        self.answered.as_ref().map(|(_, reply)| reply)
    }

    /// Returns the time of the reply, or `u64::MAX` if the outcome is unknown.
    pub(super) fn returned(&self) -> u64 {
        self.answered.as_ref().map_or(u64::MAX, |(at, _)| *at)
    }
}

impl<M: Model> Clone for Operation<M> {
    fn clone(&self) -> Operation<M> {
        Operation {
            client: self.client,
            key: self.key.clone(),
            op: self.op.clone(),
            called: self.called,
            answered: self.answered.clone(),
        }
    }
}

/// Identifies an operation in a [`History`].
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct CallId(usize);

/// The clients' operations and replies. All times come from one clock. An operation precedes another if its reply is
/// *strictly earlier* than the other's call. An operation that is neither answered nor refused has an unknown outcome.
pub struct History<M: Model> {
    operations: Vec<Option<Operation<M>>>,
}

impl<M: Model> Default for History<M> {
    fn default() -> History<M> {
        History { operations: Vec::new() }
    }
}

impl<M: Model> History<M> {
    /// Records that a client called an operation.
    pub fn call(&mut self, client: u64, key: Bytes, op: M::Op, at: u64) -> CallId {
        self.operations.push(Some(Operation {
            client,
            key,
            op,
            called: at,
            answered: None,
        }));
        CallId(self.operations.len() - 1)
    }

    /// Records the reply to an operation.
    ///
    /// # Panics
    /// If the operation was refused or already answered, or if `at` is earlier than its call.
    pub fn answer(&mut self, call: CallId, reply: M::Reply, at: u64) {
        let operation = self.operations[call.0]
            .as_mut()
            .expect("a refused operation has no reply");
        assert!(operation.answered.is_none(), "one call has two answers");
        assert!(
            operation.called <= at,
            "answered at {at}, called at {}",
            operation.called
        );
        operation.answered = Some((at, reply));
    }

    /// Records that an operation definitely had no effect.
    pub fn refuse(&mut self, call: CallId) {
        self.operations[call.0] = None;
    }

    /// Returns the operations that the checker must consider: all except refused operations and unanswered reads.
    pub fn operations(&self) -> impl Iterator<Item = &Operation<M>> {
        let says_something = |op: &&Operation<M>| op.answered.is_some() || !M::is_read(&op.op);
        self.operations.iter().flatten().filter(says_something)
    }
}

impl<M: Model> FromIterator<Operation<M>> for History<M> {
    fn from_iter<I: IntoIterator<Item = Operation<M>>>(operations: I) -> History<M> {
        History {
            operations: operations.into_iter().map(Some).collect(),
        }
    }
}
