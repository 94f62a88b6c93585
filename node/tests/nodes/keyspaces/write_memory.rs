//! Large writes, and the keys that they read, wait for memory.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;
use tonic::Status;

use super::{put_with_retry, retry_until_ok};
use crate::support::{Cluster, TIMEOUT, put};

/// The puts exceed the memory for requests, and the starts of those that wait exceed the connection's window. All values
/// together also exceed the memory for responses.
const KEYS: usize = 250;
const VALUE_BYTES: usize = 200_000;
const KEYS_PER_TXN: usize = 20;

fn with_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(TIMEOUT);
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_their_reads_wait_for_memory_instead_of_failing() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[0].clients, put("a", "")).await;
    let client = cluster.members[0].client().await.expect("the node listens");
    let mut client = client.max_decoding_message_size(usize::MAX);
    let value = "v".repeat(VALUE_BYTES);

    let mut puts = JoinSet::new();
    for key in 0..KEYS {
        let (mut client, request) = (client.clone(), put(&format!("k{key:03}"), &value));
        puts.spawn(async move { client.put(with_timeout(request)).await.expect("a put") });
    }
    puts.join_all().await;

    let mut transactions = JoinSet::new();
    for number in 0..16 {
        let read = Request::RequestRange(RangeRequest {
            key: "k".into(),
            range_end: format!("k{KEYS_PER_TXN:03}").into(),
            sort_order: number % 3,
            ..RangeRequest::default()
        });
        let write = (number % 2 == 0).then(|| Request::RequestPut(put("a", "")));
        let success = write
            .into_iter()
            .chain([read])
            .map(|op| RequestOp { request: Some(op) })
            .collect();
        let (mut client, txn) = (
            client.clone(),
            TxnRequest {
                success,
                ..TxnRequest::default()
            },
        );
        transactions.spawn(async move { client.txn(with_timeout(txn)).await.expect("a response").into_inner() });
    }
    for mut txn in transactions.join_all().await {
        let Some(Response::ResponseRange(range)) = txn.responses.pop().and_then(|op| op.response) else {
            panic!("the last operation is a range")
        };
        assert_eq!(range.kvs.iter().filter(|kv| kv.value == value).count(), KEYS_PER_TXN);
    }

    let delete = DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: true,
    };
    let deleted = client
        .delete_range(with_timeout(delete))
        .await
        .expect("a response")
        .into_inner();
    assert_eq!(deleted.prev_kvs.iter().filter(|kv| kv.value == value).count(), KEYS);
    retry_until_ok(&cluster, async || {
        let memory = cluster.members[0].status().await.and_then(|status| status.memory);
        let released = memory.filter(|memory| memory.in_flight_bytes < VALUE_BYTES as u64);
        released.ok_or_else(|| Status::unavailable(format!("{memory:?}")))
    })
    .await;
}
