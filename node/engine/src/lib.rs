//! # `engine`: the threads and tasks that run one log
//!
//! The lower crates implement consensus (`paxos`) and storage (`storage`). This crate connects them to time, peers and
//! clients. It opens no port and no directory: `server` assembles its parts.
//!
//! | module | purpose |
//! |---|---|
//! | [`driver`] | feeds the core, executes its outputs, applies chosen entries; start reading here |
//! | [`requests`] | passes client proposals and read barriers to the core, and returns the responses |
//! | [`throttle`] | throttles busy keyspaces in favour of quiet ones, and enforces write rate limits |
//! | [`leases`] | renews and expires client leases |
//! | [`auth_query`] | compares the users of a lagging node with those of the leader |
//! | `client_ca_query` | asks the leader whether a keyspace requires its own client CA |
//! | [`snapshots`] | sends and receives snapshots of the state |
//! | [`current_state`] | gives access to the state, which a snapshot may replace |
//! | [`guard`], [`scrub`] | handle disk corruption, and search for it |
//! | [`comparison`] | hashes the state, and keeps the results of comparing it with other replicas |
//! | [`backup`] | shares the progress of continuous backup with the archiver |
//! | [`drain`] | moves leadership and clients away before a shutdown |
//! | [`peer_versions`] | remembers the wire version of each peer |
//! | [`memory`] | sizes and enforces the memory budget that all keyspaces share |
//! | [`capacity`] | checks the disk space of all members before bulk writes |
//! | [`slow_node`] | detects that this node is much slower than its peers |
//! | [`slow_writes`] | records the path of each write, and keeps the explanations of the slow ones |
//! | [`slow_requests`], [`trace_parent`] | logs slow reads with a breakdown of their time, and their client's trace |
//! | [`usage`], [`client_connection`] | finds the keys that fill a keyspace, and the clients that load it |
//! | [`metrics`] | all metrics except those of the transport |

pub mod auth_query;
pub mod backup;
pub mod capacity;
pub mod client_ca_query;
pub mod client_connection;
pub mod comparison;
pub mod current_state;
pub mod drain;
pub mod driver;
pub mod guard;
pub mod leases;
pub mod memory;
pub mod metrics;
pub mod peer_versions;
pub mod requests;
pub mod scrub;
pub mod slow_node;
pub mod slow_requests;
pub mod slow_writes;
pub mod snapshots;
pub mod steady_clock;
pub mod throttle;
pub mod trace_parent;
pub mod usage;

// Fail the build if the core has the feature `mutants`, which cargo's feature unification could enable by accident.
const _: () = assert!(
    !paxos::MUTANTS_ENABLED,
    "the feature `mutants` of `paxos` is for tests: build the node without it"
);
