//! Streaming calls over WebSocket.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::json::{get, post};
use crate::support::{Cluster, Member, TIMEOUT};

/// A minimal WebSocket client that builds its frames by hand.
struct WebSocketClient(TcpStream);

impl WebSocketClient {
    /// Sends an upgrade request, and returns the response headers and the connection.
    async fn open(member: &Member, headers: &str) -> (String, WebSocketClient) {
        WebSocketClient::open_path(member, "watch", headers).await
    }

    async fn open_path(member: &Member, path: &str, headers: &str) -> (String, WebSocketClient) {
        let mut stream = TcpStream::connect(("127.0.0.1", member.clients))
            .await
            .expect("it listens");
        let request = format!(
            "GET /v3/{path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
        );
        stream.write_all(request.as_bytes()).await.expect("written");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.expect("an answer"));
        }
        (String::from_utf8(head).expect("text"), WebSocketClient(stream))
    }

    /// Sends a text frame with an all-zero mask.
    async fn send(&mut self, text: &str) {
        let length = u8::try_from(text.len()).expect("it is short");
        assert!(length < 126, "longer frames need an extended length field");
        let head = [0x81, 0x80 | length, 0, 0, 0, 0];
        self.0.write_all(&head).await.expect("written");
        self.0.write_all(text.as_bytes()).await.expect("written");
    }

    /// Returns the next text frame, or `None` for a close frame.
    async fn next(&mut self) -> Option<String> {
        let kind = self.0.read_u8().await.expect("a frame");
        let length = match self.0.read_u8().await.expect("its length") {
            126 => usize::from(self.0.read_u16().await.expect("its length")),
            length => usize::from(length),
        };
        let mut payload = vec![0; length];
        self.0.read_exact(&mut payload).await.expect("all of it");
        match kind {
            0x81 => Some(String::from_utf8(payload).expect("text")),
            0x88 => None,
            other => panic!("a frame of kind {other:x}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_websocket_serves_several_watches_and_reports_errors() {
    let mut cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    let (head, mut socket) = WebSocketClient::open(node, "Sec-WebSocket-Protocol: Bearer, nobody\r\n").await;
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    // RFC 6455 gives this accept value for the sample key.
    assert!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
    let protocol = "sec-websocket-protocol: bearer\r\n";
    assert!(head.to_lowercase().contains(protocol), "{head}");
    for (watch, key) in [(0, "Zm9v"), (1, "YmFy")] {
        socket.send(&format!(r#"{{"create_request":{{"key":"{key}"}}}}"#)).await;
        let created = socket.next().await.expect("an answer");
        assert!(
            created.starts_with(r#"{"result":{"header":{"#) && created.contains(r#""created":true"#),
            "{watch}: {created}"
        );
        post(node, "/v3/kv/put", &format!(r#"{{"key":"{key}"}}"#)).await;
        let event = socket.next().await.expect("an event");
        assert!(event.contains(&format!(r#""kv":{{"key":"{key}""#)), "{event}");
    }
    socket.send("nonsense").await;
    let refused = socket.next().await.expect("a reason");
    assert!(
        refused.starts_with(r#"{"error":{"#) && refused.contains(r#""grpc_code":3"#),
        "{refused}"
    );
    assert_eq!(socket.next().await, None);

    let (foreign, _) = WebSocketClient::open(node, "Origin: https://example.org\r\n").await;
    assert!(foreign.starts_with("HTTP/1.1 403 "), "{foreign}");
    assert_eq!(get(node, "/v3/watch").await.0, 405);

    // An open WebSocket must not delay shutdown.
    let (_, mut last) = WebSocketClient::open(node, "").await;
    last.send(r#"{"create_request":{"key":"Zm9v"}}"#).await;
    last.next().await.expect("an answer");
    let stopped = tokio::task::spawn_blocking(move || cluster.members[0].stop());
    let last_message = last.next().await.expect("a reason");
    assert!(last_message.contains("etcdserver: server stopped"), "{last_message}");
    let stopped = tokio::time::timeout(TIMEOUT, stopped).await;
    stopped.expect("in time").expect("a clean shutdown");
}

#[tokio::test]
async fn keep_alives_and_elections_are_served_over_websocket() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    post(node, "/v3/lease/grant", r#"{"ID":7,"TTL":3600}"#).await;
    post(
        node,
        "/v3/election/campaign",
        r#"{"name":"ZQ==","lease":7,"value":"bWU="}"#,
    )
    .await;

    for (path, request, part) in [
        ("lease/keepalive", r#"{"ID":7}"#, r#""TTL":"3600""#),
        ("election/observe", r#"{"name":"ZQ=="}"#, r#""value":"bWU=""#),
    ] {
        let (head, mut socket) = WebSocketClient::open_path(node, path, "").await;
        assert!(head.starts_with("HTTP/1.1 101 "), "{path}: {head}");
        socket.send(request).await;
        let response = socket.next().await.expect("a response");
        assert!(response.contains(part), "{path}: {response}");
    }
}
