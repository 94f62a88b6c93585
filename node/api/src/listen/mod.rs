//! A node's TCP ports: they accept clients and detect their protocol.
//!
//! ```text
//! bind ─▶ accept ─▶ greet ─▶ TLS, if the port has it ([`tls`]) ─▶ HTTP/1.1 │ HTTP/2 ─▶ the port's service
//!                     └─▶ turned away: a line in the log, a metric, and a sentence to the client where it can read one
//! ```
//!
//! One port accepts all protocols of etcd's clients. The first bytes identify the protocol: TLS, the preface of HTTP/2, or a
//! request of HTTP/1.1. They must arrive soon, and the number of connections is limited ([`allowance`]).
//!
//! * [`authority`]: the host names that Go's clients send
//! * [`http`]: HTTP pages
//! * [`Refusal`]: why a request is not served, in the form of its protocol
//! * [`tls`]: the certificates of a port, `clients`: the check of clients' certificates, `tenants`: the authorities of keyspaces
//! * [`Host`]: the names in the host that a client calls
//! * [`Doors`]: counts refused connections by reason
//! * [`ByteCounts`]: counts bytes from and to clients

pub mod authority;
mod clients;
mod host;
pub(crate) mod hpack;
pub mod http;
mod refusal;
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
use client::reach::PLAIN;
use engine::allowance;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::{CertificateName, Names, OnlyDefault};
use ::http::StatusCode;
use tls::Handshake;

pub use host::{Host, before, hosts, label};
pub(crate) use refusal::ELSEWHERE;
pub use refusal::Refusal;
pub use socket::Socket;
pub use tenants::abandon_tenants;
pub use tls::Tls;
pub use traffic::{ByteCounts, Traffic};
pub use turned_away::{Doors, TurnedAway, Why};

/// Length of the accept queue: all clients of a cluster may reconnect at the same moment. The system may allow fewer (`net.core.somaxconn`).
const BACKLOG: u32 = 4096;
/// Pause after the system could not accept a connection: there may be too many open files.
const PAUSE: Duration = Duration::from_millis(100);
/// Timeout until the client's protocol is known, including the handshake.
const GREETING: Duration = Duration::from_secs(10);
/// Bytes that are read to detect the protocol.
const FIRST: usize = 1024;
/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;

/// A port, and the clients that it accepts.
pub struct Port {
    /// Where they connect.
    pub listener: TcpListener,
    /// Set if the port requires TLS.
    pub tls: Option<Tls>,
    /// Counts refused clients.
    pub turned_away: TurnedAway,
    /// Counts the bytes of accepted clients.
    pub traffic: Traffic,
    /// The answers to requests for pages.
    pub pages: Router,
    /// Other keyspaces that clients may name.
    pub names: Arc<dyn Names>,
}

impl From<TcpListener> for Port {
    /// Plain text, no pages and no metric.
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

/// An accepted connection.
pub struct Guest {
    /// The connection.
    pub socket: Socket,
    /// The bytes that were read to detect the protocol.
    pub read: BytesMut,
    /// Its protocol.
    pub speaks: Speaks,
    /// Both ends.
    pub reached: Reached,
    /// The user that the other end's certificate names.
    pub name: Option<CertificateName>,
    /// Its TLS handshake, if there was one.
    pub handshake: Option<Handshake>,
}

/// The addresses of both ends of a client's connection.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The client's own address, or that of a proxy between.
    pub from: SocketAddr,
    /// The address that it has dialled, unless the network translates addresses.
    pub at: SocketAddr,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
}

/// The two protocols.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Speaks {
    /// Pages, probes, the JSON gateway.
    Http1,
    /// gRPC.
    Http2,
}

/// Listens at `address`.
///
/// # Errors
/// The address is taken, or not this machine's.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    // A restarted node need not wait until the old connections have timed out.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Calls `serve` for each client until `stop` is true; then accepts no more, and ends when the present clients are gone.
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
    // The connections when the port became full. Until a tenth of them has ended, so that the log has one line, not one for each client.
    let mut full = None;
    let mut stopping = pin!(stopped(stop.clone()));
    loop {
        let has_room = allowance::admits_connection(connections.len());
        if !has_room && full.is_none() {
            let connections = *full.insert(connections.len());
            warn!(
                connections,
                "no more connections are accepted until some end: the limit of open files is near"
            );
        }
        full = full.filter(|most| !has_room || connections.len() > most - most / 10);
        tokio::select! {
            () = &mut stopping => break,
            // Files may be closed elsewhere.
            () = tokio::time::sleep(PAUSE), if !has_room => {}
            accepted = listener.accept(), if has_room => match accepted {
                Ok((stream, from)) => {
                    // Without Nagle's algorithm: answers are written as a whole, so delaying them gains nothing.
                    let _ = stream.set_nodelay(true);
                    let (tls, turned_away, serve) = (tls.clone(), turned_away.clone(), serve.clone());
                    let traffic = traffic.clone();
                    let stop = stopped(stop.clone());
                    let counted = allowance::OpenFile::count();
                    connections.spawn(async move {
                        let _counted = counted;
                        // On the heap, so that the memory for the handshake is freed afterwards.
                        let greeting = timeout(GREETING, Box::pin(greet(stream, from, tls.as_ref())));
                        let greeted = tokio::select! {
                            greeted = greeting => greeted,
                            () = stop => return,
                        };
                        match greeted.unwrap_or(Err(Turned::Silent)) {
                            Ok(guest) if tls.is_some() && !guest.reached.encrypted => {
                                Turned::Plain.tell(from, &turned_away);
                                Box::pin(http::refuse(guest, Refusal::wrong_port(PLAIN))).await;
                            }
                            Ok(mut guest) => {
                                guest.socket.count(traffic, guest.read.len());
                                serve(guest).await;
                            }
                            Err(Turned::Gone(error)) => debug!(client = %from, %error, "a client disconnected before it sent anything"),
                            Err(turned) => turned.tell(from, &turned_away),
                        }
                    });
                }
                Err(error) => {
                    warn!(%error, "could not accept a client");
                    tokio::time::sleep(PAUSE).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Resolves when the node stops.
pub async fn stopped(mut stop: watch::Receiver<bool>) {
    // If the sender is gone, the node stops.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Why a client is refused.
enum Turned {
    /// The connection ended.
    Gone(io::Error),
    /// The client sent nothing in time.
    Silent,
    /// The TLS handshake failed.
    Handshake(io::Error),
    /// TLS at a port without.
    Encrypted,
    /// No TLS at a port with TLS.
    Plain,
}

impl Turned {
    fn tell(self, client: SocketAddr, metrics: &TurnedAway) {
        let (why, reason) = match self {
            Turned::Gone(error) => (Why::Handshake, error.to_string()),
            Turned::Silent => {
                metrics.count(Why::Silent);
                return debug!(%client, "a client connected and sent nothing");
            }
            Turned::Handshake(error) => tls::explain(&error),
            Turned::Plain => (Why::Plain, "it does not use TLS, and this port requires it".to_owned()),
            Turned::Encrypted => (
                Why::Encrypted,
                "it uses TLS, and this port does not: name the endpoint http://, or give the node a certificate for it"
                    .to_owned(),
            ),
        };
        if let Some(before) = metrics.count(why) {
            warn!(%client, %reason, since_last_line = before, "refused a client's connection");
        }
    }
}

/// Detects the client's protocol.
async fn greet(stream: TcpStream, from: SocketAddr, tls: Option<&Tls>) -> Result<Guest, Turned> {
    let at = stream.local_addr().map_err(Turned::Gone)?;
    let mut first = [0];
    let there = stream.peek(&mut first).await.map_err(Turned::Gone)?;
    let encrypted = there > 0 && first[0] == HANDSHAKE;
    let (mut name, mut handshake) = (None, None);
    let mut socket = match (tls, encrypted) {
        (Some(tls), true) => {
            let (stream, said) = tls.accept(stream).await.map_err(Turned::Handshake)?;
            name = tls::name(&stream);
            handshake = Some(said);
            Socket::tls(stream)
        }
        (None, true) => {
            let mut stream = stream;
            // Go's clients recognise this answer, and explain it.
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
