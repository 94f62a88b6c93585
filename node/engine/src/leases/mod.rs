//! The leases of clients. (The core handles a leader's leases for reads.)
//!
//! ```text
//! api ── grant, revoke ─────────────▶ the log ─▶ applier ── what became of leases ──▶ Keeper
//!  │                                     ▲                                              │  ▲
//!  │                                     └── ends of leases, terms ◀── expiry ◀─────────┘  │
//!  └── keep-alives, time left ─▶ LeaseClient ─▶ core ─▶ the leader's core ─▶ its Keeper ───┘
//! ```
//!
//! Every node has a [`Keeper`] with all leases, and only the leader's knows the remaining time of each (`paxos::Lessor`, K1 to
//! K5), so keep-alives go there. A node sends them in batches, so that many leases cost the leader little.

mod client;
mod expiry;
mod keeper;
mod question;

pub use client::LeaseClient;
pub use expiry::run as expire;
pub use keeper::Keeper;

use std::sync::Arc;
use std::time::Duration;

use status::{MemberStatus, NodeStatus};
use tokio::sync::watch;

/// The client API's access to leases. Cheap to clone.
#[derive(Clone)]
pub struct Leases {
    /// All leases.
    pub keeper: Arc<Keeper>,
    /// Asks the leader.
    pub client: LeaseClient,
    /// The shortest lease that is granted, in seconds: a change of leader takes its time.
    pub shortest: i64,
    /// Turns true when clients' streams must end.
    pub stopping: watch::Receiver<bool>,
}

/// The first wire version of builds that know leases.
const SINCE: u16 = 6;

/// The shortest lease that is granted, in seconds: etcd's rule, so that a change of leader leaves time for a keep-alive.
#[must_use]
pub fn shortest(election_timeout: Duration) -> i64 {
    let millis = (election_timeout * 3 / 2).as_millis();
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
}

/// A member whose build would stop at the first lease in the log: none is granted until it is upgraded.
#[must_use]
pub fn too_old(status: &NodeStatus) -> Option<&MemberStatus> {
    let old = |member: &&MemberStatus| member.spoke.is_some_and(|version| version < SINCE);
    status.members.iter().find(old)
}
