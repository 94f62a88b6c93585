//! Clients cancel calls and retry them, also through other nodes.

use std::time::Duration;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest};
use proto::v3electionpb::CampaignRequest;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use quorum::NodeId;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

use crate::keyspaces::get_with_retry;
use crate::out_of_service::next_endpoint::assert_redirected;
use crate::support::admin::{move_leader, run_ok, words};
use crate::support::observe::eventually;
use crate::support::{Cluster, Signal, put, read_prefix};

/// How long a node gets to do what it must not do.
const SETTLING_TIME: Duration = Duration::from_millis(500);

/// The names of a lock and an election.
const QUEUES: [&str; 2] = ["lock", "election"];

type QueueCalls = [JoinHandle<Result<(), Status>>; 2];

/// Writes through a node, and returns the revision.
async fn write(cluster: &Cluster, node: usize, key: &str, value: &str) -> i64 {
    let mut client = KvClient::new(cluster.members[node].channel());
    let written = cluster.until("a put", async || client.put(put(key, value)).await.ok());
    written.await.into_inner().header.expect("a header").revision
}

/// Grants the leases 1 to 3, and lets the first one hold the lock and lead the election.
async fn prepare_queues(cluster: &Cluster, node: usize) {
    let mut leases = LeaseClient::new(cluster.members[node].channel());
    for id in 1..=3 {
        leases
            .lease_grant(LeaseGrantRequest { id, ttl: 600 })
            .await
            .expect("a lease");
    }
    await_acquired(join_queues(cluster, node, 1)).await;
}

fn join_queues(cluster: &Cluster, node: usize, lease: i64) -> QueueCalls {
    join_queues_with(cluster, node, lease, &MetadataMap::new())
}

fn join_queues_with(cluster: &Cluster, node: usize, lease: i64, metadata: &MetadataMap) -> QueueCalls {
    let channel = cluster.members[node].channel();
    let (mut locks, mut elections) = (LockClient::new(channel.clone()), ElectionClient::new(channel));
    let name = QUEUES[0].into();
    let lock = Request::from_parts(metadata.clone(), Extensions::new(), LockRequest { name, lease });
    let (name, value) = (QUEUES[1].into(), "me".into());
    let campaign = CampaignRequest { name, lease, value };
    let campaign = Request::from_parts(metadata.clone(), Extensions::new(), campaign);
    [
        tokio::spawn(async move { locks.lock(lock).await.map(drop) }),
        tokio::spawn(async move { elections.campaign(campaign).await.map(drop) }),
    ]
}

async fn await_acquired(calls: QueueCalls) {
    for call in calls {
        call.await.expect("no panic").expect("the call succeeds");
    }
}

async fn await_waiting_calls(cluster: &Cluster, node: usize, calls: f64) {
    let watches = async || cluster.members[node].metric("synod_watches").await == Some(calls);
    eventually(cluster, "the calls wait", watches).await;
}

async fn revoke(cluster: &Cluster, node: usize, id: i64) {
    let mut leases = LeaseClient::new(cluster.members[node].channel());
    leases
        .lease_revoke(LeaseRevokeRequest { id })
        .await
        .expect("a revocation");
}

/// Returns the leases in each queue, from first to last.
async fn read_queues(cluster: &Cluster, node: usize) -> Vec<Vec<i64>> {
    let (mut client, mut queues) = (KvClient::new(cluster.members[node].channel()), Vec::new());
    for name in QUEUES {
        let mut keys = read_prefix(&mut client, name).await.kvs;
        keys.sort_by_key(|key| key.create_revision);
        queues.push(keys.iter().map(|key| key.lease).collect());
    }
    queues
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_cleanup_does_not_release_what_a_retry_has_acquired() {
    // On a busy machine, the leadership must not move to the node that is paused.
    let timing = "[timing]\nslow_node_threshold = \"0\"\nelection_timeout = \"4s\"\nrequest_timeout = \"30s\"";
    let mut cluster = Cluster::prepare_with(3, "majority", &[], timing);
    let leader = cluster.bootstrap().await;
    let paused = (leader + 1) % 3;
    prepare_queues(&cluster, leader).await;
    for (lease, compacts) in [(2, false), (3, true)] {
        let first = join_queues(&cluster, paused, lease);
        await_waiting_calls(&cluster, paused, 2.0).await;
        cluster.members[paused].signal(Signal::STOP);
        first.iter().for_each(JoinHandle::abort);
        revoke(&cluster, leader, lease - 1).await;
        if compacts {
            let (revision, physical) = (write(&cluster, leader, "k", "v").await, false);
            let mut client = KvClient::new(cluster.members[leader].channel());
            client
                .compact(CompactionRequest { revision, physical })
                .await
                .expect("a compaction");
        }
        await_acquired(join_queues(&cluster, leader, lease)).await;
        cluster.members[paused].signal(Signal::CONT);
        await_waiting_calls(&cluster, paused, 0.0).await;
        write(&cluster, paused, "k", "v").await;
        assert_eq!(read_queues(&cluster, leader).await, [[lease]; 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_keeps_its_place_in_the_queue_until_it_is_cancelled_itself() {
    let cluster = Cluster::start(1, "majority").await;
    prepare_queues(&cluster, 0).await;
    let first = join_queues(&cluster, 0, 2);
    await_waiting_calls(&cluster, 0, 2.0).await;
    let (last, retry) = (join_queues(&cluster, 0, 3), join_queues(&cluster, 0, 2));
    await_waiting_calls(&cluster, 0, 6.0).await;
    first.iter().for_each(JoinHandle::abort);
    sleep(SETTLING_TIME).await;
    assert_eq!(read_queues(&cluster, 0).await, [[1, 2, 3]; 2]);
    retry.iter().for_each(JoinHandle::abort);
    let has_left = async || read_queues(&cluster, 0).await == [[1, 3]; 2];
    eventually(&cluster, "the retry leaves the queues", has_left).await;
    revoke(&cluster, 0, 1).await;
    await_acquired(last).await;
}

/// Returns the header by which a node recognizes etcd's Go client.
fn go_client() -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert("client-api-version", "3.6".parse().expect("text"));
    metadata
}

async fn await_errors(calls: QueueCalls) -> Vec<Status> {
    let mut errors = Vec::new();
    for call in calls {
        errors.push(call.await.expect("no panic").expect_err("the node no longer serves"));
    }
    errors
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_call_keeps_its_place_when_its_node_is_restarted_or_removed() {
    let mut cluster = Cluster::start(3, "majority").await;
    move_leader(&cluster, 1).await;
    prepare_queues(&cluster, 0).await;
    let first = join_queues_with(&cluster, 1, 2, &go_client());
    await_waiting_calls(&cluster, 1, 2.0).await;
    let last = join_queues(&cluster, 0, 3);
    await_waiting_calls(&cluster, 0, 2.0).await;

    cluster.members[1].stop();
    cluster.members[1].start(false);
    for error in await_errors(first).await {
        assert_redirected(&error, "server stopped");
    }
    let second = join_queues_with(&cluster, 2, 2, &go_client());
    await_waiting_calls(&cluster, 2, 2.0).await;
    assert_eq!(read_queues(&cluster, 0).await, [[1, 2, 3]; 2]);

    write(&cluster, 1, "k", "v").await;
    run_ok(&cluster, &words("member remove n3 --accept-risk one-node-stops")).await;
    for error in await_errors(second).await {
        assert_redirected(&error, "server stopped");
    }
    let third = join_queues_with(&cluster, 1, 2, &go_client());
    revoke(&cluster, 0, 1).await;
    await_acquired(third).await;
    assert_eq!(read_queues(&cluster, 0).await, [[2, 3]; 2]);

    revoke(&cluster, 0, 2).await;
    await_acquired(last).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_call_is_not_redirected_unless_it_is_repeated_with_its_lease() {
    let mut cluster = Cluster::start(1, "majority").await;
    prepare_queues(&cluster, 0).await;
    let without_lease = join_queues_with(&cluster, 0, 0, &go_client());
    let other_client = join_queues(&cluster, 0, 2);
    await_waiting_calls(&cluster, 0, 4.0).await;

    cluster.members[0].stop();
    for calls in [without_lease, other_client] {
        for error in await_errors(calls).await {
            assert_eq!(error.message(), "etcdserver: server stopped");
        }
    }
}

/// Cancels a put at the node `offset` places after the leader, while that node is cut off.
async fn check_cancelled_put(offset: usize) {
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.set("timing.request_timeout=30s");
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(10));
    let isolated = (cluster.bootstrap().await + offset) % 3;
    let others = [(isolated + 1) % 3, (isolated + 2) % 3];
    let id = |index: usize| NodeId(cluster.members[index].node);
    let links = others
        .map(|other| [(id(isolated), id(other)), (id(other), id(isolated))])
        .concat();
    write(&cluster, isolated, "key", "first").await;
    let mut client = KvClient::new(cluster.members[isolated].connect().await);

    links.iter().for_each(|(from, to)| relay.cut(*from, *to));
    let cancelled = timeout(SETTLING_TIME, client.put(put("key", "old"))).await;
    assert!(!matches!(cancelled, Ok(Ok(_))));
    sleep(2 * SETTLING_TIME).await;
    write(&cluster, others[0], "key", "new").await;
    links.iter().for_each(|(from, to)| relay.heal(*from, *to));

    write(&cluster, isolated, "other", "v").await;
    sleep(SETTLING_TIME).await;
    assert_eq!(
        get_with_retry(&cluster, cluster.members[isolated].clients, "key").await,
        "new"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_does_not_forward_a_cancelled_put() {
    check_cancelled_put(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healed_link_does_not_bring_back_a_cancelled_put() {
    check_cancelled_put(1).await;
}
