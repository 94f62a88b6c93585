//! # `engine`: the threads and tasks that run one log
//!
//! The crates below decide (`paxos`) and store (`storage`); this one gives them time, peers and clients. It opens no port and no
//! folder: `server` puts its parts together.
//!
//! | module | job |
//! |---|---|
//! | [`driver`] | feeds the core, carries out its effects, applies what is chosen; begin here |
//! | [`requests`] | proposals and read barriers of clients, on their way to the core and back |
//! | [`shares`] | turns of busy keyspaces beside quiet ones, and limits of writes |
//! | [`leases`] | renewal and expiry of clients' leases |
//! | [`snapshots`] | sends and receives whole states |
//! | [`present`] | the state, which a snapshot may replace |
//! | [`guard`], [`scrub`] | answer damage on the disk, and look for it |
//! | [`drain`] | takes leadership and clients away before a stop |
//! | [`builds`] | what the builds of all members can read |
//! | [`probes`] | whether the node is alive and ready |
//! | [`allowance`] | open files, shared among keyspaces and clients |
//! | [`capacity`] | the disk space of all members, for bulk writes through the log |
//! | [`slow_requests`] | warns of slow requests, and says where their time went |
//! | [`metrics`] | all counters and gauges but the transport's |

pub mod allowance;
pub mod builds;
pub mod capacity;
pub mod drain;
pub mod driver;
pub mod guard;
pub mod leases;
pub mod metrics;
pub mod present;
pub mod probes;
pub mod requests;
pub mod scrub;
pub mod shares;
pub mod slow_requests;
pub mod snapshots;

// A node cannot be built with the feature `mutants` of the core, even if cargo unifies features.
const _: () = assert!(
    !paxos::MUTABLE,
    "the feature `mutants` of `paxos` is for tests: build the node without it"
);
