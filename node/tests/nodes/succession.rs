//! The predicted successor leads, and the commands of a plan keep the leader where the plan has it (E8, E13).

use std::collections::BTreeMap;
use std::time::Duration;

use client::survey::cluster_status::ClusterStatus;
use quorum::planner::{OutageReport, PlanRequest, outage};
use quorum::{Member, NodeId};
use serde_json::Value;
use test_common::random::{Random, RandomStream};

use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until, words};

const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-northeast-1"];
/// The index of each node's region.
const PLACES: [usize; 5] = [0, 0, 1, 1, 2];
const ROUND_TRIPS_MS: [[u64; 3]; 3] = [[0, 14, 30], [14, 0, 40], [30, 40, 0]];
const WEIGHTED: &str = "weighted 4/4 of (1=2, 2=2, 3, 4, 5)";
const SYSTEMS: [&str; 4] = ["majority", "counts 4/2", "counts 2/4", WEIGHTED];

fn prepare(system: &str, reluctances: [u64; 5]) -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&PLACES.map(|place| REGIONS[place]), system);
    cluster.set("failback_delay=500ms");
    // A busy machine must not change the reluctances.
    cluster.set("timing.slow_node_threshold=0");
    for (member, reluctance) in cluster.members.iter_mut().zip(reluctances) {
        member.set(&format!("reluctance={reluctance}"));
    }
    cluster
}

/// Waits until all running nodes have acted on `home`, and follow a leader that has no reason to transfer leadership.
async fn settle(cluster: &Cluster, home: &str) -> ClusterStatus {
    let settled = async || {
        let mut nodes = Vec::new();
        for member in cluster.members.iter().filter(|member| member.is_running()) {
            nodes.push((format!("127.0.0.1:{}", member.http), member.status().await?));
        }
        let live = ClusterStatus::from_statuses(nodes, Vec::new()).ok()?;
        let leader = live.leader()?;
        let is_settled = live.nodes.iter().all(|(_, status)| {
            let has_acted = home.is_empty() || (status.region == home) == (status.reluctance == 0);
            let is_shifted = home.is_empty() || status.region == home || {
                let own = status.member(status.node);
                own.is_some_and(|own| status.reluctance > own.configured_reluctance)
            };
            let follows = status.has_healthy_leader() && status.ballot == leader.ballot;
            status.home == home && has_acted && is_shifted && follows && status.reluctance >= leader.reluctance
        });
        is_settled.then_some(live)
    };
    cluster.until("a least reluctant node leads", settled).await
}

fn predict(live: &ClusterStatus, gone: &[NodeId]) -> OutageReport {
    let round_trips = ROUND_TRIPS_MS.map(|row| row.map(|millis| millis * 1000).to_vec());
    let (members, regions) = (live.newest().members().to_vec(), REGIONS.map(String::from).to_vec());
    let request = PlanRequest::with_defaults(members, regions, round_trips.to_vec());
    outage(&request, live.newest().spec(), &live.leadership(), gone).expect("a valid system")
}

async fn check_draw(seed: u64) {
    let mut random = Random::new(seed, RandomStream::Leadership);
    let system = SYSTEMS[random.index(SYSTEMS.len())];
    let home = REGIONS
        .get(random.index(REGIONS.len() + 1))
        .copied()
        .unwrap_or_default();
    let reluctances = [(); 5].map(|()| random.below(3));
    let loses_region = random.below(2) == 0;

    let mut cluster = prepare(system, reluctances);
    let place = |node: u64| PLACES[node as usize - 1];
    let _relay = cluster.add_latency(&[], |from, to| {
        Duration::from_millis(ROUND_TRIPS_MS[place(from)][place(to)])
    });
    cluster.bootstrap().await;
    if !home.is_empty() {
        run_until(
            &cluster,
            &["keyspace", "move", "default", "--home", home],
            "is led from",
        )
        .await;
    }
    let before = settle(&cluster, home).await;

    let leader = before.leader().expect("a leader");
    let neighbours = before.newest().members().iter().filter(|it| it.region == leader.region);
    let mut gone = Vec::from_iter(neighbours.map(|member: &Member| member.node));
    if !loses_region || !predict(&before, &gone).writes {
        gone = vec![leader.node];
    }
    let predicted = Vec::from_iter(predict(&before, &gone).candidates.iter().map(|it| it.node));
    gone.iter().for_each(|node| cluster.members[node.0 as usize - 1].kill());

    let after = settle(&cluster, home).await;
    let leader = after.leader().expect("a leader");
    let draw = format!("seed {seed}: {system}, home {home:?}, reluctances {reluctances:?}, without {gone:?}");
    println!("{draw}: predicted {predicted:?}, and {} leads", leader.node);
    assert!(
        predicted.contains(&leader.node),
        "{draw}: {} leads, not {predicted:?}",
        leader.node
    );

    // The prediction names no node that would lose leadership again.
    let real = BTreeMap::from_iter(after.nodes.iter().map(|(_, status)| (status.node, status.reluctance)));
    assert!(
        predicted.iter().all(|node| real[node] == leader.reluctance),
        "{draw}: {predicted:?} of {real:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_predicted_successor_leads() {
    for seed in 1..=3 {
        check_draw(seed).await;
    }
}

async fn json(cluster: &Cluster, line: &str) -> Value {
    let text = run_ok(cluster, &words(&format!("{line} -o json"))).await;
    serde_json::from_str(&text).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_outside_the_favoured_region_is_reported_and_a_plan_moves_it_for_good() {
    const MOVE: &str = "synod keyspace move default --home us-east-1";
    const PLAN: &str = "quorum plan --rtt aws --clients us-east-1 --survive node";

    let mut cluster = prepare("majority", [6, 6, 0, 0, 6]);
    cluster.bootstrap().await;
    settle(&cluster, "").await;
    assert!(!run_ok(&cluster, &["status"]).await.contains("favours"));

    // A busy machine can cause an election at any time, after which another node leads until the failback.
    let note = format!("favours us-east-1, where a commit waits for fewer regions. Run: {MOVE}");
    let apply = ["quorum", "apply", "--system", WEIGHTED, "--accept-risk=one-region"];
    for options in [&["--dry-run"][..], &["--dry-run", "-ojson"], &[], &["-ojson"]] {
        run_until(&cluster, &[&apply, options].concat(), &note).await;
    }
    run_until(&cluster, &["status"], &note).await;
    run_until(&cluster, &["status", "-ojson"], &format!("\"command\": \"{MOVE}\"")).await;

    assert_eq!(json(&cluster, PLAN).await["apply"], serde_json::json!([MOVE]));
    run_until(&cluster, &words(MOVE)[1..], "is led from").await;
    let live = settle(&cluster, "us-east-1").await;
    assert_eq!(live.leader().expect("a leader").region, "us-east-1");

    let is_done = async || {
        let has_note = run_ok(&cluster, &["status"]).await.contains("favours");
        (!has_note && json(&cluster, PLAN).await["apply"] == serde_json::json!([])).then_some(())
    };
    cluster.until("nothing is left to do", is_done).await;
}
