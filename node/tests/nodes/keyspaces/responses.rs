//! The memory for responses, which all clients and keyspaces share.

use std::process::Command;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    PutRequest, RangeRequest, RangeResponse, SnapshotRequest, SnapshotResponse,
};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::{put_with_retry, retry_until_ok};
use crate::support::{Cluster, TIMEOUT, http_request, put};

/// Together, the values are larger than the memory for responses.
const KEYS: usize = 80;
const VALUE_BYTES: usize = 500_000;

async fn connect(cluster: &Cluster) -> KvClient<Channel> {
    let client = cluster.members[0].client().await;
    client.expect("the node listens").max_decoding_message_size(usize::MAX)
}

fn list(limit: usize, sort_target: SortTarget) -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        limit: limit as i64,
        sort_target: sort_target.into(),
        ..RangeRequest::default()
    }
}

async fn await_in_flight(cluster: &Cluster, is_done: impl Fn(u64) -> bool) {
    retry_until_ok(cluster, async || {
        let memory = cluster.members[0].status().await.and_then(|status| status.memory);
        memory
            .filter(|memory| is_done(memory.in_flight_bytes))
            .ok_or_else(|| Status::unavailable(format!("{memory:?}")))
    })
    .await;
}

async fn start_with_keys() -> Cluster {
    fill(Cluster::prepare(1, "majority")).await
}

async fn fill(mut cluster: Cluster) -> Cluster {
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..KEYS {
        put_with_retry(&cluster, cluster.members[0].clients, put(&format!("k{key:02}"), &value)).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_overtake_an_unread_response_and_wait_for_memory_instead_of_failing() {
    let (cluster, value) = (start_with_keys().await, "v".repeat(VALUE_BYTES));

    // A sorted stream has one message, which stays on the node until the test reads it.
    let (mut slow, mut other) = (connect(&cluster).await, connect(&cluster).await);
    let mut unread = slow.range_stream(list(0, SortTarget::Mod)).await.expect("a stream");
    await_in_flight(&cluster, |bytes| bytes > 32 << 20).await;
    for limit in [1, 20] {
        let page = other.range(list(limit, SortTarget::Key)).await.expect("a page");
        assert_eq!(page.get_ref().kvs.len(), limit);
    }
    let message = unread
        .get_mut()
        .message()
        .await
        .expect("no read has waited, so nothing was evicted");
    assert_eq!(
        message
            .and_then(|message| message.range_response)
            .expect("a range")
            .kvs
            .len(),
        KEYS
    );

    let mut lists = JoinSet::new();
    for number in 0..30 {
        let (mut client, limit) = (other.clone(), [1, 4, 20][number % 3]);
        let request = list(limit, [SortTarget::Key, SortTarget::Mod][number % 2]);
        lists.spawn(async move { (limit, client.range(request).await) });
    }
    while let Some(listed) = lists.join_next().await {
        let (limit, page) = listed.expect("no panic");
        let page = page.expect("a page").into_inner();
        assert_eq!((page.kvs.len(), page.count, page.more), (limit, KEYS as i64, true));
        assert!(page.kvs.iter().all(|kv| kv.value == value));
    }
    await_in_flight(&cluster, |bytes| bytes < VALUE_BYTES as u64).await;
}

/// Prepares a node without free memory. A response may then take only a quarter of the budget, which is less than the
/// values. Returns `None` if this machine cannot do that.
fn prepare_without_free_memory() -> Option<Cluster> {
    let unshare = Command::new("unshare")
        .args(["--map-root-user", "--mount", "true"])
        .status();
    if !unshare.is_ok_and(|status| status.success()) {
        eprintln!("LEFT OUT: a node with little memory needs user namespaces and unshare");
        return None;
    }

    let mut cluster = Cluster::prepare(1, "majority");
    let meminfo = cluster.directory.path().join("meminfo");
    std::fs::write(&meminfo, "MemTotal: 32768 kB\n").expect("a file");
    cluster.members[0].meminfo = Some(meminfo);
    Some(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_a_lease_count_against_the_memory_and_are_refused_only_if_they_cannot_fit() {
    let Some(mut cluster) = prepare_without_free_memory() else {
        return;
    };
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    let port = cluster.members[0].clients;
    let mut leases = LeaseClient::new(cluster.members[0].channel()).max_decoding_message_size(usize::MAX);
    let grant = LeaseGrantRequest { id: 7, ttl: 3600 };
    leases.lease_grant(grant).await.expect("a lease");

    let names: Vec<_> = (0..KEYS)
        .map(|key| format!("{key:02}").repeat(VALUE_BYTES / 2))
        .collect();
    let attach = async |names: &[String]| {
        for name in names {
            put_with_retry(
                &cluster,
                port,
                PutRequest {
                    lease: 7,
                    ..put(name, "")
                },
            )
            .await;
        }
    };
    let with_keys = LeaseTimeToLiveRequest { id: 7, keys: true };

    attach(&names[..20]).await;
    let mut body = start_call(&cluster, "Lease/LeaseTimeToLive", &with_keys).await;
    await_in_flight(&cluster, |bytes| bytes > 10 * VALUE_BYTES as u64).await;
    let (message, status) = read_to_end(&mut body).await;
    assert_eq!(status.code(), Code::Ok, "{status}");
    let response = LeaseTimeToLiveResponse::decode(&message[5..]).expect("a response");
    assert_eq!((response.id, response.granted_ttl), (7, 3600));
    assert!(response.keys == names[..20]);
    await_in_flight(&cluster, |bytes| bytes < VALUE_BYTES as u64).await;

    let json = r#"{"ID":7,"keys":true}"#;
    let response = http_request(port, "POST /v3/lease/timetolive", &["Host: x"], json).await;
    let body = response.expect("a response").body;
    assert!(body.len() > 20 * VALUE_BYTES && body.contains(r#""grantedTTL":"3600""#));

    attach(&names[20..]).await;
    let result = leases.lease_time_to_live(with_keys).await;
    let status = result.map(drop).expect_err("the keys do not fit");
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_that_exceeds_the_memory_is_sent_in_pieces_unless_it_is_sorted() {
    let Some(cluster) = prepare_without_free_memory() else {
        return;
    };
    let cluster = fill(cluster).await;
    let mut client = connect(&cluster).await;

    let mut expected = Vec::new();
    for key in 0..KEYS {
        let request = RangeRequest {
            key: format!("k{key:02}").into(),
            ..RangeRequest::default()
        };
        expected.extend(client.range(request).await.expect("a key").into_inner().kvs);
    }
    let filtered = RangeRequest {
        min_mod_revision: expected[2].mod_revision,
        ..list(KEYS - 5, SortTarget::Key)
    };
    let page = client.range(filtered).await.expect("a page").into_inner();
    assert!(page.kvs == expected[2..KEYS - 3]);
    assert_eq!((page.count, page.more), (KEYS as i64, true));

    let json = r#"{"key":"aw==","range_end":"bA=="}"#;
    let response = http_request(cluster.members[0].clients, "POST /v3/kv/range", &["Host: x"], json).await;
    let body = response.expect("a response").body;
    assert!(body.len() > KEYS * VALUE_BYTES && body.contains(r#""count":"80"}"#));

    let descending = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        ..list(0, SortTarget::Key)
    };
    for sorted in [list(0, SortTarget::Mod), descending] {
        let status = client.range(sorted).await.map(drop).expect_err("it does not fit");
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    }

    // While a client pauses, the node holds only a piece, and later writes and compactions do not change the response.
    let mut body = start_call(&cluster, "KV/Range", &list(0, SortTarget::Key)).await;
    await_in_flight(&cluster, |bytes| (VALUE_BYTES as u64..4 << 20).contains(&bytes)).await;
    client.put(put("k79", "later")).await.expect("a put");
    let written = client.put(put("a", "")).await.expect("a put").into_inner();
    let revision = written.header.expect("a header").revision;
    let compaction = |revision, physical| CompactionRequest { revision, physical };
    client
        .compact(compaction(revision - 1, false))
        .await
        .expect("a compaction");
    let (message, status) = read_to_end(&mut body).await;
    assert_eq!(status.code(), Code::Ok, "{status}");
    assert!(RangeResponse::decode(&message[5..]).expect("a response").kvs == expected);

    let collected = timeout(TIMEOUT, client.compact(compaction(revision, true))).await;
    collected
        .expect("the list has released its revision")
        .expect("a compaction");
}

async fn start_download(cluster: &Cluster, is_native: bool) -> Streaming<SnapshotResponse> {
    let mut request = Request::new(SnapshotRequest {});
    if is_native {
        request.metadata_mut().insert(backup::FORMAT_HEADER, 1.into());
    }

    let mut client = MaintenanceClient::new(cluster.members[0].channel());
    client.snapshot(request).await.expect("a download").into_inner()
}

async fn finish_download(mut download: Streaming<SnapshotResponse>) -> Code {
    loop {
        match download.message().await {
            Ok(Some(_)) => {}
            Ok(None) => return Code::Ok,
            Err(status) => return status.code(),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_snapshot_download_yields_to_a_waiting_one() {
    let cluster = Cluster::start(1, "majority").await;
    crate::catch_up::fill(&cluster, 0, 16).await;

    let check = async |is_native, permits| {
        let mut stalled = Vec::new();
        for _ in 0..permits {
            stalled.push(start_download(&cluster, is_native).await);
        }
        let waiting = start_download(&cluster, is_native).await;
        assert_eq!(finish_download(waiting).await, Code::Ok);

        let codes = join_all(stalled.into_iter().map(finish_download)).await;
        assert!(codes.contains(&Code::DeadlineExceeded), "{codes:?}");
    };
    tokio::join!(check(false, 1), check(true, 2));
}

/// Starts a call, of whose response only the first window is sent until the test reads it.
async fn start_call(cluster: &Cluster, method: &str, message: &impl Message) -> h2::RecvStream {
    let socket = TcpStream::connect(("127.0.0.1", cluster.members[0].clients)).await;
    let (mut client, connection) = h2::client::handshake(socket.expect("a socket")).await.expect("HTTP/2");
    tokio::spawn(connection);

    let head = http::Request::post(format!("http://127.0.0.1/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    let (response, mut request) = client
        .send_request(head.body(()).expect("a request"), false)
        .expect("a stream");
    let length = u32::try_from(message.encoded_len()).expect("a short message");
    let message = [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat();
    request.send_data(Bytes::from(message), true).expect("an open stream");
    response.await.expect("headers").into_body()
}

async fn read_to_end(body: &mut h2::RecvStream) -> (Vec<u8>, Status) {
    let mut received = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.expect("no reset");
        body.flow_control()
            .release_capacity(data.len())
            .expect("received bytes");
        received.extend_from_slice(&data);
    }

    let trailers = body.trailers().await.expect("no reset").expect("trailers");
    (received, Status::from_header_map(&trailers).expect("a status"))
}

/// Deletes all keys with `prev_kv`, stops reading until a list has evicted the response, and returns its status.
async fn evict_deletion(range_end: String) -> Status {
    let cluster = start_with_keys().await;
    let mut other = connect(&cluster).await;
    let before = other.put(put("a", "")).await.expect("a put").into_inner();
    let delete = DeleteRangeRequest {
        key: "k".into(),
        range_end: range_end.into(),
        prev_kv: true,
    };
    let mut body = start_call(&cluster, "KV/DeleteRange", &delete).await;

    let old_keys = RangeRequest {
        revision: before.header.expect("a header").revision,
        ..list(0, SortTarget::Key)
    };
    other.range(old_keys).await.expect("a list");
    read_to_end(&mut body).await.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_applied_write_that_loses_its_response_gets_a_code_that_clients_do_not_retry() {
    // Only the small request takes the fast path.
    let (small, large) = tokio::join!(evict_deletion("l".into()), evict_deletion("l".repeat(100_000)));
    for status in [small, large] {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        assert!(status.message().contains("was applied at revision"), "{status}");
    }
}
