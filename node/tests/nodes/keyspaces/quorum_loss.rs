//! A keyspace that has permanently lost its quorum is deleted, and bootstrapped again from the remaining data.

use rustix::process::Signal;
use tonic::Status;

use super::{get_with_retry, prepare, put_at, put_with_retry, retry_until_ok};
use crate::support::admin::{run_failing, run_ok};
use crate::support::{Cluster, put};

/// Starts three nodes with the keyspace `orders`, and waits until each has the key `k`.
async fn with_orders(options: &[&str]) -> (Cluster, Vec<u16>) {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "orders", "--home", "region-1"];
    run_ok(&cluster, &[&create[..], options].concat()).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    for port in &ports {
        assert_eq!(get_with_retry(&cluster, *port, "k").await, "v");
    }
    (cluster, ports)
}

/// Returns the `synod recover` command that reads a node's data of `orders`.
fn recover<'a>(settings: &'a str, data: &'a str) -> Vec<&'a str> {
    let command = "recover --unsafe --keyspace orders --out orders.snap".split(' ');
    command.chain(["--settings", settings, "--from", data]).collect()
}

/// Saves the remaining data of a running node, and runs the commands that `synod recover` prints against that node.
async fn recover_from_node(cluster: &Cluster, node: usize) {
    let (settings, data) = (format!("n{node}.toml"), format!("data-{node}"));
    // The command waits for the node, which closes the directory shortly after the deletion.
    let told = run_ok(cluster, &recover(&settings, &data)).await;
    let steps: Vec<&str> = told.lines().filter_map(|line| line.strip_prefix("  synod ")).collect();
    assert_eq!(steps.len(), 3, "{told}");
    let endpoint = format!("127.0.0.1:{}", cluster.members[node - 1].http);
    for step in steps {
        let step = format!("{} --endpoints {endpoint}", step.replace("REGION", "region-2"));
        run_ok(cluster, &step.split(' ').collect::<Vec<_>>()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_without_its_home_blocks_nothing_and_its_home_cannot_continue_alone() {
    let (cluster, ports) = with_orders(&["--system", "counts 3/1", "--accept-risk", "one-disk"]).await;
    // A pause of the machine may have moved the leadership since the keyspace was created.
    run_ok(&cluster, &["keyspace", "move", "orders", "--home", "region-1"]).await;
    // Freeze node 1 while it is the leader, and can commit without any other node.
    cluster.members[0].signal(Signal::STOP);
    put_with_retry(&cluster, cluster.members[1].clients, put("default", "works")).await;
    let second = format!("127.0.0.1:{}", cluster.members[1].http);
    let at_second = |words: &'static str| words.split(' ').chain(["--endpoints", &second]).collect::<Vec<_>>();

    let moving = at_second("keyspace move orders --home region-2");
    let removing = at_second("member remove n1 --accept-risk one-node-stops --accept-risk no-quorum");
    let (moved, removed) = tokio::join!(run_failing(&cluster, &moving), run_failing(&cluster, &removing));
    for told in [&moved, &removed] {
        let way_out = "synod keyspace delete orders --accept-risk lost-writes";
        assert!(told.contains(way_out), "{told}");
    }
    assert!(!removed.contains("may be switched off"), "{removed}");
    assert_eq!(removed.matches("the change is complete").count(), 1, "{removed}");

    // No `--accept-risk` is needed: the risk of losing writes with one region was accepted along with the quorum
    // system.
    let told = run_ok(&cluster, &at_second("keyspace delete orders")).await;
    assert!(
        told.contains("WARNING: orders has no quorum without region-1"),
        "{told}"
    );
    recover_from_node(&cluster, 2).await;
    assert_eq!(get_with_retry(&cluster, ports[2], "k").await, "v");
    assert!(put_with_retry(&cluster, ports[1], put("k", "anew")).await > 1_000_000_000);

    // Node 1 was removed before the deletion, so it never learns of the deletion.
    cluster.members[0].signal(Signal::CONT);
    retry_until_ok(&cluster, async || match put_at(ports[0], put("k", "astray")).await {
        Err(status) if status.message().contains("removed") => Ok(()),
        other => Err(Status::unavailable(format!("{other:?}"))),
    })
    .await;
    assert_eq!(get_with_retry(&cluster, ports[2], "k").await, "anew");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_without_most_of_its_directories_is_deleted_only_with_the_risk_accepted() {
    let (mut cluster, ports) = with_orders(&[]).await;
    cluster.members[2].kill();
    cluster.members[1].stop();
    let directory = |cluster: &Cluster, index: usize| cluster.members[index].data().join("keyspaces/1");
    std::fs::remove_dir_all(directory(&cluster, 1)).expect("it was there");
    cluster.members[1].start(false);
    put_with_retry(&cluster, cluster.members[1].clients, put("default", "works")).await;

    let address = cluster.add_joining_node(4);
    let add = format!("member add n4 --region region-4 --address {address} --out n4.join.toml");
    let add: Vec<&str> = add.split(' ').collect();
    let delete = ["keyspace", "delete", "orders", "--accept-risk", "lost-writes"];
    let added = run_ok(&cluster, &add).await;
    let locks = || cluster.members[0].read_log().matches("change lock acquired").count();
    let locks_before = locks();
    let told = run_failing(&cluster, &delete[..3]).await;
    let has_locked = async || (locks() > locks_before).then_some(());
    cluster.until("the deletion takes the change lock", has_locked).await;
    assert!(
        added.contains("the keyspace orders cannot update its members"),
        "{added}"
    );
    assert!(cluster.directory.path().join("n4.join.toml").exists());
    assert!(told.contains(&delete.join(" ")), "{told}");

    run_ok(&cluster, &delete).await;
    let told = run_failing(&cluster, &recover("n2.toml", "data-2")).await;
    assert!(
        told.contains("has lost the directory of orders: leave it out"),
        "{told}"
    );
    recover_from_node(&cluster, 1).await;
    assert_eq!(get_with_retry(&cluster, ports[1], "k").await, "v");
    put_with_retry(&cluster, ports[1], put("k", "anew")).await;

    // A member that was only down replaces the old keyspace with the new one.
    cluster.members[2].start(false);
    assert_eq!(get_with_retry(&cluster, ports[2], "k").await, "anew");
    assert!(!directory(&cluster, 2).exists());
}
