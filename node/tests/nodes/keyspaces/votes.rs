//! Health is based on votes: a node that responds but does not vote counts as unavailable, on every page and in every
//! command.

use quorum::NodeId;
use serde_json::Value;
use status::Abstention;
use tonic::Status;

use super::{get_with_retry, prepare, put_with_retry, retry_until_ok};
use crate::support::admin::{move_leader, run_ok, synod, words};
use crate::support::{Cluster, put};

/// Waits until a line of `synod status` that contains `which` has all these parts.
async fn await_status_line(cluster: &Cluster, which: &str, parts: &[&str]) {
    retry_until_ok(cluster, async || {
        let text = String::from_utf8_lossy(&synod(cluster, &["status"]).await.stdout).into_owned();
        let mut lines = text.lines().filter(|line| line.contains(which));
        let is_said = lines.any(|line| parts.iter().all(|part| line.contains(part)));
        is_said.then_some(()).ok_or_else(|| Status::unavailable(text))
    })
    .await;
}

/// Waits until the page of each of these nodes has all these parts. Every node is checked, because alerts use the most
/// optimistic one.
async fn await_pages(cluster: &Cluster, nodes: &[usize], path: &str, parts: &[&str]) {
    for index in nodes {
        retry_until_ok(cluster, async || {
            let page = cluster.members[*index].get(path).await.unwrap_or_default();
            match parts.iter().find(|part| !page.contains(*part)) {
                Some(part) => Err(Status::unavailable(format!(
                    "{part} is not in {path} of {index}:\n{page}"
                ))),
                None => Ok(()),
            }
        })
        .await;
    }
}

/// Restarts a node with the largest reserve, so that its disk counts as full.
fn simulate_full_disk(cluster: &mut Cluster, index: usize) {
    let member = &mut cluster.members[index];
    member.stop();
    member.set("storage.reserve_bytes=1024GiB");
    member.start(false);
}

async fn with_orders() -> (Cluster, Vec<u16>) {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-3"]).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    for port in &ports {
        assert_eq!(get_with_retry(&cluster, *port, "k").await, "v");
    }
    (cluster, ports)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_full_disk_counts_as_unavailable() {
    let (mut cluster, _) = with_orders().await;
    if cluster.members[0].status().await.expect("it runs").disk.free_bytes >= 1024 << 30 {
        return eprintln!("LEFT OUT: no reserve fills a disk with so much room");
    }
    move_leader(&cluster, 3).await;
    await_status_line(&cluster, "writes work;", &["any 1 node", "no node is down"]).await;

    simulate_full_disk(&mut cluster, 0);
    await_status_line(
        &cluster,
        "writes work;",
        &["no further node may be lost; DISK FULL on n1"],
    )
    .await;
    await_status_line(&cluster, "n1 (1) │ region-1", &["does not vote: its disk is full"]).await;
    let no_slack = [
        r#"synod_quorum_slack{phase="2",scope="node"} 0"#,
        r#"synod_quorum_slack{keyspace="orders",phase="2",scope="node"} 0"#,
        r#"synod_quorum_available{phase="2"} 1"#,
    ];
    await_pages(&cluster, &[0, 1, 2], "/metrics", &no_slack).await;
    // Without n2 every write would need n1.
    let removal = ["member", "remove", "n2", "--accept-risk", "one-disk", "--wait", "2s"];
    let admin_port = |index: usize| format!("127.0.0.1:{}", cluster.members[index].http);
    // The leader may be missing from the endpoints, or too slow to respond.
    for count in [3, 2] {
        let endpoints = Vec::from_iter((0..count).map(admin_port)).join(",");
        let refused = synod(&cluster, &[&removal[..], &["--endpoints", &endpoints]].concat()).await;
        let reason = String::from_utf8_lossy(&refused.stderr);
        assert!(reason.contains("n1 does not vote: its disk is full"), "{reason}");
    }
    assert_eq!(cluster.members[2].status().await.expect("it runs").epoch, 1);

    simulate_full_disk(&mut cluster, 1);
    let stopped = ["WRITES DO NOT WORK (the disks are full)", "DISK FULL on n1, n2"];
    await_status_line(&cluster, "no further node", &stopped).await;
    await_status_line(&cluster, "orders", &stopped).await;
    let no_quorum = [
        r#"synod_quorum_available{phase="2"} 0"#,
        r#"synod_quorum_available{keyspace="orders",phase="2"} 0"#,
        r#"synod_quorum_reachable{phase="1"} 0"#,
        r#"synod_quorum_slack{phase="2",scope="node"} -1"#,
    ];
    await_pages(&cluster, &[0, 1, 2], "/metrics", &no_quorum).await;
    await_pages(&cluster, &[2], "/health", &[r#""health":"false""#]).await;
    let list = run_ok(&cluster, &["keyspace", "list"]).await;
    assert!(list.contains("no quorum: see synod status --keyspace orders"), "{list}");
    let console = [r#""writes":false"#, r#""abstains":"its disk is full""#];
    await_pages(&cluster, &[2], "/v1/cluster", &console).await;

    for member in &mut cluster.members[..2] {
        member.stop();
        member.arguments.truncate(member.arguments.len() - 2);
        member.start(false);
    }
    await_status_line(&cluster, "writes work;", &["any 1 node", "no node is down"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_hangs_counts_as_unavailable() {
    let mut cluster = Cluster::start(3, "majority").await;
    move_leader(&cluster, 3).await;
    cluster.members[0].stop();
    cluster.members[0].arguments = ["--set", "sync_delay=6s"].map(str::to_owned).to_vec();
    cluster.members[0].start(false);
    // Only a disk with something to write can hang.
    retry_until_ok(&cluster, async || {
        put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
        let status = cluster.members[2].status().await.expect("it runs");
        let hangs = status.abstention(NodeId(1)) == Some(Abstention::DiskHangs);
        hangs
            .then_some(())
            .ok_or_else(|| Status::unavailable(format!("{status:?}")))
    })
    .await;
}

/// Returns the results of `synod disk check` for the whole data directory and for `orders`, and the suggested next
/// step.
async fn check(cluster: &Cluster) -> (String, String, String) {
    let output = synod(cluster, &["disk", "check", "data-1", "-o", "json"]).await;
    let found: Value = serde_json::from_slice(&output.stdout).expect("a verdict");
    assert_eq!(output.status.success(), found["verdict"] == "healthy", "{found}");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    (
        text(&found["verdict"]),
        text(&found["keyspaces"][0]["verdict"]),
        text(&found["next"]),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_lost_a_keyspace_is_unavailable_there_until_it_is_replaced() {
    let (mut cluster, ports) = with_orders().await;
    cluster.members[0].stop();
    let directory = cluster.members[0].data().join("keyspaces/1");
    let (whole, orders, _) = check(&cluster).await;
    assert_eq!([whole, orders], ["healthy"; 2]);
    let replace = "synod member replace 1 --keyspace orders";
    for (file, verdict, advice) in [
        ("state/CURRENT", "fetch_state", "keyspaces/1/state.damaged"),
        ("journal/CURRENT", "must_not_vote", replace),
        ("", "must_not_vote", replace),
    ] {
        match file {
            "" => std::fs::remove_dir_all(&directory).expect("it was there"),
            file => std::fs::write(directory.join(file), "rot").expect("it is writable"),
        }
        let (whole, orders, next) = check(&cluster).await;
        assert_eq!([whole, orders], ["keyspace_damaged", verdict], "{file}");
        assert!(next.contains(advice), "{file}: {next}");
    }

    cluster.members[0].start(false);
    await_status_line(&cluster, "orders", &["writes work; NOT SERVED by n1", "nothing"]).await;
    await_status_line(
        &cluster,
        "a new leader can be elected",
        &[
            "no further node may be lost (limited by orders)",
            "no node is down; NOT EVERY NODE VOTES in 1 of the keyspaces",
        ],
    )
    .await;
    let slack = [
        r#"synod_quorum_slack{keyspace="orders",phase="2",scope="node"} 0"#,
        r#"synod_quorum_slack{phase="2",scope="node"} 1"#,
    ];
    await_pages(&cluster, &[1, 2], "/metrics", &slack).await;

    // The node rejoins by itself, so the second command finds it already running.
    let replace: Vec<&str> = replace.split(' ').skip(1).collect();
    run_ok(&cluster, &replace).await;
    assert_eq!(get_with_retry(&cluster, ports[0], "k").await, "v");
    let again = run_ok(&cluster, &replace).await;
    assert!(
        again.contains("n1 runs, as incarnation 2, and is not replaced"),
        "{again}"
    );
    await_pages(
        &cluster,
        &[0, 1, 2],
        "/keyspaces/orders/v1/status",
        &[r#""epoch":2,"quorum_system""#, r#""abstaining":{}"#],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_replica_with_an_old_region_is_replaced_inside_the_placement() {
    const RISKS: &str =
        "--accept-risk=one-disk --accept-risk=one-zone --accept-risk=one-region --accept-risk=one-node-stops";
    let mut cluster = Cluster::prepare_in_regions(&["a", "b"], "majority");
    let ports = [0, 1].map(|index| cluster.members[index].serve_keyspaces(["orders"])[0]);
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "orders", "--home=a", "--system=counts 2/1"];
    run_ok(&cluster, &[&create[..], &words(RISKS)].concat()).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    assert_eq!(get_with_retry(&cluster, ports[1], "k").await, "v");
    cluster.members[1].stop();
    std::fs::remove_dir_all(cluster.members[1].data().join("keyspaces/1")).expect("it was there");
    cluster.members[1].start(false);
    await_status_line(&cluster, "orders", &["NOT SERVED by n2"]).await;

    // The keyspace cannot follow this change without its lost replica, so the command times out.
    let update = format!("member update 2 --region=a --wait=2s {RISKS}");
    println!("{:?}", synod(&cluster, &words(&update)).await);
    run_ok(
        &cluster,
        &words(&format!("keyspace place orders --regions=a --wait=0s {RISKS}")),
    )
    .await;
    await_pages(&cluster, &[0], "/keyspaces/orders/v1/status", &[r#""region":"b""#]).await;

    run_ok(&cluster, &words(&format!("member replace 2 --keyspace=orders {RISKS}"))).await;
    assert_eq!(get_with_retry(&cluster, ports[1], "k").await, "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_keyspace_is_created_whose_quorums_need_a_node_that_is_down() {
    let (mut cluster, _) = prepare();
    cluster.bootstrap().await;
    cluster.members[2].stop();
    await_status_line(&cluster, "writes work;", &["down: "]).await;
    let create = "keyspace create orders --home region-1 --accept-risk one-disk --accept-risk one-node-stops --system";
    let mut arguments = Vec::from_iter(create.split(' '));
    arguments.push("counts 3/1");
    let refused = synod(&cluster, &arguments).await;
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(error.contains("so it is not created"), "{error}");
    // The name is still free, and a majority runs.
    arguments.pop();
    arguments.push("majority");
    run_ok(&cluster, &arguments).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_leaves_the_commands_of_a_recovery_to_the_next_endpoint() {
    let (mut cluster, _) = prepare();
    cluster.bootstrap().await;
    move_leader(&cluster, 3).await;
    run_ok(&cluster, &["member", "remove", "1", "--accept-risk", "one-node-stops"]).await;
    retry_until_ok(&cluster, async || {
        let may_stop = cluster.members[0].status().await.and_then(|status| status.may_stop);
        may_stop.ok_or_else(|| Status::unavailable("node 1 has not learned of its removal"))
    })
    .await;
    let endpoints = format!(
        "127.0.0.1:{},127.0.0.1:{}",
        cluster.members[0].http, cluster.members[1].http
    );
    let output = testkit::run_synod(&["recover", "--delete-fenced", "3", "--endpoints", &endpoints]);
    assert!(output.status.success(), "{output:?}");
}
