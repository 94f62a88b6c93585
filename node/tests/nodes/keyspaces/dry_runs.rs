//! The dry runs of `keyspace move` and `keyspace delete` reject what the real commands reject, and change nothing.

use serde_json::Value;

use super::{keyspace_status, prepare, put_with_retry};
use crate::support::admin::{run_failing, run_ok, run_until, words};
use crate::support::put;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_changes_nothing_and_has_the_errors_of_the_real_command() {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    run_ok(
        &cluster,
        &words("keyspace create orders --home region-1 --survive region"),
    )
    .await;

    for line in [
        "keyspace move missing --home region-2",
        "keyspace move orders --home nowhere",
        "keyspace delete missing",
        "keyspace delete default",
    ] {
        let dry = run_failing(&cluster, &words(&format!("{line} --dry-run"))).await;
        assert_eq!(dry, run_failing(&cluster, &words(line)).await);
    }

    let moving = "keyspace move orders --home region-2";
    let told = run_ok(&cluster, &words(&format!("{moving} --dry-run"))).await;
    assert!(told.contains("orders would move from region-1 to region-2"), "{told}");
    let told = run_ok(&cluster, &words(&format!("{moving} --dry-run -o json"))).await;
    let predicted: Value = serde_json::from_str(&told).expect("one step");
    let told = run_ok(&cluster, &words("keyspace delete orders --dry-run -o json")).await;
    let step: Value = serde_json::from_str(&told).expect("one step");
    assert_eq!([&predicted["dry_run"], &step["dry_run"]], [true, true]);

    // A sealed log would reject the write.
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    let shown = keyspace_status(&cluster, "orders").await;
    assert_eq!((shown.home.as_str(), shown.deleted), ("region-1", None));

    let told = run_ok(&cluster, &words(moving)).await;
    let system = predicted["quorum_system"].as_str().expect("a system");
    assert!(
        told.contains(&format!("quorum system: {system}")),
        "{predicted}\n{told}"
    );
    run_until(&cluster, &words("keyspace list"), "│ n2 (2) ").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_without_a_quorum_needs_the_same_risk_as_a_deletion() {
    let (mut cluster, _) = prepare();
    cluster.bootstrap().await;
    let create = "keyspace create orders --home region-1 --accept-risk one-node-stops --system";
    run_ok(&cluster, &[words(create), vec!["counts 1/3"]].concat()).await;
    cluster.members[2].kill();
    put_with_retry(&cluster, cluster.members[0].clients, put("default", "works")).await;

    let delete = "keyspace delete orders --dry-run";
    let (moving, deleting) = (words("keyspace move orders --home region-2 --dry-run"), words(delete));
    let rejections = tokio::join!(run_failing(&cluster, &moving), run_failing(&cluster, &deleting));
    for told in [rejections.0, rejections.1] {
        assert!(told.contains("orders has no quorum"), "{told}");
    }
    let told = run_ok(&cluster, &words(&format!("{delete} --accept-risk lost-writes"))).await;
    assert!(
        told.contains("would be deleted") && told.contains("their writes are lost"),
        "{told}"
    );
    assert_eq!(keyspace_status(&cluster, "orders").await.deleted, None);
}
