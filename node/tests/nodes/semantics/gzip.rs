//! Tests clients that use gzip compression.

use proto::etcdserverpb::kv_client::KvClient;
use tonic::Code;
use tonic::codec::CompressionEncoding::Gzip;

use super::requests::{key, put};
use super::standalone::StandaloneNode;
use crate::support::grpc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compressed_request_is_served_and_has_the_usual_size_limit() {
    let node = StandaloneNode::start().await;
    let channel = grpc::connect(&node.endpoint).await;
    let mut kv = KvClient::new(channel).send_compressed(Gzip).accept_compressed(Gzip);
    kv.put(put("k", &"v".repeat(10_000))).await.expect("served");
    let found = kv.range(key("k")).await.expect("served").into_inner();
    assert_eq!(found.kvs[0].value.len(), 10_000);
    kv.put(put("large", &"v".repeat(1_000_000))).await.expect("served");
    let found = kv.range(key("large")).await.expect("served");
    assert_eq!(found.metadata().get("grpc-encoding").expect("as etcd"), "gzip");
    assert_eq!(found.get_ref().kvs[0].value, "v".repeat(1_000_000));

    // This request compresses to a few kilobytes, but the limit applies to its uncompressed size.
    let refused = kv.put(put("k", &"v".repeat(8 << 20))).await.expect_err("too large");
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    drop(kv);
    node.stop().await;
}
