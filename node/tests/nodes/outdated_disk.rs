//! A disk that was rolled back to an earlier copy (A10) is intact, but lacks later promises. The other nodes remember
//! how far it had advanced, and report that.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::admin::run_ok;
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{Cluster, TIMEOUT};
use storage::Inspection;

const NODES: usize = 3;

/// Copies a whole directory, as an administrator would.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp is there").success());
}

fn inspect(directory: &Path) -> Inspection {
    Inspection::of(directory, &mut |_| {}).expect("a stopped node's data directory")
}

/// Copies a node's data directory and restarts the node. Returns the copy's path and the last chosen slot in its
/// journal.
fn copy_data(cluster: &mut Cluster, index: usize) -> (PathBuf, u64) {
    cluster.members[index].stop();
    let data = cluster.members[index].data();
    let kept = data.with_extension("old");
    copy(&data, &kept);
    cluster.members[index].start(false);
    let chosen = inspect(&kept).journal.chosen.0;
    (kept, chosen)
}

fn restore_data(cluster: &Cluster, index: usize, kept: &Path) {
    let data = cluster.members[index].data();
    std::fs::remove_dir_all(&data).expect("it was there");
    copy(kept, &data);
}

/// Lets clients write until a leader knows that the node's disk has advanced beyond slot `chosen`, and has passed that
/// on to the other nodes.
async fn advance_beyond(cluster: &Cluster, writers: &Writers, index: usize, chosen: u64) {
    let (node, begin) = (cluster.members[index].node, Instant::now());
    let mut heard: Option<Instant> = None;
    while heard.is_none_or(|heard| heard.elapsed() < Duration::from_secs(2)) {
        writers.wait_for(cluster, 10).await;
        for member in &cluster.members {
            let status = member.status().await;
            let members = status.into_iter().flat_map(|status| status.members);
            let kept = members
                .filter(|member| member.node.0 == node)
                .filter_map(|member| member.kept);
            if kept.max() > Some(chosen) {
                heard.get_or_insert_with(Instant::now);
            }
        }
        assert!(
            begin.elapsed() < TIMEOUT,
            "node {node} writes nothing\n{}",
            cluster.logs()
        );
    }
}

/// Asserts that the node exits with the cause and the remedy, and refuses to restart. Then replaces it with a new
/// incarnation.
async fn assert_detected_and_replace(cluster: &mut Cluster, index: usize) {
    let node = cluster.members[index].node;
    let (code, _) = cluster.members[index].await_exit().await;
    let logged = cluster.members[index].read_log();
    assert_eq!(code, Some(1), "{logged}");
    let command = format!("synod member replace {node}");
    for part in [
        "old copy",
        "remembers that it had reached ballot",
        "must not vote",
        &command,
    ] {
        assert!(logged.contains(part), "{part}: {logged}");
    }
    cluster.members[index].start(false);
    let (code, line) = cluster.members[index].await_exit().await;
    assert!(code == Some(1) && line.contains("was marked as unusable"), "{line}");

    std::fs::remove_dir_all(cluster.members[index].data()).expect("it is there");
    let name = format!("n{node}");
    run_ok(cluster, &["member", "replace", &name, "--out", "back.join.toml"]).await;
    cluster.members[index].join("back.join.toml");
}

async fn assert_no_write_lost(cluster: &Cluster, writers: Writers) {
    writers.wait_for(cluster, 30).await;
    let acknowledged = writers.stop().await;
    let content = cluster.await_agreement().await;
    assert_all_present(&acknowledged, &content, &cluster.logs());
    println!("{} puts acknowledged; lost: 0", acknowledged.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_detect_an_outdated_disk() {
    let mut cluster = Cluster::start(NODES as u64, "majority").await;
    let writers = Writers::start(&cluster, 2, 20);
    writers.wait_for(&cluster, 50).await;
    let victim = (cluster.leader().await + 1) % NODES;
    let (kept, chosen) = copy_data(&mut cluster, victim);
    advance_beyond(&cluster, &writers, victim, chosen).await;
    cluster.members[victim].kill();
    restore_data(&cluster, victim, &kept);
    cluster.members[victim].start(false);
    assert_detected_and_replace(&mut cluster, victim).await;
    assert_no_write_lost(&cluster, writers).await;
}

/// All nodes restart, so what they know about each other must come from their disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_disk_is_detected_after_a_full_cluster_restart() {
    let mut cluster = Cluster::start(NODES as u64, "majority").await;
    let writers = Writers::start(&cluster, 2, 20);
    writers.wait_for(&cluster, 50).await;
    let (kept, chosen) = copy_data(&mut cluster, 2);
    loop {
        advance_beyond(&cluster, &writers, 2, chosen).await;
        cluster.members.iter_mut().for_each(crate::support::Member::kill);
        let others = cluster.members[..2]
            .iter()
            .map(|member| inspect(&member.data()).journal.heard);
        let mut of_victim = others.map(|heard| heard.into_iter().find(|(of, _)| of.node.0 == 3));
        if of_victim.all(|heard| heard.is_some_and(|(_, extent)| extent.chosen.0 > chosen)) {
            break;
        }
        // One of the other nodes has not persisted the victim's extent yet. Try again.
        cluster.members.iter_mut().for_each(|member| member.start(false));
    }
    restore_data(&cluster, 2, &kept);
    cluster.members.iter_mut().for_each(|member| member.start(false));
    assert_detected_and_replace(&mut cluster, 2).await;
    assert_no_write_lost(&cluster, writers).await;
}

/// The documentation forbids bootstrapping a node twice, but the mistake must still be detected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_bootstrap_after_disk_loss_is_detected() {
    let mut cluster = Cluster::start(NODES as u64, "majority").await;
    let writers = Writers::start(&cluster, 2, 20);
    let victim = (cluster.leader().await + 1) % NODES;
    advance_beyond(&cluster, &writers, victim, 0).await;
    cluster.members[victim].kill();
    std::fs::remove_dir_all(cluster.members[victim].data()).expect("it was there");
    cluster.members[victim].start(true);
    assert_detected_and_replace(&mut cluster, victim).await;
    assert_no_write_lost(&cluster, writers).await;
}
