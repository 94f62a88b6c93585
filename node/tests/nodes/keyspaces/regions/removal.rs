//! A removal waits for the keyspaces, and a removed node can be named for as long as one of them has it.

use proto::etcdserverpb::MemberRemoveRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use quorum::NodeId;
use serde_json::json;
use tonic::Code;

use super::super::{get_with_retry, put_with_retry};
use super::{Regions, orders_at};
use crate::support::admin::{run_failing, run_ok, run_until, synod, words};
use crate::support::put;

/// M14, M15.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_removes_a_node_only_when_its_machine_may_be_destroyed() {
    let mut regions = Regions::start(&["us"; 4]).await;
    put_with_retry(&regions.cluster, regions.ports[3], put("k", "v")).await;
    run_ok(&regions.cluster, &words("member demote n4")).await;
    // Without its replica, n4 votes in `default`, but `orders` cannot promote it.
    let fourth = &mut regions.cluster.members[3];
    fourth.stop();
    std::fs::remove_dir_all(fourth.data().join("keyspaces/1")).expect("it had a replica");
    fourth.start(false);
    let cluster = &regions.cluster;
    let is_voter = async || {
        synod(cluster, &words("member promote n4 --wait 3s")).await;
        let status = cluster.members[0].status().await?;
        (status.member(NodeId(4))?.voter && !status.is_changing()).then_some(())
    };
    cluster.until("n4 votes in default", is_voter).await;

    let mut etcd = ClusterClient::new(cluster.members[0].connect().await);
    let refused = etcd
        .member_remove(MemberRemoveRequest { id: 3 })
        .await
        .expect_err("orders is not settled");
    assert_eq!(refused.message(), "etcdserver: unhealthy cluster");
    run_until(cluster, &words("member remove n3 --dry-run"), "may need n3").await;

    let repair = format!(
        "member replace 4 --keyspace orders --endpoints 127.0.0.1:{}",
        cluster.members[0].http
    );
    run_ok(cluster, &words(&repair)).await;
    let is_removed = async || match etcd.clone().member_remove(MemberRemoveRequest { id: 3 }).await {
        Err(status) if status.code() != Code::NotFound => None,
        _ => Some(()),
    };
    cluster.until("the removal is admitted", is_removed).await;
    regions.cluster.members.remove(2).kill();
    put_with_retry(&regions.cluster, regions.ports[0], put("later", "w")).await;
    assert_eq!(get_with_retry(&regions.cluster, regions.ports[3], "k").await, "v");
}

/// M15: through another node, through the removed node itself, and for a node that is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_removal_returns_after_the_keyspaces_have_retired_the_node() {
    let mut regions = Regions::start(&["us"; 5]).await;
    for (id, host) in [(5, 0), (4, 3), (3, 0)] {
        if id == 3 {
            regions.cluster.members[2].kill();
        }
        let cluster = &regions.cluster;
        let etcd = ClusterClient::new(cluster.members[host].connect().await);
        let is_removed = async || match etcd.clone().member_remove(MemberRemoveRequest { id }).await {
            Err(status) if status.code() != Code::NotFound => None,
            _ => Some(()),
        };
        cluster.until("the removal succeeds", is_removed).await;

        if id != 3 {
            // The leader knows of the retirement first, and the removed node gets no more configurations.
            let mut is_retired = false;
            for member in &cluster.members {
                let orders = orders_at(member).await.expect("it is listed");
                is_retired |= orders.unretired_epochs.len() <= 1 && !orders.members.contains(&format!("n{id}"));
            }
            assert!(is_retired, "orders still has n{id}");
        }
        regions.cluster.members.pop().expect("a member").kill();
    }
    put_with_retry(&regions.cluster, regions.ports[0], put("k", "v")).await;
}

/// M15: an election needs n4 until the keyspace has dropped it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_command_that_waits_removes_a_node_that_a_keyspace_cannot_spare() {
    let regions = Regions::start(&["us"; 4]).await;
    let cluster = &regions.cluster;
    let system = "--system=all@us / 2@us";
    run_ok(
        cluster,
        &[
            "quorum",
            "apply",
            "--keyspace=orders",
            system,
            "--accept-risk=one-node-stops",
        ],
    )
    .await;
    let etcd = ClusterClient::new(cluster.members[0].connect().await);
    let is_refused = async || {
        let refused = etcd
            .clone()
            .member_remove(MemberRemoveRequest { id: 4 })
            .await
            .expect_err("orders needs it");
        (refused.code() == Code::FailedPrecondition).then_some(refused)
    };
    let refused = cluster.until("a final refusal", is_refused).await;
    let message = refused.message();
    assert!(
        message.contains("orders would stop") && message.contains("Use `synod member remove`"),
        "{message}"
    );
    run_ok(cluster, &words("member remove n4")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_accepts_lost_nodes_that_were_removed() {
    let mut regions = Regions::start(&["us", "us", "eu", "eu", "ap"]).await;
    let version = regions.place(0, &["eu", "ap"]).await;
    regions.await_met(0, version, &[]).await;
    put_with_retry(&regions.cluster, regions.ports[4], put("k", "v")).await;
    assert_eq!(get_with_retry(&regions.cluster, regions.ports[4], "k").await, "v");
    regions.cluster.members.drain(2..4).for_each(|mut member| member.kill());
    let cluster = &regions.cluster;
    put_with_retry(cluster, cluster.members[0].clients, put("default", "works")).await;
    let risks = "--accept-risk behind --accept-risk no-quorum --accept-risk one-region --accept-risk one-node-stops";
    let told = run_failing(cluster, &words(&format!("member remove n3 n4 {risks}"))).await;
    assert!(told.contains("synod recover --lost"), "{told}");

    let told = run_ok(cluster, &words("recover --lost eu --yes --accept-risk lost-writes")).await;
    assert!(told.contains("orders") && !told.contains("--rejoin"), "{told}");
    assert_eq!(get_with_retry(cluster, regions.ports[4], "k").await, "v");
    put_with_retry(cluster, regions.ports[4], put("k", "w")).await;
    regions
        .await_orders(0, "orders drops the removed nodes", |orders| orders.members == ["n5"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_whose_only_voter_was_removed_is_blocked_until_it_gets_another() {
    let regions = Regions::start(&["us", "us", "us", "eu", "eu"]).await;
    let cluster = &regions.cluster;
    run_ok(cluster, &words("member demote n5 --accept-risk one-region")).await;
    let place = json!({ "place": { "name": "orders", "regions": ["eu"], "home": "eu", "accept": ["one-disk"] } });
    let version = regions.request(0, place).await["version"].as_u64().expect("a version");
    regions.await_met(0, version, &[]).await;
    let removal = "member remove n4 --accept-risk one-region --accept-risk no-quorum";
    run_failing(cluster, &words(removal)).await;
    let repeated = run_failing(cluster, &words(removal)).await;
    assert!(repeated.contains("orders"), "{repeated}");

    let told = run_failing(cluster, &words("recover --lost n4 --dry-run")).await;
    assert!(
        told.contains("n4 was removed from the cluster, but still runs"),
        "{told}"
    );

    // The removed leader does not learn of this promotion.
    synod(cluster, &words("member promote n5 --accept-risk one-region --wait 5s")).await;
    let is_voter = |status: &status::NodeStatus| status.member(NodeId(5)).is_some_and(|member| member.voter);
    cluster.await_status(0, "n5 votes in default", is_voter).await;
    let orders = regions
        .await_orders(0, "a replica responds", |orders| orders.unserved.is_none())
        .await;
    let advice = "synod member role --keyspace orders MEMBER voter";
    assert!(
        orders.blocked && orders.following.as_ref().is_some_and(|text| text.ends_with(advice)),
        "{orders:?}"
    );

    let promote = format!(
        "member role --keyspace orders n5 voter --endpoints 127.0.0.1:{}",
        cluster.members[4].http
    );
    run_ok(cluster, &words(&promote)).await;
    regions
        .await_orders(0, "orders drops n4", |orders| orders.members == ["n5"])
        .await;
}
