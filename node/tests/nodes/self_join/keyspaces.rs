//! Permits and self-join with keyspaces that are placed or deleted.

use serde_json::{Value, json};

use super::{SELF_JOIN_SETTINGS, add_waiting_learner, await_voter, eventually, status_in, words};
use crate::keyspaces::put_with_retry;
use crate::support::admin::{run_ok, run_until};
use crate::support::{Cluster, Member, free_port, put};

fn restart_with_empty_disk(member: &mut Member) {
    member.stop();
    std::fs::remove_dir_all(member.data()).expect("it has run");
    member.start(false);
}

/// Waits until a node votes in `default` with a disk other than its first.
async fn await_new_disk(cluster: &Cluster, index: usize) {
    eventually(cluster, "a vote with the new disk", async || {
        let status = status_in(&cluster.members[index], "").await;
        let is_new = status.member(status.node).is_some_and(|me| me.incarnation > 1);
        is_new && status.votes(status.node) && status.can_commit() && !status.is_changing()
    })
    .await;
}

/// Repeats a request for a permit at the last node, until the response has this value in `field`.
async fn await_response(cluster: &Cluster, request: Value, field: &str, value: Value) {
    let member = cluster.members.last().expect("a node");
    eventually(cluster, &format!("{field} = {value} for {request}"), async || {
        let body = member.post("/v1/maintenance", &request.to_string()).await;
        serde_json::from_str::<Value>(&body.unwrap_or_default()).is_ok_and(|response| response[field] == value)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_placed_keyspace_is_named_before_it_stops_and_blocks_no_other_node() {
    let mut cluster = Cluster::prepare_in_regions(&["a", "a", "b", "b", "c"], "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    let create = "keyspace create orders --home=a --regions=a --system=majority --accept-risk=one-region --accept-risk=one-node-stops";
    run_until(&cluster, &Vec::from_iter(create.split(' ')), "is led from").await;

    // The last node has no replica, so it has to ask those that do.
    await_response(
        &cluster,
        json!({ "node": "n2", "seconds": 600 }),
        "stops",
        json!(["orders"]),
    )
    .await;
    let printed = run_until(&cluster, &["maintenance", "request", "n2", "-o", "json"], "stops").await;
    let (document, _) = printed
        .split_once("synod maintenance: ")
        .expect("the warning on standard error");
    let permit: Value = serde_json::from_str(document).expect("JSON");
    assert_eq!(permit["stops"], json!(["orders"]));
    assert!(
        permit["warnings"].to_string().contains("orders has no quorum"),
        "{permit}"
    );
    let settings = format!("--settings={}", cluster.members[1].settings().display());
    for command in [
        &["maintenance", "request", "n2"][..],
        &["drain", "--linger=0s", &settings],
        &["drain", "--linger=0s", "--wait=1m", &settings],
        &["drain", "--linger=0s", "--force", &settings],
    ] {
        run_until(&cluster, command, "is stopped, the keyspace orders has no quorum").await;
    }
    cluster.members[1].stop();
    run_until(&cluster, &["maintenance", "end", "n2"], "n2 is not in maintenance").await;

    await_response(
        &cluster,
        json!({ "node": "n1", "seconds": 600 }),
        "keyspaces",
        json!(["orders"]),
    )
    .await;
    await_response(&cluster, json!({ "node": "n5", "seconds": 600 }), "stops", json!([])).await;
    restart_with_empty_disk(&mut cluster.members[4]);
    await_new_disk(&cluster, 4).await;
    run_until(&cluster, &["maintenance"], "no node is in maintenance").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_keyspace_survives_one_new_disk_and_keeps_out_the_second_until_it_is_purged() {
    let (mut cluster, port) = (
        Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS),
        free_port(),
    );
    cluster.members[1].set(&format!("listen.keyspaces=orders=127.0.0.1:{port}"));
    cluster.bootstrap().await;
    for name in ["orders", "users"] {
        run_until(
            &cluster,
            &["keyspace", "create", name, "--home=region-1", "--system=majority"],
            "is led from",
        )
        .await;
    }
    let revision = put_with_retry(&cluster, port, put("k", "v")).await;
    for name in ["orders", "users"] {
        run_ok(&cluster, &["keyspace", "delete", name]).await;
    }
    restart_with_empty_disk(&mut cluster.members[1]);
    await_new_disk(&cluster, 1).await;
    run_ok(&cluster, &["keyspace", "undelete", "orders"]).await;
    await_voter(&cluster, 2, 2).await;

    restart_with_empty_disk(&mut cluster.members[2]);
    cluster.await_message(2, "synod keyspace purge users").await;
    assert!(!cluster.members[2].data().exists(), "it has got an identity");
    // This write needs the new disk of node 2, and follows the one from before the deletion.
    assert!(put_with_retry(&cluster, port, put("k", "w")).await > revision);
    run_ok(&cluster, &["keyspace", "purge", "users"]).await;
    await_voter(&cluster, 3, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_would_make_a_second_region_indispensable_waits_for_an_administrator() {
    let mut cluster = Cluster::prepare_in_regions(&["a", "a", "region-4"], "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home=a --system=majority");
    run_until(&cluster, &create, "is led from").await;
    add_waiting_learner(&mut cluster).await;

    let refusal = "the loss of one region (region-4) would stop elections and writes";
    let is_refused = async || cluster.members[3].read_log().contains(refusal).then_some(());
    cluster.until("the reason in the learner's log", is_refused).await;
    let warning = format!("WARNING: {refusal} (keyspaces default, orders)");
    run_until(&cluster, &words("member promote n4 --dry-run"), &warning).await;

    // The second run resumes the change, and ends in the same way.
    let promotion = words("member promote n4 --wait 60s");
    for _ in 0..2 {
        let text = run_ok(&cluster, &promotion).await;
        assert!(text.contains("default, orders now have majority on 4 voters"), "{text}");
        assert!(text.contains("it stops without region a or region region-4"), "{text}");
    }
}
