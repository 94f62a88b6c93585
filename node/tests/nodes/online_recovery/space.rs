//! Recoveries on full disks.

use super::*;

/// Restarts a node with a reserve of this many percent of its free space.
fn restart_with_reserve(cluster: &mut Cluster, index: usize, percent: u64) {
    let member = &mut cluster.members[index];
    let (free, _) = base::space::free_and_total(&member.data()).expect("the directory exists");
    member.kill();
    member.arguments = vec![format!("--set=storage.reserve_bytes={}", free / 100 * percent)];
    member.start(false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_survivor_votes_on_its_reserve_or_prevents_the_fence() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "majority");
    cluster.bootstrap().await;
    let clients = cluster.members[0].clients;
    put_with_retry(&cluster, clients, put("k", "v")).await;
    cluster.await_agreement().await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());

    restart_with_reserve(&mut cluster, 1, 400);
    cluster
        .await_status(1, "it has started", |status| status.recovered)
        .await;
    for mode in ["--dry-run", "--yes"] {
        assert_refused(&cluster, &format!("recover --lost dc2 {mode}"), "more disk space").await;
    }
    assert!(!cluster.members[0].data().join("recovery.json").exists());

    restart_with_reserve(&mut cluster, 1, 130);
    cluster
        .await_status(1, "it has started", |status| status.recovered)
        .await;
    assert_eq!(recover(&cluster, "--lost dc2 --yes").await.full_disks, ["n2"]);
    assert_eq!(get_with_retry(&cluster, clients, "k").await, "v");
}
