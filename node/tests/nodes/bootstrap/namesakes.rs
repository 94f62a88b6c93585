//! Two clusters with one name and one CA stay apart, and both report it (A17).

use serde_json::json;

use super::*;
use crate::support::admin::{issue_certificate, run_until};
use crate::support::peer_calls::{call_as_peer, send_call};

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_bootstrap_of_a_grown_cluster_mixes_no_data_and_both_clusters_report_it() {
    let mut cluster = Cluster::start(1, "majority").await;
    for node in [2, 3] {
        issue_certificate(&cluster, node).await;
        let address = cluster.add_joining_node(node);
        let place = format!("--node {node} --region region-{node} --address {address}");
        run_ok(
            &cluster,
            &words(&format!("member add n{node} {place} --out n{node}.join.toml")),
        )
        .await;
        cluster.members[node as usize - 1].join(&format!("n{node}.join.toml"));
    }
    run_ok(&cluster, &words("member promote n2 n3 --wait 60s")).await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "first")).await;

    cluster.members[1..].iter_mut().for_each(Member::stop);
    wipe(&mut cluster.members[0]);
    start_waiting(&mut cluster, &[0]).await;
    run_ok(&cluster, &words(&command_at(&cluster.members[0], "--wait 60s"))).await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "second")).await;
    cluster.members[1..].iter_mut().for_each(|member| member.start(false));

    for (index, value) in [(0, "second"), (1, "first"), (2, "first")] {
        let member = &cluster.members[index];
        let check = format!("status --check --endpoints 127.0.0.1:{}", member.http);
        run_until(&cluster, &words(&check), "another cluster with the same name").await;
        run_failing(&cluster, &words(&check)).await;
        assert!(member.metric_sum("synod_peer_rejections_total").await > 0.0);
        assert_eq!(get_with_retry(&cluster, member.clients, "k").await, value);
    }

    // The administrator discards the second cluster.
    cluster.members[0].kill();
    let check = format!("status --check --endpoints 127.0.0.1:{}", cluster.members[1].http);
    eventually(&cluster, "the warning has ended", async || {
        synod(&cluster, &words(&check)).await.status.success()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_no_call_of_another_cluster() {
    let cluster = Cluster::start(2, "majority").await;
    for request in [json!({ "is_superseded": 0 }), json!("locks")] {
        assert!(!call_as_peer(&cluster, &request).await.contains("other_cluster"));
        for foreign in [json!({ "in_cluster": [1, request] }), request] {
            assert_eq!(send_call(&cluster, &foreign).await, r#""other_cluster""#);
        }
    }
}
