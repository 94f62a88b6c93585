//! Calls: one question and its answer, from a node that has a certificate of the cluster and nothing else.
//!
//! A node with an empty disk knows neither its incarnation nor the cluster's number. So a call has a connection of its own, under
//! another application protocol: the caller becomes no peer or guest, and displaces none.

use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::HandshakeData;
use quinn::{ClientConfig, Connection, Endpoint, TransportConfig};
use tokio::net::lookup_host;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::handle::Shared;
use super::identity::server_name;
use super::link::peer_identity;
use super::quic::{CLOSE_REFUSED, CLOSE_SHUTDOWN};
use super::refusal::Rejection;
use super::{Credentials, Identity, PeerAddress, Transport};

/// The application protocol of calls.
pub(super) const ALPN: &[u8] = b"synod-call";

/// Maximum size of a question or an answer.
const LONGEST: usize = 1 << 20;
/// Maximum number of calls that wait for their answer.
const WAITING: usize = 16;
/// Timeout for the name's lookup and the handshake, and for the question.
const PROMPT: Duration = Duration::from_secs(3);
/// Interval of keep-alives while the caller waits.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A call as it arrives.
#[derive(Debug)]
pub struct Call {
    /// The caller, from its certificate.
    pub from: Identity,
    /// Its question.
    pub question: Vec<u8>,
    /// Takes the answer; closed when the caller has hung up.
    pub answer: oneshot::Sender<Vec<u8>>,
}

impl Transport {
    /// From now on calls come out here; before, they are refused.
    pub fn take_calls(&self) -> mpsc::Receiver<Call> {
        let (sender, calls) = mpsc::channel(WAITING);
        self.shared.calls.send_replace(Some(sender));
        calls
    }
}

/// Asks a peer, from the socket of `transport`: firewalls and relays expect no other. It waits for as long as the peer is connected.
///
/// # Errors
/// A sentence about the peer.
pub async fn call(
    transport: &Transport,
    credentials: &Credentials,
    to: &PeerAddress,
    question: &[u8],
) -> Result<Vec<u8>, String> {
    let endpoint = transport.shared.endpoint().ok_or("this node is stopping")?;
    let connection = timeout(PROMPT, dial(&endpoint, credentials, to)).await;
    let connection = connection.map_err(|_elapsed| "it does not answer".to_owned())??;
    let exchange = async {
        send(&connection, question).await?;
        receive(&connection).await
    };
    let answer = exchange.await.map_err(|reason| {
        let closed = connection.close_reason();
        let rejection = closed.as_ref().and_then(Rejection::from_connection);
        rejection.map_or(reason, text)
    });
    connection.close(CLOSE_SHUTDOWN, b"");
    answer
}

async fn dial(endpoint: &Endpoint, credentials: &Credentials, to: &PeerAddress) -> Result<Connection, String> {
    let local = endpoint.local_addr().map_err(text)?;
    let found = lookup_host(&to.address).await;
    let mut found = found.map_err(|error| format!("its address does not resolve: {error}"))?;
    let address = found.find(|address| address.is_ipv4() || local.is_ipv6());
    let address = address.ok_or_else(|| format!("none of its addresses can be reached from {local}"))?;
    let mut config = ClientConfig::new(Arc::new(credentials.client(ALPN).map_err(text)?));
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(KEEP_ALIVE));
    config.transport_config(Arc::new(transport));
    let name = server_name(&credentials.identity().map_err(text)?.cluster, to.node);
    let connected = endpoint.connect_with(config, address, &name).map_err(text)?.await;
    connected.map_err(|error| format!("it is of an older build, or a certificate does not fit ({error})"))
}

/// Whether this connection is a call.
pub(super) fn is_call(connection: &Connection) -> bool {
    let data = connection.handshake_data();
    let data = data.and_then(|data| data.downcast::<HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(ALPN))
}

/// Passes the question on, and sends its answer.
pub(super) async fn answer(shared: Arc<Shared>, connection: Connection) {
    let exchange = async {
        let calls = shared.calls.borrow().clone();
        let calls = calls.ok_or("it is starting")?;
        let place = calls.try_reserve_owned().map_err(|_full| "it is busy")?;
        let question = timeout(PROMPT, receive(&connection)).await.map_err(text)??;
        let (answer, answered) = oneshot::channel();
        let from = peer_identity(&connection)?;
        place.send(Call { from, question, answer });
        send(&connection, &answered.await.map_err(text)?).await?;
        // A close would discard what is not yet delivered.
        let _ = timeout(PROMPT, connection.closed()).await;
        Ok::<(), String>(())
    };
    tokio::select! {
        _ = connection.closed() => {}
        exchanged = exchange => connection.close(CLOSE_REFUSED, exchanged.err().unwrap_or_default().as_bytes()),
    }
}

async fn send(connection: &Connection, bytes: &[u8]) -> Result<(), String> {
    let mut stream = connection.open_uni().await.map_err(text)?;
    stream.write_all(bytes).await.map_err(text)?;
    stream.finish().map_err(text)
}

async fn receive(connection: &Connection) -> Result<Vec<u8>, String> {
    let mut stream = connection.accept_uni().await.map_err(text)?;
    stream.read_to_end(LONGEST).await.map_err(text)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
