//! One client's long reads do not stop other clients.

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::Endpoint;

use super::alone::{HELD, Node};
use super::requests::{key, put};

/// Twice as many as there are threads for them, and more than the runtime has.
const READS: usize = 16;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_and_gets_overtake_long_reads() {
    let node = Node::start().await;
    let endpoint = Endpoint::from_shared(node.endpoint.clone()).expect("an address");
    let channel = endpoint.connect().await.expect("the server listens");
    let mut client = KvClient::new(channel.clone());
    let reads: Vec<_> = (0..READS)
        .map(|limit| {
            let mut client = client.clone();
            let range = RangeRequest {
                key: HELD.into(),
                range_end: "z".into(),
                // A small answer may cost as much as a large one.
                limit: limit as i64,
                ..RangeRequest::default()
            };
            tokio::spawn(async move { client.range(range).await })
        })
        .collect();
    let gate = node.gate.clone();
    tokio::task::spawn_blocking(move || gate.wait_for(READS / 2))
        .await
        .expect("so many are held up");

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
