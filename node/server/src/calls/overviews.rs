//! What a node tells the console of another one. It is what its own admin port shows without a token, and has no keys.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use engine::metrics::LastCommit;
use serde::{Deserialize, Serialize};
use status::{KeyspaceStatus, NodeStatus, RequestSummary};

/// The state of one replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaOverview {
    pub(crate) status: NodeStatus,
    pub(crate) recent: RequestSummary,
}

/// The response to the call [`Overview`](super::Overview).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeOverview {
    /// The node's replica of `default`.
    pub(crate) default: ReplicaOverview,
    pub(crate) last_commit: Option<LastCommit>,
    /// The setting `listen.http`.
    pub(crate) admin_address: SocketAddr,
    pub(crate) has_admin_tls: bool,
}

/// The response to the call [`KeyspaceOverviews`](super::KeyspaceOverviews).
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeyspacesOverview {
    /// The responder's entries for the keyspaces, also for those that it does not serve.
    pub(crate) listed: Vec<KeyspaceStatus>,
    /// Its replicas that follow no other node, by name. So a working keyspace has one status in all responses together.
    pub(crate) replicas: BTreeMap<String, ReplicaOverview>,
}
