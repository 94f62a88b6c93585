//! # Keyspaces: many logs on one node
//!
//! A keyspace behaves like a separate etcd: it is a log with its own leader, home region, keys, leases, users and
//! watches. The keyspaces of a node share only its peer connections, ports, certificates, clock and disk. Each has its
//! own [group](crate::group), directory and metrics registry. So every log has the same guarantees, and a failed log
//! does not stop the others.
//!
//! ```text
//! default's state ── catalogue ─▶ KeyspaceSupervisor ─▶ one task each ─▶ Group
//! peers ── frames ─▶ FrameRouter ──────────────────────────────────────────▲
//! clients ── host name or port ─▶ KeyspaceDirectory ── OpenKeyspace ───────┘
//! ```
//!
//! * [`FrameRouter`](crate::group::FrameRouter): routes frames from peers to their log
//! * `data_dir`: decides when a node may join a keyspace, and creates its directory
//! * [`KeyspaceRoster`]: the keyspaces that this disk has joined
//! * `supervisor`: starts, stops and erases keyspaces; `serving` runs one of them
//! * `change_filter`: rejects manual changes that conflict with the cluster's members or with a placement
//! * `deletion_ages`: stores how long each keyspace has been deleted
//! * `purge_poller`: learns of purges from peers while the disk is full
//! * [`KeyspaceDirectory`](crate::directory::KeyspaceDirectory): filled by this module; both ports look keyspaces up in it
//! * `names`: resolves host names and ports to keyspaces

mod change_filter;
mod data_dir;
mod deletion_ages;
mod names;
mod purge_poller;
mod roster;
mod serving;
mod supervisor;

pub use names::HostResolver;
pub use roster::KeyspaceRoster;
pub use supervisor::KeyspaceSupervisor;
pub(crate) use supervisor::ServingParts;
