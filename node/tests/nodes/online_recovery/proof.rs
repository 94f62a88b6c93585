//! R23, R24: any member fences the lost side with the proof of a recovery, and no exercise does.

use std::path::{Path, PathBuf};

use control::recovery::{RecoveryRecord, RefutedRecoveries};

use super::edges::{add_node, await_split_brain};
use super::*;
use crate::support::free_port;

const LOSE_HOME: &str = "--lost dc1 --yes --accept-risk lost-writes";

/// Returns a cluster of two nodes in `dc1` and one in `dc2`, which have all stopped.
async fn stopped_cluster() -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    cluster.members.iter_mut().for_each(|member| member.kill());
    cluster
}

/// Starts node 3, or restarts it, with this peer port.
async fn start_survivor(cluster: &mut Cluster, port: u16) {
    let survivor = &mut cluster.members[2];
    survivor.kill();
    survivor.arguments.clear();
    survivor.set(&format!("listen.peers=127.0.0.1:{port}"));
    survivor.start(false);
    cluster.await_status(2, "it runs", |status| status.recovered).await;
}

/// Recovers node 3 at its recorded address.
async fn recover_in_place(cluster: &mut Cluster) {
    let recorded = cluster.members[2].peers;
    start_survivor(cluster, recorded).await;
    assert!(!recover(cluster, LOSE_HOME).await.unconfirmed);
}

fn start_home(cluster: &mut Cluster) {
    cluster.members[..2].iter_mut().for_each(|member| member.start(false));
}

/// Copies the data directory of a stopped node, and returns the path of the copy.
fn copy_data(cluster: &Cluster, index: usize) -> PathBuf {
    let (data, copy) = (cluster.members[index].data(), cluster.directory.path().join("copy"));
    let copied = std::process::Command::new("cp").arg("-a").arg(data).arg(&copy).status();
    assert!(copied.expect("cp runs").success());
    copy
}

fn replace_data(cluster: &Cluster, index: usize, copy: &Path) {
    let data = cluster.members[index].data();
    std::fs::remove_dir_all(&data).expect("it was there");
    std::fs::rename(copy, &data).expect("it was copied");
}

async fn await_confirmation(cluster: &Cluster, index: usize) {
    let file = cluster.members[index].data().join(RecoveryRecord::FILE_NAME);
    let is_confirmed = async || {
        let record: RecoveryRecord = serde_json::from_slice(&std::fs::read(&file).ok()?).ok()?;
        record.is_confirmed().then_some(())
    };
    cluster.until("the recovery is confirmed", is_confirmed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_fences_and_readmits_the_lost_nodes_after_the_survivor_is_removed() {
    let mut cluster = stopped_cluster().await;
    recover_in_place(&mut cluster).await;
    add_node(&mut cluster, "").await;
    run(&cluster, "member promote n4").await;
    run(&cluster, "member remove n3 --accept-risk one-disk").await;
    put_with_retry(&cluster, cluster.members[3].clients, put("k", "recovered")).await;
    cluster.members[2].kill();

    start_home(&mut cluster);
    await_fenced(&cluster, 0).await;
    await_fenced(&cluster, 1).await;
    let endpoint = format!("--endpoints 127.0.0.1:{}", cluster.members[3].http);
    run(&cluster, &format!("recover --rejoin dc1 --yes --wait 60s {endpoint}")).await;
    let value = get_with_retry(&cluster, cluster.members[0].clients, "k").await;
    assert_eq!(value, "recovered");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_that_was_stored_without_a_confirmation_gets_one() {
    let mut cluster = stopped_cluster().await;
    recover_in_place(&mut cluster).await;
    cluster.members[2].kill();

    // Release 0.8 stores such a record, and so does a command that is killed after the release.
    let file = cluster.members[2].data().join(RecoveryRecord::FILE_NAME);
    let mut record: Value = serde_json::from_slice(&std::fs::read(&file).expect("it was written")).expect("JSON");
    assert!(
        record
            .as_object_mut()
            .expect("an object")
            .remove("confirmations")
            .is_some()
    );
    std::fs::write(&file, record.to_string()).expect("it is writable");

    cluster.members[2].start(false);
    await_confirmation(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_that_cannot_be_confirmed_completes_and_fences_only_at_a_recorded_address() {
    let (mut cluster, port) = (stopped_cluster().await, free_port());
    start_survivor(&mut cluster, port).await;
    let output = run(&cluster, &format!("recover {LOSE_HOME}")).await;
    assert!(
        output.contains("no survivor responds at its recorded address"),
        "{output}"
    );

    // The lost nodes do not know the address that is confirmed now.
    run(&cluster, &format!("member update n3 --address 127.0.0.1:{port}")).await;
    add_node(&mut cluster, "").await;
    await_confirmation(&cluster, 3).await;
    cluster.members[2].kill();
    start_home(&mut cluster);
    await_split_brain(&cluster, &[0, 1], "node 4 at").await;
    await_split_brain(&cluster, &[3], "is not fenced").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "original")).await;

    cluster.members[2].arguments.clear();
    cluster.members[2].start(false);
    await_fenced(&cluster, 0).await;
    await_fenced(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_at_another_address_counts_as_a_copy_until_it_has_moved() {
    // For the others, this is a copy in a network in which the recorded address leads to it. The original is down.
    let (mut cluster, port) = (stopped_cluster().await, free_port());
    recover_in_place(&mut cluster).await;
    start_survivor(&mut cluster, port).await;
    start_home(&mut cluster);
    await_split_brain(&cluster, &[0, 1], &format!("node 3 at 127.0.0.1:{port}")).await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "original")).await;

    let endpoint = format!("--endpoints 127.0.0.1:{}", cluster.members[2].http);
    run(
        &cluster,
        &format!("member update n3 --address 127.0.0.1:{port} {endpoint}"),
    )
    .await;
    await_fenced(&cluster, 0).await;
    await_fenced(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_without_the_recovery_refutes_its_proof_for_good() {
    // The copy responds at the recorded address, as it does in another Kubernetes cluster.
    let mut cluster = stopped_cluster().await;
    let original = copy_data(&cluster, 2);
    recover_in_place(&mut cluster).await;
    add_node(&mut cluster, "").await;
    await_confirmation(&cluster, 3).await;

    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    replace_data(&cluster, 2, &original);
    cluster.members[..3].iter_mut().for_each(|member| member.start(false));
    for member in &cluster.members[..3] {
        put_with_retry(&cluster, member.clients, put("k", "original")).await;
    }

    cluster.members[3].start(false);
    await_split_brain(&cluster, &[0, 1, 2], "node 4 at").await;
    for member in &cluster.members[..2] {
        let is_refuted = async || member.data().join(RefutedRecoveries::FILE_NAME).exists().then_some(());
        cluster.until("the refutation is stored", is_refuted).await;
    }

    cluster.members[..3].iter_mut().for_each(|member| member.kill());
    start_home(&mut cluster);
    await_split_brain(&cluster, &[0, 1], "node 4 at").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "later")).await;
}
