//! Client leases, as in etcd's Lease API. The leader's read leases are a different mechanism, in the core.
//!
//! ```text
//! api ── grant, revoke ─────────────▶ the log ─▶ applier ── lease changes ──────▶ LeaseTable
//!  │                                     ▲                                            │  ▲
//!  │                                     └── expirations, terms ◀── expiry ◀──────────┘  │
//!  └── keep-alives, TTL queries ─▶ LeaseClient ─▶ core ─▶ the leader's core ─────────────┘
//! ```
//!
//! Every node has a [`LeaseTable`] with all leases, but only the leader's table knows the remaining time of each
//! (`paxos::Lessor`, K1 to K5). So keep-alives go to the leader. A node sends them in batches, so that many leases cost
//! the leader little.

mod client;
mod expiry;
mod expiry_clock;
mod lease_table;
mod query;

pub use client::LeaseClient;
pub use expiry::run as expire;
pub use lease_table::LeaseTable;

use std::sync::Arc;

use tokio::sync::watch;

/// The client API's handle to leases. Cheap to clone.
#[derive(Clone)]
pub struct LeaseHandle {
    /// The table of all leases.
    pub table: Arc<LeaseTable>,
    /// Forwards keep-alives and TTL queries to the leader.
    pub client: LeaseClient,
    /// The minimum TTL of a lease in seconds, long enough to survive a leader change.
    pub min_ttl: i64,
    /// Becomes true when client streams must close.
    pub stopping: watch::Receiver<bool>,
}
