//! Quorum systems for Flexible Paxos: which sets of nodes can elect a leader or commit a value.
//!
//! Flexible Paxos elects a leader with a *phase 1* quorum and chooses a value with a *phase 2* quorum. It is safe if
//! and only if every phase 1 quorum intersects every phase 2 quorum; two quorums of the same phase need not intersect.
//! So an administrator can make commits faster at the cost of elections. For example, two nearby nodes commit and four
//! elect; a row of a grid commits and a column elects; or one zone commits and one node of every zone elects. This
//! crate compiles such a choice to a [`QuorumSystem`] that a protocol can query. It rejects an unsafe choice, and names
//! two disjoint quorums as a counterexample.
//!
//! An administrator writes a [`Proposal`] in TOML or JSON. Its [`SystemSpec`] describes the quorums as counts, zones, a
//! grid, or arbitrary [`Clause`]s. [`Configuration::new`] resolves the spec to a pair of [`Rule`]s (trees of
//! thresholds, on which all other code works), proves that their quorums intersect ([`validity`]), and compiles them to
//! bit masks. There is no other way to build or decode a [`Configuration`], so other crates need not validate it again.
//!
//! - [`CheckedSystem`] turns your own implementation of [`QuorumSystem`] into a spec; see `examples/tree.rs`.
//! - [`resilience`] and [`latency`] compute the fault tolerance and the latency of a configuration.
//! - [`Voters`] computes the quorums and the slack that remain while some members are down.
//! - [`MemberChange`] and [`ChangeObstacle`] describe the effects of a configuration change.
//! - [`local_reads`] models the latency of reads that every node serves.
//! - [`succession`] is the order in which members become the leader.
//! - [`planner`] finds the best quorum system for given nodes. No decision of a running node depends on it.
//! - [`goal`] derives a quorum system from a survival goal, and adapts it to the nodes that are lost.
//!
//! This crate knows nothing of Paxos, ballots, slots, clocks or the network. It also does not decide in which order
//! members are contacted, because that affects only speed. No code may reduce a quorum system to the sizes of its
//! quorums: three arbitrary nodes of six are not a row of a grid.

#![no_std]

extern crate alloc;

mod change;
mod checked;
mod clause;
mod clause_text;
mod compiled;
mod configuration;
mod error;
mod fingerprint;
pub mod goal;
mod id;
pub mod latency;
mod layout;
pub mod local_reads;
mod maintenance;
mod member;
pub mod minimal;
mod node_set;
pub mod planner;
mod proposal;
pub mod resilience;
mod resolve;
mod rule;
mod slack;
mod spec;
mod spec_text;
mod steps;
pub mod succession;
mod system;
pub mod validity;
mod voters;

pub use change::{ChangeObstacle, MemberChange};
pub use checked::{CheckError, CheckedSystem, Coverage};
pub use clause::{Area, Clause, Count};
pub use configuration::Configuration;
pub use error::{ConfigurationError, ConfigurationErrors, ErrorLocation, MemberRef};
pub use id::{Epoch, Incarnation, NodeId};
pub use maintenance::QuorumShortfall;
pub use member::{Member, Role};
pub use minimal::TooManySetsError;
pub use node_set::{NodeSet, NodeSetIter};
pub use proposal::Proposal;
pub use rule::{Rule, RuleError};
pub use spec::{GridLayout, GridQuorum, SystemSpec, ZoneCount};
pub use spec_text::SpecError;
pub use system::{Phase, QuorumSystem, RuleSystem, VoteResult};
pub use voters::Voters;
