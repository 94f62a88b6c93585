//! A wrong entry in one replica's journal decides no comparison, and reaches no repaired state.

use testkit::divergence::corrupt_value;

use super::*;

/// Returns a value that is large enough for the value log.
fn right_value() -> String {
    format!("RIGHT-{:0600}", 0)
}

/// Starts three nodes, and stops the second one.
async fn start_without_second_node(cluster: &mut Cluster) {
    cluster.bootstrap().await;
    run_until(cluster, &words("keyspace compare"), EQUAL).await;
    cluster.members[1].stop();
}

/// Writes a value, and makes node 3 build its state from a corrupted copy of that entry.
async fn corrupt_entry(cluster: &mut Cluster) {
    put_with_retry(cluster, cluster.members[2].clients, put("key", &right_value())).await;
    // Otherwise node 1 could fetch the corrupted entry.
    let has_value = async || cluster.members[0].content().await?.pop();
    cluster.until("node 1 has applied the value", has_value).await;
    let member = &mut cluster.members[2];
    member.stop();
    std::fs::remove_dir_all(member.data().join("state")).expect("a state");
    assert!(corrupt_value(&member.data(), b"RIGHT-"), "the value is in no file");
    member.start(false);
}

async fn await_standing(cluster: &Cluster, index: usize, standing: Standing) {
    let what = format!("the replica is {standing:?}");
    cluster
        .await_status(index, &what, |status| status.comparison.standing == standing)
        .await;
}

async fn await_dispute(cluster: &Cluster) {
    let start = async || {
        let response = http_request(cluster.members[0].http, "POST /v1/comparison", &[], "").await?;
        (response.status == 200).then_some(())
    };
    cluster.until("a comparison starts", start).await;
    await_standing(cluster, 0, Standing::Disputed).await;
    await_standing(cluster, 2, Standing::Disputed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_entry_outvotes_nobody_and_a_repair_does_not_replay_it() {
    let mut cluster = Cluster::prepare(3, "majority");
    start_without_second_node(&mut cluster).await;
    corrupt_entry(&mut cluster).await;
    await_dispute(&cluster).await;
    cluster.members[0].stop();
    cluster.members[1].start(false);
    put_with_retry(&cluster, cluster.members[1].clients, put("other", "1")).await;
    // The source of the entries must outlast a restart.
    cluster.members[1].stop();
    cluster.members[1].start(false);
    cluster.members[0].start(false);
    run_until(
        &cluster,
        &words("keyspace compare"),
        "node 2, node 3, and no majority decides",
    )
    .await;

    run_ok(&cluster, &words("keyspace compare default --trust n1")).await;
    for index in [1, 2] {
        cluster.await_message(index, "resumed from installed snapshot").await;
    }
    assert_eq!(cluster.await_agreement().await[0].1, right_value().as_bytes());
    assert_eq!(has_evidence(&cluster, ""), [false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupted_vote_that_a_new_leader_proposes_again_outvotes_nobody() {
    let mut cluster = Cluster::prepare(3, "majority");
    start_without_second_node(&mut cluster).await;
    put_with_retry(&cluster, cluster.members[0].clients, put("key", &right_value())).await;
    // As after a power failure, node 3 does not know that its last vote was chosen.
    [2, 0].into_iter().for_each(|index| cluster.members[index].kill());
    let data = cluster.members[2].data();
    std::fs::remove_file(data.join("journal/APPLIED")).expect("the file exists");
    std::fs::remove_dir_all(data.join("state")).expect("a state");
    assert!(corrupt_value(&data, b"RIGHT-"), "the value is in no file");
    [1, 2].into_iter().for_each(|index| cluster.members[index].start(false));
    put_with_retry(&cluster, cluster.members[1].clients, put("other", "1")).await;
    // What the election has copied must outlast a crash.
    [1, 2].into_iter().for_each(|index| cluster.members[index].kill());
    cluster.members.iter_mut().for_each(|member| member.start(false));
    let undecided = "node 2, node 3, and no majority decides";
    run_until(&cluster, &words("keyspace compare"), undecided).await;

    run_ok(&cluster, &words("keyspace compare default --trust n1")).await;
    for index in [1, 2] {
        cluster.await_message(index, "resumed from installed snapshot").await;
    }
    assert_eq!(cluster.await_agreement().await[0].1, right_value().as_bytes());
    assert_eq!(has_evidence(&cluster, ""), [false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dispute_pauses_the_archive_until_a_decision_that_needs_no_quorum() {
    let mut cluster = Cluster::prepare(3, "majority");
    let archive = cluster.directory.path().join("archive");
    std::fs::create_dir(&archive).expect("a directory");
    cluster.set(&format!("backup.url=file://{}", archive.display()));
    start_without_second_node(&mut cluster).await;
    corrupt_entry(&mut cluster).await;
    await_dispute(&cluster).await;
    put_with_retry(&cluster, cluster.members[0].clients, put("other", "1")).await;
    let is_paused = |status: &NodeStatus| {
        let error = status.backup.as_ref().and_then(|backup| backup.error.as_ref());
        error.is_some_and(|error| error.starts_with("the uploading node's state differs"))
    };
    let paused = cluster
        .await_status(cluster.leader().await, "archiving pauses", is_paused)
        .await;

    cluster.members[2].kill();
    let refusal = run_failing(&cluster, &words("keyspace compare default --trust n3")).await;
    assert!(refusal.contains("n3 does not respond"), "{refusal}");
    run_ok(&cluster, &words("keyspace compare default --trust 1")).await;
    cluster.members[0].kill();
    cluster.members[0].start(false);
    await_standing(&cluster, 0, Standing::Majority).await;
    cluster.members[1].start(false);
    put_with_retry(&cluster, cluster.members[0].clients, put("other", "2")).await;
    let last_base = |status: &NodeStatus| status.backup.as_ref()?.last_base;
    let has_new_base = |status: &NodeStatus| last_base(status) > last_base(&paused);
    cluster
        .await_status(cluster.leader().await, "a new base", has_new_base)
        .await;
    run_ok(&cluster, &words("backup restore default --latest --out latest.snap")).await;
}
