//! The semantics of operations on one key.

use std::fmt::Display;
use std::hash::Hash;

/// A sequential specification: the behaviour of a single copy of the data that serves one client at a time.
pub trait Model {
    /// The content of a key. The default value is the initial content.
    type State: Clone + Default + Eq + Hash + Display;
    /// A client's request.
    type Op: Clone + Display;
    /// The answer to a client.
    type Reply: Clone + Display;

    /// Returns the state after `op` in `state`, or `None` if the operation would not have produced `reply`. If `reply`
    /// is `None`, any result is accepted.
    fn step(state: &Self::State, op: &Self::Op, reply: Option<&Self::Reply>) -> Option<Self::State>;

    /// Returns whether `op` leaves every state unchanged.
    fn is_read(op: &Self::Op) -> bool;
}
