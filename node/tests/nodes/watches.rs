//! Tests that watch clients miss no event and receive none twice when nodes fail.

#[path = "watches/large_revision.rs"]
mod large_revision;
mod memory;
#[path = "watches/resuming.rs"]
mod resuming;
#[path = "watches/script.rs"]
pub(crate) mod script;

use std::time::Duration;

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{CompactionRequest, LeaseKeepAliveRequest};
use tonic::Request;

use crate::support::writer::Writers;
use crate::support::{Cluster, TIMEOUT, grpc};
use resuming::ResumingWatcher;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_may_begin_at_a_compacted_deletion() {
    let cluster = Cluster::start(3, "majority").await;
    let leader = cluster.leader().await;
    script::run(&cluster.members[leader].endpoint()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_whose_node_dies_resumes_on_another_node_and_misses_no_event() {
    let mut cluster = Cluster::start(3, "majority").await;
    let writers = Writers::start(&cluster, 2, 0);
    let follower = ResumingWatcher::start(&cluster, "w/");
    for round in 0..6 {
        writers.wait_for(&cluster, 60).await;
        follower.wait_for(30).await;
        // Kill whichever node the client watches, which may be the leader.
        let victim = follower.node_index();
        cluster.members[victim].kill();
        if round % 2 == 0 {
            // Compact the history while the client is switching to another node.
            let revision = follower.next_revision() - 1;
            let other = &cluster.members[(victim + 1) % 3];
            if let Some(mut client) = other.client().await {
                let compaction = CompactionRequest {
                    revision,
                    physical: false,
                };
                // The compaction may fail while there is no leader.
                let _ = client.compact(compaction).await;
            }
        }
        cluster.members[victim].start(false);
    }
    let acknowledged = writers.stop().await;
    let content = cluster.await_agreement().await;
    let last = content.iter().map(|(.., revision)| *revision).max().unwrap_or_default();
    let received = tokio::time::timeout(TIMEOUT, follower.finish(last)).await;
    let received = received.unwrap_or_else(|_| panic!("the client did not receive all events\n{}", cluster.logs()));
    assert!(acknowledged.len() >= 360);
    // Each key is put only once, so the final keys correspond to all events.
    let mut happened: Vec<_> = content.into_iter().filter(|(key, ..)| key.starts_with(b"w/")).collect();
    happened.sort_by_key(|(.., revision)| *revision);
    assert!(
        received == happened,
        "{} of {} events\n{}",
        received.len(),
        happened.len(),
        cluster.logs()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_require_a_leader_are_closed_when_there_is_none() {
    let mut cluster = Cluster::start(3, "majority").await;
    let leader = cluster.leader().await;
    let (survivor, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let endpoint = cluster.members[survivor].endpoint();
    let mut needs = script::Watcher::open(&endpoint, true).await;
    let mut tolerant = script::Watcher::open(&endpoint, false).await;
    for watcher in [&mut needs, &mut tolerant] {
        watcher.watch("k", "").await;
        assert!(watcher.next().await.expect("it begins").created);
    }
    let channel = grpc::connect(&endpoint).await;
    let mut leases = LeaseClient::new(channel);
    let mut silent = Request::new(tokio_stream::pending::<LeaseKeepAliveRequest>());
    let metadata = silent.metadata_mut();
    metadata.insert("hasleader", "true".parse().expect("ASCII"));
    let kept = leases.lease_keep_alive(silent).await;
    let mut kept = kept.expect("there is a leader").into_inner();
    cluster.members[leader].kill();
    cluster.members[other].kill();
    let watched = needs.next().await.expect_err("there is no leader");
    let kept = tokio::time::timeout(TIMEOUT, kept.message()).await;
    let kept = kept.expect("it ends").expect_err("nobody renews leases");
    for ended in [watched, kept] {
        assert_eq!(
            (ended.code(), ended.message()),
            (tonic::Code::Unavailable, "etcdserver: no leader")
        );
    }
    let silent = tokio::time::timeout(Duration::ZERO, tolerant.next()).await;
    assert!(silent.is_err(), "a watch that needs no leader stays open: {silent:?}");
}
