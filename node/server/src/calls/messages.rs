//! The contents of requests and responses that no other module defines.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use control::join::{ClusterIdentity, IdentityVote};
use quorum::{Epoch, Incarnation, NodeId, Proposal};
use serde::{Deserialize, Serialize};
use storage::machine::AdminRole;

/// The request of the call [`Token`](super::Token).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TokenQuery {
    pub(crate) cluster_id: u64,
    pub(crate) name: String,
    /// Tells the token from a later one with the same name; `None` if the forwarding node does not know it.
    pub(crate) hash: Option<[u8; 32]>,
    /// A role that the token must include.
    pub(crate) role: AdminRole,
}

/// The named token with which a node has authorized a request that it forwards.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedToken {
    pub(crate) hash: [u8; 32],
    /// The slot of `default` that the forwarding node has applied.
    pub(crate) applied: u64,
}

/// The request of the call [`MoveLeader`](super::MoveLeader).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedTransfer {
    pub(crate) keyspace: String,
    /// The new leader; `None` lets the leader choose.
    pub(crate) to: Option<NodeId>,
    /// The administrator's name and address, for the audit log.
    pub(crate) caller: String,
    pub(crate) address: Option<SocketAddr>,
    /// The administrator's named token, if there is one.
    pub(crate) token: Option<ForwardedToken>,
    /// The incarnation of the node that forwards the request.
    pub(crate) incarnation: Option<Incarnation>,
}

/// The request of the call [`ForwardChange`](super::ForwardChange).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedChange {
    /// The body of the `POST /v1/keyspaces`.
    pub(crate) request: serde_json::Value,
    /// The administrator's name and address, as in the audit log.
    pub(crate) caller: String,
    pub(crate) address: Option<SocketAddr>,
    /// The administrator's named token, if there is one.
    pub(crate) token: Option<ForwardedToken>,
    /// The incarnation of the forwarding node.
    pub(crate) incarnation: Option<Incarnation>,
}

/// The request of the call [`Serving`](super::Serving).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ServingQuery {
    /// The names of the keyspaces, by number.
    pub(crate) keyspaces: BTreeMap<u64, String>,
    /// Whether the responder must try to list the buckets to which the keyspaces are archived.
    pub(crate) checks_backup: bool,
}

/// The response to the call [`TestAddress`](super::TestAddress).
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct AddressTest {
    /// The caller's address in the responder's configuration.
    pub(crate) address: String,
    pub(crate) is_reachable: bool,
}

/// The request of the call [`PastVotes`](super::PastVotes).
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VoteQuery {
    pub(crate) incarnation: Incarnation,
    /// The caller asks about the epochs after this one.
    pub(crate) checked: Epoch,
}

/// The response to the call [`Agree`](super::Agree).
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IdentityReply {
    /// The responder's disk is empty.
    Vote(IdentityVote),
    /// The responder has data of the cluster with this identity.
    Started(Option<ClusterIdentity>),
}

/// The content of a join document.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct JoinGrant {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) identity: Option<ClusterIdentity>,
    /// The first configuration of the log.
    pub(crate) genesis: Proposal,
    /// The configuration that has made the caller a member.
    pub(crate) introduced: Proposal,
    /// Whether the caller is new to the cluster, so that no administrator can have demoted it.
    pub(crate) is_new: bool,
}

/// The members that can currently vote in a keyspace.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeyspaceVoters {
    /// The keyspace's configurations that are not retired.
    pub(crate) configurations: Vec<Proposal>,
    /// The nodes that can vote now, according to the keyspace's leader.
    pub(crate) voting: BTreeSet<NodeId>,
    /// M13: whether a deletion has sealed the log.
    pub(crate) is_sealed: bool,
}
