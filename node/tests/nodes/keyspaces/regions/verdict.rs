//! The verdict at nodes without a replica.

use serde_json::Value;

use super::Regions;
use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until, synod};

async fn await_metrics(cluster: &Cluster, index: usize, series: &[&str]) {
    let has_all = |page: &String| series.iter().all(|line| page.contains(line));
    let scrape = async || cluster.members[index].get("/metrics").await.filter(has_all);
    cluster.until(&format!("{series:?}"), scrape).await;
}

async fn await_check(cluster: &Cluster, command: &[&str]) {
    let check = async || synod(cluster, command).await.status.success().then_some(());
    cluster.until("the check passes", check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_replica_judges_a_keyspace() {
    let mut regions = Regions::start(&["us", "us", "eu", "eu", "ap"]).await;
    let place = "keyspace place orders --regions eu --home eu --accept-risk one-region --accept-risk one-node-stops";
    let cluster = &mut regions.cluster;
    run_ok(cluster, &place.split(' ').collect::<Vec<_>>()).await;
    run_until(cluster, &["status"], "no further node may be lost (limited by orders)").await;
    await_check(cluster, &["status", "--check"]).await;
    let working = r#"synod_keyspace_state{keyspace="orders",reason="none",state="working"} 1"#;
    let tolerances = [
        r#"synod_keyspace_tolerance{scope="region"} 1"#,
        r#"synod_cluster_tolerance{scope="region"} 0"#,
    ];
    await_metrics(cluster, 0, &tolerances).await;

    cluster.members[2].stop();
    cluster.members[3].stop();
    let stopped = r#"synod_keyspace_state{keyspace="orders",reason="no_quorum",state="stopped"} 1"#;
    await_metrics(cluster, 0, &[stopped]).await;
    run_until(
        cluster,
        &["status"],
        "WRITES DO NOT WORK (1 of 2 keyspaces has stopped: eu is down)",
    )
    .await;
    let checked = synod(cluster, &["status", "--check", "-o", "json"]).await;
    let nodes: Value = serde_json::from_slice(&checked.stdout).expect("JSON");
    assert_eq!(checked.status.code(), Some(1));
    assert_eq!(nodes[0]["verdict"]["keyspaces"][1]["state"], "stopped", "{nodes}");

    // The replicas return, and then `default` loses its quorum.
    cluster.members[2].start(false);
    cluster.members[3].start(false);
    await_metrics(cluster, 0, &[working]).await;
    // The first verdict after a crash does not count the node, although its connections are still open.
    cluster.members[4].kill();
    let verdict = cluster.members[0].get("/v1/verdict").await.expect("it responds");
    let verdict: Value = serde_json::from_str(&verdict).expect("JSON");
    let down = verdict["down"].as_array().expect("a list");
    assert!(down.contains(&Value::from("n5")), "{verdict}");
    for index in [0, 1] {
        cluster.members[index].stop();
    }
    let default_stopped = r#"synod_keyspace_state{reason="no_quorum",state="stopped"} 1"#;
    await_metrics(cluster, 2, &[working, default_stopped]).await;
    run_until(cluster, &["status", "--keyspace=orders"], "writes work;").await;
    await_check(cluster, &["status", "--check", "--keyspace=orders"]).await;
}
