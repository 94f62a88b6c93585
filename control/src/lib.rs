//! # The control plane: decisions about members and leaders
//!
//! This crate has no clock, socket, file, thread or random number generator. A caller passes in the time and a view of
//! the cluster, which may be stale or partial, and gets back a decision. The server and the simulator both execute
//! these decisions, and make none of their own.
//!
//! | module | content |
//! |---|---|
//! | [`view`] | what a node knows about all logs |
//! | [`abstention`], [`vote_check`] | which members vote now |

pub mod abstention;
pub mod mutant;
pub mod view;
pub mod vote_check;
