//! Tests that `/metrics` on the client port has the series that etcd's dashboards need.

use std::time::{Duration, Instant};

use super::json::get;
use crate::support::{Cluster, TIMEOUT, put};
use crate::watches::script::Watcher;

const WATCH: &str = r#"{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}"#;

/// Returns the value of a series, or `None` if the page does not have it.
fn series_value(page: &str, series: &str) -> Option<f64> {
    let line = page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line?.parse().ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcds_dashboard_finds_streams_traffic_round_trips_and_writes_to_the_store() {
    let cluster = Cluster::start(2, "majority").await;
    let node = &cluster.members[0];
    let _watcher = Watcher::open(&node.endpoint(), false).await;
    let mut client = node.client().await.expect("it listens");
    client.put(put("a", &"x".repeat(10_000))).await.expect("a leader");
    let wanted = [
        ("etcd_disk_backend_commit_duration_seconds_count", 1.0),
        ("etcd_network_peer_round_trip_time_seconds_count{To=\"2\"}", 1.0),
        ("etcd_network_client_grpc_received_bytes_total", 10_000.0),
        ("etcd_network_client_grpc_sent_bytes_total", 1.0),
    ];
    let begun = Instant::now();
    let page = loop {
        let (_, page) = get(node, "/metrics").await;
        let there = |(series, least): &(&str, f64)| series_value(&page, series).is_some_and(|found| found >= *least);
        if wanted.iter().all(there) {
            break page;
        }
        assert!(begun.elapsed() < TIMEOUT, "{wanted:?} are not all in\n{page}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(
        series_value(&page, &format!("grpc_server_started_total{WATCH}")),
        Some(1.0)
    );
    let ended = WATCH.replace('{', r#"{grpc_code="OK","#);
    assert_eq!(
        series_value(&page, &format!("grpc_server_handled_total{ended}")),
        Some(0.0)
    );
}
