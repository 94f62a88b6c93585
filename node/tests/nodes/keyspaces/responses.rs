//! The memory for responses, which all clients and keyspaces share.

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::range_request::SortTarget;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::Channel;

use super::{put_with_retry, retry_until_ok};
use crate::support::{Cluster, put};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_overtake_an_unread_response_and_wait_for_memory_instead_of_failing() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set("limits.memory_budget=128MiB");
    cluster.bootstrap().await;
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..KEYS {
        put_with_retry(&cluster, cluster.members[0].clients, put(&format!("k{key:02}"), &value)).await;
    }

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
