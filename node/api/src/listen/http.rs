//! Serves HTTP/1.1 connections, and connections on which every request is rejected.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use http::{Request, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use resources::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::debug;

use super::header_timer::{HeaderTimer, ReadCounter};
use super::{AcceptedConnection, HttpVersion, RequestRejection};
use crate::context::ConnectionGuard;
pub use crate::context::host::is_address;
use crate::edge::raw_output::RawOutput;

/// The timeout for a request's headers. It also limits idle connections while file descriptors or memory are scarce.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a request's headers.
const MAX_HEADER_BYTES: usize = 64 << 10;
/// How long a rejected connection may stay open.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves HTTP/1.1 until the client disconnects, or until `stop` resolves and the current request has completed.
pub async fn serve<A>(guest: AcceptedConnection, pages: impl Fn(Request<Body>) -> A, stop: impl Future<Output = ()>)
where
    A: Future<Output = Result<Response, Infallible>>,
{
    let (open, mut guards) = mpsc::channel(1);
    let guard = ConnectionGuard { _open: open };
    serve_connection(guest, pages, stop, guard, limits::are_connections_scarce).await;
    // Nothing is ever sent on this channel. It closes when the last guard is dropped, including that of an upgraded
    // connection.
    let _ = guards.recv().await;
}

async fn serve_connection<A>(
    guest: AcceptedConnection,
    pages: impl Fn(Request<Body>) -> A,
    stop: impl Future<Output = ()>,
    guard: ConnectionGuard,
    must_close_idle: fn() -> bool,
) where
    A: Future<Output = Result<Response, Infallible>>,
{
    let reached = guest.info;
    let from = reached.remote;
    let reads = ReadCounter::default();
    let output = RawOutput::default();
    let socket = guest.socket.with_unread(guest.read);
    let socket = TokioIo::new(socket.for_http1(reads.clone(), output.clone()));

    let answer = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(ConnectInfo(from));
        request.extensions_mut().insert(reached);
        request.extensions_mut().insert(guard.clone());
        // HTTP/1.0 has no chunks.
        if request.version() == Version::HTTP_11 {
            request.extensions_mut().insert(output.clone());
        }
        pages(request)
    });
    let mut connection = std::pin::pin!(
        http1::Builder::new()
            .timer(HeaderTimer { reads, must_close_idle })
            .header_read_timeout(HEADER_READ_TIMEOUT)
            .max_buf_size(MAX_HEADER_BYTES)
            .serve_connection(socket, answer)
            .with_upgrades()
    );
    let ended = tokio::select! {
        biased;
        ended = &mut connection => ended,
        () = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        debug!(client = %from, %error, "HTTP connection failed");
    }
}

/// Rejects a client's first request and closes the connection. The client has to reconnect, and its new connection may
/// succeed.
pub async fn reject(guest: AcceptedConnection, refusal: RequestRejection) {
    let from = guest.info.remote;
    let result = match guest.version {
        HttpVersion::Http1 => {
            let service = service_fn(move |request: Request<Incoming>| {
                let response = refusal.clone().respond(request.map(Body::new));
                async move { Ok::<_, Infallible>(response.await) }
            });
            let socket = TokioIo::new(guest.socket.with_unread(guest.read));
            let served = http1::Builder::new()
                .keep_alive(false)
                .serve_connection(socket, service);
            timeout(REJECTION_TIMEOUT, served)
                .await
                .map(|served| served.map_err(Into::into))
        }
        HttpVersion::Http2 => timeout(REJECTION_TIMEOUT, refusal.reject_http2(guest.socket, guest.read)).await,
    };
    debug!(client = %from, ?result, "client connection rejected");
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::super::{ClientSocket, ConnectionInfo};
    use super::*;

    async fn connect(version: HttpVersion) -> (TcpStream, AcceptedConnection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
        let at = listener.local_addr().expect("it is bound");
        let (socket, accepted) = tokio::join!(TcpStream::connect(at), listener.accept());
        let (accepted, from) = accepted.expect("a client comes");
        let guest = AcceptedConnection {
            socket: ClientSocket::plain(accepted),
            read: BytesMut::new(),
            version,
            info: ConnectionInfo {
                remote: from,
                local: at,
                encrypted: false,
            },
            certificate_name: None,
            handshake: None,
        };
        (socket.expect("it is accepted"), guest)
    }

    /// Sends a request and `rest`. Returns whether the connection is still open after a long pause.
    async fn survives_pause(rest: &[u8], must_close_idle: fn() -> bool) -> bool {
        let (mut client, guest) = connect(HttpVersion::Http1).await;
        let guard = ConnectionGuard {
            _open: mpsc::channel(1).0,
        };
        let pages = |_| std::future::ready(Ok(Response::new(Body::empty())));
        let stop = std::future::pending();
        let server = tokio::spawn(serve_connection(guest, pages, stop, guard, must_close_idle));

        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        assert!(client.read(&mut [0; 1024]).await.unwrap() > 0);
        client.write_all(rest).await.unwrap();

        tokio::time::pause();
        let is_open = timeout(100 * HEADER_READ_TIMEOUT, server).await.is_err();
        tokio::time::resume();
        is_open
    }

    #[tokio::test]
    async fn an_idle_connection_stays_open_unless_files_are_scarce() {
        assert!(survives_pause(b"", || false).await);
        assert!(!survives_pause(b"", || true).await);
    }

    #[tokio::test]
    async fn incomplete_headers_time_out() {
        assert!(!survives_pause(b"GET / HT", || false).await);
    }

    #[tokio::test]
    async fn a_rejected_client_has_to_reconnect() {
        let (socket, guest) = connect(HttpVersion::Http2).await;
        tokio::spawn(reject(guest, RequestRejection::unavailable("not yet")));
        let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
        let connection = tokio::spawn(connection);
        let mut client = client.ready().await.expect("ready");
        let request = Request::post("http://x/").header("content-type", "application/grpc");
        let request = request.body(()).expect("a request");
        let (answer, _) = client.send_request(request, true).expect("sent");
        assert_eq!(answer.await.expect("a response").headers()["grpc-status"], "14");
        let _ = connection.await.expect("no panic");
        let closed = client.ready().await.expect_err("the connection is closed");
        assert!(closed.is_go_away(), "{closed}");
    }
}
