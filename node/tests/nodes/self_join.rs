//! Self-join: nodes that obtain their identity automatically, after the loss of a disk or as new members.

mod availability;
mod identities;
mod keyspaces;
mod revocation;

use quorum::{NodeId, Role};
use status::NodeStatus;

use crate::support::admin::{issue_certificate, run_ok, run_until, words};
use crate::support::observe::eventually;
use crate::support::writer::Writers;
use crate::support::{Cluster, Member};

const SELF_JOIN_SETTINGS: &str = "[self_join]\nrole = \"voter\"";

/// A node's status in the log whose pages begin with `prefix`; an empty one if it does not answer.
async fn status_in(member: &Member, prefix: &str) -> NodeStatus {
    let text = member.get(&format!("{prefix}/v1/status")).await.unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_gets_a_new_identity_a_limited_number_of_times() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS);
    cluster.bootstrap().await;
    run_until(
        &cluster,
        &["keyspace", "create", "orders", "--home=region-1"],
        "is led from",
    )
    .await;
    let writers = Writers::start(&cluster, 1, 0);

    // The second time, the node is allowed to bootstrap, but must not do so.
    for (incarnation, may_bootstrap) in [(2, false), (3, true), (4, false)] {
        lose_disk(&mut cluster, may_bootstrap);
        await_voter(&cluster, 3, incarnation).await;
    }
    cluster.members[2].stop();
    cluster.members[2].start(false);
    await_voter(&cluster, 3, 4).await;

    a_newcomer_becomes_a_voter_once(&mut cluster).await;
    writers.stop_and_compare(&cluster).await;

    lose_disk(&mut cluster, false);
    let (code, text) = cluster.members[2].await_exit().await;
    assert!(
        code == Some(1) && text.contains("3 new identities within a day"),
        "{text}"
    );
    assert!(
        !cluster.members[2].data().exists(),
        "the node must not create a data directory"
    );
}

fn lose_disk(cluster: &mut Cluster, may_bootstrap: bool) {
    let member = &mut cluster.members[2];
    member.stop();
    std::fs::remove_dir_all(member.data()).expect("it has run");
    member.start(may_bootstrap);
}

/// Waits until a node has caught up in both logs as a voter, with at least this incarnation.
async fn await_voter(cluster: &Cluster, node: u64, incarnation: u64) {
    for prefix in ["", "/keyspaces/orders"] {
        eventually(cluster, &format!("node {node} votes in {prefix}/"), async || {
            let status = status_in(&cluster.members[node as usize - 1], prefix).await;
            let is_voter = status
                .member(NodeId(node))
                .is_some_and(|me| me.voter && me.incarnation >= incarnation);
            is_voter && status.votes(NodeId(node)) && status.can_commit() && !status.is_changing()
        })
        .await;
    }
}

/// Configures n4 with the initial members, without starting it. Returns its peer address.
async fn configure_fourth_node(cluster: &mut Cluster) -> String {
    issue_certificate(cluster, 4).await;
    let address = cluster.add_joining_node(4);
    let settings = std::fs::read_to_string(cluster.members[0].settings()).expect("they were written");

    let newcomer = &mut cluster.members[3];
    newcomer.configure(&settings[settings.find("[[member]]").expect("the members are listed")..]);
    newcomer.arguments = ["--node=n4", "--set=cluster=test"].map(str::to_owned).into();
    address
}

async fn a_newcomer_becomes_a_voter_once(cluster: &mut Cluster) {
    let address = configure_fourth_node(cluster).await;
    let newcomer = &mut cluster.members[3];
    newcomer.start(false);
    let (code, text) = newcomer.await_exit().await;
    assert!(code == Some(1) && text.contains("set self_join.address"), "{text}");

    newcomer.set(&format!("self_join.address={address}"));
    newcomer.start(false);
    await_voter(cluster, 4, 5).await;
    let marker = cluster.members[3].data().join("promotion");
    eventually(
        cluster,
        "the removal of the marker, which would undo a demotion",
        async || !marker.exists(),
    )
    .await;
    run_ok(cluster, &["member", "list"]).await;
}

/// Starts three voters with the keyspace `orders`, in the regions `region-4`, `b` and `c`.
async fn start_three_regions() -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&["region-4", "b", "c"], "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home=b --system=majority");
    run_until(&cluster, &create, "is led from").await;
    cluster
}

/// Starts n4 in the region of n1. It stays a learner, because majorities would depend on that region.
async fn add_waiting_learner(cluster: &mut Cluster) {
    let address = configure_fourth_node(cluster).await;
    let newcomer = &mut cluster.members[3];
    newcomer.set("self_join.role=voter");
    newcomer.set(&format!("self_join.address={address}"));
    newcomer.start(false);
    cluster.await_message(3, "An administrator decides").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_succeeds_although_it_lets_a_learner_promote_itself() {
    let mut cluster = start_three_regions().await;
    add_waiting_learner(&mut cluster).await;

    let removal = words("member remove n1 --accept-risk one-node-stops --wait 60s");
    let removed = run_ok(&cluster, &removal).await;
    assert!(removed.contains("node 1 (n1) may be switched off"), "{removed}");
    await_voter(&cluster, 4, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_quorum_of_the_initial_members_warns_of_a_second_cluster() {
    let cluster = Cluster::start(3, "majority").await;
    for (removed, warns) in [("n3", false), ("n2 n3", true)] {
        let line = format!("member remove {removed} --dry-run");
        let text = run_until(&cluster, &words(&line), "n3 (node 3) leaves").await;
        assert_eq!(text.contains("--bootstrap deadline"), warns, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_by_an_administrator_ends_the_one_that_a_node_has_yet_to_make() {
    let mut cluster = start_three_regions().await;
    add_waiting_learner(&mut cluster).await;
    run_until(&cluster, &words("member demote n4"), "it may still promote itself").await;

    // With this role, the node makes no attempt that could notice the promotion.
    let newcomer = &mut cluster.members[3];
    newcomer.stop();
    for argument in &mut newcomer.arguments {
        *argument = argument.replace("role=voter", "role=learner");
    }
    newcomer.start(false);
    let marker = newcomer.data().join("promotion");
    assert!(marker.exists());
    cluster.leader().await;

    let promotion = words("member promote n4 --accept-risk one-region-stops --wait 60s");
    run_ok(&cluster, &promotion).await;
    let what = "the removal of the marker, which would undo a demotion";
    eventually(&cluster, what, async || !marker.exists()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_was_down_from_its_promotion_to_its_demotion_learns_of_its_vote() {
    let mut cluster = Cluster::prepare_in_regions(&["region-4", "b", "c"], "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    add_waiting_learner(&mut cluster).await;
    cluster.members[3].kill();

    // Unlike `member promote`, the API does not wait for the learner.
    let promote = async || {
        let mut next = cluster.members[0].status().await?.newest()?.configuration.clone();
        if next.members[3].role.votes() {
            return Some(());
        }
        (next.epoch.0, next.members[3].role) = (next.epoch.0 + 1, Role::Voter);
        let accept = ["behind", "one-node-stops", "one-region-stops"];
        let request = serde_json::json!({ "configuration": next, "accept": accept }).to_string();
        cluster.members[0].post("/v1/reconfigure", &request).await;
        None
    };
    cluster.until("the promotion", promote).await;
    run_until(
        &cluster,
        &words("member demote n4 --wait 60s"),
        "the change is complete",
    )
    .await;

    let marker = cluster.members[3].data().join("promotion");
    assert!(marker.exists());
    cluster.members[3].start(false);
    let what = "the removal of the marker, which would undo the demotion";
    eventually(&cluster, what, async || !marker.exists()).await;
}
