//! V7: neither automatic actions nor `synod status` rely on a member that cannot vote now.

use std::time::Duration;

use quorum::NodeId;
use relay::Bandwidth;
use status::{Abstention, NodeStatus};
use tonic::Code;

use super::{SELF_JOIN_SETTINGS, await_voter, eventually, status_in};
use crate::catch_up::{SETTINGS as SMALL_JOURNALS, fill};
use crate::keyspaces::put_with_retry;
use crate::support::admin::{move_leader, run_failing, run_ok, run_until};
use crate::support::{Cluster, Member, etcdctl, free_port, grpc, put};

/// Starts a node without its data directory, and waits until it reports this reason why it is not admitted.
async fn assert_empty_disk_rejected(cluster: &mut Cluster, index: usize, reason: &str) {
    start_without_volume(&mut cluster.members[index]);
    cluster.await_message(index, reason).await;
    assert!(!cluster.members[index].data().exists(), "it has got an identity");
}

fn start_without_volume(member: &mut Member) {
    std::fs::rename(member.data(), member.data().with_extension("unmounted")).expect("it has run");
    member.start(false);
}

fn mount_volume_again(member: &mut Member) {
    member.kill();
    std::fs::rename(member.data().with_extension("unmounted"), member.data()).expect("it was put aside");
    member.start(false);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_is_not_admitted_if_the_log_would_wait_for_its_promise() {
    let mut cluster = Cluster::prepare_with(5, "counts 4/2", &[], SELF_JOIN_SETTINGS);
    cluster.bootstrap().await;
    run_until(
        &cluster,
        &["keyspace", "create", "orders", "--home=region-1", "--system=majority"],
        "is led from",
    )
    .await;
    // Node 1 leads under a ballot that node 5 has never promised.
    move_leader(&cluster, 2).await;
    cluster.members[4].stop();
    move_leader(&cluster, 1).await;
    cluster.members[3].stop();

    assert_empty_disk_rejected(&mut cluster, 3, "default has no quorum of phase 1 without n4, n5").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "still written")).await;
    assert_eq!(status_in(&cluster.members[0], "").await.epoch, 1);

    // An administrator may take that risk, and the status then reports that writes are blocked.
    cluster.members[3].kill();
    run_ok(&cluster, &["member", "replace", "n4", "--out=n4.join.toml"]).await;
    let text = run_until(&cluster, &["status"], "WRITES DO NOT WORK").await;
    assert!(
        text.contains("`synod member join` writes the join document): n4"),
        "{text}"
    );
    let follower = &cluster.members[1];
    eventually(&cluster, "a follower knows of the stall", async || {
        !status_in(follower, "").await.can_commit()
    })
    .await;

    // Simulate a process that crashed while it created its data directory. The next process continues under the same
    // identity.
    let data = cluster.members[3].data();
    std::fs::create_dir_all(data.join("making")).expect("a directory");
    std::fs::rename(cluster.directory.path().join("n4.join.toml"), data.join("join.toml")).expect("it was written");
    cluster.members[3].start(false);
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "written again")).await;
    await_voter(&cluster, 4, 2).await;
    assert_eq!(status_in(&cluster.members[0], "").await.epoch, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_counts_on_a_member_that_fetches_a_snapshot_or_has_just_died() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], &format!("{SMALL_JOURNALS}{SELF_JOIN_SETTINGS}"));
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(1));
    cluster.set("alpha=8");
    cluster.bootstrap().await;
    move_leader(&cluster, 1).await;

    // The killed node's connections are still open when the request arrives.
    cluster.members[2].kill();
    let (leader, request) = (&cluster.members[0], r#"{"node":"n2","seconds":600}"#);
    let answer = leader.post("/v1/maintenance", request).await.expect("an answer");
    assert!(answer.contains(r#""outcome":"refused""#), "{answer}");

    let gone_at = status_in(&cluster.members[0], "").await.chosen;
    eventually(&cluster, "trimmed journals", async || {
        fill(&cluster, 0, 16).await;
        let [one, two] = [0, 1].map(|index| status_in(&cluster.members[index], ""));
        one.await.trimmed.min(two.await.trimmed) > gone_at + 16
    })
    .await;
    let limit_bandwidth = |bytes_per_second| {
        let bandwidth = Bandwidth {
            bytes_per_second,
            queue: 8_000,
        };
        for from in [1, 2] {
            relay.set_bandwidth(NodeId(from), NodeId(3), Some(bandwidth));
        }
    };
    // The first chunk must arrive well before the transfer times out.
    limit_bandwidth(200_000);
    cluster.members[2].start(false);
    let is_catching_up = |status: NodeStatus| status.abstention(NodeId(3)) == Some(Abstention::CatchingUp);
    eventually(&cluster, "a member that catches up", async || {
        let has_begun = status_in(&cluster.members[2], "").await.catching_up.is_some();
        has_begun && is_catching_up(status_in(&cluster.members[0], "").await)
    })
    .await;
    // At this bandwidth, no snapshot transfer completes during the test.
    limit_bandwidth(50_000);

    let text = run_failing(&cluster, &["maintenance", "request", "n2"]).await;
    assert!(text.contains("without it while n3 is away"), "{text}");
    run_until(&cluster, &["status"], "no further node may be lost; catching up: n3").await;
    let metrics = cluster.members[0].get("/metrics").await.expect("it runs");
    assert!(
        metrics.contains("synod_quorum_slack{phase=\"2\",scope=\"node\"} 0"),
        "{metrics}"
    );
    let present = status_in(&cluster.members[0], "")
        .await
        .active_configurations()
        .remove(0);
    let mut without_second = present.proposal().clone();
    without_second.members.remove(1);
    let without_second = present.followed_by(without_second).expect("safe");
    let accept = ["one-node-stops"];
    let request = serde_json::json!({ "configuration": without_second.proposal(), "accept": accept }).to_string();
    let answer = cluster.members[0]
        .post("/v1/reconfigure", &request)
        .await
        .expect("an answer");
    assert!(answer.contains("n3 does not vote: it is catching up"), "{answer}");

    // The leader still answers reads, which n3 confirms. It cannot if n2 has just led, or if a background write is in
    // flight when n2 stops (D2). The disk is then rejected for lack of a leader, and the step is repeated.
    let reason = "default has no quorum of phase 2 without n2, n3";
    for attempt in 1.. {
        move_leader(&cluster, 1).await;
        cluster.members[1].stop();
        let logged_before = cluster.members[1].read_log().len();
        start_without_volume(&mut cluster.members[1]);
        let is_rejected = async || {
            let log = cluster.members[1].read_log();
            let mut lines = log[logged_before..].lines();
            lines
                .find(|line| line.contains("synod member replace 2"))
                .map(str::to_owned)
        };
        let rejection = cluster.until("n1 rejects the empty disk", is_rejected).await;
        assert!(!cluster.members[1].data().exists(), "it has got an identity");
        run_until(&cluster, &["status"], "WRITES DO NOT WORK").await;
        mount_volume_again(&mut cluster.members[1]);
        put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
        if rejection.contains(reason) {
            break;
        }
        assert!(attempt < 4, "{rejection}\n{}", cluster.logs());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_keyspace_neither_fails_its_writes_nor_blocks_maintenance() {
    let mut cluster = Cluster::prepare(5, "majority");
    let ports: Vec<u16> = cluster.members.iter().map(|_| free_port()).collect();
    for (member, port) in cluster.members.iter_mut().zip(&ports) {
        member.set(&format!("listen.keyspaces=orders=127.0.0.1:{port}"));
        member.start(true);
    }
    cluster.leader().await;
    run_until(
        &cluster,
        &["keyspace", "create", "orders", "--home=region-1", "--system=majority"],
        "is led from",
    )
    .await;
    put_with_retry(&cluster, ports[4], put("k", "v")).await;

    // These changes are rejected, because the keyspace would immediately revert them to follow the cluster.
    for change in [&["member", "remove", "n5"], &["member", "demote", "n5"]] {
        let text = run_failing(&cluster, &[&change[..], &["--keyspace=orders"]].concat()).await;
        assert!(text.contains("Make the change without --keyspace"), "{text}");
    }

    cluster.members[4].stop();
    std::fs::remove_dir_all(cluster.members[4].data().join("keyspaces/1")).expect("it has served the keyspace");
    cluster.members[4].start(false);
    run_until(&cluster, &["status", "--keyspace=orders"], "NOT SERVED by n5").await;

    let mut client = proto::etcdserverpb::kv_client::KvClient::new(grpc::local_channel(ports[4]));
    eventually(
        &cluster,
        "the error after which etcd's client tries another node",
        async || {
            let refusal = client.put(put("k", "w")).await.expect_err("it is not served");
            (refusal.code(), refusal.message()) == (Code::Unavailable, "there is no connection available")
                && refusal.metadata().contains_key("synod-reason")
        },
    )
    .await;
    let endpoints = [ports[0], ports[4]].map(|port| format!("127.0.0.1:{port}")).join(",");
    for _ in 0..8 {
        let endpoints = endpoints.clone();
        let written = tokio::task::spawn_blocking(move || etcdctl(&endpoints, &["put", "k", "x"]));
        written.await.expect("etcdctl succeeds");
    }

    let at_fifth = format!("--endpoints=127.0.0.1:{}", cluster.members[4].http);
    run_until(
        &cluster,
        &["maintenance", "request", "n2", "--duration=2h", &at_fifth],
        "n2 is in maintenance",
    )
    .await;

    // A drain renews that maintenance permit, and must not shorten it.
    let settings = format!("--settings={}", cluster.members[1].settings().display());
    run_until(&cluster, &["drain", "--linger=0s", "--wait=1m", &settings], "drained").await;
    let listed: serde_json::Value =
        serde_json::from_str(&run_ok(&cluster, &["maintenance", "-o", "json"]).await).expect("JSON");
    let permit = &listed["leaves"][0];
    assert!(
        permit["kind"] == "taken" && permit["seconds_left"].as_u64() > Some(3600),
        "{listed}"
    );
}
