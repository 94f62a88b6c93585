//! S2: a node that has lost a keyspace's directory has lost its promises, and must detect that.

use status::KeyspaceStatus;
use tonic::Status;

use super::{get_with_retry, prepare, put_with_retry, retry_until_ok, value};
use crate::support::admin::{run_ok, synod};
use crate::support::{Cluster, put};

/// Waits until the node reports that the directory of `orders` is missing, and returns its message.
async fn await_missing_directory(cluster: &Cluster, index: usize) -> String {
    retry_until_ok(cluster, async || {
        let page = cluster.members[index].get("/v1/keyspaces").await.unwrap_or_default();
        let all: Vec<KeyspaceStatus> = serde_json::from_str(&page).unwrap_or_default();
        let orders = all.into_iter().find(|shown| shown.name == "orders");
        let reason = orders.and_then(|orders| orders.unserved);
        reason
            .filter(|reason| reason.contains("is missing"))
            .ok_or_else(|| Status::unavailable(page))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_without_its_directories_does_not_bootstrap_the_keyspace_again() {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    for port in &ports {
        assert_eq!(get_with_retry(&cluster, *port, "k").await, "v");
    }
    cluster.members.iter_mut().for_each(|member| member.kill());
    let places = [1, 2].map(|index| {
        let data = cluster.members[index].data();
        (data.join("keyspaces"), data.with_extension("volume"))
    });
    for (there, away) in &places {
        std::fs::rename(there, away).expect("it was there");
    }
    let checked = synod(&cluster, &["disk", "check", "data-2"]).await;
    let told = String::from_utf8_lossy(&checked.stdout);
    assert!(
        checked.status.code() == Some(1) && told.contains("keyspaces/1 is missing"),
        "{told}"
    );
    // Simulate an upgrade from a build that did not keep this list of keyspaces.
    std::fs::remove_file(cluster.members[2].data().join("journal/KEYSPACES")).expect("it was there");
    for index in [1, 2] {
        cluster.members[index].start(false);
    }
    cluster.leader().await;
    for index in [1, 2] {
        await_missing_directory(&cluster, index).await;
        let refused = value(ports[index], "k").await.expect_err("it is not served");
        assert!(refused.message().contains("is missing"), "{refused}");
    }

    // The volumes are mounted late, without a restart of the nodes.
    for (there, away) in &places {
        std::fs::rename(away, there).expect("the node has made nothing there");
    }
    assert_eq!(get_with_retry(&cluster, ports[2], "k").await, "v");
}

/// S2: the node's promises in that keyspace are lost, so it may rejoin only as a new incarnation. Other keyspaces are
/// unaffected, even if their own record is damaged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_keyspace_lost_its_directory_votes_there_only_as_another_member() {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    run_ok(&cluster, &["keyspace", "create", "billing", "--home", "region-1"]).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    cluster.members[2].stop();
    let keyspaces = cluster.members[2].data().join("keyspaces");
    let directory = keyspaces.join("1");
    std::fs::remove_dir_all(&directory).expect("it was there");
    let record = keyspaces.join("2.toml");
    let before = std::fs::read(&record).expect("it was there");
    std::fs::write(&record, "name = ").expect("written");
    cluster.members[2].start(false);
    let reason = await_missing_directory(&cluster, 2).await;
    assert!(reason.contains("synod member replace 3"), "{reason}");
    assert!(!directory.exists(), "the node must not create the keyspace again");
    let advised = reason.split_once("synod ").expect("a command").1;
    run_ok(
        &cluster,
        &advised.split(' ').chain(["--wait", "60s"]).collect::<Vec<_>>(),
    )
    .await;
    assert_eq!(get_with_retry(&cluster, ports[2], "k").await, "v");
    let page = cluster.members[2].get("/keyspaces/billing/v1/status").await;
    assert!(page.is_some(), "{page:?}\n{}", cluster.logs());
    assert_eq!(
        std::fs::read(&record).expect("it is there"),
        before,
        "its record is repaired"
    );
}
