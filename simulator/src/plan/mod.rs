//! The decisions of a seed: everything that is drawn before a run begins.
//!
//! | file | content |
//! |---|---|
//! | [`swarm`] | the [`Plan`](swarm::Plan): options, load and faults of a seed |
//! | [`electorate`] | members and their quorum system |
//! | [`favour`] | runs with one kind of fault, for harm that needs several events at once |
//! | [`adversary`] | kinds and times of strikes |
//! | [`tenure`], [`holding`] | leases of leaders and hand-overs; leases of clients |
//! | [`lending`] | reads at every node |
//! | [`reduction`], [`shrink`] | a plan without some of its parts, and the search for the smallest that still fails |

pub(crate) mod adversary;
pub(crate) mod electorate;
pub(crate) mod favour;
pub(crate) mod holding;
pub(crate) mod lending;
pub(crate) mod reduction;
pub(crate) mod shrink;
pub(crate) mod swarm;
pub(crate) mod tenure;
