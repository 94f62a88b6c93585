//! Tests that one client's long reads do not block other clients.

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;

use super::requests::{key, put};
use super::standalone::{BLOCKING_PREFIX, StandaloneNode};
use crate::support::grpc;

/// Twice the number of reader threads, and more than the number of runtime threads.
const READS: usize = 16;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_and_gets_overtake_long_reads() {
    let node = StandaloneNode::start().await;
    let channel = grpc::connect(&node.endpoint).await;
    let mut client = KvClient::new(channel.clone());
    let reads: Vec<_> = (0..READS)
        .map(|limit| {
            let mut client = client.clone();
            let range = RangeRequest {
                key: BLOCKING_PREFIX.into(),
                range_end: "z".into(),
                // A read with a small response can cost as much as one with a large response.
                limit: limit as i64,
                ..RangeRequest::default()
            };
            tokio::spawn(async move { client.range(range).await })
        })
        .collect();
    let gate = node.gate.clone();
    tokio::task::spawn_blocking(move || gate.wait_for(READS / 2))
        .await
        .expect("the reads are blocked");

    client.put(put("k", "v")).await.expect("writes go on");
    let found = client.range(key("k")).await.expect("other reads go on").into_inner();
    assert_eq!(found.kvs[0].value, "v");
    assert!(reads.iter().all(|read| !read.is_finished()));

    node.gate.open();
    for read in reads {
        let answer = read
            .await
            .expect("no panic")
            .expect("a long read is answered in the end");
        assert_eq!(answer.into_inner().count, 1, "it sees what is there when it reads");
    }
    drop((client, channel));
    node.stop().await;
}
