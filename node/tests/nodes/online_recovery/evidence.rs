//! Empty, excluded and fenced disks in online and offline recoveries (R19).

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_disks_are_not_recovered() {
    let mut cluster = Cluster::start(2, "majority").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    cluster.members.iter_mut().for_each(|member| member.kill());
    // The nodes start without their volumes, and one is lost before the first election.
    for member in &mut cluster.members {
        std::fs::remove_dir_all(member.data()).expect("it was there");
        member.set("timing.election_timeout=2m");
        member.start(true);
    }
    cluster
        .await_status(0, "it has started", |status| status.newest().is_some())
        .await;
    cluster.members[1].kill();
    assert_refused(
        &cluster,
        "recover --lost n2 --yes --accept-risk lost-writes",
        "volumes are mounted",
    )
    .await;

    cluster.members[0].kill();
    let report = run(
        &cluster,
        "recover --unsafe --settings n1.toml --from data-1 --out empty.snap",
    )
    .await;
    assert!(
        report.contains("never taken part") && report.contains("may be lost"),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn excluded_disks_are_not_merged_with_others_and_prove_nothing() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "majority");
    let [orders] = cluster.members[2].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    run(&cluster, "keyspace create orders --home dc1 --system majority").await;
    put_with_retry(&cluster, orders, put("k", "before")).await;
    run_until(&cluster, &["keyspace", "compare"], "orders").await;
    cluster.await_agreement().await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    let id = recover(&cluster, "--lost dc2 --yes").await.id.expect("it has an ID");
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "after")).await;
    cluster.members[2].start(false);
    await_fenced(&cluster, 2).await;
    cluster.members[..2].iter_mut().for_each(|member| member.kill());

    cluster.members[3].start(false);
    cluster
        .await_status(3, "it has started", |status| status.newest().is_some())
        .await;
    let line = format!(
        "recover --lost dc1,n3 --dry-run --endpoints 127.0.0.1:{}",
        cluster.members[3].http
    );
    run_until(&cluster, &words(&line), "(n3) was fenced by a recovery").await;
    cluster.members[3].kill();

    let offline = |options: &str| format!("recover --unsafe --settings n1.toml {options}");
    let renamed = cluster.directory.path().join("renamed");
    std::fs::rename(cluster.members[2].data().join("fenced").join(id), renamed).expect("it was there");
    for excluded in ["data-4", "renamed", "renamed --keyspace orders"] {
        let line = offline(&format!("--out mixed.snap --from data-1 --from {excluded}"));
        assert_refused(&cluster, &line, "data-1 has taken part in a recovery without").await;
    }
    let report = run(&cluster, &offline("--from renamed --from data-4 --out excluded.snap")).await;
    assert!(
        report.contains("continued the cluster without it") && report.contains("may be lost"),
        "{report}"
    );
    assert!(report.contains("revision 100000000001,"), "{report}");
    let report = run(&cluster, &offline("--from data-1 --out current.snap")).await;
    assert!(report.contains("No acknowledged write is lost"), "{report}");

    std::fs::write(cluster.members[0].data().join("recovery.json"), "{").expect("it is writable");
    assert_refused(&cluster, &offline("--from data-1 --out damaged.snap"), "recovery.json").await;
}
