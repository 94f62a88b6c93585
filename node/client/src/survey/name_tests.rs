//! Admin requests and gRPC channels to host names, which the test resolver in `connection/tcp.rs` defines.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::admin_http::{AdminCredentials, get, post};
use crate::connection::{ConnectError, channel, dial};

/// Longer than any test may run.
const NO_TIMEOUT: Duration = Duration::from_secs(3600);

fn bind() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[tokio::test]
async fn the_timeout_of_a_request_does_not_limit_the_lookup() {
    let timeout = Duration::from_millis(1);
    let admin = get("slow:1", "/", timeout).unwrap_err().to_string();
    let grpc = channel("slow:2", timeout).await.err().unwrap().to_string();
    for error in [admin, grpc] {
        assert!(error.ends_with("the name does not resolve (a late answer)"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_that_refuse_or_drop_connections_are_skipped() {
    let ((_closed, refusing), (socket, dropping)) = (bind(), bind());
    // Linux drops connection requests while the accept queue is full.
    let _full = socket.listen(0).unwrap();
    let _queued = TcpStream::connect(dropping).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let working = listener.local_addr().unwrap();
    let name = format!("ports-{}-{}-{}:1", refusing.port(), dropping.port(), working.port());

    let server = tokio::spawn(async move {
        let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
        (listener, String::from_utf8(head).unwrap())
    });
    let response = post(&name, "/", "", &AdminCredentials::default(), NO_TIMEOUT);
    assert_eq!(response.unwrap().0, 200);
    let (_listener, head) = server.await.unwrap();
    assert!(head.contains(&format!("host: {working}\r\n")), "{head}");

    assert!(channel(&name, NO_TIMEOUT).await.is_ok());

    let failing = format!("ports-{}-{}:1", refusing.port(), dropping.port());
    let error = dial(&failing.parse().unwrap(), Duration::from_millis(10)).await.err();
    assert!(matches!(error, Some(ConnectError::Timeout(_))), "{error:?}");
}
