//! Keyspaces whose leader is cut off from a follower.

use std::time::Duration;

use quorum::NodeId;
use status::NodeStatus;

use super::super::{add_keyspace_listeners, get_with_retry, put_with_retry};
use super::Regions;
use crate::support::admin::{run_ok, run_until, synod, words};
use crate::support::{Cluster, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placed_keyspace_takes_detours_only_within_its_regions() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "uk", "ch", "us"], "majority");
    let relay = cluster.add_latency(&[], |from, to| {
        Duration::from_millis(if from == 3 || to == 3 { 30 } else { 2 })
    });
    let ports: Vec<u16> = cluster.members.iter_mut().map(add_keyspace_listeners).collect();
    cluster.bootstrap().await;
    run_ok(
        &cluster,
        &["keyspace", "create", "orders", "--home", "eu", "--system", "majority"],
    )
    .await;
    let regions = Regions { cluster, ports };
    let version = regions.place(0, &["eu", "uk", "ch"]).await;
    regions.await_met(0, version, &[]).await;
    let Regions { mut cluster, ports } = regions;
    get_with_retry(&cluster, ports[1], "any").await;
    let await_metric = async |cluster: &Cluster, index: usize, series: &str| {
        let is_positive = async || (cluster.members[index].metric_sum(series).await > 0.0).then_some(());
        cluster.until(series, is_positive).await;
    };

    // Node 4 is nearer, but only node 3 may forward `orders`.
    relay.cut(NodeId(1), NodeId(2));
    await_metric(&cluster, 2, "synod_peer_forwarded_bytes_total").await;
    for port in &ports[..3] {
        put_with_retry(&cluster, *port, put("key", "value")).await;
        get_with_retry(&cluster, *port, "key").await;
    }

    // Now node 2 reaches only node 4.
    relay.cut(NodeId(3), NodeId(2));
    let dropped = r#"synod_peer_dropped_frames_total{class="control",peer="1",reason="placement"}"#;
    await_metric(&cluster, 1, dropped).await;
    put_with_retry(&cluster, cluster.members[1].clients, put("default", "works")).await;

    // The forwarder probes its leader's port, and passes on that it is closed.
    let endpoints = Vec::from_iter(
        cluster
            .members
            .iter()
            .map(|member| format!("127.0.0.1:{}", member.clients)),
    )
    .join(",");
    let transfer = ["move-leader", "--to", "1", "--endpoints", &endpoints];
    let is_moved = async || synod(&cluster, &transfer).await.status.success().then_some(());
    cluster.until("node 1 leads", is_moved).await;
    put_with_retry(&cluster, cluster.members[3].clients, put("default", "moved")).await;
    cluster.members[0].kill();
    await_metric(&cluster, 1, r#"synod_peer_port_closed_total{peer="1"}"#).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keyspaces_without_a_common_forwarder_both_keep_working() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "uk", "ch", "us"], "majority");
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(2));
    let ports = cluster.members[1].serve_keyspaces(["orders", "bills"]);
    cluster.set("timing.slow_node_threshold=0");
    cluster.bootstrap().await;
    for (name, forwarder, port) in [("orders", "ch", ports[0]), ("bills", "us", ports[1])] {
        let line = format!("keyspace create {name} --home eu --system majority --regions eu,uk,{forwarder}");
        run_ok(&cluster, &words(&line)).await;
        put_with_retry(&cluster, port, put("key", "direct")).await;
    }

    relay.cut(NodeId(1), NodeId(2));
    relay.cut(NodeId(2), NodeId(1));
    run_until(&cluster, &["status"], "detour through").await;
    for (name, port) in ["orders", "bills"].into_iter().zip(ports) {
        // A write alone would also succeed if the forwarder had become the leader.
        let path = format!("/keyspaces/{name}/v1/status");
        for (index, peer) in [(0, 2), (1, 1)] {
            let is_connected = async || {
                put_with_retry(&cluster, port, put("key", "detour")).await;
                let status: NodeStatus = serde_json::from_str(&cluster.members[index].get(&path).await?).ok()?;
                (status.leader == Some(NodeId(1)) && status.member(NodeId(peer))?.connected).then_some(())
            };
            cluster.until("node 2 follows node 1", is_connected).await;
        }
        assert_eq!(get_with_retry(&cluster, port, "key").await, "detour");
    }
    for forwarder in &cluster.members[2..] {
        let forwards = async || (forwarder.metric_sum("synod_peer_forwarded_bytes_total").await > 0.0).then_some(());
        cluster.until("both other nodes forward", forwards).await;
    }
    let verdict = "writes work; a new leader can be elected; no further node may be lost (limited by bills, orders)";
    run_until(&cluster, &["status"], verdict).await;
}
