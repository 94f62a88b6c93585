//! # Keyspaces: many logs on one node
//!
//! A keyspace is an etcd of its own: a log with its own leader and home, keys, leases, users and watches. The keyspaces of a node share
//! its connections to peers, ports, certificates, clock and disk, and nothing else. Each has its own [group](crate::group), folder and
//! registry of metrics. So every log has the same guarantees, and a failed one does not stop the others.
//!
//! ```text
//! default's state ── catalogue ─▶ Keeper ─▶ a task for each ─▶ Group
//! peers ── frames ─▶ Switch ───────────────────────────────────▲
//! clients ── a name or a port ─▶ Directory ── Open ────────────┘
//! ```
//!
//! * [`Switch`](crate::group::Switch): takes the frames of peers to their log
//! * `folder`: when a node may begin, and where
//! * [`Roster`]: where it has begun
//! * `keeper`: serves what the catalogue has, and the folders that are there; `serving` is one of them at work
//! * `members`: has the members of a keyspace follow those of the cluster
//! * [`Directory`](crate::http::Directory): filled here; in it both ports find a keyspace by its name
//! * `names`: the keyspace that a client means

mod folder;
mod keeper;
mod members;
mod names;
mod roster;
mod serving;

pub use keeper::Keeper;
pub use names::Lookup;
pub use roster::Roster;
