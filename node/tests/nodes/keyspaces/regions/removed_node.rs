//! Changes that a node outside the placement forwards, before and after its removal.

use serde_json::json;

use super::Regions;
use crate::support::admin::run_ok;

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_change_names_its_caller_and_a_removed_node_forwards_none() {
    let regions = Regions::start(&["us", "us", "us", "eu"]).await;
    let cluster = &regions.cluster;
    let version = regions.place(0, &["us"]).await;
    regions.await_met(3, version, &[]).await;
    let limit = json!({ "limit": { "name": "orders", "writes": 100 } });
    assert_eq!(regions.request(3, limit).await["outcome"], "done");
    let is_logged = |parts: &[&str]| {
        let logs: String = cluster.members[..3].iter().map(|member| member.read_log()).collect();
        logs.lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
            .then_some(())
    };
    let forwarded = ["keyspace.limit", "\"local\"", "node:4"];
    cluster
        .until("a replica records the caller", async || is_logged(&forwarded))
        .await;

    let accept = ["--accept-risk=one-region", "--accept-risk=one-region-stops"];
    run_ok(cluster, &[&["member", "remove", "n4"], &accept[..]].concat()).await;
    let delete = json!({ "delete": { "name": "orders" } }).to_string();
    let is_rejected = async || {
        let response = cluster.members[3].post("/v1/keyspaces", &delete).await?;
        assert!(response.contains("refused"), "{response}");
        is_logged(&["peer.call", "node:4", "denied"])
    };
    cluster.until("a replica rejects the call", is_rejected).await;
}
