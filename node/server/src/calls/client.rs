//! Makes a call to one node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use control::join::ClusterIdentity;
use quorum::{Incarnation, Member, NodeId};
use settings::Settings;
use status::NodeStatus;
use tokio::task::JoinSet;
use tokio::time::timeout;
use transport::frames::FrameScope;
use transport::{CallPath, PeerAddress, PeerCallError, Transport};

use super::recovery_messages::RecoveryCall;
use super::{Call, CallRequest, CallResponse, Voters, WAITING_TO_BOOTSTRAP};

/// The reason why a call has not returned its response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Connection(Box<PeerCallError>),
    #[error("the call timed out")]
    Timeout,
    #[error("invalid response: {0}")]
    Invalid(#[from] serde_json::Error),
    /// See [`CallResponse::Later`].
    #[error("{0}")]
    Later(String),
    /// See [`CallResponse::UnknownOutcome`].
    #[error("{0}")]
    UnknownOutcome(String),
    /// See [`CallResponse::Never`].
    #[error("{0}")]
    Never(String),
    #[error("it has been removed from the cluster")]
    Removed,
    #[error("it belongs to another cluster with the same name")]
    OtherCluster,
    /// The response belongs to another call.
    #[error("unexpected response")]
    Unexpected,
}

impl CallError {
    pub(super) fn from_response(response: CallResponse) -> CallError {
        match response {
            CallResponse::Later(reason) => CallError::Later(reason),
            CallResponse::UnknownOutcome(reason) => CallError::UnknownOutcome(reason),
            CallResponse::Never(reason) => CallError::Never(reason),
            CallResponse::Removed => CallError::Removed,
            _ => CallError::Unexpected,
        }
    }

    /// Returns whether a node of this cluster has sent a valid response, although not the requested one.
    pub(crate) fn is_response(&self) -> bool {
        !matches!(
            self,
            Self::Connection(_) | Self::Timeout | Self::Invalid(_) | Self::OtherCluster
        )
    }

    /// Returns whether the callee runs, but serves neither calls nor administrators yet.
    pub(crate) fn is_starting(&self) -> bool {
        match self {
            CallError::Connection(cause) => cause.is_starting(),
            CallError::Later(reason) => reason == WAITING_TO_BOOTSTRAP,
            _ => false,
        }
    }
}

/// The client for calls to other nodes.
#[derive(Clone)]
pub(crate) struct CallClient {
    me: NodeId,
    /// `None` while the node has no identity.
    pub(crate) incarnation: Option<Incarnation>,
    transport: Transport,
    /// The identity of this node's cluster, if it has one.
    pub(crate) identity: Option<ClusterIdentity>,
    /// Addresses to dial instead of those in the configuration.
    dial: BTreeMap<NodeId, String>,
}

impl CallClient {
    pub(crate) fn new(settings: &Settings, transport: Transport) -> CallClient {
        CallClient {
            me: settings.node,
            incarnation: settings.member().map(|member| member.incarnation),
            transport,
            identity: settings.identity,
            dial: settings.dial.clone(),
        }
    }

    /// Returns the ID of the last recovery that this node knows, or 0.
    pub(crate) fn generation(&self) -> u64 {
        self.transport.generation()
    }

    /// Returns whether a call has failed because this node's certificate is revoked.
    pub(crate) fn is_revoked(&self, error: &CallError) -> bool {
        matches!(error, CallError::Connection(cause) if cause.is_own_revocation(self.me))
    }

    /// Returns the links between all members, as far as this node knows them.
    pub(crate) fn links(&self) -> Vec<transport::Link> {
        self.transport.links()
    }

    /// Pings `nodes`, except this one, and returns those that do not respond within `timeout`.
    pub(crate) async fn find_unresponsive(&self, nodes: BTreeSet<NodeId>, timeout: Duration) -> BTreeSet<NodeId> {
        let mut pings = JoinSet::new();
        for node in nodes.into_iter().filter(|node| *node != self.me) {
            let transport = self.transport.clone();
            pings.spawn(async move { (!transport.ping(node, timeout).await).then_some(node) });
        }
        pings.join_all().await.into_iter().flatten().collect()
    }

    /// Returns the addresses of `members`, excluding this node.
    pub(crate) fn peers<'m>(&self, members: impl IntoIterator<Item = &'m Member>) -> Vec<PeerAddress> {
        let others = members.into_iter().filter(|member| member.node != self.me);
        let address = |member: &Member| PeerAddress {
            node: member.node,
            address: self.dial.get(&member.node).unwrap_or(&member.address).clone(),
        };
        others.map(address).collect()
    }

    /// Returns the addresses of a log's other members that are connected.
    pub(crate) fn connected_peers(&self, log: &NodeStatus) -> Vec<PeerAddress> {
        let is_connected = |member: &&Member| log.member(member.node).is_some_and(|known| known.connected);
        self.peers(log.newest_members().iter().filter(is_connected))
    }

    /// Waits until the names of `peers` have been looked up once, so that a short timeout is not used up by DNS.
    pub(crate) async fn wait_for_first_lookups(&self, peers: &[PeerAddress]) {
        let lookups = peers.iter().map(|peer| {
            let (transport, address) = (self.transport.clone(), peer.address.clone());
            async move { transport.wait_for_first_lookup(&address).await }
        });
        JoinSet::from_iter(lookups).join_all().await;
    }

    /// Returns whether a link to a peer with the given address would work, if only through its present detour.
    pub(crate) async fn test_address(&self, peer: &PeerAddress) -> bool {
        self.responds(CallPath::GivenAddress, peer).await
    }

    /// Returns whether a peer responds at the given address itself.
    pub(crate) async fn test_address_directly(&self, peer: &PeerAddress) -> bool {
        self.responds(CallPath::GivenAddressDirectly, peer).await
    }

    async fn responds(&self, path: CallPath, peer: &PeerAddress) -> bool {
        let request = Voters(Vec::new()).into_request();
        self.send(path, peer, request, Voters::TIMEOUT).await.is_ok()
    }

    pub(crate) async fn call<C: Call>(&self, peer: &PeerAddress, call: C) -> Result<C::Response, CallError> {
        self.call_within(peer, call, C::TIMEOUT).await
    }

    /// Returns the nodes that have just tried to open a link to this one, with the addresses that they came from.
    pub(crate) fn inbound_peers(&self) -> Vec<PeerAddress> {
        self.transport.inbound_peers()
    }

    /// Like [`CallClient::call`], but only at the given address, even if a link leads to a node with that number.
    pub(crate) async fn call_directly<C: Call>(&self, peer: &PeerAddress, call: C) -> Result<C::Response, CallError> {
        let path = CallPath::GivenAddressDirectly;
        C::parse_response(self.send(path, peer, call.into_request(), C::TIMEOUT).await?)
    }

    /// Like [`CallClient::call`], for a caller that cannot wait as long as the call allows.
    pub(crate) async fn call_within<C: Call>(
        &self,
        peer: &PeerAddress,
        call: C,
        limit: Duration,
    ) -> Result<C::Response, CallError> {
        let request = call.into_request();
        let path = match &request {
            CallRequest::ArchiveRelay(request) => CallPath::Any(request.scope()),
            CallRequest::Recovery(RecoveryCall::Values { log, .. }) => CallPath::Any(FrameScope::Log(*log)),
            CallRequest::WriteTimings(query) => CallPath::Any(FrameScope::Log(query.log)),
            // A record names its cluster.
            CallRequest::Recovery(RecoveryCall::Record) => CallPath::AnyGeneration,
            _ => CallPath::Any(FrameScope::Cluster),
        };

        C::parse_response(self.send(path, peer, request, limit).await?)
    }

    async fn send(
        &self,
        path: CallPath,
        peer: &PeerAddress,
        request: CallRequest,
        limit: Duration,
    ) -> Result<CallResponse, CallError> {
        let request = match (self.generation(), &request) {
            (0, _) | (_, CallRequest::Recovery(_)) => request,
            (generation, _) => CallRequest::InGeneration(generation, Box::new(request)),
        };
        let request = serde_json::to_vec(&request.in_cluster(self.identity))?;

        match timeout(limit, self.transport.call(peer, path, &request)).await {
            Ok(Ok(response)) => match serde_json::from_slice(&response)? {
                CallResponse::OtherCluster => Err(CallError::OtherCluster),
                response => Ok(response),
            },
            Ok(Err(error)) => Err(CallError::Connection(error.into())),
            Err(_elapsed) => Err(CallError::Timeout),
        }
    }
}
