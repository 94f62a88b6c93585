//! Serves HTTP/1.1 connections, and connections on which every request is rejected.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::debug;

use super::{AcceptedConnection, HttpVersion, RequestRejection};
use crate::context::ConnectionGuard;
pub use crate::context::host::is_address;

/// The timeout for a request's headers, which also limits how long a connection may be idle.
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
    serve_connection(guest, pages, stop, ConnectionGuard { _open: open }).await;
    // Nothing is ever sent on this channel. It closes when the last guard is dropped, including that of an upgraded
    // connection.
    let _ = guards.recv().await;
}

async fn serve_connection<A>(
    guest: AcceptedConnection,
    pages: impl Fn(Request<Body>) -> A,
    stop: impl Future<Output = ()>,
    guard: ConnectionGuard,
) where
    A: Future<Output = Result<Response, Infallible>>,
{
    let reached = guest.info;
    let from = reached.remote;
    let answer = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(ConnectInfo(from));
        request.extensions_mut().insert(reached);
        request.extensions_mut().insert(guard.clone());
        pages(request)
    });
    let socket = TokioIo::new(guest.socket.with_unread(guest.read));
    let mut connection = std::pin::pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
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
    use tokio::net::{TcpListener, TcpStream};

    use super::super::{ClientSocket, ConnectionInfo};
    use super::*;

    #[tokio::test]
    async fn a_rejected_client_has_to_reconnect() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
        let at = listener.local_addr().expect("it is bound");
        let (socket, accepted) = tokio::join!(TcpStream::connect(at), listener.accept());
        let (accepted, from) = accepted.expect("a client comes");
        let guest = AcceptedConnection {
            socket: ClientSocket::plain(accepted),
            read: BytesMut::new(),
            version: HttpVersion::Http2,
            info: ConnectionInfo {
                remote: from,
                local: at,
                encrypted: false,
            },
            certificate_name: None,
            handshake: None,
        };
        tokio::spawn(reject(guest, RequestRejection::unavailable("not yet")));
        let socket = socket.expect("it is accepted");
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
