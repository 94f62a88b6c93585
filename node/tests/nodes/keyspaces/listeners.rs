//! The route `/v1/listeners`.

use serde_json::{Value, json};

use super::add_keyspace_listeners;
use crate::support::{Cluster, free_port};

#[tokio::test]
async fn a_node_reports_its_domain_and_keyspace_ports() {
    let (mut cluster, port) = (Cluster::prepare(1, "majority"), free_port());
    add_keyspace_listeners(&mut cluster.members[0], port);
    cluster.members[0].start(true);
    cluster.leader().await;
    let body = cluster.members[0].get("/v1/listeners").await.expect("a response");
    let orders = json!({ "name": "orders", "address": format!("127.0.0.1:{port}") });
    assert_eq!(
        serde_json::from_str::<Value>(&body).expect("JSON"),
        json!({ "admin_token": false, "client_tls": false, "domain": "synod.example", "keyspaces": [orders] })
    );
}
