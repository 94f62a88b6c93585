//! Linearizability, checked from the clients' histories alone.
//!
//! A [`History`] holds the clients' requests and replies, with their times. It is linearizable (Herlihy and Wing, 1990)
//! if every operation can be assigned an instant between its call and its reply such that the replies match those of a
//! single copy of the data. Linearizability is local: a history is linearizable if and only if each key's subhistory
//! is, so keys are checked separately.
//!
//! The search for one key is Wing and Gong's algorithm (1993) with Lowe's optimizations (2017). It builds an order by
//! placing one operation after another, and tries the candidates in the order of their calls. It never visits the same
//! pair of placed operations and state twice. An operation whose reply matches the current state and that leaves the
//! state unchanged is placed immediately, because that excludes no valid order. A [`Model`] defines a data type. There
//! is one for registers with transactions ([`register`]) and one for lists ([`list`]), which reveals lost and
//! duplicated appends.
//!
//! An operation with an unknown outcome is treated as never returning: it may take effect at any later time, or never.
//! Unanswered reads and refused operations are omitted. The search is exponential in the worst case, so it has a step
//! limit. A key that exceeds the limit is reported as [`Undecided`](Linearizability::Undecided), which is not a pass.
//!
//! The simulator's slot-based check (`Property::RealTime`) handles histories of any size, but trusts the slots in the
//! replies. This checker trusts no node.
//!
//! | module | content |
//! |---|---|
//! | `history` | operations, and how a run records them |
//! | `model`, `register`, `list` | the semantics of operations |
//! | `search`, `placed` | the search for a valid order |
//! | `window` | the smallest part of a history that has no valid order |
//! | `check` | checks all keys of a history |
//! | `mutant` | deliberate bugs in the search, for its own tests |
//!
//! This checker does not support multi-key operations or revisions, which all keys share. The slot-based check covers
//! those.

mod check;
mod history;
pub mod list;
mod model;
mod mutant;
mod placed;
pub mod register;
mod search;
#[cfg(test)]
mod tests;
mod window;

pub use check::{CheckReport, Linearizability, check};
pub use history::{CallId, History, Operation};
pub use model::Model;
pub use window::ViolationWindow;
