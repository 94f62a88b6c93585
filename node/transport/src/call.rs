//! Calls: a single request and response between two nodes. The caller needs only a certificate of the cluster.
//!
//! A node with an empty disk knows neither its incarnation nor the cluster id, so it cannot open a regular peer
//! connection. A call therefore uses its own connection with a different ALPN protocol. The caller is not registered as
//! a peer or a guest, and its connection does not replace an existing one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{Connection, ConnectionError, ReadToEndError, WriteError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::detour::socket::DetourAddress;
use super::dialer::{Dial, DialFailure, Fallbacks, Route};
use super::frames::FrameScope;
use super::handle::SharedState;
use super::quic::{CLOSE_REFUSED, CLOSE_SHUTDOWN, PacketOrdering};
use super::rejection::PeerRejection;
use super::{NodeCertificate, PeerAddress, Transport};

/// The ALPN protocol of calls.
pub(super) const ALPN: &[u8] = b"synod-call";

/// The maximum size of a request or a response: enough for the largest log entry as text.
const MAX_MESSAGE_BYTES: usize = super::frames::MAX_FRAME / 2 * 3;
/// The maximum number of incoming calls that are queued.
const MAX_QUEUED_CALLS: usize = 16;
/// The timeout for each step of a call: the handshake, receiving the request, and waiting for the caller to close the
/// connection. DNS has its own timeout.
const CALL_STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// The routes that a call may take.
#[derive(Clone, Copy, Debug)]
pub enum CallPath {
    /// Every route that a link would try, except detours that frames of this scope may not take.
    Any(FrameScope),
    /// Also the address from which the peer has made a rejected connection, as a survivor behind a NAT does. The caller
    /// must check that the response is from its own cluster.
    AnyGeneration,
    /// Only the given address, in order to test it. If that is the link's address, its detour or other source port
    /// counts too.
    GivenAddress,
    /// Like [`CallPath::GivenAddress`], but without a detour, which also reaches a peer that runs at another address.
    GivenAddressDirectly,
}

/// An incoming call.
#[derive(Debug)]
pub struct IncomingCall {
    /// The caller's certificate.
    pub from: NodeCertificate,
    /// The caller's address, or the forwarder's if the call has taken a detour.
    pub address: SocketAddr,
    /// The request.
    pub request: Vec<u8>,
    /// The channel for the response. It is closed when the caller disconnects.
    pub response: oneshot::Sender<Vec<u8>>,
}

/// Why a call failed. If the error occurs at the callee, the callee sends the error's message to the caller as the
/// reason for closing the connection.
#[derive(Debug, thiserror::Error)]
pub enum PeerCallError {
    /// This node's transport has shut down.
    #[error("this node is stopping")]
    Stopping,
    /// No connection was established.
    #[error(transparent)]
    Dial(#[from] DialFailure),
    /// The request did not arrive in time.
    #[error("the request is incomplete")]
    Timeout,
    /// One of the two nodes has rejected the other.
    #[error(transparent)]
    Rejected(PeerRejection),
    /// The direct path does not work, and the detour leads through a node that the call may not pass.
    #[error("the detour to it leads through a node without a replica of the keyspace")]
    ForbiddenDetour,
    /// The callee does not accept calls yet.
    #[error("it is starting")]
    Starting,
    /// The callee has too many pending calls.
    #[error("it is busy")]
    Busy,
    /// The callee dropped the call without a response.
    #[error("it dropped the request")]
    Dropped,
    /// The connection was lost.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// A message could not be sent.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A message could not be received.
    #[error(transparent)]
    Read(#[from] ReadToEndError),
}

impl PeerCallError {
    /// Returns whether the callee has proved its identity and has started, but has refused the call.
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Rejected(PeerRejection::RefusedByPeer(_)) => !self.is_starting(),
            Self::Rejected(PeerRejection::UntrustedByPeer) => true,
            _ => false,
        }
    }

    /// Returns whether the callee has rejected this node, whose number is `me`, because its certificate is revoked.
    pub fn is_own_revocation(&self, me: quorum::NodeId) -> bool {
        matches!(self, Self::Rejected(rejection) if rejection.is_own_revocation(me))
    }

    /// Returns whether the callee does not accept calls yet.
    pub fn is_starting(&self) -> bool {
        matches!(self, Self::Rejected(PeerRejection::RefusedByPeer(reason)) if *reason == Self::Starting.to_string())
    }
}

impl Transport {
    /// Starts accepting calls, and returns the channel that receives them. Without it, calls are rejected.
    pub fn accept_calls(&self) -> mpsc::Receiver<IncomingCall> {
        let (sender, calls) = mpsc::channel(MAX_QUEUED_CALLS);
        self.shared.calls.send_replace(Some(sender));
        calls
    }

    /// Sends a request to a peer and returns the response. Waits for as long as the peer stays connected.
    ///
    /// The call first tries the route of the link to that peer. Otherwise it uses the peer port, because firewalls and
    /// relays may expect no other source address.
    pub async fn call(&self, to: &PeerAddress, path: CallPath, request: &[u8]) -> Result<Vec<u8>, PeerCallError> {
        let connection = dial(&self.shared, to, path).await?;
        let checked = self.shared.certificates.check(&connection);
        checked.map_err(PeerCallError::Rejected)?;
        let exchange = async {
            send(&connection, request).await?;
            receive(&connection).await
        };
        let response = exchange.await.map_err(|reason| {
            let closed = connection.close_reason();
            let rejection = closed.as_ref().and_then(PeerRejection::from_connection);
            rejection.map_or(reason, PeerCallError::Rejected)
        });
        connection.close(CLOSE_SHUTDOWN, b"");
        response
    }
}

async fn dial(shared: &SharedState, to: &PeerAddress, path: CallPath) -> Result<Connection, PeerCallError> {
    let dial = Dial {
        shared,
        node: to.node,
        address: Some(&to.address),
        fallbacks: match path {
            CallPath::Any(_) => Fallbacks::Known,
            CallPath::AnyGeneration => Fallbacks::Unverified,
            CallPath::GivenAddress | CallPath::GivenAddressDirectly => Fallbacks::None,
        },
        endpoint: shared.endpoint().ok_or(PeerCallError::Stopping)?,
        timeout: CALL_STEP_TIMEOUT,
        probes_path: true,
    };
    let connect = |route: Route| async move {
        // Reordering is not known in advance, and a call is too short to reconnect.
        let (config, order) = (shared.client().0.call, PacketOrdering::Reordered);
        route.connect(shared, to.node, config, order).await
    };
    let link_route = || link_route(shared, to, path);
    let result = dial.run(|| link_route().ok().flatten(), connect).await;
    result.map_err(|failure| link_route().err().unwrap_or_else(|| failure.into()))
}

/// Returns the route of the link to the peer, if the call should try it.
fn link_route(shared: &SharedState, to: &PeerAddress, path: CallPath) -> Result<Option<Route>, PeerCallError> {
    let Some((link, route)) = shared
        .link(to.node)
        .and_then(|link| Some((link.clone(), link.route()?)))
    else {
        return Ok(None);
    };
    match (path, DetourAddress::decode(route.address)) {
        (CallPath::Any(scope), Some(detour)) if !shared.detours.residency.permits(scope, detour.forwarder) => {
            link.extra_route(scope).map(Some).ok_or(PeerCallError::ForbiddenDetour)
        }
        (CallPath::Any(_) | CallPath::AnyGeneration, _) => Ok(Some(route)),
        (CallPath::GivenAddress, _) => {
            let is_from_peer_port = route.endpoint.local_addr().ok() == Some(shared.local_address);
            let applies = !is_from_peer_port && link.configured_address().as_ref() == Some(&to.address);
            Ok(applies.then_some(route))
        }
        (CallPath::GivenAddressDirectly, _) => {
            let applies = shared.addresses.resolves_to(&to.address, route.address);
            Ok(applies.then_some(route))
        }
    }
}

/// Returns whether this connection is a call.
pub(super) fn is_call(connection: &Connection) -> bool {
    super::quic::has_protocol(connection, ALPN)
}

/// Delivers the request of an incoming call, and sends the response.
pub(super) async fn serve(shared: Arc<SharedState>, connection: Connection, from: NodeCertificate) {
    let exchange = async {
        let calls = shared.calls.borrow().clone();
        // A node with an empty disk accepts calls only while it waits to bootstrap.
        let calls = calls
            .filter(|calls| !calls.is_closed())
            .ok_or(PeerCallError::Starting)?;
        let place = calls.try_reserve_owned().map_err(|_full| PeerCallError::Busy)?;
        let question = timeout(CALL_STEP_TIMEOUT, receive(&connection))
            .await
            .map_err(|_elapsed| PeerCallError::Timeout)??;
        let (answer, answered) = oneshot::channel();
        place.send(IncomingCall {
            from: from.clone(),
            address: shared.source_address(connection.remote_address()),
            request: question,
            response: answer,
        });
        send(&connection, &answered.await.map_err(|_closed| PeerCallError::Dropped)?).await?;
        // Let the caller close the connection. Closing it here would discard data that is not delivered yet.
        let _ = timeout(CALL_STEP_TIMEOUT, connection.closed()).await;
        Ok::<(), PeerCallError>(())
    };
    tokio::select! {
        _ = connection.closed() => {}
        _ = shared.certificates.close_when_invalid(&connection, &from) => {}
        exchanged = exchange => {
            let reason = exchanged.err().map(|error| error.to_string()).unwrap_or_default();
            connection.close(CLOSE_REFUSED, reason.as_bytes());
        }
    }
}

/// R14: answers a revoked node's call if it asks for the last recovery.
pub(super) async fn serve_fence_notice(shared: &SharedState, connection: &Connection) {
    let Some(notice) = shared.generation.notice.borrow().clone() else {
        return;
    };
    let exchange = async {
        if connection.accept_uni().await?.read_to_end(notice.request.len()).await? == notice.request {
            send(connection, &notice.response).await?;
            connection.closed().await;
        }
        Ok::<(), PeerCallError>(())
    };
    // After a failure, the node calls again.
    let _ = timeout(CALL_STEP_TIMEOUT, exchange).await;
}

async fn send(connection: &Connection, bytes: &[u8]) -> Result<(), PeerCallError> {
    let mut stream = connection.open_uni().await?;
    stream.write_all(bytes).await?;
    Ok(stream.finish().map_err(WriteError::from)?)
}

async fn receive(connection: &Connection) -> Result<Vec<u8>, PeerCallError> {
    let mut stream = connection.accept_uni().await?;
    Ok(stream.read_to_end(MAX_MESSAGE_BYTES).await?)
}
