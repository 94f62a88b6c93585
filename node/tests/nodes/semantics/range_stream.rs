//! Tests that `RangeStream` returns the same result as `Range`.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::requests::{key, put, span};
use super::standalone::StandaloneNode;
use crate::support::grpc;

/// Reads a whole stream, and returns the number of chunks and their combined content.
async fn read_all(kv: &mut KvClient<Channel>, range: RangeRequest) -> Result<(usize, RangeResponse), Status> {
    let mut stream = kv.range_stream(range).await?.into_inner();
    let (mut chunks, mut whole) = (0, RangeResponse::default());
    while let Some(chunk) = stream.message().await? {
        assert!(whole.header.is_none(), "a chunk followed the last one");
        let mut chunk = chunk.range_response.expect("there is nothing else in it");
        chunks += 1;
        whole.kvs.append(&mut chunk.kvs);
        (whole.header, whole.count, whole.more) = (chunk.header, chunk.count, chunk.more);
    }
    assert!(whole.header.is_some(), "the end is missing");
    Ok((chunks, whole))
}

/// Clients watch from the revision in the last chunk, so writes during the stream must have later revisions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_chunk_has_the_revision_at_which_the_keys_were_read() {
    let node = StandaloneNode::start().await;
    let mut kv = KvClient::new(grpc::connect(&node.endpoint).await);
    let mut newest = 0;
    for number in 0..9 {
        let written = kv.put(put(&format!("k{number}"), &"v".repeat(900_000))).await;
        newest = written
            .expect("written")
            .into_inner()
            .header
            .expect("a header")
            .revision;
    }
    for asked in [0, newest] {
        let range = RangeRequest {
            revision: asked,
            ..span("k", "l")
        };
        let before = kv.range(key("none")).await.expect("read").into_inner().header;
        let mut stream = kv.range_stream(range).await.expect("it begins").into_inner();
        let first = stream.message().await.expect("a piece").expect("of many");
        assert_eq!(first.range_response.expect("it has keys").header, None);
        let late = kv.put(put("k-late", "")).await.expect("written").into_inner().header;
        let mut end = None;
        while let Some(chunk) = stream.message().await.expect("a piece") {
            end = chunk.range_response.expect("it has keys").header;
        }
        assert_eq!(end, before, "{late:?} is in no piece, and not before the end");
    }
    drop(kv);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_chunks_add_up_to_the_range_response() {
    let node = StandaloneNode::start().await;
    let mut kv = KvClient::new(grpc::connect(&node.endpoint).await);
    for number in (0..9).rev() {
        let value = "v".repeat(400_000);
        kv.put(put(&format!("k{number}"), &value)).await.expect("written");
    }
    let all = || span("k", "l");
    let limited = |limit| RangeRequest { limit, ..all() };
    let by_creation = |range| RangeRequest {
        sort_target: 2,
        ..range
    };
    let past = RangeRequest { revision: 5, ..all() };
    let keys = RangeRequest {
        keys_only: true,
        ..all()
    };
    let count = RangeRequest {
        count_only: true,
        ..all()
    };
    for (range, least) in [
        (all(), 4),
        (limited(1), 1),
        (limited(2), 1),
        (limited(4), 2),
        (limited(500), 4),
        (limited(7), 3),
        (limited(9), 4),
        (limited(100), 4),
        (past, 2),
        (keys, 1),
        (count, 1),
        (key("k3"), 1),
        (key("none"), 1),
        (by_creation(all()), 1),
        (by_creation(limited(2)), 1),
        (by_creation(key("none")), 1),
    ] {
        let expected = kv.range(range.clone()).await.expect("read").into_inner();
        let (chunks, found) = read_all(&mut kv, range.clone()).await.expect("read in pieces");
        assert!(found == expected, "{range:?}");
        assert!(chunks >= least, "{chunks} pieces of {range:?}");
    }

    let sorted = RangeRequest { sort_order: 2, ..all() };
    let filtered = RangeRequest {
        min_mod_revision: 1,
        ..all()
    };
    let future = RangeRequest { revision: 100, ..all() };
    for (range, code, text) in [
        (
            sorted,
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            by_creation(RangeRequest { sort_order: 1, ..all() }),
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            filtered,
            Code::Unimplemented,
            "RangeStream does not support revision filters",
        ),
        (
            future,
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (key(""), Code::InvalidArgument, "etcdserver: key is not provided"),
    ] {
        let refused = read_all(&mut kv, range).await.expect_err(text);
        assert_eq!((refused.code(), refused.message()), (code, text));
    }
    drop(kv);
    node.stop().await;
}
