//! Requests that a placement forbids, and requests at a node without a replica.

use quorum::NodeId;
use serde_json::{Value, json};

use super::super::{get_with_retry, put_with_retry};
use super::Regions;
use crate::support::put;

fn assert_refused(response: &Value, words: &str) {
    let reason = response["reason"].as_str().unwrap_or_default();
    assert!(
        response["outcome"] == "refused" && reason.contains(words),
        "{words:?} is not in {response}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placement_is_checked_enforced_and_managed_from_any_node() {
    let regions = Regions::start(&["us", "us", "eu"]).await;
    put_with_retry(&regions.cluster, regions.ports[0], put("k", "v")).await;
    for (fields, words) in [
        (json!({ "name": "default", "regions": ["us"] }), "on every node"),
        (json!({ "regions": ["asia"] }), "choose among eu, us"),
        (json!({ "regions": [""] }), "no node is in the region"),
        (json!({ "regions": ["us", "us"] }), "named twice"),
        (json!({ "regions": ["eu"] }), "with --home"),
        (json!({ "regions": ["eu"], "home": "eu" }), "--accept-risk one-disk"),
        (json!({ "regions": ["us"], "system": "counts 3/3" }), "does not fit"),
        (
            json!({ "regions": ["us"], "backup": { "url": "s3://id:secret@b" } }),
            "credentials",
        ),
    ] {
        let mut place = json!({ "name": "orders" });
        for (field, value) in fields.as_object().expect("an object") {
            place[field] = value.clone();
        }
        assert_refused(&regions.request(0, json!({ "place": place })).await, words);
    }
    assert!(!regions.cluster.members[0].read_log().contains("id:secret"));

    let place = json!({ "name": "orders", "regions": ["eu"], "home": "eu", "accept": ["one-disk"] });
    assert_eq!(regions.request(0, json!({ "place": place })).await["version"], 1);
    regions.await_met(0, 1, &[]).await;

    // S6, and the cluster keeps the last node that can lead the keyspace.
    let members = &regions.cluster.members;
    let newest = async |path: &str| {
        let status: Value = serde_json::from_str(&members[2].get(path).await.expect("a status")).expect("JSON");
        let mut newest = status["configurations"]
            .as_array()
            .and_then(|all| all.last())
            .expect("one")["configuration"]
            .clone();
        newest["epoch"] = json!(newest["epoch"].as_u64().expect("a number") + 1);
        newest
    };
    let reconfigure = async |path: &str, configuration: Value| -> Value {
        let body = json!({ "configuration": configuration, "accept": ["behind", "one-disk"] }).to_string();
        serde_json::from_str(&members[2].post(path, &body).await.expect("a response")).expect("JSON")
    };
    let (mut cluster, mut own) = (newest("/v1/status").await, newest("/keyspaces/orders/v1/status").await);
    let mut outsider = cluster["member"][0].clone();
    (outsider["incarnation"], outsider["role"]) = (own["epoch"].clone(), json!("learner"));
    own["member"].as_array_mut().expect("members").push(outsider);
    assert_refused(
        &reconfigure("/keyspaces/orders/v1/reconfigure", own).await,
        "outside the regions",
    );
    cluster["member"].as_array_mut().expect("members").pop();
    assert_refused(&reconfigure("/v1/reconfigure", cluster).await, "no possible leader");

    // A node without a replica forwards these requests. The deletion has no remark, because it seals the log.
    let moved = regions
        .request(0, json!({ "move": { "name": "orders", "home": "us" } }))
        .await;
    assert_refused(&moved, "synod keyspace place orders");
    for request in [
        json!({ "limit": { "name": "orders", "writes": 500 } }),
        json!({ "delete": { "name": "orders" } }),
        json!({ "undelete": { "name": "orders" } }),
    ] {
        assert_eq!(regions.request(0, request).await, json!({ "outcome": "done" }));
    }
    let is_reported = |orders: &status::KeyspaceStatus| {
        orders.remote && orders.write_limit == Some(500) && orders.leader == Some(NodeId(3))
    };
    regions
        .await_orders(1, "a replica reports the status", is_reported)
        .await;

    let version = regions.place(0, &[]).await;
    regions.await_met(0, version, &[]).await;
    assert_eq!(get_with_retry(&regions.cluster, regions.ports[1], "k").await, "v");
}
