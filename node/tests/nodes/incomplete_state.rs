//! A node whose state is lost, new or far behind does not take that state for the cluster's.

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    DefragmentRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest, MemberListRequest,
    StatusRequest,
};
use tonic::{Code, Status};

use crate::catch_up::fill;
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::{move_leader, run_ok};
use crate::support::{Cluster, Member, put};

const LEASE: i64 = 7;

/// Settings with which journals are trimmed early, and a snapshot transfer takes most of a minute.
pub(crate) const SLOW_SNAPSHOTS: &str =
    "[limits]\nmax_log_bytes = \"1MiB\"\nkeep_slots = 0\n\n[catch_up]\nmax_bytes_per_second = \"1MiB\"\n";

/// Renews the lease without credentials, and returns its time to live.
async fn renew(member: &Member) -> Result<i64, Status> {
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: LEASE }]);
    let mut responses = LeaseClient::new(member.channel())
        .lease_keep_alive(requests)
        .await?
        .into_inner();
    Ok(responses.message().await?.expect("a response").ttl)
}

#[track_caller]
fn assert_no_state<T: std::fmt::Debug>(result: Result<T, Status>) {
    let status = result.expect_err("the node does not know its users");
    // The second cause is reported once the node has compared its users with the leader's, which it does periodically.
    let causes = ["no state to read", "has not applied a change of users"];
    assert!(
        status.code() == Code::Unavailable && causes.iter().any(|cause| status.message().contains(cause)),
        "{status}"
    );
}

/// Asserts that the calls that act without the log are rejected.
async fn assert_rejects_unlogged_calls(member: &Member) {
    let (mut leases, mut maintenance) = (
        LeaseClient::new(member.channel()),
        MaintenanceClient::new(member.channel()),
    );
    let (renewed, left, defragmented) = tokio::join!(
        renew(member),
        leases.lease_time_to_live(LeaseTimeToLiveRequest { id: LEASE, keys: false }),
        maintenance.defragment(DefragmentRequest {})
    );
    assert_no_state(renewed);
    assert_no_state(left);
    assert_no_state(defragmented);
}

/// Asserts that no client call or admin route reports from an empty state.
async fn assert_reports_nothing(cluster: &Cluster, index: usize) {
    cluster
        .await_status(index, "the node starts", |status| status.recovered)
        .await;
    let member = &cluster.members[index];
    let (mut members, mut maintenance) = (
        ClusterClient::new(member.channel()),
        MaintenanceClient::new(member.channel()),
    );
    let (listed, status, ()) = tokio::join!(
        members.member_list(MemberListRequest::default()),
        maintenance.status(StatusRequest {}),
        assert_rejects_unlogged_calls(member)
    );
    assert_no_state(listed);
    assert_no_state(status);
    for (path, expected) in [
        ("/readyz", "[-]caught_up failed"),
        ("/health?serializable=true", "the state is incomplete"),
        ("/v1/migration", "the state is incomplete"),
        ("/v1/keyspaces", "does not know the keyspaces"),
        ("/v1/maintenance", "does not know the maintenance permits"),
    ] {
        let page = member.get(path).await.expect("the node responds");
        assert!(page.contains(expected), "{path}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_state_rejects_calls_until_it_knows_its_users() {
    // The journals of a restored cluster begin after the backup, so they cannot rebuild a state.
    let mut old = Cluster::prepare_as("other", 1, "majority");
    old.bootstrap().await;
    enable_auth(old.members[0].channel()).await;
    let file = old.directory.path().join("backup.snap").display().to_string();
    let endpoints = format!("--endpoints=127.0.0.1:{}", old.members[0].clients);
    run_ok(&old, &["snapshot", "save", &file, &endpoints, "--user=root:secret"]).await;
    let mut cluster = crate::restored_cluster::restore_and_grow(file.as_ref()).await;
    cluster.members.iter_mut().for_each(Member::stop);
    std::fs::remove_dir_all(cluster.members[2].data().join("state")).expect("a state");
    cluster.members[2].start(false);
    assert_reports_nothing(&cluster, 2).await;
    // Without the catalogue, the node cannot tell whether a placed keyspace needs a member.
    let status = cluster.members[2].status().await.expect("the node responds");
    let mut next = status.newest().expect("a configuration").configuration.clone();
    next.epoch.0 += 1;
    let change = serde_json::json!({ "configuration": next }).to_string();
    let response = cluster.members[2]
        .post("/v1/reconfigure", &change)
        .await
        .expect("the node responds");
    assert!(response.contains("does not know the keyspaces"), "{response}");

    cluster.members[..2].iter_mut().for_each(|member| member.start(false));
    let member = &cluster.members[2];
    let is_ready = async || member.get("/readyz").await.filter(|page| page == "ok\n");
    cluster.until("the node has a snapshot", is_ready).await;
    let rejected = renew(member).await.expect_err("authentication is enabled");
    assert_eq!(rejected.message(), "etcdserver: user name is empty");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_new_disk_rejects_calls_until_it_has_the_log() {
    let mut cluster = Cluster::start(3, "majority").await;
    move_leader(&cluster, 1).await;
    cluster.members[2].kill();
    std::fs::remove_dir_all(cluster.members[2].data()).expect("a data directory");
    run_ok(&cluster, &["member", "replace", "n3", "--out=n3.join.toml"]).await;
    cluster.members[..2].iter_mut().for_each(Member::kill);
    cluster.members[2].arguments.push("--trust-join-document".to_owned());
    cluster.members[2].join("n3.join.toml");
    assert_reports_nothing(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_fetches_a_snapshot_renews_leases_only_while_its_users_are_current() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SLOW_SNAPSHOTS);
    cluster.bootstrap().await;
    move_leader(&cluster, 1).await;
    let grant = LeaseGrantRequest { id: LEASE, ttl: 600 };
    LeaseClient::new(cluster.members[2].channel())
        .lease_grant(grant)
        .await
        .expect("a lease");
    cluster.members[2].stop();
    let mut client = cluster.members[0].client().await.expect("it listens");
    client.put(put("missed", "x")).await.expect("two of three vote");
    let missed = cluster
        .await_status(0, "the write is applied", |status| status.revision > 1)
        .await
        .applied;
    fill(&cluster, 0, 48).await;
    for index in 0..2 {
        cluster
            .await_status(index, "the journal is trimmed", |status| status.trimmed > missed)
            .await;
    }
    cluster.members[2].start(false);
    cluster
        .await_status(2, "the transfer begins", |status| status.catching_up.is_some())
        .await;
    assert_eq!(
        renew(&cluster.members[2]).await.expect("authentication is disabled"),
        600
    );

    enable_auth(cluster.members[0].channel()).await;
    assert_rejects_unlogged_calls(&cluster.members[2]).await;
}
