//! Quorum systems: the sets of nodes that may decide.
//!
//! Flexible Paxos elects a leader with a *phase 1* quorum and chooses a value with a *phase 2* quorum. It is safe if and
//! only if every phase 1 quorum meets every phase 2 quorum; two quorums of the same phase need not meet. So an operator
//! can trade elections for commits: two near nodes commit, and four elect; a row of a grid commits, and a column elects;
//! one zone commits, and one node of every zone elects. This crate compiles such a choice to a form that a protocol can
//! query ([`QuorumSystem`]), and refuses it, with two disjoint quorums by name, if it would be unsafe.
//!
//! An operator writes a [`Proposal`] (TOML, JSON), which is plain data with a [`SystemSpec`]: counts, zones, a grid, or
//! any rule in [`Clause`]s. [`Configuration::new`] lays the members out, compiles the spec to a pair of [`Rule`]s (trees
//! of thresholds, on which all other code works), proves that they always meet ([`validity`]) and compiles them to bit
//! masks. This is the only way to get a [`Configuration`], also for decoding, so other crates need no further check.
//! [`resilience`] and [`latency`] compute the survivable losses and the latency of a configuration,
//! [`Voters`] the quorums and the tolerance that remain while some members are down, [`Fate`] and [`Obstacle`] the effects
//! of a change, [`everywhere`] the price of reads at every node. [`planner`] finds the best system for given nodes; no
//! decision of a node depends on it.
//!
//! Not here: Paxos, ballots, slots, clocks, the network. The order in which members are asked is not here either, because it affects only speed.
//! No code may reduce a quorum system to the sizes of its quorums: any three of six nodes are not a row of a grid.

#![no_std]

extern crate alloc;

mod absence;
mod change;
mod clause;
mod clause_text;
mod compiled;
mod configuration;
mod electorate;
pub mod everywhere;
mod fault;
mod fingerprint;
mod id;
pub mod latency;
mod layout;
mod member;
pub mod minimal;
mod node_set;
pub mod planner;
mod proposal;
pub mod resilience;
mod rule;
mod slack;
mod spec;
mod spec_text;
mod steps;
mod system;
pub mod validity;
mod voters;

pub use absence::Shortage;
pub use change::{Fate, Obstacle};
pub use clause::{Area, Clause, Count};
pub use configuration::Configuration;
pub use fault::{Fault, Faults, Place, Who};
pub use id::{Epoch, Incarnation, NodeId};
pub use member::{Member, Role};
pub use minimal::TooMany;
pub use node_set::{Indexes, NodeSet};
pub use proposal::Proposal;
pub use rule::{Rule, RuleFault};
pub use spec::{Layout, Line, SystemSpec, ZoneCount};
pub use spec_text::SpecError;
pub use system::{Phase, QuorumSystem, RuleSystem, Verdict};
pub use voters::Voters;
