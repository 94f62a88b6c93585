//! The streams of the JSON gateway over HTTP/1.1, in both directions.

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::json::post;
use crate::support::{Cluster, Member, TIMEOUT, put, put_when_admitted};

/// A call whose request body stays open, and whose client parses each chunk of the response by itself.
struct JsonStream(BufReader<TcpStream>);

impl JsonStream {
    /// Sends the headers and the first request.
    async fn open(member: &Member, path: &str, request: &Value) -> JsonStream {
        let socket = TcpStream::connect(("127.0.0.1", member.clients)).await;
        let mut stream = JsonStream(BufReader::new(socket.expect("it listens")));
        let head = format!("POST /v3/{path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
        stream.0.write_all(head.as_bytes()).await.expect("written");
        stream.send(&request.to_string()).await;
        stream
    }

    /// Sends a chunk. An empty one ends the request body.
    async fn send(&mut self, text: &str) {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        self.0.write_all(chunk.as_bytes()).await.expect("written");
    }

    async fn read_line(&mut self) -> String {
        let mut line = String::new();
        let read = timeout(TIMEOUT, self.0.read_line(&mut line)).await;
        assert!(
            read.expect("a line in time").expect("a line") > 0,
            "the connection is closed"
        );
        line.trim_end().to_owned()
    }

    async fn expect_status(&mut self, code: u16) {
        let status = self.read_line().await;
        assert!(status.starts_with(&format!("HTTP/1.1 {code} ")), "{status}");
        while !self.read_line().await.is_empty() {}
    }

    /// Returns the next chunk, or null at the end of the response.
    async fn next(&mut self) -> Value {
        let length = usize::from_str_radix(&self.read_line().await, 16).expect("a chunk size");
        let mut chunk = vec![0; length];
        self.0.read_exact(&mut chunk).await.expect("a chunk");
        assert_eq!(self.read_line().await, "");
        if chunk.is_empty() {
            return Value::Null;
        }
        serde_json::from_slice(&chunk).expect("each chunk is one message")
    }

    async fn expect_events(&mut self, count: usize) {
        let mut received = 0;
        while received < count {
            received += self.next().await["result"]["events"].as_array().expect("events").len();
        }
        assert_eq!(received, count);
    }
}

/// Watches the keys from `k` to `l`.
async fn watch(member: &Member, options: Value) -> JsonStream {
    let mut create = options;
    create["key"] = "aw==".into();
    create["range_end"] = "bA==".into();

    let mut stream = JsonStream::open(member, "watch", &json!({ "create_request": create })).await;
    stream.send("").await;
    stream.expect_status(200).await;
    assert_eq!(stream.next().await["result"]["created"], true);
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_is_one_chunk_whatever_its_size() {
    const KEYS: usize = 36;
    let mut cluster = Cluster::prepare(1, "majority");
    // The deletion's events then exceed the memory for watches, and that for copies of responses.
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    let member = &cluster.members[0];
    let mut kv = member.client().await.expect("a connection");
    let lease = LeaseGrantRequest { id: -100, ttl: 3600 };
    let mut leases = LeaseClient::new(member.connect().await);
    leases.lease_grant(lease).await.expect("a lease");

    let mut live = watch(member, json!({})).await;
    for at in 0..KEYS {
        let request = PutRequest {
            lease: [0, -100][at % 2],
            ..put(&format!("k{at}"), &"v".repeat([0, 40_000, 1_200_000][at % 3] + at / 3))
        };
        put_when_admitted(&mut kv, request).await;
        live.expect_events(1).await;
    }
    watch(member, json!({ "start_revision": 1 }))
        .await
        .expect_events(KEYS)
        .await;

    let mut list = JsonStream::open(member, "kv/rangestream", &json!({ "key": "aw==", "range_end": "bA==" })).await;
    list.send("").await;
    list.expect_status(200).await;
    let mut listed = 0;
    while let Some(keys) = list.next().await["result"]["range_response"]["kvs"].as_array() {
        listed += keys.len();
    }
    assert_eq!(listed, KEYS);

    let whole = watch(member, json!({ "prev_kv": true })).await;
    let fragments = watch(member, json!({ "prev_kv": true, "fragment": true })).await;
    let delete = DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: false,
    };
    kv.delete_range(delete).await.expect("a deletion");
    put_when_admitted(&mut kv, put("k", "afterwards")).await;
    for mut stream in [live, whole, fragments] {
        stream.expect_events(KEYS + 1).await;
    }
}

#[tokio::test]
async fn requests_are_answered_while_the_body_stays_open() {
    let cluster = Cluster::start(1, "majority").await;
    let member = &cluster.members[0];

    let mut watches = JsonStream::open(member, "watch", &json!({ "create_request": { "key": "aw==" } })).await;
    watches.expect_status(200).await;
    assert_eq!(watches.next().await["result"]["created"], true);
    post(member, "/v3/kv/put", r#"{"key":"aw=="}"#).await;
    watches.expect_events(1).await;

    watches.send(r#"{"cancel_re"#).await;
    watches.send("quest\":{}}\n").await;
    assert_eq!(watches.next().await["result"]["canceled"], true);
    let large = json!({ "create_request": { "key": "a2tr".repeat(250_000) } });
    watches.send(&large.to_string()).await;
    assert_eq!(watches.next().await["result"]["created"], true);
    watches.send("{nonsense}").await;
    assert_eq!(watches.next().await["error"]["grpc_code"], 3);

    post(member, "/v3/lease/grant", r#"{"ID":7,"TTL":3600}"#).await;
    let mut keep_alives = JsonStream::open(member, "lease/keepalive", &json!({ "ID": 7 })).await;
    keep_alives.expect_status(200).await;
    for next_request in [r#"{"ID":7}"#, ""] {
        assert_eq!(keep_alives.next().await["result"]["TTL"], "3600");
        keep_alives.send(next_request).await;
    }
    assert_eq!(keep_alives.next().await, Value::Null);
}
