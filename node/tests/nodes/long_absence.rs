//! A node that was down while the membership changed rejoins, or learns that it was removed, even if it and the current
//! members do not know each other.

use crate::support::admin::{issue_certificate, move_leader, run_ok};
use crate::support::{Cluster, put};

/// Adds node `new` as a voter and removes node `old`.
async fn replace(cluster: &mut Cluster, old: u64, new: u64) {
    let address = cluster.add_joining_node(new);
    let (number, name, region) = (new.to_string(), format!("new-{new}"), format!("region-{new}"));
    let document = format!("n{new}.join.toml");
    let place = ["--node", &number, "--region", &region, "--address", &address];
    let addition = [&["member", "add", &name, "--out", &document], &place[..]].concat();
    run_ok(cluster, &addition).await;
    let last = cluster.members.len() - 1;
    cluster.members[last].join(&document);
    run_ok(cluster, &["member", "promote", &name, "--wait", "60s"]).await;
    run_ok(cluster, &["member", "remove", &format!("n{old}"), "--wait", "60s"]).await;
    let gone = cluster.members.iter().position(|member| member.node == old);
    cluster.members.remove(gone.expect("it is there")).stop();
}

async fn write(cluster: &Cluster, key: &str) {
    let leader = cluster.leader().await;
    let mut client = cluster.members[leader].client().await.expect("it listens");
    client.put(put(key, "v")).await.expect("it is written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_comes_back_although_all_members_that_it_knew_were_replaced() {
    let mut cluster = Cluster::start(3, "majority").await;
    write(&cluster, "before").await;
    let mut away = cluster.members.remove(2);
    away.stop();
    issue_certificate(&cluster, 4).await;
    replace(&mut cluster, 1, 4).await;
    // Add a new node 1 at another address, and make it the leader.
    std::fs::remove_dir_all(cluster.directory.path().join("data-1")).expect("it was there");
    replace(&mut cluster, 2, 1).await;
    move_leader(&cluster, 1).await;
    write(&cluster, "meanwhile").await;

    away.start(false);
    cluster.members.push(away);
    let content = cluster.await_agreement().await;
    let keys: Vec<&[u8]> = content.iter().map(|(key, ..)| &key[..]).collect();
    assert_eq!(keys, [&b"before"[..], b"meanwhile"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_removed_while_down_is_notified() {
    let mut cluster = Cluster::start(4, "majority").await;
    let mut away = cluster.members.pop().expect("there are four");
    away.stop();
    run_ok(&cluster, &["member", "remove", "n4", "--wait", "60s"]).await;
    // After a restart, the remaining members no longer know the removed node.
    for member in &mut cluster.members {
        member.stop();
        member.start(false);
    }
    cluster.leader().await;

    away.start(false);
    let removal_epoch = async || away.status().await?.may_stop;
    assert_eq!(cluster.until("the node learns of its removal", removal_epoch).await, 2);
    assert!(away.is_alive());
}
