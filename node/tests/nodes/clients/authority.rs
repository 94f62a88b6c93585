//! Tests unusual values of `:authority`, and long headers.

use bytes::Bytes;
use http::{HeaderMap, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::assert_etcdctl_succeeds;
use crate::support::{Cluster, TIMEOUT};

/// Builds an HTTP/2 frame by hand, because the client libraries would not send an invalid authority.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, stream][..], payload].concat()
}

/// Encodes a header field with a name from the static table, as Go's encoder does the first time it sends the field.
fn field(name: u8, value: &str) -> Vec<u8> {
    [&[0x40 | name, value.len() as u8][..], value.as_bytes()].concat()
}

/// Returns whether a client that sends this `:authority` gets responses.
async fn is_served(port: u16, authority: &str) -> bool {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
    let path = "/etcdserverpb.Maintenance/Status";
    let headers = [
        &b"\x83\x86"[..],
        &field(4, path),
        &field(1, authority),
        &field(31, "application/grpc"),
        b"\x40\x02te\x08trailers",
    ]
    .concat();
    let sent = [
        &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..],
        &frame(4, 0, 0, b""),
        &frame(1, 4, 1, &headers),
        &frame(0, 1, 1, b"\0\0\0\0\0"),
        // The same request again, with its fields taken from the dynamic table.
        &frame(1, 4, 3, b"\x83\x86\xc1\xc0\xbf\xbe"),
        &frame(0, 1, 3, b"\0\0\0\0\0"),
    ]
    .concat();
    socket.write_all(&sent).await.expect("written");
    let mut answered = 0;
    loop {
        let mut header = [0; 9];
        if socket.read_exact(&mut header).await.is_err() {
            return false;
        }
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        let mut payload = vec![0; length as usize];
        socket.read_exact(&mut payload).await.expect("a whole frame");
        match header[3] {
            // A DATA frame with a message.
            0 if !payload.is_empty() => answered += 1,
            // RST_STREAM or GOAWAY.
            3 | 7 => return false,
            _ => {}
        }
        if answered == 2 {
            return true;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_authority_and_long_headers_are_accepted() {
    let cluster = Cluster::start(1, "majority").await;
    let port = cluster.members[0].clients;
    for authority in [
        &format!("127.0.0.1:{port}"),
        &format!("http://127.0.0.1:{port}/"),
        &format!("127.0.0.1:{port}/"),
        &format!("#initially=[http://127.0.0.1:{port}]"),
        "/run/etcd.sock",
        "a b\u{7f}\0",
    ] {
        let served = timeout(TIMEOUT, is_served(port, authority)).await;
        assert!(served.expect("an answer"), "{authority:?}");
    }
    for endpoint in [
        format!("http://127.0.0.1:{port}"),
        format!("http://127.0.0.1:{port}/"),
        format!("127.0.0.1:{port}"),
    ] {
        let endpoint = endpoint.as_str();
        assert_etcdctl_succeeds(&["--endpoints", endpoint, "endpoint", "status"], "3.7.");
        assert_etcdctl_succeeds(&["--endpoints", endpoint, "endpoint", "health"], "is healthy");
        assert_etcdctl_succeeds(
            &["--endpoints", endpoint, "member", "list"],
            &format!("http://127.0.0.1:{port}"),
        );
        assert_etcdctl_succeeds(&["--endpoints", endpoint, "put", "a", "1"], "OK");
        assert_etcdctl_succeeds(&["--endpoints", endpoint, "get", "a"], "1");
    }
    long_headers(port).await;
}

/// Checks that 20 kB of headers are accepted, as in etcd, and that 150 kB fail only that request and not the whole
/// connection.
async fn long_headers(port: u16) {
    let socket = TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
    let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
    tokio::spawn(connection);
    let mut client = client.ready().await.expect("ready");
    let mut open = |bytes: usize| {
        let request = Request::post("http://x/etcdserverpb.Maintenance/Status")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("long", "x".repeat(bytes));
        client
            .send_request(request.body(()).expect("a request"), false)
            .expect("sent")
    };
    let (beside, mut first) = open(0);
    let (long, mut second) = open(20_000);
    let (longer, _) = open(150_000);
    second.send_data(Bytes::from_static(&[0; 5]), true).expect("sent");
    let status = |headers: &HeaderMap| headers.get("grpc-status").is_none_or(|status| status == "0");
    let long = timeout(TIMEOUT, long).await.expect("an answer").expect("served");
    assert!(long.status() == 200 && status(long.headers()), "{long:?}");
    let longer = timeout(TIMEOUT, longer).await.expect("an answer");
    assert!(longer.is_err() || longer.is_ok_and(|refused| refused.status() == 431));
    first
        .send_data(Bytes::from_static(&[0; 5]), true)
        .expect("the connection is still open");
    let beside = timeout(TIMEOUT, beside).await.expect("an answer").expect("served");
    assert!(beside.status() == 200 && status(beside.headers()), "{beside:?}");
}
