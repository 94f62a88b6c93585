//! Faults in three regions, and the causes that the explanations of slow writes name for them.

use std::time::{Duration, Instant};

use control::write_path::{Cause, Explanation};
use quorum::NodeId;
use relay::Relay;
use serde_json::{Value, json};
use status::slow_writes::{PATH, SlowWritesReport};
use tokio::time::sleep;

use crate::support::admin::{move_leader, run_ok, words};
use crate::support::peer_calls::call_as_peer;
use crate::support::{Cluster, Signal, TIMEOUT, put};

/// The round trip between n1 and n2, and that to n3. A fault of n2 makes a write wait for n3.
const NEAR: Duration = Duration::from_millis(40);
const FAR: Duration = Duration::from_millis(400);
const PAUSE: Duration = Duration::from_millis(700);

/// The faults must neither move the leader nor the links.
const SETTINGS: [&str; 3] = [
    "timing.slow_node_threshold=0",
    "timing.election_timeout=3s",
    "peers.detours=off",
];

struct Regions {
    cluster: Cluster,
    relay: Relay,
}

impl Regions {
    /// Starts the nodes with n1 as their leader.
    async fn start(settings_of_n2: &[&str]) -> Regions {
        let mut cluster = Cluster::prepare_in_regions(&["a", "b", "c"], "majority");
        let relay = cluster.add_latency(&[], |from, to| if from.max(to) == 3 { FAR } else { NEAR });
        SETTINGS.iter().for_each(|setting| cluster.set(setting));
        settings_of_n2
            .iter()
            .for_each(|setting| cluster.members[1].set(setting));
        cluster.bootstrap().await;
        move_leader(&cluster, 1).await;
        Regions { cluster, relay }
    }

    /// Writes through `node`, and runs `disturb` at the same time, until a new explanation names `cause`.
    async fn await_cause(&self, node: usize, cause: Cause, disturb: impl AsyncFn()) -> Explanation {
        let (member, begun) = (&self.cluster.members[node - 1], Instant::now());
        let mut client = member.client().await.expect("it answers");
        loop {
            // A write that times out on a busy machine is as good as any other.
            let _ = tokio::join!(client.put(put("key", "value")), disturb());

            let text = member
                .get(&format!("{PATH}?local=true&writes=true"))
                .await
                .unwrap_or_default();
            let report = serde_json::from_str::<SlowWritesReport>(&text).ok();
            let writes = report.and_then(|report| report.writes).unwrap_or_default().into_iter();
            let mut new = writes.filter(|write| u128::from(write.age_ms) <= begun.elapsed().as_millis());
            if let Some(write) = new.find(|write| write.explanation.cause.as_ref() == Some(&cause)) {
                let stages = write.explanation.stages.iter().map(|stage| stage.duration_us);
                assert_eq!(stages.sum::<u64>(), write.explanation.took_us, "{write:?}");
                return write.explanation;
            }
            assert!(begun.elapsed() < TIMEOUT, "no write with the cause {cause}: {text}");
        }
    }

    /// Pauses a node after the next write has begun.
    async fn pause(&self, node: usize) {
        sleep(NEAR / 4).await;
        self.cluster.members[node - 1].signal(Signal::STOP);
        sleep(PAUSE).await;
        self.cluster.members[node - 1].signal(Signal::CONT);
    }
}

fn n1_and_n2() -> [String; 2] {
    ["n1".to_owned(), "n2".to_owned()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_disk_is_named_at_a_voter_and_at_the_leader() {
    let regions = Regions::start(&["sync_delay=600ms", "clock_rate_ppm=400"]).await;
    let cause = Cause::Disk { node: "n2".into() };

    let explanation = regions.await_cause(1, cause.clone(), async || {}).await;
    let late = &explanation.voters[1];
    let is_late = late.duration_us.is_none_or(|duration| duration >= 600_000);
    assert!(late.is_expected && is_late, "{explanation:?}");

    move_leader(&regions.cluster, 2).await;
    let explanation = regions.await_cause(1, cause, async || {}).await;
    assert_eq!(explanation.leader.as_deref(), Some("n2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_link_and_a_lossy_link_are_named() {
    let regions = Regions::start(&[]).await;
    let (relay, n1, n2) = (&regions.relay, NodeId(1), NodeId(2));

    // The leader's writes take the link as proposals, and those of n2 also as forwarded commands.
    relay.set_delay(n2, n1, FAR / 2);
    for node in [1, 2] {
        let between = n1_and_n2();
        regions
            .await_cause(node, Cause::LinkDelay { between }, async || {})
            .await;
    }

    relay.set_delay(n2, n1, NEAR / 2);
    relay.set_loss(n1, n2, 0.3);
    for node in [1, 2] {
        let between = n1_and_n2();
        regions
            .await_cause(node, Cause::PacketLoss { between }, async || {})
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_process_and_a_distant_leader_are_named() {
    let regions = Regions::start(&[]).await;
    for (origin, paused) in [(1, 2), (2, 1)] {
        let node = format!("n{paused}");
        let pause = async || regions.pause(paused).await;
        regions.await_cause(origin, Cause::Paused { node }, pause).await;
    }

    // A leader is distant only in comparison with one that has served the node's writes for three seconds.
    let mut client = regions.cluster.members[1].client().await.expect("it answers");
    for _ in 0..15 {
        let _ = client.put(put("key", "value")).await;
        sleep(Duration::from_millis(250)).await;
    }
    move_leader(&regions.cluster, 3).await;
    let node = "n3".to_owned();
    let explanation = regions.await_cause(2, Cause::DistantLeader { node }, async || {}).await;
    assert!(u128::from(explanation.expected_us) < FAR.as_micros(), "{explanation:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_members_of_a_keyspace_get_its_timings() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "");
    cluster.bootstrap().await;
    run_ok(
        &cluster,
        &words("keyspace create placed --home region-1 --regions region-1 --accept-risk one-disk"),
    )
    .await;
    for (keyspace, expected) in [("default", "write_timings"), ("placed", "shares no such log")] {
        let read_id = async || {
            let status = cluster.members[0]
                .get(&format!("/keyspaces/{keyspace}/v1/status"))
                .await?;
            serde_json::from_str::<Value>(&status).ok()?.get("cluster_id").cloned()
        };
        let log = cluster.until("node 1 serves the keyspace", read_id).await;
        let response = call_as_peer(
            &cluster,
            &json!({ "write_timings": { "log": log, "writes": [[1, 1]] } }),
        )
        .await;
        assert!(response.contains(expected), "{keyspace}: {response}");
    }
}
