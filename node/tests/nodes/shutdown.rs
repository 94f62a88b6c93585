//! Stopping a whole cluster with `synod drain --wait`, as the systemd unit does. A script stands in for
//! `systemctl list-jobs`.

use std::os::unix::fs::PermissionsExt;

use tokio::task::{JoinHandle, spawn_blocking};

use crate::support::admin::{run_ok, run_until};
use crate::support::{Cluster, synod_command};

/// Drains a node while systemd has a job of type `job` for its unit. Resolves to whether the command timed out waiting
/// for a maintenance permit.
fn exec_stop(cluster: &Cluster, index: usize, job: &str, wait: &str) -> JoinHandle<bool> {
    let mut command = synod_command();
    command.args(["drain", "--linger=0s", "--cluster-stop-after=1s", "--wait", wait]);
    command.arg("--settings").arg(cluster.members[index].settings());
    command.env("PATH", cluster.directory.path());
    command.envs([("SERVICE_RESULT", "success"), ("JOB", job)]);
    spawn_blocking(move || {
        let output = command.output().expect("the binary runs");
        String::from_utf8_lossy(&output.stderr).contains("WARNING")
    })
}

/// Starts three nodes and stops the first, so that neither of the others gets a maintenance permit.
async fn cluster_without_a_spare_node() -> Cluster {
    let mut cluster = Cluster::prepare(3, "majority");
    let systemctl = cluster.directory.path().join("systemctl");
    std::fs::write(&systemctl, "#!/bin/sh\necho 7 synod.service $JOB running\n").expect("written");
    std::fs::set_permissions(&systemctl, PermissionsExt::from_mode(0o755)).expect("executable");
    cluster.members.iter_mut().for_each(|member| member.start(true));
    run_until(&cluster, &["maintenance", "request", "n1"], "is in maintenance").await;
    cluster.members[0].stop();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn full_cluster_stop_does_not_wait_for_permits() {
    let cluster = cluster_without_a_spare_node().await;
    for drain in [1, 2].map(|index| exec_stop(&cluster, index, "stop", "60s")) {
        assert!(!drain.await.expect("no panic"), "{}", cluster.logs());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_waits_while_another_only_restarts_unless_it_is_forced() {
    let mut cluster = cluster_without_a_spare_node().await;
    let restart = exec_stop(&cluster, 2, "restart", "90s");
    assert!(exec_stop(&cluster, 1, "stop", "6s").await.expect("no panic"));
    cluster.members[1].stop();
    assert!(!restart.is_finished());

    // There is no quorum now, so no permit can be recorded.
    let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[2].http);
    let force = ["drain", "--force", "--linger=0s", &endpoint];
    run_ok(&cluster, &force).await;
    assert!(!restart.await.expect("no panic"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_stops_without_a_failed_leadership_transfer() {
    let mut cluster = Cluster::start(1, "majority").await;
    cluster.members[0].stop();
    let log = cluster.members[0].read_log();
    assert!(
        log.contains("became leader") && !log.contains("leadership transfer"),
        "{log}"
    );
}
