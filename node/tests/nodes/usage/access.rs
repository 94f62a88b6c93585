//! Key names need the same access as a snapshot, and stay within the keyspace's placement. `named_tokens` checks the
//! roles.

use super::{rows, run_json, write};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::keyspaces::put_with_retry;
use crate::named_tokens::{create, send};
use crate::support::admin::{run_failing, run_ok, words};
use crate::support::{Cluster, Member, put};

/// Asserts that the routes with key names respond with the same status code as that of a snapshot.
async fn assert_status(member: &Member, token: &str, keyspace: &str, expected: u16) {
    for route in ["backup", "usage", "traffic?duration_ms=1"] {
        let request = format!("GET /keyspaces/{keyspace}/v1/{route}");
        let (code, body) = send(member, token, &request, "").await.expect("a response");
        assert_eq!(code, expected, "{request}: {body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_names_need_the_access_of_a_snapshot() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    write(node, "private/1", 1).await;
    let viewer = create(&cluster, "viewer", "--role viewer").await;
    let backup = create(&cluster, "backup", "--role backup").await;
    for (token, expected) in [("", 200), (&backup, 200), (&viewer, 403)] {
        assert_status(node, token, "default", expected).await;
    }
    assert!(node.read_log().contains("keyspace.usage"), "the scan is not audited");

    // Without admin.token_file, any local process can create a token.
    enable_auth(node.channel()).await;
    for token in ["", &backup] {
        assert_status(node, token, "default", 403).await;
    }
    for command in ["keyspace usage default", "top --duration 10ms"] {
        let error = run_failing(&cluster, &words(command)).await;
        assert!(
            error.contains("Set admin.token_file") && !error.contains("private"),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placed_keyspace_is_read_only_at_its_replicas() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "us"], "majority");
    let [port] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    let line = "keyspace create orders --home eu --regions eu --system majority --accept-risk one-disk";
    run_ok(&cluster, &words(line)).await;
    put_with_retry(&cluster, port, put("orders/1", "value")).await;
    let outside = &cluster.members[1];
    let knows_placement =
        async || (send(outside, "", "GET /keyspaces/orders/v1/status", "").await?.0 == 421).then_some(());
    cluster
        .until("the other node knows the placement", knows_placement)
        .await;
    assert_status(outside, "", "orders", 421).await;

    let usage = run_json(&cluster, "keyspace usage orders").await;
    assert_eq!([&usage["node"], &usage["prefixes"][0]["name"]], ["n1", "orders/"]);
    assert_eq!(run_json(&cluster, "keyspace usage default").await["total"]["keys"], 0);
    let top = run_json(&cluster, "top --keyspace orders --duration 10ms").await;
    assert_eq!(rows(&top["nodes"]), ["n1"]);
    assert!(rows(&top["missing"]).is_empty(), "{top}");
}
