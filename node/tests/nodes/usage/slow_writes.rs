//! `/v1/slow-writes` and `synod top --slow`. The trial `slow-writes` checks the causes.

use super::{rows, run_json};
use crate::support::admin::{run_failing, run_until, synod, words};
use crate::support::{Cluster, http_request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_reports_for_the_cluster_even_without_a_quorum_and_names_who_is_missing() {
    let mut cluster = Cluster::start(2, "majority").await;
    let is_complete = async || {
        let report = run_json(&cluster, "top --slow --since 90s").await;
        assert_eq!(report["max_age_seconds"], 90);
        rows(&report["missing"]).is_empty().then_some(())
    };
    cluster.until("both nodes report", is_complete).await;

    let error = run_failing(&cluster, &words("top --slow --keyspace nowhere --timeout 30s")).await;
    assert!(error.contains("nowhere"), "{error}");
    for line in ["top --slow --since 2h", "top --slow --duration 1s"] {
        assert_eq!(synod(&cluster, &words(line)).await.status.code(), Some(2), "{line}");
    }
    for query in ["max_age_seconds=3601", "other=1"] {
        let request = format!("GET /v1/slow-writes?{query}");
        let response = http_request(cluster.members[0].http, &request, &[], "").await;
        assert_eq!(response.expect("a response").status, 400, "{query}");
    }

    cluster.members[1].kill();
    run_until(&cluster, &words("top --slow"), "the slow writes at n2 are not included").await;
}
