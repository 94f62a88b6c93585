//! Members that have lost their state, or need slots that all journals have trimmed, fetch a snapshot from a peer (C3)
//! and continue.

use std::time::{Duration, Instant};

use base::random::Random;
use proto::etcdserverpb::RangeRequest;
use status::{NodeStatus, SnapshotTransferStatus};

use crate::support::{Cluster, TIMEOUT, put, put_when_admitted, read_prefix};

/// Settings that trim journals aggressively and slow a snapshot transfer down to several seconds.
pub(crate) const SETTINGS: &str =
    "[limits]\nmax_log_bytes = \"1MiB\"\nkeep_slots = 0\n\n[catch_up]\nmax_bytes_per_second = \"8MiB\"\n";

/// Waits until `ready` returns a value; `what` is for the error message.
macro_rules! eventually {
    ($cluster:expr, $what:expr, $ready:expr) => {{
        let begin = Instant::now();
        loop {
            if let Some(found) = $ready {
                break found;
            }
            assert!(
                begin.elapsed() < TIMEOUT,
                "timed out after {TIMEOUT:?}: {}; logs:\n{}",
                $what,
                $cluster.logs()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }};
}

/// Writes `mebibytes` of values that do not compress.
pub(crate) async fn fill(cluster: &Cluster, through: usize, mebibytes: u64) {
    const LENGTH: usize = 64 << 10;
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..8 {
        let mut client = cluster.members[through].client().await.expect("the node answers");
        tasks.spawn(async move {
            let mut random = Random::new(task);
            for count in 0..mebibytes * 2 {
                let mut request = put(&format!("fill/{task}/{count:06}"), "");
                request.value = random.bytes(LENGTH).into();
                put_when_admitted(&mut client, request).await;
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done.expect("no panic");
    }
}

/// Waits until all of `members` have trimmed slots that a new member would need.
pub(crate) async fn await_trimmed(cluster: &Cluster, members: &[usize]) {
    for member in members {
        eventually!(cluster, format!("member {member} trims its journal"), {
            let status = cluster.members[*member].status().await;
            status.filter(|status| status.trimmed > 0)
        });
    }
}

/// Waits until a member is in the middle of a snapshot transfer.
async fn await_transfer_in_progress(cluster: &Cluster, member: usize) -> SnapshotTransferStatus {
    eventually!(cluster, "a snapshot transfer is in progress", {
        let status = cluster.members[member].status().await;
        let copy = status.and_then(|status| status.catching_up);
        copy.filter(|copy| (5..80).contains(&copy.percent))
    })
}

/// Waits until all members have applied the same slots, and asserts that their digests are equal.
pub(crate) async fn await_convergence(cluster: &Cluster) -> NodeStatus {
    eventually!(cluster, "all members converge", {
        let mut found: Vec<NodeStatus> = Vec::new();
        for member in &cluster.members {
            found.extend(member.status().await);
        }
        let first = found.first().cloned();
        let same = |status: &NodeStatus, first: &NodeStatus| {
            status.catching_up.is_none()
                && status.digest_slot == first.digest_slot
                && status.digest_slot == status.known_chosen
                && status.applied == status.digest_slot
        };
        first
            .filter(|first| found.len() == cluster.members.len() && found.iter().all(|status| same(status, first)))
            .inspect(|first| {
                let digests: Vec<_> = found.iter().map(|status| &status.digest).collect();
                assert!(digests.iter().all(|digest| **digest == first.digest), "{digests:?}");
            })
    })
}

/// Returns the number of keys in a member's local state.
async fn local_key_count(cluster: &Cluster, member: usize) -> i64 {
    let mut client = cluster.members[member].client().await.expect("the node answers");
    let request = RangeRequest {
        key: "fill/".into(),
        range_end: "fill0".into(),
        count_only: true,
        serializable: true,
        ..RangeRequest::default()
    };
    client.range(request).await.expect("a read").into_inner().count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_trims_only_what_exceeds_the_limit() {
    // The learner never starts, so only the limit trims the journal.
    let mut cluster = Cluster::prepare_with(2, "majority", &[2], "[limits]\nmax_log_bytes = \"32MiB\"");
    cluster.members[0].start(true);
    fill(&cluster, cluster.leader().await, 30).await;
    // The status is published periodically, and a fast machine finishes all 480 puts in between.
    let before = eventually!(cluster, "the status includes all puts", {
        let status = cluster.members[0].status().await;
        status.filter(|status| status.revision > 480 && status.applied == status.digest_slot)
    });
    assert_eq!(before.trimmed, 0);
    cluster.members[0].stop();
    cluster.members[0].start(false);
    fill(&cluster, cluster.leader().await, 8).await;
    await_trimmed(&cluster, &[0]).await;
    let trimmed = cluster.members[0].status().await.expect("the node answers").trimmed;
    assert!(
        trimmed < before.applied,
        "all {} recovered slots are trimmed",
        before.applied
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_survives_kills_of_receiver_and_sender() {
    let mut cluster = Cluster::prepare_with(4, "majority", &[4], SETTINGS);
    let (voters, learner) = ([0, 1, 2], 3);
    for voter in voters {
        cluster.members[voter].start(true);
    }
    let leader = cluster.leader().await;
    fill(&cluster, leader, 48).await;
    await_trimmed(&cluster, &voters).await;

    // Kill the receiver during the transfer. The restarted process discards the staged chunks and starts over.
    cluster.members[learner].start(true);
    let copy = await_transfer_in_progress(&cluster, learner).await;
    println!("the learner is killed: {copy:?}");
    cluster.members[learner].kill();
    cluster.members[learner].start(false);

    // Kill the sender during the transfer. Another node then serves a snapshot.
    let copy = await_transfer_in_progress(&cluster, learner).await;
    println!("its source is killed: {copy:?}");
    let server = copy.from.0 as usize - 1;
    let page = cluster.members[learner]
        .get("/readyz")
        .await
        .expect("the learner answers");
    assert!(page.contains("catching up: snapshot"), "{page}");
    cluster.members[server].kill();
    let next = eventually!(cluster, "another member serves", {
        let status = cluster.members[learner].status().await;
        let copy = status.and_then(|status| status.catching_up);
        copy.filter(|next| next.from.0 != server as u64 + 1)
    });
    println!("member {} serves", next.from);
    cluster.members[server].start(false);
    cluster.leader().await;
    let status = await_convergence(&cluster).await;
    assert!(status.digest_slot > 0);
    assert_eq!(local_key_count(&cluster, learner).await, 8 * 96);
    assert!(
        cluster.members[learner].is_alive(),
        "the snapshot was installed without a process restart"
    );

    // After the installation, the learner follows the log like the other members.
    let mut client = cluster.members[learner].client().await.expect("the learner answers");
    client
        .put(put("after/1", "x"))
        .await
        .expect("a write through the learner");
    assert_eq!(read_prefix(&mut client, "after/").await.kvs.len(), 1);
    await_convergence(&cluster).await;
    eventually!(
        cluster,
        "the learner is ready",
        cluster.members[learner]
            .get("/readyz")
            .await
            .filter(|page| page.trim() == "ok")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_lost_its_state_fetches_it_and_keeps_its_vote() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SETTINGS);
    let leader = cluster.bootstrap().await;
    // The journal is trimmed in large steps, so much must be written before it can no longer rebuild the lost state.
    fill(&cluster, leader, 100).await;
    await_trimmed(&cluster, &[0, 1, 2]).await;
    let victim = (leader + 1) % 3;
    cluster.members[victim].kill();
    std::fs::remove_dir_all(cluster.members[victim].data().join("state")).expect("the directory");
    cluster.members[victim].start(false);
    // The victim votes immediately: once another member is down, writes depend on its vote.
    let third = (leader + 2) % 3;
    await_transfer_in_progress(&cluster, victim).await;
    // Until its state is restored, the victim rejects serializable reads instead of returning no keys.
    let mut client = cluster.members[victim].client().await.expect("the victim answers");
    let everything = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    let refused = client.range(everything).await.expect_err("the node has no state yet");
    assert!(refused.message().contains("no state to read"), "{refused}");
    cluster.members[third].kill();
    let leader = cluster.leader().await;
    let mut client = cluster.members[leader].client().await.expect("the leader answers");
    client.put(put("meanwhile/1", "x")).await.expect("two of three vote");
    cluster.members[third].start(false);
    await_convergence(&cluster).await;
    assert_eq!(local_key_count(&cluster, victim).await, 8 * 200);
    let mut client = cluster.members[victim].client().await.expect("the victim answers");
    assert_eq!(read_prefix(&mut client, "meanwhile/").await.kvs.len(), 1);
}
