//! The clusters of `testkit`, and the clients and certificates that only these tests use.

pub(crate) mod certificates;
pub(crate) mod lease_holder;
pub(crate) mod lists;
pub(crate) mod peer_calls;
pub(crate) mod progress;
pub(crate) mod writer;

use std::time::{Duration, Instant};

use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
pub(crate) use testkit::*;
use tonic::transport::Channel;

/// Writes test data. Repeats a put that the node has rejected only because a busy machine delays its commits.
pub(crate) async fn put_when_admitted(client: &mut KvClient<Channel>, request: PutRequest) {
    let begin = Instant::now();
    while let Err(status) = client.put(request.clone()).await {
        let is_busy = ["etcdserver: too many requests", "etcdserver: no quorum"].contains(&status.message());
        assert!(is_busy && begin.elapsed() < TIMEOUT, "a write: {status:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
