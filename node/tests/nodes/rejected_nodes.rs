//! A node that its peers reject is described as that, in its own messages and in `synod status`.

use quorum::NodeId;

use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until};

async fn run(cluster: &Cluster, line: &str) {
    run_ok(cluster, &Vec::from_iter(line.split(' '))).await;
}

/// Waits until the first line of the status contains `summary`, and the row of n3 contains `health`.
async fn await_description(cluster: &Cluster, summary: &str, health: &str) {
    let is_described = async || {
        let text = run_ok(cluster, &["status"]).await;
        let is_of_n3 = |row: &&str| row.split('│').nth(2).is_some_and(|node| node.trim() == "n3 (3)");
        let row = text.lines().find(is_of_n3)?;
        (text.lines().next()?.contains(summary) && row.contains(health)).then_some(())
    };
    cluster.until(health, is_described).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_from_another_ca_is_named_until_it_is_corrected() {
    let mut cluster = Cluster::prepare(3, "majority");
    run(&cluster, "certs ca --dir other --cluster test").await;
    run(
        &cluster,
        "certs node --dir other --cluster test --node 3 --region region-3",
    )
    .await;
    cluster.members[2].edit_settings(|settings| settings.replace("certs/node-3", "other/node-3"));
    cluster.members.iter_mut().for_each(|member| member.start(true));
    cluster.leader_among(&[0, 1]).await;

    let rejected = "connection rejected (certificate from an unknown CA)";
    await_description(&cluster, &format!("{rejected}: n3"), rejected).await;
    cluster
        .await_message(2, "does not trust the CA that issued this node's certificate")
        .await;

    cluster.members[2].stop();
    cluster.members[2].edit_settings(|settings| settings.replace("other/node-3", "certs/node-3"));
    // It has reached no quorum, so it has no data yet.
    cluster.members[2].start(true);
    let is_cleared = async || {
        let status = cluster.members[0].status().await?;
        status
            .member(NodeId(3))
            .filter(|member| member.connected && member.rejection.is_none())
            .map(drop)
    };
    cluster.until("n1 connects to n3", is_cleared).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_of_an_earlier_membership_is_named() {
    let mut cluster = Cluster::start(3, "majority").await;
    cluster.leader().await;
    cluster.members[2].stop();
    cluster.leader_among(&[0, 1]).await;
    run_until(&cluster, &["member", "replace", "n3", "--out=n3.join"], "is written").await;

    cluster.members[2].join("n3.join");
    let (code, error) = cluster.members[2].await_exit().await;
    assert!(
        code == Some(1) && error.contains("earlier membership of node 3"),
        "{error}"
    );

    cluster.members[2].arguments.clear();
    cluster.members[2].start(false);
    await_description(&cluster, "a replaced identity runs on n3", "old data directory").await;
}
