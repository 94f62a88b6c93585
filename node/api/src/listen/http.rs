//! HTTP pages, and connections on which every request is refused.

use std::convert::Infallible;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tracing::debug;

use super::authority::Lenient;
use super::{Guest, Refusal, Speaks};

/// Timeout for the headers of a request, and for an idle connection.
const HEAD: Duration = Duration::from_secs(60);
/// Maximum size of a request's headers.
const MOST_HEAD: usize = 64 << 10;
/// Timeout for sending a refusal.
const REFUSAL: Duration = Duration::from_secs(10);

/// Part of every request. A handler that upgrades the connection to another protocol keeps this until the connection ends.
#[derive(Clone, Debug)]
pub struct Visit {
    _open: mpsc::Sender<Infallible>,
}

/// Serves pages over HTTP/1.1 until the client disconnects, or until `stop` resolves and its request is answered.
pub async fn serve<A>(guest: Guest, pages: impl Fn(Request<Body>) -> A, stop: impl Future<Output = ()>)
where
    A: Future<Output = Result<Response, Infallible>>,
{
    let (open, mut visits) = mpsc::channel(1);
    talk(guest, pages, stop, Visit { _open: open }).await;
    // Nothing is ever sent on this channel: it closes with the last connection.
    let _ = visits.recv().await;
}

async fn talk<A>(guest: Guest, pages: impl Fn(Request<Body>) -> A, stop: impl Future<Output = ()>, visit: Visit)
where
    A: Future<Output = Result<Response, Infallible>>,
{
    let reached = guest.reached;
    let from = reached.from;
    let answer = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(ConnectInfo(from));
        request.extensions_mut().insert(reached);
        request.extensions_mut().insert(visit.clone());
        pages(request)
    });
    let socket = TokioIo::new(Lenient::as_it_is(guest.socket, guest.read));
    let mut connection = std::pin::pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD)
            .max_buf_size(MOST_HEAD)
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
        debug!(client = %from, %error, "a connection for pages broke");
    }
}

/// Refuses a client's first request, and closes the connection: the next one may be served.
pub async fn refuse(guest: Guest, refusal: Refusal) {
    let from = guest.reached.from;
    let refused = Arc::new(Notify::new());
    let refusing = refused.clone();
    let answer = service_fn(move |request: Request<Incoming>| {
        refusing.notify_one();
        let answer = refusal.clone().answer(request.map(Body::new));
        async move { Ok::<_, Infallible>(answer.await) }
    });
    let told = match guest.speaks {
        Speaks::Http1 => {
            let socket = TokioIo::new(Lenient::as_it_is(guest.socket, guest.read));
            let served = http1::Builder::new().keep_alive(false).serve_connection(socket, answer);
            timeout(REFUSAL, served).await
        }
        Speaks::Http2 => {
            let socket = TokioIo::new(Lenient::new(guest.socket, guest.read));
            let served = async {
                let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(socket, answer);
                let mut connection = std::pin::pin!(connection);
                tokio::select! {
                    ended = &mut connection => return ended,
                    () = refused.notified() => {}
                }
                connection.as_mut().graceful_shutdown();
                connection.await
            };
            timeout(REFUSAL, served).await
        }
    };
    debug!(client = %from, ?told, "a client was refused");
}

/// Whether a request's `Host` is an address or `localhost`: no web page can make such a host resolve to this node.
#[must_use]
pub fn is_address(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    let name = name.unwrap_or_default();
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::{Reached, Socket};
    use super::*;

    #[tokio::test]
    async fn a_client_that_was_refused_has_to_connect_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
        let at = listener.local_addr().expect("it is bound");
        let (socket, accepted) = tokio::join!(TcpStream::connect(at), listener.accept());
        let (accepted, from) = accepted.expect("a client comes");
        let guest = Guest {
            socket: Socket::plain(accepted),
            read: BytesMut::new(),
            speaks: Speaks::Http2,
            reached: Reached {
                from,
                at,
                encrypted: false,
            },
            name: None,
            handshake: None,
        };
        tokio::spawn(refuse(guest, Refusal::unserved("not yet")));
        let socket = socket.expect("it is accepted");
        let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
        let connection = tokio::spawn(connection);
        let mut client = client.ready().await.expect("ready");
        let request = Request::post("http://x/").header("content-type", "application/grpc");
        let request = request.body(()).expect("a request");
        let (answer, _) = client.send_request(request, true).expect("sent");
        assert_eq!(answer.await.expect("an answer").headers()["grpc-status"], "14");
        let _ = connection.await.expect("no panic");
        let closed = client.ready().await.expect_err("the connection is closed");
        assert!(closed.is_go_away(), "{closed}");
    }

    #[test]
    fn a_name_that_a_web_page_may_choose_is_no_address() {
        for own in [
            "localhost:7480",
            "LOCALHOST",
            "127.0.0.1:7480",
            "[::1]:7480",
            "10.1.0.1",
        ] {
            assert!(is_address(own), "{own}");
        }
        for other in [
            "",
            "example.org:7480",
            "127.0.0.1.example.org",
            "localhost.example.org",
            "[x]:1",
        ] {
            assert!(!is_address(other), "{other}");
        }
    }
}
