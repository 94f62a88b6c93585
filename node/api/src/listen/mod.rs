//! Accepts TCP connections and detects their protocol.
//!
//! ```text
//! bind ─▶ accept ─▶ negotiate ─▶ TLS, if the port uses it ─▶ HTTP/1.1 │ HTTP/2 ─▶ the port's service
//!                     └─▶ rejected: logged, counted, and explained to the client if possible
//! ```
//!
//! One port accepts all protocols of etcd's clients. The first bytes identify the protocol: a TLS handshake, the HTTP/2
//! preface, or an HTTP/1.1 request. These bytes must arrive within a timeout, and the number of connections is limited
//! ([`allowance`]).
//!
//! * [`http`]: serves HTTP/1.1, and rejects connections
//! * [`tls`]: a port's certificates; `client_verifier` verifies client certificates, and `tenants` loads the CAs of
//!   keyspaces
//! * [`RejectionMetrics`]: counts rejected connections by reason
//! * [`TrafficMetrics`]: counts the bytes from and to clients

mod clients;
pub mod http;
mod socket;
mod tenants;
pub mod tls;
mod traffic;
mod turned_away;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::BytesMut;
use client::reach::TLS_REQUIRED_MESSAGE;
use engine::allowance;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::context::{CertificateName, Handshake};
use crate::edge::entrance::{Names, OnlyDefault};
use ::http::StatusCode;

pub use crate::context::host::{Host, before, hosts, label};
pub use crate::context::{Reached, stopped};
pub use crate::edge::refusal::Refusal;
pub use clients::CrlError;
pub use socket::Socket;
pub use tenants::abandon_tenants;
pub use tls::{Tls, TlsError, TlsLoadError};
pub use traffic::{ByteCounts, Traffic};
pub use turned_away::{Doors, TurnedAway, Why};

/// The length of the accept queue. It is long because all clients of a cluster may reconnect at once. The kernel may
/// cap it (`net.core.somaxconn`).
const BACKLOG: u32 = 4096;
/// The delay before accepting again after an error, or while the limit on open files is nearly reached.
const PAUSE: Duration = Duration::from_millis(100);
/// The timeout for the TLS handshake and protocol detection together.
const GREETING: Duration = Duration::from_secs(10);
/// The size of the buffer for protocol detection.
const FIRST: usize = 1024;
/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;

/// A listening port with its configuration.
pub struct Port {
    /// The listening socket.
    pub listener: TcpListener,
    /// Set if the port requires TLS.
    pub tls: Option<Tls>,
    /// Counts rejected connections.
    pub turned_away: TurnedAway,
    /// Counts the bytes of accepted connections.
    pub traffic: Traffic,
    /// The routes for plain HTTP requests.
    pub pages: Router,
    /// Looks up the other keyspaces that clients may select.
    pub names: Arc<dyn Names>,
}

impl From<TcpListener> for Port {
    /// Creates a port without TLS, HTTP routes or metrics.
    fn from(listener: TcpListener) -> Port {
        let elsewhere = "This port serves the etcd API to clients, over gRPC. Pages, probes and metrics are at the port of listen.http.\n";
        Port {
            listener,
            tls: None,
            turned_away: TurnedAway::uncounted(),
            traffic: Traffic::uncounted(),
            pages: Router::new().fallback((StatusCode::NOT_FOUND, elsewhere)),
            names: Arc::new(OnlyDefault),
        }
    }
}

/// An accepted connection whose protocol is known.
pub struct Guest {
    /// The connection's socket.
    pub socket: Socket,
    /// The bytes that were already read to detect the protocol.
    pub read: BytesMut,
    /// The detected protocol.
    pub speaks: Speaks,
    /// The addresses of both ends.
    pub reached: Reached,
    /// The user name in the client's certificate, if any.
    pub name: Option<CertificateName>,
    /// The results of the TLS handshake, if there was one.
    pub handshake: Option<Handshake>,
}

/// The HTTP version of a connection.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Speaks {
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
pub async fn accept<F>(port: Port, stop: watch::Receiver<bool>, serve: impl Fn(Guest) -> F + Clone + Send + 'static)
where
    F: Future<Output = ()> + Send,
{
    let Port {
        listener,
        tls,
        turned_away,
        traffic,
        pages: _,
        names: _,
    } = port;
    let mut connections = JoinSet::new();
    // The number of connections when the limit was reached. It stays set until a tenth of them have closed, so that the
    // warning is not repeated for every client.
    let mut full = None;
    let mut stopping = pin!(stopped(stop.clone()));
    loop {
        let has_room = allowance::can_accept_connection(connections.len());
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
            () = tokio::time::sleep(PAUSE), if !has_room => {}
            accepted = listener.accept(), if has_room => match accepted {
                Ok((stream, from)) => {
                    // Disable Nagle's algorithm. Responses are written in one piece, so delaying them gains nothing.
                    let _ = stream.set_nodelay(true);
                    let (tls, turned_away, serve) = (tls.clone(), turned_away.clone(), serve.clone());
                    let traffic = traffic.clone();
                    let stop = stopped(stop.clone());
                    let counted = allowance::ConnectionGuard::register();
                    connections.spawn(async move {
                        let _counted = counted;
                        // The future is boxed, so that the memory for the handshake is freed afterwards.
                        let greeting = timeout(GREETING, Box::pin(greet(stream, from, tls.as_ref())));
                        let greeted = tokio::select! {
                            greeted = greeting => greeted,
                            () = stop => return,
                        };
                        match greeted.unwrap_or(Err(Turned::Silent)) {
                            Ok(guest) if tls.is_some() && !guest.reached.encrypted => {
                                Turned::Plain.tell(from, &turned_away);
                                Box::pin(http::refuse(guest, Refusal::wrong_port(TLS_REQUIRED_MESSAGE))).await;
                            }
                            Ok(mut guest) => {
                                guest.socket.count(traffic, guest.read.len());
                                serve(guest).await;
                            }
                            Err(Turned::Gone(error)) => debug!(client = %from, %error, "client disconnected before sending a request"),
                            Err(turned) => turned.tell(from, &turned_away),
                        }
                    });
                }
                Err(error) => {
                    warn!(%error, "failed to accept client connection");
                    tokio::time::sleep(PAUSE).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Why a new connection cannot be served.
enum Turned {
    /// The client disconnected.
    Gone(io::Error),
    /// The client sent nothing before the timeout.
    Silent,
    /// The TLS handshake failed.
    Handshake(io::Error),
    /// The client used TLS on a plain-text port.
    Encrypted,
    /// The client used plain text on a TLS port.
    Plain,
}

impl Turned {
    fn tell(self, client: SocketAddr, metrics: &TurnedAway) {
        let (why, reason) = match self {
            Turned::Gone(error) => (Why::Handshake, error.to_string()),
            Turned::Silent => {
                metrics.count(Why::Silent);
                return debug!(%client, "client timed out before sending a request");
            }
            Turned::Handshake(error) => tls::explain(&error),
            Turned::Plain => (Why::Plain, "the client does not use TLS, and this port requires it".to_owned()),
            Turned::Encrypted => (
                Why::Encrypted,
                "the client uses TLS, and this port does not: use an http:// endpoint, or configure a certificate for this port"
                    .to_owned(),
            ),
        };
        if let Some(before) = metrics.count(why) {
            warn!(%client, %reason, since_last_line = before, "client connection rejected");
        }
    }
}

/// Performs the TLS handshake, if any, and detects the client's protocol.
async fn greet(stream: TcpStream, from: SocketAddr, tls: Option<&Tls>) -> Result<Guest, Turned> {
    let at = stream.local_addr().map_err(Turned::Gone)?;
    let mut first = [0];
    let there = stream.peek(&mut first).await.map_err(Turned::Gone)?;
    let encrypted = there > 0 && first[0] == HANDSHAKE;
    let (mut name, mut handshake) = (None, None);
    let mut socket = match (tls, encrypted) {
        (Some(tls), true) => {
            let (stream, result) = tls.accept(stream).await.map_err(Turned::Handshake)?;
            name = tls::name(&stream);
            handshake = Some(result);
            Socket::tls(stream)
        }
        (None, true) => {
            let mut stream = stream;
            // Go clients recognise this response and report a helpful error.
            let _ = stream
                .write_all(
                    b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\nTLS is not enabled at this port: use http://\n",
                )
                .await;
            return Err(Turned::Encrypted);
        }
        (_, false) => Socket::plain(stream),
    };
    let mut read = BytesMut::with_capacity(FIRST);
    while read.len() < PREFACE.len() && PREFACE.starts_with(&read) {
        if socket.read_buf(&mut read).await.map_err(Turned::Gone)? == 0 {
            return Err(Turned::Gone(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    let speaks = if read.starts_with(PREFACE) {
        Speaks::Http2
    } else {
        Speaks::Http1
    };
    Ok(Guest {
        socket,
        read,
        speaks,
        reached: Reached { from, at, encrypted },
        name,
        handshake,
    })
}

/// The part of the HTTP/2 preface that differs from all HTTP/1.1 requests.
const PREFACE: &[u8] = b"PRI";
