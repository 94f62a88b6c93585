//! Calls: a single request and response between two nodes. The caller needs only a certificate of the cluster.
//!
//! A node with an empty disk knows neither its incarnation nor the cluster id, so it cannot open a regular peer
//! connection. A call therefore uses its own connection with a different ALPN protocol. The caller is not registered as
//! a peer or a guest, and its connection does not replace an existing one.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{
    ClientConfig, ConnectError, Connection, ConnectionError, Endpoint, ReadToEndError, TransportConfig, WriteError,
};
use tokio::net::lookup_host;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::detour::socket::DetourAddress;
use super::frames::FrameScope;
use super::handle::SharedState;
use super::identity::server_name;
use super::quic::{CLOSE_REFUSED, CLOSE_SHUTDOWN};
use super::rejection::PeerRejection;
use super::{Credentials, NodeCertificate, PeerAddress, Transport, TransportError};

/// The ALPN protocol of calls.
pub(super) const ALPN: &[u8] = b"synod-call";

/// The maximum size of a request or a response: enough for the largest log entry as text. Before wire version 13, the
/// limit is 1 MiB.
const MAX_MESSAGE_BYTES: usize = super::frames::MAX_FRAME / 2 * 3;
/// The maximum number of incoming calls that are queued.
const MAX_QUEUED_CALLS: usize = 16;
/// The timeout for each step of a call: name resolution together with the handshake, receiving the request, and waiting
/// for the caller to close the connection.
const CALL_STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// The keep-alive interval while the caller waits for the response.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How often an unanswered dial checks whether the link to the peer has changed its path.
const ROUTE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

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
    /// This node's credentials cannot be used.
    #[error(transparent)]
    Credentials(#[from] TransportError),
    /// The local socket failed.
    #[error(transparent)]
    Socket(io::Error),
    /// The peer's host name cannot be resolved.
    #[error("its address does not resolve: {0}")]
    Resolve(io::Error),
    /// The peer has only IPv6 addresses, and this local address is IPv4.
    #[error("none of its addresses can be reached from {0}")]
    NoAddress(SocketAddr),
    /// The connection attempt could not be started.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The other side did not respond in time.
    #[error("it does not answer")]
    Timeout,
    /// The handshake failed.
    #[error("it runs an older version, or a certificate was rejected ({0})")]
    Handshake(ConnectionError),
    /// One of the two nodes has rejected the other.
    #[error(transparent)]
    Rejected(PeerRejection),
    /// The path to the peer leads through a node that the call may not pass.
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
            Self::Rejected(PeerRejection::RefusedByPeer(reason)) => *reason != Self::Starting.to_string(),
            Self::Rejected(PeerRejection::UntrustedByPeer) => true,
            _ => false,
        }
    }
}

impl Transport {
    /// Starts accepting calls, and returns the channel that receives them. Until then, calls are rejected.
    pub fn accept_calls(&self) -> mpsc::Receiver<IncomingCall> {
        let (sender, calls) = mpsc::channel(MAX_QUEUED_CALLS);
        self.shared.calls.send_replace(Some(sender));
        calls
    }
}

/// Sends a request to a peer and returns the response. Waits for as long as the peer stays connected.
///
/// The call takes the same path as frames to that peer. Without a connection, it uses the peer port of `transport`,
/// because firewalls and relays may expect no other source address.
pub async fn call(
    transport: &Transport,
    credentials: &Credentials,
    to: &PeerAddress,
    question: &[u8],
) -> Result<Vec<u8>, PeerCallError> {
    call_within(FrameScope::Cluster, transport, credentials, to, question).await
}

/// Like [`call()`], but fails if the path is a detour outside `scope`.
pub async fn call_within(
    scope: FrameScope,
    transport: &Transport,
    credentials: &Credentials,
    to: &PeerAddress,
    question: &[u8],
) -> Result<Vec<u8>, PeerCallError> {
    let connection = timeout(CALL_STEP_TIMEOUT, dial(&transport.shared, credentials, to)).await;
    let connection = connection.map_err(|_elapsed| PeerCallError::Timeout)??;
    if let Some(detour) = DetourAddress::decode(connection.remote_address())
        && !transport.shared.detours.residency.permits(scope, detour.forwarder)
    {
        return Err(PeerCallError::ForbiddenDetour);
    }
    transport
        .shared
        .certificates
        .check(&connection)
        .map_err(PeerCallError::Rejected)?;
    let exchange = async {
        send(&connection, question).await?;
        receive(&connection).await
    };
    let answer = exchange.await.map_err(|reason| {
        let closed = connection.close_reason();
        let rejection = closed.as_ref().and_then(PeerRejection::from_connection);
        rejection.map_or(reason, PeerCallError::Rejected)
    });
    connection.close(CLOSE_SHUTDOWN, b"");
    answer
}

/// Dials the peer, and starts again if the link to it changes its path meanwhile.
async fn dial(shared: &SharedState, credentials: &Credentials, to: &PeerAddress) -> Result<Connection, PeerCallError> {
    loop {
        let route = alternative_route(shared, to);
        let remote = route.as_ref().map(|(_, address)| *address);
        let changed = async {
            while alternative_route(shared, to).map(|(_, address)| address) == remote {
                sleep(ROUTE_CHECK_INTERVAL).await;
            }
        };
        let connected = async {
            let (endpoint, address) = match route {
                Some(route) => route,
                None => resolve(shared, to).await?,
            };
            connect(&endpoint, address, credentials, to).await
        };
        tokio::select! {
            result = connected => return result,
            () = changed => {}
        }
    }
}

/// Returns the route of the link to the peer, if it is a detour or has another source port. A call to an address other
/// than the link's never takes it, because such a call may be testing that address.
fn alternative_route(shared: &SharedState, to: &PeerAddress) -> Option<(Endpoint, SocketAddr)> {
    let link = shared.link(to.node)?;
    let (endpoint, address) = link.route()?;
    let applies = link.configured_address()? == to.address && endpoint.local_addr().ok()? != shared.local_address;
    applies.then_some((endpoint, address))
}

/// Returns the route from the peer port to the peer's address.
async fn resolve(shared: &SharedState, to: &PeerAddress) -> Result<(Endpoint, SocketAddr), PeerCallError> {
    let endpoint = shared.endpoint().ok_or(PeerCallError::Stopping)?;
    let local = endpoint.local_addr().map_err(PeerCallError::Socket)?;
    let found = lookup_host(&to.address).await;
    let mut found = found.map_err(PeerCallError::Resolve)?;
    let address = found.find(|address| address.is_ipv4() || local.is_ipv6());
    Ok((endpoint, address.ok_or(PeerCallError::NoAddress(local))?))
}

async fn connect(
    endpoint: &Endpoint,
    address: SocketAddr,
    credentials: &Credentials,
    to: &PeerAddress,
) -> Result<Connection, PeerCallError> {
    let mut config = ClientConfig::new(Arc::new(credentials.client(ALPN)?));
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(KEEP_ALIVE_INTERVAL));
    config.transport_config(Arc::new(transport));
    let name = server_name(&credentials.identity()?.cluster, to.node);
    let connected = endpoint.connect_with(config, address, &name)?.await;
    connected.map_err(PeerCallError::Handshake)
}

/// Returns whether this connection is a call.
pub(super) fn is_call(connection: &Connection) -> bool {
    super::quic::has_protocol(connection, ALPN)
}

/// Delivers the request of an incoming call, and sends the response.
pub(super) async fn serve(shared: Arc<SharedState>, connection: Connection, from: NodeCertificate) {
    let exchange = async {
        let calls = shared.calls.borrow().clone();
        let calls = calls.ok_or(PeerCallError::Starting)?;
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
