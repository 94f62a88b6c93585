//! A node's identity across lost disks, unresponsive peers and frozen processes that resume.

use proto::etcdserverpb::RangeRequest;
use quorum::NodeId;
use rustix::process::Signal;

use super::{SELF_JOIN_SETTINGS, await_voter, eventually, status_in};
use crate::keyspaces::put_with_retry;
use crate::support::admin::{run_failing, run_ok, run_until};
use crate::support::{Cluster, Member, free_port, put};

/// Starts three nodes with the keyspace `orders`, and waits until all of them vote in both logs.
async fn running_cluster() -> Cluster {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS);
    cluster.members.iter_mut().for_each(|member| member.start(true));
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    run_until(
        &cluster,
        &["keyspace", "create", "orders", "--home=region-1"],
        "is led from",
    )
    .await;
    for node in 1..=3 {
        await_voter(&cluster, node, 1).await;
    }
    cluster
}

fn wipe(member: &mut Member) {
    member.stop();
    std::fs::remove_dir_all(member.data()).expect("it has run");
}

fn signal_first_two(cluster: &Cluster, signal: Signal) {
    cluster.members[..2].iter().for_each(|member| member.signal(signal));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_waits_for_unresponsive_peers_and_serves_no_data() {
    let mut cluster = running_cluster().await;
    wipe(&mut cluster.members[2]);
    signal_first_two(&cluster, Signal::STOP);
    cluster.members[2].start(true);
    let third = &cluster.members[2];
    eventually(&cluster, "a round of calls without an answer", async || {
        third.data().exists() || third.read_log().contains("no UDP answer")
    })
    .await;
    assert!(!third.data().exists(), "it has bootstrapped again");
    signal_first_two(&cluster, Signal::CONT);
    await_voter(&cluster, 3, 2).await;

    wipe(&mut cluster.members[2]);
    run_ok(&cluster, &["member", "replace", "n3", "--out=n3.join.toml"]).await;
    signal_first_two(&cluster, Signal::STOP);
    cluster.members[2].join("n3.join.toml");
    let status = ["status", &format!("--endpoints=127.0.0.1:{}", cluster.members[2].http)];
    let text = run_until(&cluster, &status, "confirm that the join document is unused").await;
    assert!(text.contains("no UDP answer"), "{text}");
    assert!(!cluster.members[2].data().exists(), "it has used the document");
    cluster.members[2].kill();
    cluster.members[2].arguments.push("--trust-join-document".to_owned());
    cluster.members[2].start(false);
    let third = &cluster.members[2];
    eventually(&cluster, "its start", async || status_in(third, "").await.recovered).await;
    let ready = third.get("/readyz").await.expect("it runs");
    assert!(ready.contains("[-]caught_up failed"), "{ready}");
    let read = RangeRequest {
        key: "k".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    let mut client = third.client().await.expect("it listens");
    let refusal = client.range(read).await.expect_err("it has no state");
    assert!(refusal.message().contains("no state to read"), "{refusal}");
    let endpoints = format!("--endpoints=127.0.0.1:{}", third.clients);
    run_failing(&cluster, &["snapshot", "save", "empty.snap", &endpoints]).await;
    signal_first_two(&cluster, Signal::CONT);
    assert_eq!(cluster.await_agreement().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_process_that_wakes_up_disconnects() {
    let mut cluster = running_cluster().await;
    cluster.members[2].signal(Signal::STOP);
    // Start the same node as if on another machine, with other ports and an empty disk.
    cluster.add_joining_node(4);
    let settings = std::fs::read_to_string(cluster.members[2].settings()).expect("they were written");
    let successor = &mut cluster.members[3];
    std::fs::write(successor.settings(), settings).expect("written");
    let (peers, clients, http) = (free_port(), successor.clients, successor.http);
    successor.arguments = vec![
        "--set=data_dir=".to_owned() + &successor.data().display().to_string(),
        format!("--set=listen.peers=127.0.0.1:{peers}"),
        format!("--set=listen.clients=127.0.0.1:{clients}"),
        format!("--set=listen.http=127.0.0.1:{http}"),
    ];
    successor.start(false);
    put_with_retry(&cluster, clients, put("k", "at the successor")).await;

    cluster.members[2].signal(Signal::CONT);
    let old_port = cluster.members[2].peers;
    eventually(&cluster, "the old process releases its port for peers", async || {
        std::net::UdpSocket::bind(("127.0.0.1", old_port)).is_ok()
    })
    .await;
    let old = &cluster.members[2];
    eventually(&cluster, "the old process is not ready", async || {
        old.get("/readyz")
            .await
            .is_some_and(|checks| checks.contains("[-]staying failed"))
    })
    .await;
    assert!(cluster.members[2].is_alive(), "its supervisor would start it again");
    put_with_retry(&cluster, clients, put("k", "still at the successor")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demotion_outlasts_a_lost_disk_and_a_removed_member_that_is_allowed_votes_again() {
    let mut cluster = running_cluster().await;
    let accept = ["--accept-risk=one-node-stops"];
    run_ok(&cluster, &[&["member", "remove", "n3"], &accept[..]].concat()).await;
    run_ok(&cluster, &["member", "allow", "3"]).await;
    wipe(&mut cluster.members[2]);
    cluster.members[2].start(false);
    await_voter(&cluster, 3, 2).await;

    run_ok(&cluster, &[&["member", "demote", "n3"], &accept[..]].concat()).await;
    let incarnation = |status: status::NodeStatus| status.member(NodeId(3)).map(|member| member.incarnation);
    let before = incarnation(status_in(&cluster.members[0], "").await);
    wipe(&mut cluster.members[2]);
    cluster.members[2].start(false);
    let third = &cluster.members[2];
    eventually(&cluster, "a new identity", async || {
        incarnation(status_in(third, "").await) > before
    })
    .await;
    assert!(!third.data().join("promotion").exists(), "it would undo the demotion");
    assert!(
        !status_in(third, "")
            .await
            .member(NodeId(3))
            .expect("it is a member")
            .voter
    );
}
