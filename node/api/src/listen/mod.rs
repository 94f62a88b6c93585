//! Accepts TCP connections and detects their protocol.
//!
//! ```text
//! bind ─▶ accept ─▶ negotiate ─▶ TLS, if the port uses it ─▶ HTTP/1.1 │ HTTP/2 ─▶ the port's service
//!                     └─▶ rejected: logged, counted, and explained to the client if possible
//! ```
//!
//! One port accepts all protocols of etcd's clients. The first bytes identify the protocol: a TLS handshake, the HTTP/2
//! preface, or an HTTP/1.1 request. These bytes must arrive within a timeout, and the number of connections is limited
//! by open files ([`limits`]) and by memory (`admission`).
//!
//! * [`http`]: serves HTTP/1.1, and rejects connections; `header_timer` decides when an idle one is closed
//! * [`tls`]: a port's certificates; `client_verifier` verifies client certificates, and `tenants` loads the CAs of
//!   keyspaces
//! * `revocations`: decides which list revokes a certificate; `shared_lists` reads those of other ports and keyspaces
//! * `client_validity`: ends a connection whose certificate has expired or was revoked
//! * [`RejectionMetrics`]: counts rejected connections by reason
//! * [`TrafficMetrics`]: counts the bytes from and to clients

mod admission;
mod client_validity;
mod client_verifier;
mod header_timer;
pub mod http;
mod local_cas;
mod rejection_metrics;
mod revocations;
mod shared_lists;
mod socket;
mod tenant_list;
mod tenants;
pub mod tls;
mod traffic;
mod used_certificates;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use base::audit::{Actor, Event, Outcome};
use base::tls::TLS_REQUIRED_MESSAGE;
use bytes::BytesMut;
use resources::limits;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, warn};

use self::admission::PortAdmission;
use crate::context::{CertificateName, TlsHandshake};
use crate::edge::keyspace_selector::{DefaultKeyspaceResolver, KeyspaceResolver};
use ::http::StatusCode;

pub use crate::context::host::{Host, find_subdomain, hosts, strip_domain};
pub use crate::context::{ConnectionInfo, stopped};
pub use crate::edge::rejection::RequestRejection;
pub use local_cas::LocalCas;
pub use rejection_metrics::{RejectReason, RejectionCounter, RejectionMetrics};
pub use socket::ClientSocket;
pub use tenant_list::TENANTS_FILE;
pub use tls::{PortTls, TlsError, TlsLoadError};
pub use traffic::{TrafficCounter, TrafficMetrics};
pub use used_certificates::{PortCertificates, RecentCertificate};

/// The length of the accept queue. It is long because all clients of a cluster may reconnect at once. The kernel may
/// cap it (`net.core.somaxconn`).
const BACKLOG: u32 = 4096;
/// The delay before accepting again after an error, or while the limit on open files is nearly reached.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The timeout for the TLS handshake and protocol detection together.
const NEGOTIATION_TIMEOUT: Duration = Duration::from_secs(10);
/// TCP keep-alive: the idle time before the first probe, and the interval between probes.
const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The size of the buffer for protocol detection.
const DETECTION_BUFFER_BYTES: usize = 1024;
/// The first byte of a TLS connection.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

/// A listening port with its configuration.
pub struct Port {
    /// The listening socket.
    pub listener: TcpListener,
    /// Set if the port requires TLS.
    pub tls: Option<PortTls>,
    /// Counts rejected connections.
    pub rejections: RejectionCounter,
    /// Counts the bytes of accepted connections.
    pub traffic: TrafficCounter,
    /// The routes for plain HTTP requests.
    pub pages: Router,
    /// Looks up the other keyspaces that clients may select.
    pub resolver: Arc<dyn KeyspaceResolver>,
}

impl From<TcpListener> for Port {
    /// Creates a port without TLS, HTTP routes or metrics.
    fn from(listener: TcpListener) -> Port {
        let elsewhere = "This port serves the etcd API to clients, over gRPC. Pages, probes and metrics are at the port of listen.http.\n";
        Port {
            listener,
            tls: None,
            rejections: RejectionCounter::unregistered(),
            traffic: TrafficCounter::unregistered(),
            pages: Router::new().fallback((StatusCode::NOT_FOUND, elsewhere)),
            resolver: Arc::new(DefaultKeyspaceResolver),
        }
    }
}

/// An accepted connection whose protocol is known.
pub struct AcceptedConnection {
    /// The connection's socket.
    pub socket: ClientSocket,
    /// The bytes that were already read to detect the protocol.
    pub read: BytesMut,
    /// The detected protocol.
    pub version: HttpVersion,
    /// The addresses of both ends.
    pub info: ConnectionInfo,
    /// The user name in the client's certificate, if any.
    pub certificate_name: Option<CertificateName>,
    /// The results of the TLS handshake, if there was one.
    pub handshake: Option<TlsHandshake>,
}

/// The HTTP version of a connection.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum HttpVersion {
    /// HTTP/1.1, used for HTTP pages, probes and the JSON gateway.
    Http1,
    /// HTTP/2, used mainly for gRPC.
    Http2,
}

/// Listens on `address`.
///
/// # Errors
/// Fails if the address is in use or does not belong to this machine.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    // This lets a restarted node bind while its old connections are still in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Calls `serve` for each client until `stop` becomes true. Then stops accepting, and returns when all connections have
/// closed.
pub async fn accept<F>(
    port: Port,
    stop: watch::Receiver<bool>,
    serve: impl Fn(AcceptedConnection) -> F + Clone + Send + 'static,
) where
    F: Future<Output = ()> + Send,
{
    let Port {
        listener,
        tls,
        rejections,
        traffic,
        pages: _,
        resolver: _,
    } = port;
    if let Err(error) = enable_tcp_keepalive(&listener) {
        warn!(%error, "failed to enable TCP keep-alive; connections of dead clients may stay open");
    }

    let (mut connections, admission) = (JoinSet::new(), PortAdmission::default());
    // The number of open connections at the time the file limit was reached. The value stays set until a tenth of those
    // connections have closed, so that the warning is not repeated for every client.
    let mut full = None;
    let mut stopping = pin!(stopped(stop.clone()));
    loop {
        let has_room = limits::can_accept_connection(connections.len());
        if !has_room && full.is_none() {
            let connections = *full.insert(connections.len());
            warn!(
                connections,
                "open file limit nearly reached, pausing new connections until some close"
            );
        }
        full = full.filter(|most| !has_room || connections.len() > most - most / 10);
        tokio::select! {
            () = &mut stopping => break,
            // Check again later, because other parts of the node may close files.
            () = tokio::time::sleep(ACCEPT_RETRY_DELAY), if !has_room => {}
            accepted = listener.accept(), if has_room => match accepted {
                Ok((stream, from)) => {
                    // Disable Nagle's algorithm. Each response is written at once, so delaying it gains nothing.
                    let _ = stream.set_nodelay(true);
                    let Some(admission) = admission.admit(connections.len(), from, &rejections) else {
                        continue;
                    };
                    let (tls, rejections, serve) = (tls.clone(), rejections.clone(), serve.clone());
                    let traffic = traffic.clone();
                    let stop = stopped(stop.clone());
                    let counted = limits::ConnectionGuard::register();
                    connections.spawn(async move {
                        let _counted = counted;
                        // The future is boxed, so that the memory for the handshake is freed afterwards.
                        let greeting = timeout(NEGOTIATION_TIMEOUT, Box::pin(negotiate(stream, from, tls.as_ref())));
                        let greeted = tokio::select! {
                            greeted = greeting => greeted,
                            () = stop => return,
                        };
                        match greeted.unwrap_or(Err(NegotiationError::Timeout)) {
                            Ok(guest) if tls.is_some() && !guest.info.encrypted => {
                                NegotiationError::TlsRequired.report(from, &rejections);
                                Box::pin(http::reject(guest, RequestRejection::wrong_port(TLS_REQUIRED_MESSAGE))).await;
                            }
                            Ok(guest) if admission.is_rejected() => Box::pin(admission.reject(guest)).await,
                            Ok(mut guest) => {
                                guest.socket.count_traffic(traffic, guest.read.len());
                                serve(guest).await;
                            }
                            Err(NegotiationError::Disconnected(error)) => debug!(client = %from, %error, "client disconnected before sending a request"),
                            Err(turned) => turned.report(from, &rejections),
                        }
                    });
                }
                Err(error) => {
                    warn!(%error, "failed to accept client connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Enables TCP keep-alive, which accepted connections inherit. It detects a client whose host is gone, and keeps one
/// whose process only pauses.
fn enable_tcp_keepalive(listener: &TcpListener) -> io::Result<()> {
    let keepalive = TcpKeepalive::new()
        .with_time(TCP_KEEPALIVE_IDLE)
        .with_interval(TCP_KEEPALIVE_INTERVAL);
    SockRef::from(listener).set_tcp_keepalive(&keepalive)
}

/// Why a new connection cannot be served.
enum NegotiationError {
    /// The client disconnected.
    Disconnected(io::Error),
    /// The client sent nothing before the timeout.
    Timeout,
    /// The TLS handshake failed.
    Handshake(io::Error),
    /// The client used TLS on a plain-text port.
    UnexpectedTls,
    /// The client used plain text on a TLS port.
    TlsRequired,
}

impl NegotiationError {
    fn report(self, client: SocketAddr, metrics: &RejectionCounter) {
        let (why, reason) = match self {
            NegotiationError::Disconnected(error) => (RejectReason::Handshake, error.to_string()),
            NegotiationError::Timeout => {
                metrics.count(RejectReason::Timeout);
                return debug!(%client, "client timed out before sending a request");
            }
            NegotiationError::Handshake(error) => tls::describe_handshake_error(&error),
            NegotiationError::TlsRequired => (RejectReason::TlsRequired, "the client does not use TLS, and this port requires it".to_owned()),
            NegotiationError::UnexpectedTls => (
                RejectReason::UnexpectedTls,
                "the client uses TLS, and this port does not: use an http:// endpoint, or configure a certificate for this port"
                    .to_owned(),
            ),
        };
        if why == RejectReason::Certificate {
            let event = Event::new("client.connect", &Actor::anonymous(Some(client)));
            event.reason(&reason).record(Outcome::Denied);
        }
        if let Some(before) = metrics.count(why) {
            warn!(%client, %reason, since_last_line = before, "client connection rejected");
        }
    }
}

/// Performs the TLS handshake, if any, and detects the client's protocol.
async fn negotiate(
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<&PortTls>,
) -> Result<AcceptedConnection, NegotiationError> {
    let at = stream.local_addr().map_err(NegotiationError::Disconnected)?;
    let mut first = [0];
    let there = stream.peek(&mut first).await.map_err(NegotiationError::Disconnected)?;
    let encrypted = there > 0 && first[0] == TLS_HANDSHAKE_RECORD;
    let (mut certificate_name, mut handshake) = (None, None);
    let mut socket = match (tls, encrypted) {
        (Some(tls), true) => {
            let (stream, result, validity) = tls.accept(stream, from).await.map_err(NegotiationError::Handshake)?;
            certificate_name = tls::name(&stream);
            handshake = Some(result);
            ClientSocket::tls(stream, validity)
        }
        (None, true) => {
            let mut stream = stream;
            // Go clients recognise this response and report a helpful error.
            let _ = stream
                .write_all(
                    b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\nTLS is not enabled at this port: use http://\n",
                )
                .await;
            return Err(NegotiationError::UnexpectedTls);
        }
        (_, false) => ClientSocket::plain(stream),
    };
    let mut read = BytesMut::with_capacity(DETECTION_BUFFER_BYTES);
    while read.len() < PREFACE.len() && PREFACE.starts_with(&read) {
        if socket
            .read_buf(&mut read)
            .await
            .map_err(NegotiationError::Disconnected)?
            == 0
        {
            return Err(NegotiationError::Disconnected(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    let version = if read.starts_with(PREFACE) {
        HttpVersion::Http2
    } else {
        HttpVersion::Http1
    };
    Ok(AcceptedConnection {
        socket,
        read,
        version,
        info: ConnectionInfo {
            remote: from,
            local: at,
            encrypted,
        },
        certificate_name,
        handshake,
    })
}

/// The start of the HTTP/2 preface, which is enough to distinguish it from any HTTP/1.1 request.
const PREFACE: &[u8] = b"PRI";

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_connections_inherit_tcp_keepalive() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
        enable_tcp_keepalive(&listener).expect("keep-alive is supported");
        let at = listener.local_addr().expect("it is bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(at), listener.accept());
        let (accepted, _) = accepted.expect("a client comes");
        let socket = SockRef::from(&accepted);
        assert!(client.is_ok() && socket.keepalive().expect("the option is readable"));
        assert_eq!(
            socket.tcp_keepalive_time().expect("the option is readable"),
            TCP_KEEPALIVE_IDLE
        );
    }
}
