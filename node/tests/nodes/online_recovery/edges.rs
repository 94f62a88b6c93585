//! Nodes that join after a recovery, nodes that it leaves behind, and the commands around them.

use super::*;
use crate::support::admin::issue_certificate;
use crate::support::free_port;

/// Adds a learner with the next number, and waits until it has caught up. `options` select the side.
pub(super) async fn add_node(cluster: &mut Cluster, options: &str) {
    let index = cluster.members.len();
    let node = index as u64 + 1;
    let address = cluster.add_joining_node(node);
    issue_certificate(cluster, node).await;
    let document = format!("n{node}.join.toml");
    let member = format!("n{node} --node {node} --region region-{node} --address {address}");
    let line = format!("member add {member} --out {document} {options}");
    run(cluster, line.trim_end()).await;
    cluster.members[index].join(&document);
    let has_joined = |status: &status::NodeStatus| status.is_current() && !status.is_joining();
    cluster.await_status(index, "it has joined", has_joined).await;
}

/// Recovers node 3 without `dc1`, and adds node 4 on that side.
async fn recover_and_add_node() -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    cluster.members[..2].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost dc1 --yes --accept-risk lost-writes").await;
    add_node(&mut cluster, "").await;
    cluster
}

/// Waits until the verdict of each of these nodes reports a split brain with this `cause`. `synod status` cannot tell
/// the nodes apart here: it finds both sides, and shows the verdict of either.
pub(super) async fn await_split_brain(cluster: &Cluster, indexes: &[usize], cause: &str) {
    for index in indexes {
        let is_reported = async || {
            let verdict = cluster.members[*index].get("/v1/verdict").await;
            verdict.filter(|body| body.contains("(split brain)") && body.contains(cause))
        };
        cluster.until("the verdict reports a split brain", is_reported).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_rejoined_fences_another_lost_node() {
    let mut cluster = Cluster::start(3, "majority").await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    cluster.members[..2].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost n1,n2 --yes --accept-risk lost-writes").await;
    cluster.members[1].start(false);
    await_fenced(&cluster, 1).await;
    run(&cluster, "recover --rejoin n2 --yes --wait 60s").await;

    cluster.members[2].kill();
    cluster.members[0].start(false);
    await_fenced(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leftovers_of_an_abandoned_recovery_fence_nobody() {
    let mut cluster = recover_and_add_node().await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    cluster.members[..2].iter_mut().for_each(|member| member.start(false));
    let original = cluster.members[0].clients;
    put_with_retry(&cluster, original, put("k", "original")).await;
    run(&cluster, "member replace n3 --out n3.join.toml").await;
    let is_replaced = |status: &status::NodeStatus| status.epoch > 1;
    for index in [0, 1] {
        cluster.await_status(index, "n3 is replaced", is_replaced).await;
    }

    cluster.members[2..].iter_mut().for_each(|member| member.start(false));
    for member in &cluster.members[..2] {
        let has_ignored = async || member.read_log().contains("ignoring a peer's recovery").then_some(());
        cluster.until("the record is ignored", has_ignored).await;
    }
    let options = format!("--endpoints 127.0.0.1:{}", cluster.members[0].http);
    add_node(&mut cluster, &options).await;
    assert_eq!(
        get_with_retry(&cluster, cluster.members[4].clients, "k").await,
        "original"
    );
    put_with_retry(&cluster, original, put("k", "later")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_disk_of_a_repeated_and_abandoned_recovery_fences_nobody() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc1", "dc1", "dc2", "dc2"], "majority");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[3].clients, put("k", "v")).await;
    cluster.members[..3].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost dc1 --yes --accept-risk lost-writes").await;
    put_with_retry(&cluster, cluster.members[3].clients, put("k", "abandoned")).await;
    cluster.members[4].kill();
    recover(&cluster, "--lost dc1,n5 --yes --accept-risk lost-writes").await;
    cluster.members[3].kill();

    // The first new incarnation is below the epoch of the second recovery.
    cluster.members[..3].iter_mut().for_each(|member| member.start(false));
    let original = cluster.members[0].clients;
    put_with_retry(&cluster, original, put("k", "original")).await;
    for name in ["n4", "n5"] {
        run(&cluster, &format!("member replace {name} --out {name}.join.toml")).await;
    }
    let are_replaced = |status: &status::NodeStatus| status.epoch > 2;
    for index in 0..3 {
        cluster.await_status(index, "both are replaced", are_replaced).await;
    }

    cluster.members[3].start(false);
    for member in &cluster.members[..3] {
        let has_ignored = async || member.read_log().contains("ignoring a peer's recovery").then_some(());
        cluster.until("the record is ignored", has_ignored).await;
    }
    put_with_retry(&cluster, original, put("k", "later")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_stopped_node_fences_only_at_an_address_that_the_other_side_knows() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    let [orders] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    run(&cluster, "keyspace create orders --home dc1 --system majority").await;
    put_with_retry(&cluster, orders, put("k", "v")).await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    cluster.members.iter_mut().for_each(|member| member.kill());

    // The others cannot tell this disk from a copy of it. Its new address is recorded only on its own side.
    let port = free_port();
    cluster.members[2].set(&format!("listen.peers=127.0.0.1:{port}"));
    cluster.members[2].start(false);
    cluster.await_status(2, "it runs", |_| true).await;
    recover(
        &cluster,
        "--lost dc1 --yes --accept-risk lost-writes --accept-risk no-quorum",
    )
    .await;
    run(&cluster, &format!("member update n3 --address 127.0.0.1:{port}")).await;

    cluster.members[..2].iter_mut().for_each(|member| member.start(false));
    await_split_brain(&cluster, &[0, 1], &format!("node 3 at 127.0.0.1:{port}")).await;
    await_split_brain(&cluster, &[2], "is not fenced").await;
    for member in &cluster.members[..2] {
        put_with_retry(&cluster, member.clients, put("k", "original")).await;
    }
    assert_eq!(get_with_retry(&cluster, orders, "k").await, "v");
    assert_refused(&cluster, "status --check", "split brain").await;

    // An administrator declares that n3 has moved. The fenced node passes nothing on.
    cluster.members[0].kill();
    cluster.members[0].dial(3, port);
    cluster.members[0].start(false);
    await_fenced(&cluster, 0).await;
    cluster.members[1].kill();
    cluster.members[1].start(false);
    await_split_brain(&cluster, &[1], "node 3 at").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_wait_with_empty_disks_count_as_lost() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    let have_started = |status: &status::NodeStatus| status.members.iter().all(|member| member.started == Some(true));
    cluster.await_status(2, "all nodes have started", have_started).await;
    for member in &mut cluster.members[..2] {
        member.kill();
        std::fs::remove_dir_all(member.data()).expect("it was there");
    }

    cluster.members[..2].iter_mut().for_each(|member| member.start(true));
    for member in &cluster.members[..2] {
        let waits = async || {
            member
                .get("/v1/status")
                .await
                .filter(|body| body.contains("waiting to join"))
        };
        cluster.until("the node waits to join", waits).await;
    }
    recover(&cluster, "--lost dc1 --yes --accept-risk lost-writes").await;
    assert_eq!(get_with_retry(&cluster, cluster.members[2].clients, "k").await, "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejoin_without_a_quorum_ends_with_its_wait() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "majority");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost dc2 --yes").await;
    cluster.members[1].kill();
    assert_refused(
        &cluster,
        "recover --rejoin dc2 --yes --wait 1s",
        "not complete within --wait",
    )
    .await;
}
