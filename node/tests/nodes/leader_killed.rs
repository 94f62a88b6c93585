//! The leader is killed repeatedly: writes resume, no acknowledged write is lost, and leases that are kept alive do not
//! expire.

use std::time::{Duration, Instant};

use crate::support::lease_holder::LeaseHolder;
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{Cluster, TIMEOUT, read_prefix};

/// How many times the leader is killed.
const KILLS: usize = 20;

/// A failover that needs more ballot rounds than this indicates competing candidates.
const MAX_ROUNDS_PER_FAILOVER: u64 = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_the_death_of_twenty_leaders() {
    let mut cluster = Cluster::start(3, "majority").await;
    let writer = Writers::start(&cluster, 1, 0);
    let (mut gaps, mut ballot_rounds) = (Vec::new(), Vec::new());
    for round in 0..KILLS {
        let leader = cluster.leader().await;
        let status = cluster.until("the leader's status", async || cluster.members[leader].status().await);
        ballot_rounds.push(status.await.ballot_round);
        // The client is writing before the leader dies.
        writer.wait_for(&cluster, 5).await;
        cluster.members[leader].kill();
        let killed = Instant::now();
        writer.wait_for(&cluster, 2).await;
        gaps.push(killed.elapsed());
        println!(
            "round {round}: node {} killed, writes again after {:?}",
            leader + 1,
            killed.elapsed()
        );
        cluster.members[leader].start(false);
    }
    let leader = cluster.leader().await;
    let acknowledged = writer.stop().await;
    let mut client = cluster.members[leader].client().await.expect("the leader answers");
    let read = read_prefix(&mut client, "w/").await.kvs.into_iter();
    let found: Vec<_> = read
        .map(|kv| (kv.key.to_vec(), kv.value.to_vec(), kv.mod_revision))
        .collect();
    assert_all_present(&acknowledged, &found, &cluster.logs());
    gaps.sort();
    let contested = ballot_rounds
        .windows(2)
        .filter(|pair| pair[1] - pair[0] > MAX_ROUNDS_PER_FAILOVER)
        .count();
    println!(
        "{KILLS} leaders killed, {} writes acknowledged and found; writes again after {:?} (median), {:?} (worst)",
        acknowledged.len(),
        gaps[gaps.len() / 2],
        gaps[gaps.len() - 1]
    );
    // A busy machine may pause for seconds, which causes extra elections, so a few failovers may exceed the limit.
    assert!(
        contested <= KILLS / 4,
        "{contested} of {KILLS} failovers took more than {MAX_ROUNDS_PER_FAILOVER} ballot rounds: {ballot_rounds:?}"
    );
}

/// How many times the leader is killed while a lease is kept alive.
const KILLS_UNDER_LEASE: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_is_kept_alive_through_a_follower_outlives_leaders_and_ends_when_it_is_not() {
    let mut cluster = Cluster::start(3, "majority").await;
    for _ in 0..KILLS_UNDER_LEASE {
        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        // The node that was killed last may still be starting.
        let begun = Instant::now();
        let mut holder = loop {
            match LeaseHolder::start(&cluster.members[follower], 3, "held").await {
                Ok(holder) => break holder,
                Err(status) => assert!(begun.elapsed() < TIMEOUT, "no lease: {status}\n{}", cluster.logs()),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        assert!(holder.keep_alive().await.expect("there is a leader"));
        cluster.members[leader].kill();
        let killed = Instant::now();
        // Keep the lease alive for longer than its TTL.
        while killed.elapsed() < holder.ttl * 2 {
            // A keep-alive fails while there is no leader, so the client retries.
            if holder.keep_alive().await.is_ok_and(|exists| !exists) {
                let passed = holder.kept.elapsed();
                assert!(
                    passed >= holder.ttl,
                    "K1: the lease expired after {passed:?}\n{}",
                    cluster.logs()
                );
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let mut client = cluster.members[follower].client().await.expect("the follower answers");
        loop {
            let there = !read_prefix(&mut client, "held").await.kvs.is_empty();
            let passed = holder.kept.elapsed();
            if !there {
                assert!(
                    passed >= holder.ttl,
                    "K1: the lease's key was deleted after {passed:?}\n{}",
                    cluster.logs()
                );
                break;
            }
            assert!(passed < TIMEOUT, "the lease never expires\n{}", cluster.logs());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.members[leader].start(false);
    }
}
