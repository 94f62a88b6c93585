//! A node rejects the watches and connections that do not fit its memory budget, and keeps serving the others.

use prost::Message;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb::Event;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, grpc, put};

const MESSAGE: &str = "too many connections and watches for this node's memory";

struct WatchStream(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>);

impl WatchStream {
    async fn open(channel: &Channel) -> Result<WatchStream, Status> {
        let (sender, requests) = mpsc::channel(1);
        let responses = WatchClient::new(channel.clone())
            .watch(ReceiverStream::new(requests))
            .await?;
        Ok(WatchStream(sender, responses.into_inner()))
    }

    async fn request(&mut self, request: RequestUnion) -> WatchResponse {
        self.send(request).await;
        self.receive().await
    }

    async fn send(&mut self, request: RequestUnion) {
        let request_union = Some(request);
        self.0.send(WatchRequest { request_union }).await.expect("it is open");
    }

    async fn receive(&mut self) -> WatchResponse {
        self.1.message().await.expect("no error").expect("a response")
    }

    /// Opens a stream with a watch of all versions of `key`, and reads nothing.
    async fn replay(channel: &Channel, key: &'static str) -> WatchStream {
        let mut stream = WatchStream::open(channel).await.expect("there is memory");
        let create = WatchCreateRequest {
            key: key.into(),
            start_revision: 1,
            ..WatchCreateRequest::default()
        };
        stream.send(RequestUnion::CreateRequest(create)).await;
        stream
    }

    async fn watch(&mut self, key: Vec<u8>) -> WatchResponse {
        let create = WatchCreateRequest {
            key: key.into(),
            ..WatchCreateRequest::default()
        };
        self.request(RequestUnion::CreateRequest(create)).await
    }

    /// Creates watches with keys of this size until one is rejected, and returns their number.
    async fn fill(&mut self, key_bytes: usize) -> usize {
        for count in 0..1000 {
            let response = self.watch(vec![b'x'; key_bytes]).await;
            if response.canceled {
                assert!(response.cancel_reason.contains(MESSAGE), "{response:?}");
                return count;
            }
        }
        panic!("the watches are not limited");
    }
}

/// Opens a connection, and returns it with the response to one request.
async fn connect(port: u16) -> (TcpStream, String) {
    let mut connection = TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
    let request = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
    connection.write_all(request).await.expect("sent");
    let mut response = Vec::with_capacity(4096);
    connection.read_buf(&mut response).await.expect("a response");
    (connection, String::from_utf8_lossy(&response).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_connections_of_all_keyspaces_share_a_limit_that_follows_the_budget() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set("limits.memory_budget=128MiB");
    let [orders_port] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home region-1 --accept-risk one-region");
    run_ok(&cluster, &create).await;
    let (member, orders) = (&cluster.members[0], grpc::local_channel(orders_port));
    let opened = cluster.until("orders serves", async || WatchStream::open(&orders).await.ok());
    let mut other = opened.await;
    assert!(!other.watch(b"k".into()).await.canceled);

    // Watches may use 84 MiB, and each of these counts as just over 2 MiB.
    let channel = member.connect().await;
    let mut stream = WatchStream::open(&channel).await.expect("there is memory");
    assert_eq!(stream.fill(1 << 20).await, 41);
    assert_eq!(other.fill(1 << 20).await, 0);
    let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 });
    assert!(stream.request(cancel).await.canceled);
    assert_eq!(stream.fill(1 << 20).await, 1);
    stream.fill(10_000).await;
    stream.fill(1).await;
    let rejection = WatchStream::open(&channel).await.err().expect("no memory");
    assert_eq!(rejection.code(), Code::ResourceExhausted, "{rejection}");
    let mut reserved = WatchStream::open(&orders).await.expect("each keyspace has a reserve");
    assert!(!reserved.watch(b"other".into()).await.canceled);

    let mut connections = Vec::new();
    let rejection = loop {
        let (connection, response) = connect(member.clients).await;
        if !response.starts_with("HTTP/1.1 200") {
            break response;
        }
        connections.push(connection);
        assert!(connections.len() < 400, "the connections are not limited");
    };
    assert!(
        rejection.starts_with("HTTP/1.1 503") && rejection.contains(MESSAGE),
        "{rejection}"
    );
    assert!(connections.len() > 200, "{}", connections.len());
    let refused = "synod_connections_refused_total{port=\"clients\",reason=\"memory\"}";
    assert_eq!(member.metric(refused).await, Some(1.0), "the admin port works");
    let mut client = KvClient::new(orders);
    client.put(put("k", "v")).await.expect("open connections work");
    let events = other.receive().await.events;
    assert_eq!(events.len(), 1);

    drop((stream, connections));
    let mut stream = cluster
        .until("the memory is free", async || WatchStream::open(&channel).await.ok())
        .await;
    let has_room = async || (!stream.watch(vec![b'x'; 1 << 20]).await.canceled).then_some(());
    cluster.until("the watches are released", has_room).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_are_not_read_hold_bounded_buffers_and_others_get_their_events() {
    const BUFFER_LIMIT: f64 = (12 << 20) as f64;
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    let member = &cluster.members[0];
    let channel = member.connect().await;
    let values: Vec<_> = (0..30).map(|index| format!("{index:>4000}")).collect();
    for value in &values {
        let mut client = KvClient::new(channel.clone());
        client.put(put("k", value)).await.expect("it is written");
    }

    let (paused_channel, mut paused) = (member.connect().await, Vec::new());
    for _ in 0..1000 {
        paused.push(WatchStream::replay(&paused_channel, "k").await);
    }
    let buffered = async || member.metric("synod_client_memory_buffered_bytes").await;
    let is_at_limit = async || buffered().await.filter(|bytes| *bytes > BUFFER_LIMIT);
    cluster.until("the buffers reach their limit", is_at_limit).await;

    let (mut reader, mut received) = (WatchStream::replay(&channel, "k").await, Vec::new());
    while received.len() < values.len() {
        let events = reader.receive().await.events.into_iter();
        let events = events.map(|event| Event::decode(event).expect("an event"));
        received.extend(events.map(|event| event.kv.expect("a version").value));
    }
    assert!(received.iter().eq(&values));
    let bytes = buffered().await.expect("the metric");
    assert!(bytes < 1.1 * BUFFER_LIMIT, "{bytes}");

    drop(paused);
    let is_free = async || buffered().await.filter(|bytes| *bytes < 1.0);
    cluster.until("the buffers are released", is_free).await;
}
