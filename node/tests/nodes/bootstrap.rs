//! `synod bootstrap`: empty nodes wait for it, and it creates a cluster only once (A15, A16, A18).

mod namesakes;

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::backup::json_output;
use crate::keyspaces::{get_with_retry, put_with_retry};
use crate::support::admin::{run_failing, run_ok, synod, words};
use crate::support::observe::eventually;
use crate::support::{Cluster, Member, http_request, put};

const SELF_JOIN: &str = "[self_join]\nrole = \"voter\"";

/// Returns the command with one node as its only endpoint.
fn command_at(member: &Member, flags: &str) -> String {
    format!("bootstrap --endpoints 127.0.0.1:{} {flags}", member.http)
}

fn has_data(member: &Member) -> bool {
    member.data().join("journal").exists()
}

/// Waits until a node gives a reason with these words on its admin port.
async fn await_reason(cluster: &Cluster, index: usize, part: &str) {
    eventually(cluster, part, async || {
        let reason = cluster.members[index].get("/v1/status").await;
        reason.is_some_and(|reason| reason.contains(part))
    })
    .await;
}

async fn start_waiting(cluster: &mut Cluster, indexes: &[usize]) {
    for index in indexes {
        cluster.members[*index].start(false);
    }
    for index in indexes {
        await_reason(cluster, *index, "synod bootstrap").await;
    }
}

/// Creates a cluster of three nodes with the key `k`.
async fn create_cluster() -> Cluster {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN);
    start_waiting(&mut cluster, &[0, 1, 2]).await;
    run_ok(&cluster, &words(&command_at(&cluster.members[0], "--wait 60s"))).await;
    cluster.leader().await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    cluster.await_agreement().await;
    cluster
}

fn wipe(member: &mut Member) {
    member.kill();
    fs::remove_dir_all(member.data()).expect("it has run");
}

async fn assert_initial_identities(cluster: &Cluster) {
    let leader = cluster.leader().await;
    let status = cluster.members[leader].status().await.expect("it responds");
    let incarnations = Vec::from_iter(status.members.iter().map(|member| member.incarnation));
    assert_eq!(incarnations, [1, 1, 1]);
    assert_eq!(status.identity.map(|identity| identity.id), Some(status.cluster_id));
    for member in &cluster.members {
        assert!(!member.data().join("bootstrap-permit").exists());
        assert_eq!(member.status().await.expect("it responds").identity, status.identity);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_creates_the_cluster_and_a_repetition_changes_nothing() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[admin]\ntoken_file = \"token\"");
    for (file, token) in [
        ("token", "the-token-of-this-cluster"),
        ("wrong", "another-clusters-token"),
    ] {
        fs::write(cluster.directory.path().join(file), token).expect("written");
    }
    start_waiting(&mut cluster, &[0, 1, 2]).await;
    assert_eq!(cluster.members[0].get("/livez").await.as_deref(), Some("ok\n"));

    for flags in ["--wait 60s", "--token-file wrong"] {
        let refusal = run_failing(&cluster, &words(&command_at(&cluster.members[1], flags))).await;
        assert!(refusal.contains("admin token"), "{refusal}");
    }
    assert!(cluster.members.iter().all(|member| !member.data().exists()));

    let line = command_at(&cluster.members[1], "--token-file token --wait 60s -o json");
    let created = json_output(&synod(&cluster, &words(&line)).await);
    assert_eq!(created, json!({ "created": true, "members": ["n1", "n2", "n3"] }));
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    assert_eq!(json_output(&synod(&cluster, &words(&line)).await)["created"], false);
    assert_eq!(get_with_retry(&cluster, cluster.members[2].clients, "k").await, "v");
    assert_initial_identities(&cluster).await;

    for (index, outcome) in [(1, "denied"), (1, "succeeded"), (0, "succeeded"), (2, "succeeded")] {
        eventually(&cluster, "the audit log has the request", async || {
            let log = cluster.members[index].read_log();
            let mut events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            events.any(|event| event["action"] == "cluster.bootstrap" && event["outcome"] == outcome)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_member_is_awaited_and_concurrent_commands_create_one_cluster() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN);
    start_waiting(&mut cluster, &[0, 1]).await;
    let refusal = run_failing(&cluster, &words(&command_at(&cluster.members[0], "--wait 0s"))).await;
    assert!(refusal.contains("Missing: node 3"), "{refusal}");
    assert!(cluster.members.iter().all(|member| !member.data().exists()));

    cluster.members[2].start(false);
    let lines = [0, 2].map(|index| command_at(&cluster.members[index], "--wait 60s"));
    let (first, second) = (words(&lines[0]), words(&lines[1]));
    tokio::join!(run_ok(&cluster, &first), run_ok(&cluster, &second));
    assert_initial_identities(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_bootstrap_is_finished() {
    let prepare = |member: &Member| {
        fs::create_dir_all(member.data()).expect("created");
        let permit = format!("node {} of test\n{}", member.node, json!({ "is_prepared": true }));
        fs::write(member.data().join("bootstrap-permit"), permit).expect("written");
    };

    // Only the first disk was prepared, so the command must be repeated.
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN);
    prepare(&cluster.members[0]);
    start_waiting(&mut cluster, &[0, 1, 2]).await;
    assert!(!cluster.members.iter().any(has_data));
    run_ok(&cluster, &words(&command_at(&cluster.members[2], "--wait 60s"))).await;
    assert_initial_identities(&cluster).await;

    // All were prepared, and the third node was down while the others started.
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN);
    prepare(&cluster.members[2]);
    cluster.members[..2].iter_mut().for_each(|member| member.start(true));
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    cluster.members[2].start(false);
    assert_initial_identities(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_majority_creates_no_cluster_whether_or_not_the_last_member_responds() {
    let mut cluster = create_cluster().await;
    cluster.members[2].kill();
    cluster.members[..2].iter_mut().for_each(wipe);
    start_waiting(&mut cluster, &[0, 1]).await;
    let refusal = run_failing(&cluster, &words(&command_at(&cluster.members[0], "--wait 0s"))).await;
    assert!(refusal.contains("may have data"), "{refusal}");

    cluster.members[2].start(false);
    await_reason(&cluster, 0, "waiting to join").await;
    let refusal = run_failing(&cluster, &words(&command_at(&cluster.members[0], "--wait 60s"))).await;
    assert!(refusal.contains("existing cluster"), "{refusal}");
    assert!(cluster.members[..2].iter().all(|member| !member.data().exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_member_returns_with_a_new_identity() {
    let mut cluster = create_cluster().await;
    wipe(&mut cluster.members[2]);
    cluster.members[2].start(false);
    let has_rejoined = |status: &status::NodeStatus| status.members.last().is_some_and(|me| me.incarnation == 2);
    cluster.await_status(2, "n3 has a new identity", has_rejoined).await;
    assert_eq!(get_with_retry(&cluster, cluster.members[2].clients, "k").await, "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_members_that_are_all_wiped_wait_and_yield_to_an_endpoint_with_data() {
    let mut cluster = create_cluster().await;
    cluster.members.iter_mut().for_each(wipe);
    start_waiting(&mut cluster, &[0, 1, 2]).await;

    // This node stands for the machines to which the cluster has moved, and which the initial members do not know.
    let moved = Cluster::start(1, "majority").await;
    let (old, new) = (cluster.members[0].http, moved.members[0].http);
    let line = format!("bootstrap --endpoints 127.0.0.1:{old},127.0.0.1:{new} --wait 60s");
    let text = run_ok(&cluster, &words(&line)).await;
    assert!(text.contains("nothing has changed"), "{text}");
    assert!(cluster.members.iter().all(|member| !member.data().exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn unattended_members_agree_on_one_identity_although_they_are_killed_meanwhile() {
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.members[0].start(true);
    await_reason(&cluster, 0, "until a quorum of the initial members").await;
    assert!(!has_data(&cluster.members[0]));

    cluster.members[1..].iter_mut().for_each(|member| member.start(true));
    let has_voted = |member: &Member| member.data().exists();
    while !cluster.members.iter().any(has_voted) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.members.iter_mut().for_each(Member::kill);
    cluster
        .members
        .iter_mut()
        .for_each(|member| member.start(!has_data(member)));
    assert_initial_identities(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_lost_the_record_of_the_identity_takes_the_id_from_its_journal() {
    let mut cluster = create_cluster().await;
    cluster.members[2].stop();
    fs::remove_file(cluster.members[2].data().join("founded.toml")).expect("it was written");
    cluster.members[2].start(false);
    assert_initial_identities(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_prevents_a_second_cluster_but_not_the_end_of_an_interrupted_bootstrap() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[admin]\ntoken_file = \"admin.token\"");
    let directory = cluster.directory.path().to_owned();
    fs::write(directory.join("admin.token"), "the-token-of-this-cluster").expect("written");
    fs::create_dir(directory.join("ca")).expect("created");
    let line = "bootstrap --token-file admin.token";
    start_waiting(&mut cluster, &[0]).await;

    // The first command was killed between its record and its request.
    let headers = &["Authorization: Bearer the-token-of-this-cluster"];
    let checked = http_request(
        cluster.members[0].http,
        "POST /v1/bootstrap",
        headers,
        r#"{"dry_run":true}"#,
    )
    .await;
    let checked: Value = serde_json::from_str(&checked.expect("it responds").body).expect("JSON");
    assert!(!cluster.members[0].data().exists());
    fs::write(
        directory.join("bootstrapped"),
        checked["ticket"].as_str().expect("a ticket"),
    )
    .expect("written");
    run_ok(&cluster, &words(line)).await;
    let first = cluster.await_status(0, "it responds", |_| true).await.cluster_id;

    // The same holds if that command has recorded nothing else.
    for record in [None, checked["ticket"].as_str()] {
        if let Some(record) = record {
            fs::write(directory.join("bootstrapped"), record).expect("written");
        }
        wipe(&mut cluster.members[0]);
        start_waiting(&mut cluster, &[0]).await;
        let refusal = run_failing(&cluster, &words(line)).await;
        assert!(refusal.contains("was created before"), "{refusal}");
        assert!(!cluster.members[0].data().exists());
        run_ok(&cluster, &words(&format!("{line} --new"))).await;
        assert_ne!(cluster.await_status(0, "it responds", |_| true).await.cluster_id, first);
    }
}
