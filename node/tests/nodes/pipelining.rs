//! The metric that shows how many slots a leader has in flight.

use std::time::Duration;

use crate::support::{Cluster, Member, put};

const ROUND_TRIP: Duration = Duration::from_millis(100);
/// The time between the first writes of two clients. It is longer than the batch interval, so each gets its own slot.
const STAGGER: Duration = Duration::from_millis(5);
const CLIENTS: u32 = 16;
const MAX_ROUNDS: usize = 50;

/// Returns how many samples the node has taken with at most `bound` slots in flight.
async fn samples(member: &Member, bound: &str) -> f64 {
    member
        .metric_sum(&format!("synod_slots_in_flight_bucket{{le=\"{bound}\"}}"))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_reports_one_slot_in_flight_for_one_client_and_more_for_many() {
    let settings = "[timing]\nelection_timeout = \"3s\"\nrequest_timeout = \"60s\"";
    let mut cluster = Cluster::prepare_with(2, "majority", &[], settings);
    let _relay = cluster.add_latency(&[], |_, _| ROUND_TRIP);
    cluster.bootstrap().await;
    let index = cluster.leader().await;
    let (leader, follower) = (&cluster.members[index], &cluster.members[1 - index]);
    let client = leader.client().await.expect("it answers");
    let write = async |number: u32| {
        tokio::time::sleep(STAGGER * number).await;
        client.clone().put(put("key", "value")).await.expect("it is written");
    };
    write(0).await;
    let follower_samples = samples(follower, "+Inf").await;

    let single_before = samples(leader, "1").await;
    for _ in 0..5 {
        write(0).await;
    }
    assert!(samples(leader, "1").await > single_before);

    // On a busy machine, the writes of a round can share a slot.
    let deep_samples = async || samples(leader, "+Inf").await - samples(leader, "2").await;
    let deep_before = deep_samples().await;
    let mut rounds = 0;
    while deep_samples().await < deep_before + 5.0 {
        assert!(rounds < MAX_ROUNDS, "the leader reports no pipelining");
        futures_util::future::join_all((0..CLIENTS).map(&write)).await;
        rounds += 1;
    }
    assert_eq!(samples(follower, "+Inf").await, follower_samples);
}
