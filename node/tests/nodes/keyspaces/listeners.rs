//! The route `/v1/listeners`.

use std::time::Duration;

use quorum::NodeId;
use serde_json::{Value, json};

use super::{add_keyspace_listeners, put_with_retry};
use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, put};

#[tokio::test]
async fn a_node_reports_its_domain_and_keyspace_ports() {
    let mut cluster = Cluster::prepare(1, "majority");
    let port = add_keyspace_listeners(&mut cluster.members[0]);
    cluster.bootstrap().await;
    let body = cluster.members[0].get("/v1/listeners").await.expect("a response");
    let orders = json!({ "name": "orders", "address": format!("127.0.0.1:{port}") });
    assert_eq!(
        serde_json::from_str::<Value>(&body).expect("JSON"),
        json!({ "admin_token": false, "client_tls": false, "domain": "synod.example", "keyspaces": [orders] })
    );
}

/// The example in `CONTRIBUTING.md`.
#[tokio::test]
async fn a_keyspace_port_accepts_writes_while_a_link_is_cut() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "us", "ap"], "majority");
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(10));
    let [port] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.members[1].enable_tls("client_tls", "");
    cluster.bootstrap().await;
    run_ok(&cluster, &words("keyspace create orders --home eu")).await;
    relay.cut(NodeId(1), NodeId(2));
    put_with_retry(&cluster, port, put("k", "v")).await;
}
