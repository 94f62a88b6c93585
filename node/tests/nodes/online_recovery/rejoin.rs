//! Rejoins in clusters with a history (R21), and the data that fenced nodes keep.

use super::*;

const ANY_RISK: &str = "--accept-risk one-disk";

async fn lose(cluster: &mut Cluster, indexes: &[usize], names: &str) {
    indexes.iter().for_each(|index| cluster.members[*index].kill());
    recover(cluster, &format!("--lost {names} --yes --accept-risk lost-writes")).await;
}

async fn start_fenced(cluster: &mut Cluster, indexes: &[usize]) {
    for &index in indexes {
        cluster.members[index].start(false);
        await_fenced(cluster, index).await;
    }
}

async fn rejoin(cluster: &Cluster, names: &str, at: usize) -> String {
    let port = cluster.members[at].http;
    run(
        cluster,
        &format!("recover --rejoin {names} --yes --wait 90s --endpoints 127.0.0.1:{port}"),
    )
    .await
}

async fn await_voters(cluster: &Cluster, keyspace: &str, count: usize) {
    let has_voters = async || {
        let listed = synod(cluster, &["member", "list", "--keyspace", keyspace]).await.stdout;
        (String::from_utf8_lossy(&listed).matches(" voter ").count() == count).then_some(())
    };
    cluster
        .until(&format!("{keyspace} has {count} voters"), has_voters)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_demoted_again_and_a_repeat_at_another_node_keeps_its_promotion() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    let [orders] = cluster.members[2].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    run(&cluster, &format!("member demote n3 {ANY_RISK}")).await;
    run(
        &cluster,
        &format!("keyspace create orders --home dc1 --system majority {ANY_RISK}"),
    )
    .await;
    put_with_retry(&cluster, orders, put("k", "v")).await;
    lose(&mut cluster, &[0, 1], "dc1").await;
    start_fenced(&mut cluster, &[0, 1]).await;
    assert!(!rejoin(&cluster, "dc1", 2).await.contains("keeps"));
    for keyspace in ["default", "orders"] {
        await_voters(&cluster, keyspace, 2).await;
    }
    run(&cluster, "member promote n3").await;
    assert!(rejoin(&cluster, "dc1", 1).await.contains("n3 keeps the role voter"));
    await_complete(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn majorities_are_kept_on_request_and_status_names_only_the_nodes_that_are_left() {
    let mut cluster = Cluster::prepare_in_regions(&["a", "b", "c"], "counts 3/2");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    lose(&mut cluster, &[1, 2], "b,c").await;
    let applied = synod(&cluster, &words("quorum apply --system majority")).await;
    let warning = String::from_utf8_lossy(&applied.stderr);
    assert!(warning.contains("add --keep-quorums"), "{warning}");
    start_fenced(&mut cluster, &[1]).await;
    rejoin(&cluster, "b --keep-quorums", 0).await;
    run_until(&cluster, &["status"], "synod recover --rejoin c --yes").await;
    start_fenced(&mut cluster, &[2]).await;
    let output = rejoin(&cluster, "c", 1).await;
    assert!(output.contains("default keeps the quorum system majority"), "{output}");
    await_complete(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejoin_adds_no_risk_of_losing_writes_without_saying_so() {
    let both_sites = "2 of (any@dc1, any@dc2)";
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc1", "dc1", "dc2", "dc2"], both_sites);
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "moved", "--home", "dc2", "--system", both_sites];
    run_ok(&cluster, &create).await;
    let create = "keyspace create freed --home dc2 --survive zone --accept-risk one-region";
    run(&cluster, create).await;
    let has_goal = async || {
        let status = cluster.members[0].get("/keyspaces/freed/v1/status").await?;
        serde_json::from_str::<status::NodeStatus>(&status).ok()?.goal
    };
    cluster.until("a survivor has the goal", has_goal).await;
    let before = quorum_systems(&cluster).await;
    lose(&mut cluster, &[3, 4], "dc2").await;
    run(&cluster, "keyspace move moved --home dc1").await;
    run(&cluster, "keyspace goal freed --none").await;
    run(&cluster, "keyspace create new --home dc1 --system majority").await;
    start_fenced(&mut cluster, &[3, 4]).await;
    let output = rejoin(&cluster, "dc2", 0).await;
    assert!(output.contains("dc1 can commit alone in new"), "{output}");
    assert!(!output.contains("alone in moved"), "{output}");
    let after = quorum_systems(&cluster).await;
    assert_eq!((&after[2], after[1].as_str()), (&before[2], Some("majority")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advice_after_several_recoveries_destroys_nothing() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc2", "dc3", "dc4", "dc5"], "majority");
    cluster.bootstrap().await;
    for (name, regions) in [
        ("first", "dc1"),
        ("pair", "dc2,dc1"),
        ("other", "dc3,dc4"),
        ("last", "dc5"),
    ] {
        let home = &regions[..3];
        let risks = format!("{ANY_RISK} --accept-risk one-node-stops");
        let create = format!("keyspace create {name} --regions {regions} --home {home} {risks}");
        run(&cluster, &create).await;
    }
    cluster.members[0].kill();
    recover(&cluster, "--lost dc1 --yes --accept-risk no-quorum").await;
    cluster.members[4].kill();
    let output = run(&cluster, "recover --lost dc1,dc5 --dry-run").await;
    for advice in [
        "--inspect`: first",
        "nodes return: last",
        "not fenced: n5",
        "--rejoin n1 --yes",
    ] {
        assert!(output.contains(advice), "{output}");
    }
    cluster.members[4].start(false);
    cluster.leader().await;
    run(&cluster, "keyspace delete first --accept-risk lost-writes").await;
    run(&cluster, "keyspace purge first").await;
    cluster.members[3].kill();
    recover(&cluster, "--lost dc1,dc4 --yes").await;
    start_fenced(&mut cluster, &[0, 3]).await;
    rejoin(&cluster, "dc1,dc4", 1).await;
    // The second recovery has lost nothing, but n1 has the only copy of the first keyspace.
    assert_refused(&cluster, "recover --delete-fenced dc1 --yes", "lost-writes").await;
    let listed = run(&cluster, "recover --delete-fenced dc1").await;
    assert!(listed.contains("--inspect DATA_DIR/fenced/"), "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_rejoin_one_by_one_under_a_goal_through_any_member() {
    let mut cluster = Cluster::prepare_in_regions(&["a", "b", "b", "c"], "majority");
    cluster.bootstrap().await;
    run(&cluster, "keyspace goal default --survive region").await;
    run(&cluster, "keyspace create orders --home a --survive region").await;
    lose(&mut cluster, &[1, 2, 3], "b,c").await;
    start_fenced(&mut cluster, &[1, 2, 3]).await;
    for (region, at, voters) in [("b", 0, 3), ("c", 1, 4)] {
        rejoin(&cluster, region, at).await;
        for keyspace in ["default", "orders"] {
            await_voters(&cluster, keyspace, voters).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_missed_a_second_recovery_rejoins_with_a_survivor_of_the_first() {
    let mut cluster = Cluster::start(3, "majority").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    lose(&mut cluster, &[1, 2], "n2,n3").await;
    start_fenced(&mut cluster, &[1, 2]).await;
    rejoin(&cluster, "n2", 0).await;
    lose(&mut cluster, &[0], "n1,n3").await;
    assert_refused(&cluster, "recover --rejoin n3 --yes", "Rejoin one of those first").await;
    start_fenced(&mut cluster, &[0]).await;
    rejoin(&cluster, "n1,n3", 1).await;
    await_complete(&cluster).await;
    assert_refused(
        &cluster,
        "recover --delete-fenced n3 --yes",
        "--accept-risk lost-writes",
    )
    .await;
    run(&cluster, "recover --delete-fenced n3 --yes --accept-risk lost-writes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_get_votes_before_the_rejoin_and_fenced_data_counts_until_it_is_deleted() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc2", "dc3"], "majority");
    let [[orders], ..] = [0, 1, 2].map(|index| cluster.members[index].serve_keyspaces(["orders"]));
    cluster.bootstrap().await;
    run(
        &cluster,
        &format!("keyspace create orders --home dc2 --regions dc1,dc2 --system majority {ANY_RISK}"),
    )
    .await;
    put_with_retry(&cluster, orders, put("k", "v")).await;
    lose(&mut cluster, &[0], "dc1").await;
    run(
        &cluster,
        &format!("keyspace place orders --regions dc1,dc2,dc3 {ANY_RISK}"),
    )
    .await;
    await_voters(&cluster, "orders", 2).await;
    start_fenced(&mut cluster, &[0]).await;
    assert_refused(&cluster, "recover --delete-fenced dc1 --yes", "nothing was deleted").await;
    rejoin(&cluster, "dc1", 1).await;
    await_voters(&cluster, "orders", 3).await;

    run_until(&cluster, &["status"], "synod recover --delete-fenced n1").await;
    let moved = run(&cluster, &format!("keyspace place orders --regions dc2,dc3 {ANY_RISK}")).await;
    assert!(moved.contains("n1 keeps a copy of orders"), "{moved}");
    let await_erased = async |cluster: &Cluster, wanted: &str| {
        let wanted = format!(r#""erased":"{wanted}""#);
        let holds = async || {
            cluster.members[2]
                .get("/v1/verdict")
                .await
                .filter(|body| body.replace(' ', "").contains(&wanted))
        };
        cluster.until(&wanted, holds).await;
    };
    run(&cluster, "recover --delete-fenced dc1").await;
    await_erased(&cluster, "unmet").await;
    run(&cluster, "recover --delete-fenced dc1 --yes").await;
    await_erased(&cluster, "met").await;
    let fenced = std::fs::read_dir(cluster.members[0].data().join("fenced"));
    assert_eq!(fenced.expect("the directory stays").count(), 0);
    // A node that has restarted cannot tell while the other one is down.
    [0, 2].into_iter().for_each(|index| cluster.members[index].kill());
    cluster.members[2].start(false);
    await_erased(&cluster, "unknown").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_release_0_5_has_recovered_is_upgraded_and_rejoined() {
    let mut cluster = Cluster::prepare_all("shop", 4, "majority", &[], "", &TWO_SITES);
    let [orders] = cluster.members[3].serve_keyspaces(["orders"]);
    let (cluster, _) = crate::released::open_as("63a90444-recovered", cluster);
    for index in [2, 3] {
        await_fenced(&cluster, index).await;
    }
    rejoin(&cluster, "dc2", 0).await;
    await_complete(&cluster).await;
    assert_eq!(
        quorum_systems(&cluster).await,
        ["majority", "weighted 4/3 of (1, 2, 3=2, 4=2)"]
    );
    for port in [cluster.members[2].clients, orders] {
        for key in ["before", "after"] {
            assert!(!get_with_retry(&cluster, port, key).await.is_empty());
        }
    }
}
