//! Survival goals: the cluster derives the quorum system, follows members and moves with it, and adapts it to losses.

use proto::etcdserverpb::MemberRemoveRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use quorum::NodeId;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, QuorumSystem as _};
use serde_json::{Value, json};
use status::NodeStatus;

use crate::support::Cluster;
use crate::support::admin::{run_failing, run_ok, run_until, words};
use crate::support::writer::{Writers, assert_all_present};

const REGIONS: [&str; 5] = ["us", "us", "eu", "eu", "ap"];

/// Waits until the status of a keyspace at this member meets a condition, and no change is in progress.
async fn await_keyspace(
    cluster: &Cluster,
    index: usize,
    name: &str,
    what: &str,
    holds: impl Fn(&NodeStatus) -> bool,
) -> NodeStatus {
    let path = format!("/keyspaces/{name}/v1/status");
    let found = cluster.until(what, async || {
        let status: NodeStatus = serde_json::from_str(&cluster.members[index].get(&path).await?).ok()?;
        (status.newest().is_some() && !status.is_changing() && holds(&status)).then_some(status)
    });
    found.await
}

fn newest(status: &NodeStatus) -> Configuration {
    status.active_configurations().pop().expect("a configuration")
}

/// Returns the regions that can commit alone.
fn deciding_regions(status: &NodeStatus) -> Vec<String> {
    let hazards = newest(status).hazards_of(FailureDomain::Region).into_iter();
    hazards.map(|hazard| hazard.unit.name).collect()
}

fn voters(status: &NodeStatus) -> usize {
    newest(status).universe().len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_weights_follow_the_goal_the_home_and_the_members_until_a_system_ends_the_goal() {
    let mut cluster = Cluster::prepare_in_regions(&REGIONS, "majority");
    cluster.bootstrap().await;
    let goal = "keyspace goal default --survive zone --home us";
    let refusal = run_failing(&cluster, &words(goal)).await;
    assert!(refusal.contains("--accept-risk one-region"), "{refusal}");
    run_ok(&cluster, &words(&format!("{goal} --accept-risk one-region --dry-run"))).await;
    assert!(
        run_ok(&cluster, &words("keyspace goal default"))
            .await
            .contains("has no goal")
    );
    let output = run_ok(&cluster, &words(&format!("{goal} --accept-risk one-region -o json"))).await;
    let mut steps = output
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    assert_eq!(steps.next_back().expect("a line")["step"], "outcome");
    let done = steps.next_back().expect("the goal");
    assert_eq!((&done["goal"]["in_force"], &done["home"]), (&json!(true), &json!("us")));
    let at_home = |status: &NodeStatus| deciding_regions(status) == ["us"];
    await_keyspace(&cluster, 4, "default", "us commits alone", at_home).await;

    let create = "keyspace create orders --home us --survive zone";
    run_ok(&cluster, &words(create)).await;
    let moved = run_ok(&cluster, &words("keyspace move orders --home eu")).await;
    assert!(moved.contains("goal of orders: survive a zone"), "{moved}");
    let in_eu = |status: &NodeStatus| deciding_regions(status) == ["eu"];
    await_keyspace(&cluster, 4, "orders", "eu commits alone", in_eu).await;

    // The weights name every voter, so each of these changes needs new ones, in both logs.
    run_ok(&cluster, &words("member demote n5")).await;
    await_keyspace(&cluster, 0, "orders", "n5 is a learner", |status| voters(status) == 4).await;
    run_ok(&cluster, &words("member promote n5")).await;
    await_keyspace(&cluster, 0, "orders", "n5 votes", |status| {
        voters(status) == 5 && in_eu(status)
    })
    .await;
    let mut etcd = ClusterClient::new(cluster.members[0].channel());
    let removed = etcd.member_remove(MemberRemoveRequest { id: 4 }).await;
    removed.expect("the other members meet the goal");
    await_keyspace(&cluster, 0, "orders", "n4 has left", |status| voters(status) == 4).await;
    let status = await_keyspace(&cluster, 0, "default", "n4 has left", |status| voters(status) == 4).await;
    assert!(at_home(&status), "{}", status.quorum_system);
    cluster.members[3].kill();

    // A client that does not know goals cannot end one by accident.
    let request_majority = async || {
        let status = await_keyspace(&cluster, 0, "default", "no change is in progress", |_| true).await;
        let mut proposal = newest(&status).proposal().clone();
        (proposal.epoch.0, proposal.system) = (proposal.epoch.0 + 1, quorum::SystemSpec::Majority);
        let request = json!({ "configuration": proposal, "accept": ["one-region", "one-node-stops"] }).to_string();
        let answer = cluster.members[0].post("/v1/reconfigure", &request).await?;
        // The leader may take this epoch first, because it derives new weights when the round trips change.
        (!answer.contains("the change must have epoch")).then_some(answer)
    };
    let answer = cluster.until("the change has the next epoch", request_majority).await;
    assert!(answer.contains("End the goal first"), "{answer}");
    let applied = run_ok(&cluster, &words("quorum apply --system majority")).await;
    assert!(
        applied.contains("the survival goal (survive a zone) has ended"),
        "{applied}"
    );
    let has_ended = |status: &NodeStatus| status.goal.is_none() && status.quorum_system == "majority";
    await_keyspace(&cluster, 0, "default", "the goal has ended", has_ended).await;
    let list = run_ok(&cluster, &words("keyspace list")).await;
    assert_eq!(list.matches("goal: survive a zone").count(), 1, "{list}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_adapting_writes_survive_the_loss_of_a_region_and_then_of_the_leader() {
    let mut cluster = Cluster::prepare_in_regions(&REGIONS, "majority");
    cluster.bootstrap().await;
    let goal = "keyspace goal default --survive zone --home us --adapt --accept-risk one-region";
    run_ok(&cluster, &words(goal)).await;
    let writers = Writers::start(&cluster, 1, 0);
    writers.wait_for(&cluster, 5).await;
    cluster.members[2].kill();
    cluster.members[3].kill();
    let is_adapted = |status: &NodeStatus| {
        let goal = status.goal.as_ref();
        let change = goal
            .filter(|goal| goal.lost == [NodeId(3), NodeId(4)])
            .and_then(|goal| goal.last_change.as_ref());
        change.is_some_and(|change| change.reason == "nodes_lost" && change.epoch == status.epoch)
    };
    await_keyspace(&cluster, 4, "default", "the weights are adapted", is_adapted).await;
    // The command shows the status of the leader, which may apply the report after n5.
    let line = "goal: survive a zone, adapting; LOST: n3, n4; epoch";
    run_until(&cluster, &["status"], line).await;
    assert_eq!(cluster.members[4].metric_sum("synod_goal_lost_nodes").await, 2.0);

    // Two of five nodes remain, which no static system survives after both of these losses.
    let leader = cluster.leader().await;
    cluster.members[leader].kill();
    let successor = cluster.leader().await;
    writers.wait_for(&cluster, 20).await;
    let is_lost_too = |status: &NodeStatus| status.goal.as_ref().is_some_and(|goal| goal.lost.len() == 3);
    cluster
        .await_status(successor, "the old leader counts as lost", is_lost_too)
        .await;
    let log = cluster.members[successor].read_log();
    assert!(
        !log.contains("no longer count as lost"),
        "the successor forgot a loss: {log}"
    );
    let acknowledged = writers.stop().await;
    // A linearizable read makes the node apply every acknowledged write.
    let mut client = cluster.members[successor].client().await.expect("it listens");
    crate::support::read_prefix(&mut client, "w/").await;
    let content = cluster.members[successor].content().await.expect("it serves");
    assert_all_present(&acknowledged, &content, &cluster.logs());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_goal_outlasts_restarts() {
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.bootstrap().await;
    let goal = words("keyspace goal default --survive region --adapt");
    run_until(&cluster, &goal, "goal of default: survive a region, adapting").await;
    let refusal = run_failing(&cluster, &words("member remove n3 --accept-risk one-disk")).await;
    assert!(
        refusal.contains("could not meet the goal to survive a region"),
        "{refusal}"
    );

    cluster.members.iter_mut().for_each(|member| member.kill());
    cluster.members.iter_mut().for_each(|member| member.start(false));
    let has_goal = |status: &NodeStatus| status.goal.as_ref().is_some_and(|goal| goal.adapt);
    let leader = cluster.leader().await;
    cluster.await_status(leader, "the goal is back", has_goal).await;
    let ended = run_ok(&cluster, &words("keyspace goal default --none")).await;
    assert!(ended.contains("has ended"), "{ended}");
    cluster
        .await_status(leader, "the goal has ended", |status| status.goal.is_none())
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_initial_goal_is_set_once_and_does_not_return_after_it_was_ended() {
    let mut cluster = Cluster::prepare_in_regions(&REGIONS, "majority");
    cluster.set("initial_goal.survive=zone");
    cluster.bootstrap().await;
    let at_home = |status: &NodeStatus| status.home == "us" && deciding_regions(status) == ["us"];
    let status = await_keyspace(&cluster, 4, "default", "us commits alone", at_home).await;
    assert!(status.goal.is_some());

    run_until(&cluster, &words("quorum apply --system majority"), "majority").await;
    cluster.members.iter_mut().for_each(|member| member.kill());
    cluster.members.iter_mut().for_each(|member| member.start(false));
    // This waits for a leader, and for the lock that an attempt to set the goal would hold.
    run_until(&cluster, &words("keyspace create orders --home eu"), "orders").await;
    let shown = run_ok(&cluster, &words("keyspace goal default")).await;
    assert!(shown.contains("has no goal") && shown.contains("majority"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_while_the_zones_do_not_allow_the_initial_goal() {
    const WARNING: &str = "warning: the setting initial_goal is not applied yet: ";
    let mut cluster = Cluster::prepare_in_regions(&["us"; 3], "majority");
    cluster.set("initial_goal.survive=zone");
    for node in 1..=3 {
        let file = cluster.directory.path().join(format!("n{node}.toml"));
        let settings = std::fs::read_to_string(&file).expect("the settings");
        std::fs::write(file, settings.replace("zone-3", "zone-2")).expect("written");
    }
    cluster.bootstrap().await;
    run_until(&cluster, &["status"], WARNING).await;

    // The administrator's own choice replaces the setting.
    run_until(&cluster, &words("keyspace move default --home us"), "us").await;
    let is_silent = async || (!run_ok(&cluster, &["status"]).await.contains(WARNING)).then_some(());
    cluster.until("the warning has ended", is_silent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weights_that_name_nodes_follow_the_members_without_a_goal() {
    let mut cluster = Cluster::prepare_in_regions(&REGIONS, "weighted 4/4 of (1=2, 2=2, 3, 4, 5)");
    cluster.bootstrap().await;
    // With both nodes of `us` in one zone, the weights meet no goal at all.
    run_ok(
        &cluster,
        &words("member update n2 --zone zone-1 --accept-risk one-zone"),
    )
    .await;
    let system = "weighted 4/4 of (1, 2, 3=2, 4=2, 5)";
    run_ok(
        &cluster,
        &["keyspace", "create", "orders", "--home", "eu", "--system", system],
    )
    .await;
    run_ok(&cluster, &words("member remove n5 --accept-risk one-region")).await;
    for (name, home) in [("default", "us"), ("orders", "eu")] {
        let status = await_keyspace(&cluster, 0, name, "n5 has left", |status| voters(status) == 4).await;
        assert!(
            deciding_regions(&status).contains(&home.to_owned()),
            "{}",
            status.quorum_system
        );
        assert_eq!(status.goal, None);
    }
}
