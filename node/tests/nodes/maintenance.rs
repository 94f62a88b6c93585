//! Maintenance permits on five real nodes. The `default` keyspace tolerates the loss of two of them, and `orders` of
//! one.

use std::process::Output;
use std::time::{Duration, Instant};

use quorum::NodeId;
use tokio::task::JoinSet;

use crate::support::admin::{move_leader, run_failing, run_ok, run_until, synod};
use crate::support::writer::Writers;
use crate::support::{Cluster, Member, TIMEOUT, synod_command};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_stop_only_while_every_keyspace_keeps_its_quorums() {
    let mut cluster = Cluster::prepare(5, "majority");
    for member in &mut cluster.members[1..] {
        member.arguments = ["--set=reluctance=1", "--set=failback_delay=0"]
            .map(str::to_owned)
            .into();
    }
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "orders", "--home=region-2", "--system=counts 4/2"];
    run_until(&cluster, &create, "is led from").await;

    check_drain_without_a_token_keeps_the_quorums(&mut cluster).await;
    check_request_and_release(&cluster).await;
    check_concurrent_drains(&mut cluster).await;
    check_failed_node_counts_as_unavailable(&mut cluster).await;
}

/// Returns a closure that runs `synod drain --wait`, as a service manager does before it stops a node.
fn drain(member: &Member, longest: &str) -> impl FnOnce() -> Output + use<> {
    let mut command = synod_command();
    command.args(["drain", "--linger=0s", "--wait", longest, "--settings"]);
    command.arg(member.settings());
    move || command.output().expect("the binary runs")
}

fn stderr_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn check_drain_without_a_token_keeps_the_quorums(cluster: &mut Cluster) {
    cluster.members[4].stop();
    let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[3].http);
    run_until(cluster, &["status", "--keyspace=orders", &endpoint], "down: n5").await;
    // The command can notice that before the node does.
    let has_noticed = async || {
        let page = cluster.members[3].get("/keyspaces/orders/v1/status").await?;
        let status: status::NodeStatus = serde_json::from_str(&page).ok()?;
        (status.votes(NodeId(4)) && !status.votes(NodeId(5))).then_some(())
    };
    cluster.until("n4 votes, and has lost n5", has_noticed).await;

    let arguments = ["drain", "--linger=0s", "--wait=3s", "--token-file=missing", &endpoint];
    let text = stderr_text(&synod_command().args(arguments).output().expect("the binary runs"));
    assert!(
        text.contains("without a maintenance permit: orders has no quorum of phase 1 without it while n5"),
        "{text}"
    );
    cluster.members[4].start(false);
}

/// Repeats a request until it is rejected for `reason`. Shortly after a leader or its peers have started, it may report
/// more nodes as unavailable.
async fn await_rejection(ask: impl AsyncFn() -> String, reason: &str) {
    let begun = Instant::now();
    loop {
        let text = ask().await;
        if text.contains(reason) {
            return;
        }
        assert!(!text.contains("seconds_left") && begun.elapsed() < TIMEOUT, "{text}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn check_request_and_release(cluster: &Cluster) {
    run_until(
        cluster,
        &["maintenance", "request", "n1"],
        "n1 is in maintenance for 10 min",
    )
    .await;
    let ask = async || run_failing(cluster, &["maintenance", "request", "2"]).await;
    await_rejection(
        ask,
        "default has no node to spare for phase 2 without it while n1 is away",
    )
    .await;
    run_until(cluster, &["status"], "in maintenance: n1").await;

    // V6: a leadership transfer skips the node in maintenance, which would otherwise be the first choice.
    let leader = cluster.members[cluster.leader().await].node;
    move_leader(cluster, if leader == 2 { 3 } else { 2 }).await;
    let endpoint = format!("127.0.0.1:{}", cluster.members[1].clients);
    let text = run_ok(cluster, &["move-leader", "--endpoints", &endpoint]).await;
    assert!(!text.contains("to node 1"), "{text}");

    run_ok(cluster, &["maintenance", "request", "n2", "--force"]).await;
    let listed: serde_json::Value =
        serde_json::from_str(&run_ok(cluster, &["maintenance", "-o", "json"]).await).expect("JSON");
    let kinds = [0, 1].map(|at| listed["leaves"][at]["kind"].as_str());
    assert_eq!(
        kinds,
        [Some("granted"), Some("forced")],
        "n1 is caught up and has not stopped"
    );
    // V5: a rejected request revokes the node's existing permit.
    let request = r#"{"node":"n1","seconds":600}"#;
    let ask = async || {
        cluster.members[0]
            .post("/v1/maintenance", request)
            .await
            .unwrap_or_default()
    };
    await_rejection(ask, "while n2 is away").await;
    run_ok(cluster, &["maintenance", "end", "n2"]).await;
    assert_eq!(run_ok(cluster, &["maintenance"]).await, "no node is in maintenance\n");

    for (wrong, words) in [
        (["n9", "--duration=1m"], "n9 is not a member"),
        (["n1", "--duration=2d"], "a maintenance permit lasts"),
    ] {
        let text = run_failing(cluster, &[&["maintenance", "request"], &wrong[..]].concat()).await;
        assert!(text.contains(words), "{text}");
    }
    run_until(
        cluster,
        &["maintenance", "request", "n3", "--duration=1s"],
        "is in maintenance",
    )
    .await;
    run_until(cluster, &["maintenance"], "no node is in maintenance").await;
}

async fn check_concurrent_drains(cluster: &mut Cluster) {
    let writers = Writers::start(cluster, 2, 0);
    let mut drains = JoinSet::new();
    for (index, member) in cluster.members.iter().enumerate() {
        let drain = drain(member, "5m");
        drains.spawn_blocking(move || (index, drain()));
    }
    while let Some(drained) = drains.join_next().await {
        let (index, output) = drained.expect("no panic");
        assert!(
            !stderr_text(&output).contains("without a maintenance permit"),
            "{output:?}"
        );
        cluster.members[index].stop();
        writers.wait_for(cluster, 20).await;
        let listed = run_ok(cluster, &["maintenance"]).await;
        let rows: Vec<&str> = listed.lines().filter(|line| line.contains(" min")).collect();
        let own = format!("n{}", index + 1);
        assert!(
            matches!(rows[..], [row] if row.contains(&own) && row.contains("taken")),
            "{listed}"
        );
        cluster.members[index].start(false);
    }
    run_until(cluster, &["maintenance"], "no node is in maintenance").await;
    writers.stop_and_compare(cluster).await;
}

async fn check_failed_node_counts_as_unavailable(cluster: &mut Cluster) {
    cluster.members[4].stop();
    // V3: `default` would tolerate the loss of n1, but `orders` would not.
    let needed = "orders has no quorum of phase 1 without it while n5 is away";
    run_until(cluster, &["maintenance", "request", "n1"], needed).await;
    let text = stderr_text(&drain(&cluster.members[0], "1s")());
    assert!(text.contains("WARNING") && text.contains(needed), "{text}");
    let metrics = cluster.members[0].get("/metrics").await.expect("it runs");
    assert!(metrics.contains("synod_leaves{kind=\"forced\"} 1"), "{metrics}");
    run_ok(cluster, &["maintenance", "end", "n1"]).await;
    run_ok(cluster, &["maintenance", "request", "n5"]).await;

    cluster.members[1..4].iter_mut().for_each(Member::kill);
    let output = synod(cluster, &["maintenance", "request", "n1", "--force"]).await;
    assert!(
        stderr_text(&output).contains("stores the maintenance permits, is unavailable"),
        "{output:?}"
    );
    let output = drain(&cluster.members[1], "5m")();
    assert!(
        stderr_text(&output).contains("continuing without a maintenance permit"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_with_an_unusable_token_waits_while_a_quorum_needs_the_node() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[admin]\ntoken_file = \"token\"\n");
    for name in ["token", "wrong"] {
        std::fs::write(cluster.directory.path().join(name), name.repeat(8)).expect("written");
    }
    cluster.bootstrap().await;
    cluster.members[2].stop();
    let leader = cluster.leader_among(&[0, 1]).await;
    cluster
        .await_status(leader, "n3 is down", |status| !status.votes(NodeId(3)))
        .await;
    let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[leader].http);
    for token in ["--token-file=wrong", "--token-file=missing"] {
        let text = stderr_text(&synod(&cluster, &["drain", "--wait=1s", token, &endpoint]).await);
        assert!(text.contains("--wait has expired"), "{text}");
    }
}
