//! # The control plane: decisions about members and leaders
//!
//! This crate has no clock, socket, file, thread or random number generator. A caller passes in the time and a view of
//! the cluster, which may be stale or partial, and gets back a decision. The server and the simulator both execute
//! these decisions, and make none of their own.
//!
//! | module | content |
//! |---|---|
//! | [`advertise`] | whether a node may record its own zone or client URL |
//! | [`assessment`] | which logs a change affects, and what each would lose |
//! | [`change_lock`] | which of two concurrent changes waits for the other |
//! | [`comparison`] | whether the replicas of a log are equal, and which one is repaired |
//! | [`controller`] | how a leader moves its log to the right members and quorum system |
//! | [`export`] | whether an exported file would undo later changes |
//! | [`fatal_failures`] | which nodes, zones and regions a log cannot lose, and which of them a change adds |
//! | [`leadership`] | how reluctant a node is to lead, and when a leader gives way |
//! | [`host_silence`] | when a leader's host is probed, and whether its silence starts an election |
//! | [`full_disks`] | when members vote on their disk reserves, and when puts are rejected |
//! | [`permits`] | when a node may stop, and which keyspaces stop with it |
//! | [`initial_goal`] | whether the goal in the settings still applies to `default` |
//! | [`join`] | whether an empty disk is admitted, and whether a new member becomes a voter |
//! | [`member_names`] | whether a change may give a member another name |
//! | [`node_access`] | which calls a node may make, and whether its certificates may be revoked |
//! | [`recovery`] | how logs continue after a lost quorum, and whether acknowledged writes can be lost |
//! | [`replicas`] | which replicas a node starts, stops and erases |
//! | [`steps`] | the next step of a requested change, and whether another change conflicts with it |
//! | [`system_chooser`] | the quorum system that goes with a change of members |
//! | [`serving`] | whether a node can serve a keyspace as its present replicas do |
//! | [`auth_version`] | whether a lagging node has authorized a call with the current users |
//! | [`verdict`] | whether every keyspace works, and which failures all of them survive |
//! | [`links`] | which links between running nodes have failed, and which quorums can still form |
//! | [`view`] | what a node knows about all logs |
//! | [`write_path`] | how long a write should take, and why one was slow |
//! | [`abstention`], [`vote_check`] | which members vote now |

pub mod abstention;
pub mod advertise;
pub mod assessment;
pub mod auth_version;
pub mod change_lock;
pub mod comparison;
pub mod controller;
mod durability;
pub mod export;
pub mod fatal_failures;
pub mod full_disks;
pub mod host_silence;
pub mod initial_goal;
pub mod join;
pub mod leadership;
pub mod links;
pub mod member_names;
pub mod mutant;
pub mod node_access;
pub mod permits;
pub mod recovery;
pub mod replicas;
pub mod serving;
pub mod steps;
pub mod system_chooser;
#[cfg(test)]
mod test_clusters;
pub mod verdict;
pub mod view;
pub mod vote_check;
pub mod write_path;
