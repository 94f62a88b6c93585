//! A rolling upgrade under load with real processes: two builds with different wire versions run in one cluster.
//!
//! The current build plays both parts, and offers a made-up next wire version as the newer one. Set `UPGRADE_FROM` to
//! start from a real released binary instead.

use std::time::{Duration, Instant};

use transport::wire::VERSIONS;

use crate::support::writer::Writers;
use crate::support::{Cluster, Member, TIMEOUT, synod_binary};

const NODES: usize = 3;

/// Returns the arguments that set a node's wire versions.
fn version_arguments(oldest: u16, newest: u16) -> Vec<String> {
    vec!["--wire-versions".to_owned(), format!("{oldest}-{newest}")]
}

/// Waits until a node has caught up, and uses the wire version that `versions` expects with each of the others.
async fn await_versions(cluster: &Cluster, index: usize, versions: &dyn Fn(usize) -> u16) {
    let begin = Instant::now();
    loop {
        let status = cluster.members[index].status().await;
        let talked: Vec<_> = status
            .iter()
            .flat_map(|status| &status.members)
            .filter(|member| member.node.0 != cluster.members[index].node)
            .map(|member| member.wire_version)
            .collect();
        let expected: Vec<_> = (0..NODES)
            .filter(|other| *other != index)
            .map(|other| Some(versions(other)))
            .collect();
        if talked == expected
            && status
                .as_ref()
                .is_some_and(|status| status.leader.is_some() && status.lag() < 100)
        {
            return;
        }
        assert!(
            begin.elapsed() < TIMEOUT,
            "node {} talks in versions {talked:?} and not {expected:?}, or is behind: {status:?}\n{}",
            cluster.members[index].node,
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns how often the node has rejected a peer without a common wire version.
async fn version_rejections(member: &Member) -> f64 {
    let metrics = member.get("/metrics").await.unwrap_or_default();
    let line = metrics
        .lines()
        .find(|line| line.starts_with("synod_peer_rejections_total") && line.contains("\"wire_version\""));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
        .unwrap_or(0.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_two_builds_work_together_while_a_cluster_is_upgraded_under_load() {
    let mut cluster = Cluster::prepare(NODES as u64, "majority");
    let older_binary = std::env::var_os("UPGRADE_FROM");
    for member in &mut cluster.members {
        match &older_binary {
            Some(binary) => member.use_release(binary),
            None => member.arguments = version_arguments(VERSIONS.oldest, VERSIONS.newest),
        }
        member.start(true);
    }
    cluster.leader().await;
    let writers = Writers::start(&cluster, 3, 20);
    writers.wait_for(&cluster, 100).await;
    let (old, new) = (VERSIONS.newest, VERSIONS.newest + 1);

    // Each node is upgraded to the newer build with both versions; the others still use the older one.
    for index in 0..NODES {
        cluster.members[index].stop();
        writers.wait_for(&cluster, 30).await;
        cluster.members[index].binary = synod_binary();
        cluster.members[index].arguments = version_arguments(VERSIONS.oldest, new);
        cluster.members[index].start(false);
        await_versions(&cluster, index, &|other| if other < index { new } else { old }).await;
        writers.wait_for(&cluster, 30).await;
    }
    // Upgrade each node again, to a build without the older version.
    for index in 0..NODES {
        cluster.members[index].stop();
        cluster.members[index].arguments = version_arguments(new, new);
        cluster.members[index].start(false);
        await_versions(&cluster, index, &|_| new).await;
        writers.wait_for(&cluster, 30).await;
    }
    // A node that is downgraded now is rejected and logs why. The other nodes continue.
    cluster.members[2].stop();
    cluster.members[2].arguments = version_arguments(VERSIONS.oldest, old);
    cluster.members[2].start(false);
    let begin = Instant::now();
    while version_rejections(&cluster.members[0]).await + version_rejections(&cluster.members[1]).await == 0.0 {
        assert!(begin.elapsed() < TIMEOUT, "no node refuses it\n{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    writers.wait_for(&cluster, 30).await;
    let advice = format!("the peer speaks wire version {new} and this node speaks");
    cluster.await_message(2, &advice).await;
    cluster.members[2].stop();
    cluster.members[2].arguments = version_arguments(new, new);
    cluster.members[2].start(false);

    writers.stop_and_compare(&cluster).await;
}
