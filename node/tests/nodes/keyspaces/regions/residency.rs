//! No node outside a keyspace's regions stores, receives or serves its data.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use tonic::Code;

use super::super::{client, get_with_retry, put_with_retry};
use super::Regions;
use crate::support::admin::run_ok;
use crate::support::{Member, put};

/// The bytes that a node has received in the classes that carry log entries and snapshots.
async fn replicated_bytes(member: &Member) -> f64 {
    let series = |class| format!("synod_peer_received_bytes_total{{class=\"{class}\"");
    member.metric_sum(&series("replication")).await + member.metric_sum(&series("bulk")).await
}

/// Returns text that does not compress, so that it shows in files and in byte counts.
fn random_text(bytes: usize) -> String {
    let hasher = RandomState::new();
    (0..bytes / 16)
        .map(|at| format!("{:016x}", hasher.hash_one(at)))
        .collect::<Vec<_>>()
        .concat()
}

fn is_in_files(path: &Path, marker: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_in_files(&entry.path(), marker)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(marker)),
    }
}

fn has_marker(member: &Member, marker: &str) -> bool {
    is_in_files(&member.data(), marker) || member.read_log().contains(marker)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_outside_the_regions_has_or_receives_the_data() {
    let mut regions = Regions::start(&["eu", "eu", "eu", "us", "us", "us", "ap", "ap", "ap"]).await;
    let (marker, ports) = (random_text(16), regions.ports.clone());
    for size in [16, 300_000] {
        let request = put(&format!("{marker}/{size}"), &format!("{marker}{}", random_text(size)));
        put_with_retry(&regions.cluster, ports[3], request).await;
    }
    for (member, port) in regions.cluster.members.iter().zip(&ports) {
        get_with_retry(&regions.cluster, *port, "any").await;
        let is_found = async || has_marker(member, &marker).then_some(());
        regions.cluster.until("the search finds the marker", is_found).await;
    }

    regions.cluster.members[8].kill();
    let version = regions.place(6, &["eu"]).await;
    let orders = regions.await_met(6, version, &["n9"]).await;
    assert_eq!(
        (orders.members, orders.remote),
        (["n1", "n2", "n3"].map(String::from).to_vec(), true)
    );
    assert_eq!(regions.place(3, &["eu"]).await, version, "a repetition changes nothing");
    assert_eq!(regions.holders(), [1, 2, 3, 9]);
    let is_judged = |page: &String| page.contains(r#"synod_keyspace_tolerance{keyspace="orders",scope="node"} 1"#);
    let scrape = async || regions.cluster.members[6].get("/metrics").await.filter(is_judged);
    let metrics = regions.cluster.until("all replicas vote", scrape).await;
    assert_eq!(
        Vec::from_iter(metrics.lines().filter(|line| line.contains("orders"))),
        [
            r#"synod_keyspace_state{keyspace="orders",reason="none",state="working"} 1"#,
            r#"synod_keyspace_tolerance{keyspace="orders",scope="node"} 1"#,
            r#"synod_keyspace_tolerance{keyspace="orders",scope="zone"} 1"#,
            r#"synod_keyspace_tolerance{keyspace="orders",scope="region"} 0"#,
            r#"synod_placement_info{keyspace="orders",regions="eu"} 1"#,
            r#"synod_placement_met{keyspace="orders"} 1"#,
            r#"synod_placement_unerased_copies{keyspace="orders"} 1"#,
        ],
        "an outside node exports nothing that would make alerts about a replica fire"
    );
    regions.cluster.members[8].start(false);
    regions.await_met(0, version, &[]).await;
    assert_eq!(regions.holders(), [1, 2, 3]);

    let members = &regions.cluster.members;
    let mut before = Vec::new();
    for member in members {
        before.push(replicated_bytes(member).await);
    }
    for count in 0..1000 {
        let request = put(&format!("{marker}/{count}"), &format!("{marker}{}", random_text(2048)));
        put_with_retry(&regions.cluster, ports[0], request).await;
    }
    let mut received = Vec::new();
    for (member, before) in members.iter().zip(before) {
        received.push(replicated_bytes(member).await - before);
    }
    println!("replicated bytes received by each node: {received:?}");
    // The log of `default` is still replicated to all nodes, but has only the canary's entries.
    assert!(received[3..].iter().all(|bytes| *bytes < 50_000.0), "{received:?}");
    assert!(received[..3].iter().sum::<f64>() > 1_000_000.0, "{received:?}");

    let refused = client(ports[8]).await.expect("it listens").put(put("k", "v")).await;
    let refused = refused.expect_err("the node is outside");
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::Unavailable, "there is no connection available")
    );
    let page = members[8].get("/keyspaces/orders/v1/status").await.expect("a response");
    assert!(page.contains("it is placed in eu, on the nodes n1, n2, n3"), "{page}");
    for member in &members[3..] {
        assert!(!has_marker(member, &marker), "node {} has the marker", member.node);
    }

    regions.cluster.members[8].stop();
    let data = regions.cluster.members[8].data();
    run_ok(&regions.cluster, &["disk", "check", data.to_str().expect("UTF-8")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_on_an_unmounted_volume_does_not_count_as_erased() {
    let mut regions = Regions::start(&["eu", "eu", "eu", "us", "us"]).await;
    let volumes = [3, 4].map(|index| regions.cluster.members[index].data().join("keyspaces"));
    for port in &regions.ports {
        get_with_retry(&regions.cluster, *port, "any").await;
    }
    for (member, volume) in regions.cluster.members[3..].iter_mut().zip(&volumes) {
        member.stop();
        std::fs::rename(volume, volume.with_extension("unmounted")).expect("it has a replica");
        member.start(false);
    }
    put_with_retry(&regions.cluster, regions.ports[0], put("k", "v")).await;
    let version = regions.place(0, &["eu"]).await;
    for member in &regions.cluster.members[3..] {
        let has_warned = async || member.read_log().contains("Mount the volume").then_some(());
        regions.cluster.until("the erasure fails", has_warned).await;
    }
    regions.await_met(0, version, &["n4", "n5"]).await;

    // One volume returns, and the destruction of the other is confirmed.
    std::fs::rename(volumes[0].with_extension("unmounted"), &volumes[0]).expect("it was put aside");
    std::fs::create_dir_all(volumes[1].join("1")).expect("it is writable");
    regions.await_met(0, version, &[]).await;
    assert_eq!(regions.holders(), [1, 2, 3]);
}
