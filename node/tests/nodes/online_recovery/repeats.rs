//! Recoveries that follow an earlier attempt (R15, R18).

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_spares_a_majority_that_has_returned_and_its_advice_works() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc1", "dc2", "dc2", "dc2"], "majority");
    cluster.bootstrap().await;
    let (near, far) = (cluster.members[0].clients, cluster.members[2].clients);
    put_with_retry(&cluster, near, put("k", "before")).await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    // Only n1 can store the record, so it is alone in its generation.
    std::fs::create_dir(cluster.members[1].data().join("recovery.json.new")).expect("a writable directory");
    let command = format!(
        "recover --yes --accept-risk lost-writes --endpoints 127.0.0.1:{}",
        cluster.members[0].http
    );
    assert_refused(&cluster, &format!("{command} --lost dc2"), "was interrupted").await;
    cluster.members[1].kill();

    cluster.members[2..].iter_mut().for_each(|member| member.start(false));
    put_with_retry(&cluster, far, put("k", "after")).await;
    assert_refused(
        &cluster,
        &format!("{command} --lost dc2,n2"),
        "since the unfinished attempt",
    )
    .await;

    cluster.members[0].kill();
    std::fs::remove_dir_all(cluster.members[0].data()).expect("it was there");
    run(&cluster, "member replace n1 --out n1.join.toml").await;
    cluster.members[0].join("n1.join.toml");
    assert_eq!(get_with_retry(&cluster, near, "k").await, "after");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_possible_loss_is_reported_again_after_another_node_is_lost() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc1", "dc2", "dc2", "dc2"], "majority");
    cluster.bootstrap().await;
    let after_revision = put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    cluster.members[2..].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost dc2 --yes --accept-risk lost-writes").await;
    // A fenced node serves nobody, so it does not prevent a recovery.
    cluster.members[2].start(false);
    await_fenced(&cluster, 2).await;
    cluster.members[1].kill();

    let report = run(
        &cluster,
        "recover --unsafe --settings n2.toml --from data-2 --out n2.snap",
    )
    .await;
    assert!(
        report.contains(&format!("Writes after revision {after_revision} may be lost")),
        "{report}"
    );
    let response = recover(&cluster, "--lost dc2,n2 --yes").await;
    assert!(response.changed && response.keyspaces[0].from_earlier_recovery);
    assert_eq!(
        verdict(&response, "default"),
        KeyspaceVerdict::PossibleLoss { after_revision }
    );
}
