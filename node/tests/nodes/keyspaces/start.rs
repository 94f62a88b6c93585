//! Starting a node with many keyspaces: readiness, threads, and the limit on open files.

use std::collections::BTreeMap;
use std::fs;

use status::KeyspaceStatus;
use tokio::net::TcpStream;
use tonic::Status;

use super::retry_until_ok;
use crate::support::admin::{run_ok, synod};
use crate::support::{Cluster, Member, free_port, put};

const KEYSPACE_COUNT: usize = 10;
/// A limit that is enough for only some of the keyspaces.
const OPEN_FILE_LIMIT: usize = 190;

/// Waits until the node is ready, and returns the reason for each keyspace that it does not serve.
async fn unserved_when_ready(cluster: &Cluster, keyspaces: usize) -> Vec<String> {
    let node = &cluster.members[0];
    retry_until_ok(cluster, async || match node.get("/readyz").await {
        Some(page) if page == "ok\n" => Ok(()),
        page => Err(Status::unavailable(format!("{page:?}"))),
    })
    .await;
    let page = node.get("/v1/keyspaces").await.expect("it answers");
    let all: Vec<KeyspaceStatus> = serde_json::from_str(&page).expect("a list");
    assert_eq!(all.len(), keyspaces + 1, "{page}");
    all.into_iter().filter_map(|shown| shown.unserved).collect()
}

/// Checks that only three kinds of threads exist once per keyspace.
fn check_threads(node: &Member) -> Result<(), Status> {
    let mut counts = BTreeMap::<String, usize>::new();
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).expect("the node runs");
    for name in threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok()) {
        *counts.entry(name.trim().to_owned()).or_default() += 1;
    }
    // The number of tokio's threads depends on the CPUs.
    counts.retain(|name, count| *count > KEYSPACE_COUNT && name != "tokio");
    if counts.keys().eq(["applier", "journal", "watches"]) {
        Ok(())
    } else {
        Err(Status::unavailable(format!("threads: {counts:?}")))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_ready_when_each_keyspace_is_served_or_refused_and_survives_its_file_limit() {
    let mut cluster = Cluster::start(1, "majority").await;
    for number in 0..KEYSPACE_COUNT {
        let name = format!("tenant-{number}");
        run_ok(&cluster, &["keyspace", "create", &name, "--home", "region-1"]).await;
    }
    let node = &mut cluster.members[0];
    node.stop();
    // Slow syncs make opening the keyspaces take a long time.
    let port = free_port();
    let own_port = format!("listen.keyspaces=tenant-{}=127.0.0.1:{port}", KEYSPACE_COUNT - 1);
    node.arguments = ["--set", "sync_delay=100ms", "--set", &own_port]
        .map(str::to_owned)
        .to_vec();
    node.start(false);
    let first_client = async {
        let mut client = retry_until_ok(&cluster, async || super::client(port).await).await;
        client.put(put("k", "v")).await.err()
    };
    let (refused, unserved) = tokio::join!(first_client, unserved_when_ready(&cluster, KEYSPACE_COUNT));
    assert!(
        refused
            .as_ref()
            .is_none_or(|status| !status.message().contains("opened")),
        "{refused:?}"
    );
    assert_eq!(unserved, Vec::<String>::new());
    retry_until_ok(&cluster, async || check_threads(&cluster.members[0])).await;

    let node = &mut cluster.members[0];
    node.stop();
    (node.ulimit, node.arguments) = (Some(format!("-n {OPEN_FILE_LIMIT}")), Vec::new());
    node.start(false);
    let refused = unserved_when_ready(&cluster, KEYSPACE_COUNT).await;
    assert!((1..KEYSPACE_COUNT).contains(&refused.len()), "{refused:?}");
    let limit = format!("may open {OPEN_FILE_LIMIT} files");
    assert!(refused.iter().all(|reason| reason.contains(&limit)), "{refused:?}");

    let more = synod(&cluster, &["keyspace", "create", "more", "--home", "region-1"]).await;
    let told = String::from_utf8_lossy(&more.stderr);
    assert!(!more.status.success() && told.contains(&limit), "{told}");

    // Clients use up their share of file descriptors. Storage and the admin port must still have theirs.
    let node = &cluster.members[0];
    let mut client = node.client().await.expect("it listens");
    retry_until_ok(&cluster, async || client.put(put("k", "before")).await).await;
    let mut crowd = Vec::new();
    for _ in 0..OPEN_FILE_LIMIT {
        crowd.push(
            TcpStream::connect(("127.0.0.1", node.clients))
                .await
                .expect("it queues"),
        );
    }
    cluster.await_message(0, "open file limit nearly reached").await;
    assert!(node.status().await.is_some());
    client.put(put("k", "after")).await.expect("it writes");
    assert!(!node.read_log().contains("Too many open files"), "{}", node.read_log());
    drop(crowd);
    cluster.members[0].stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reopens_as_many_keyspaces_as_its_file_limit_lets_it_create() {
    const LIMIT: usize = 400;
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].ulimit = Some(format!("-n {LIMIT}"));
    cluster.bootstrap().await;
    let mut count = 0;
    let refusal = loop {
        let name = format!("tenant-{count}");
        let created = synod(&cluster, &["keyspace", "create", &name, "--home", "region-1"]).await;
        if !created.status.success() {
            break String::from_utf8_lossy(&created.stderr).into_owned();
        }
        count += 1;
    };
    assert!(count > 3 && refusal.contains("LimitNOFILE"), "{count}: {refusal}");

    // Each restart adds SST files to every keyspace, until RocksDB merges them.
    for restart in 1..=9 {
        cluster.members[0].stop();
        cluster.members[0].start(false);
        let unserved = unserved_when_ready(&cluster, count).await;
        assert_eq!(unserved, Vec::<String>::new(), "after restart {restart}");
    }
}
