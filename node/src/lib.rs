//! # `node`: the program
//!
//! Everything that uses a socket, a clock, a signal or a terminal. The crates below decide ([`quorum`], `paxos`) and store
//! (`storage`).
//!
//! | to understand | begin with |
//! |---|---|
//! | start and stop of a node | [`server`] |
//! | one log on this node | [`group`], then [`driver`] |
//! | a client's request | [`api`], then [`requests`] |
//! | messages between nodes | [`transport`] |
//! | operators | [`http`], [`cli`] |

// First, because its macros take the place of `println!` and its kin in all later modules.
#[macro_use]
mod output;

mod allowance;
pub mod api;
pub mod archive;
pub mod bench;
pub mod builds;
pub mod cli;
pub mod clock;
pub mod drain;
pub mod driver;
mod failure;
mod format;
pub mod group;
pub mod guard;
pub mod http;
pub mod keyspaces;
pub mod leases;
pub mod metrics;
pub mod present;
pub mod private;
mod probes;
pub mod proto;
pub mod recover;
pub mod relay;
mod renewed;
pub mod requests;
pub mod scrub;
pub mod server;
pub mod settings;
pub mod snapshots;
pub mod status;
mod survey;
pub mod transport;
mod worker;

// A node cannot be built with the feature `mutants` of the core, even if cargo unifies features.
const _: () = assert!(
    !paxos::MUTABLE,
    "the feature `mutants` of `paxos` is for tests: build the node without it"
);
