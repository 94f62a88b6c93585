//! Node crashes and disk failures under write load. At the end, every acknowledged write must be present and all nodes
//! must have the same content. `CRASH_CYCLES` sets the number of kills (`./dev crash`).

use std::time::Duration;

use base::random::Random;

use crate::faulty_disk::FaultyDisk;
use crate::keyspaces::put_with_retry;
use crate::out_of_service::next_endpoint::assert_redirected;
use crate::support::admin::move_leader;
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{Cluster, etcdctl, grpc, put};

/// Default number of kills.
const KILLS: u64 = 20;

fn kills() -> u64 {
    std::env::var("CRASH_CYCLES").map_or(KILLS, |text| text.parse().expect("a number"))
}

/// Moves a node's data directory onto a faulty disk.
fn use_disk(cluster: &mut Cluster, index: usize, disk: &FaultyDisk) {
    let directory = disk.directory().join("data").display().to_string();
    cluster.members[index].arguments = vec!["--data-dir".to_owned(), directory];
}

/// Kills one, two or all three nodes at random under load. With faulty disks, unsynced writes are lost too.
async fn kill_and_compare(mut disks: Vec<FaultyDisk>, mut cluster: Cluster) {
    cluster.bootstrap().await;
    // The larger values are stored in the value log.
    let (writers, large) = (Writers::start(&cluster, 3, 20), Writers::start(&cluster, 1, 5_000));
    let (mut random, mut dropped) = (Random::new(1), 0);
    for round in 0..kills() {
        writers.wait_for(&cluster, 1 + random.below(200)).await;
        let count = [1, 1, 1, 2, 3][random.below(5) as usize];
        let first = random.below(3) as usize;
        let victims: Vec<usize> = (0..count).map(|victim| (first + victim) % 3).collect();
        for victim in &victims {
            cluster.members[*victim].kill();
            if let Some(disk) = disks.get_mut(*victim) {
                let way = if random.below(2) == 0 {
                    "all".to_owned()
                } else {
                    format!("tail {round}")
                };
                dropped += FaultyDisk::count(&disk.order(&format!("forget {way}")), "writes");
            }
        }
        // Some stay down for a while, some restart at once, perhaps before the others have detected the failure.
        tokio::time::sleep(Duration::from_millis(random.below(3) * 200)).await;
        for victim in &victims {
            cluster.members[*victim].start(false);
        }
    }
    writers.wait_for(&cluster, 10).await;
    let mut acknowledged = writers.stop().await;
    acknowledged.extend(large.stop().await);
    let content = cluster.await_agreement().await;
    assert_all_present(&acknowledged, &content, &cluster.logs());
    println!(
        "{} kills, {} puts acknowledged, {} keys on every node, {dropped} unsynced writes dropped; lost: 0",
        kills(),
        acknowledged.len(),
        content.len()
    );
    assert!(disks.is_empty() || dropped > 0, "the disks dropped no unsynced write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_cluster_acknowledged_survives_kill_9_of_any_nodes() {
    kill_and_compare(Vec::new(), Cluster::prepare(3, "majority")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_cluster_acknowledged_survives_power_cuts_of_any_nodes() {
    let mut cluster = Cluster::prepare(3, "majority");
    let mut disks = Vec::new();
    for index in 0..3 {
        let Some(disk) = FaultyDisk::mount(env!("CARGO"), None) else {
            return;
        };
        use_disk(&mut cluster, index, &disk);
        disks.push(disk);
    }
    kill_and_compare(disks, cluster).await;
}

/// A5: after any disk error, the node exits immediately with the cause in its last line. It restarts once the disk
/// works again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_error_stops_the_node_immediately_and_loses_nothing() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = Cluster::prepare(3, "majority");
    use_disk(&mut cluster, 0, &disk);
    cluster.bootstrap().await;
    // Large values, so that the state is flushed soon.
    let writers = Writers::start(&cluster, 4, 100_000);
    for (fault, failed) in [
        ("fail sync journal/0*.log 3 1 5", "the journal failed"),
        ("fail write journal/0*.log 3 1 5", "the journal failed"),
        ("fail write journal/0*.log 3 1 28", "the journal failed"),
        ("fail sync journal/0*.values 3 1 5", "the journal failed"),
        // The kernel reports a failure in the middle of a long write as a short write.
        ("fail write journal/0*.values 3 * 28", "the journal failed"),
        ("fail sync state/0*.sst 0 * 5", "the state"),
        ("fail write state/0*.sst 0 * 5", "the state"),
    ] {
        // Wait for this node to start, because the others acknowledge writes while it is still opening its directory.
        put_with_retry(&cluster, cluster.members[0].clients, put("started", "")).await;
        writers.wait_for(&cluster, 20).await;
        disk.order(fault);
        let (code, last) = cluster.members[0].await_exit().await;
        println!("{fault}: exit code {code:?}, \"{last}\"");
        assert_eq!(code, Some(1), "{fault}");
        assert!(
            last.starts_with("synod start: ") && last.contains(failed),
            "{fault}: {last}"
        );
        disk.order("heal");
        disk.order("forget all");
        cluster.members[0].start(false);
    }
    writers.wait_for(&cluster, 20).await;
    let acknowledged = writers.stop().await;
    let content = cluster.await_agreement().await;
    assert_all_present(&acknowledged, &content, &cluster.logs());
    println!("{} puts acknowledged and found on every node", acknowledged.len());
}

/// Sends a put through one node. On failure, returns the status code and message.
async fn put_through(cluster: &Cluster, index: usize, key: &str) -> Result<(), (tonic::Code, String)> {
    let mut client = cluster.members[index].client().await.expect("the node answers");
    let answer = client.put(put(key, "x")).await;
    answer
        .map(|_| ())
        .map_err(|status| (status.code(), status.message().to_owned()))
}

/// Waits until an HTTP page of the node contains `text`, or no longer contains it.
async fn await_page(cluster: &Cluster, index: usize, page: &str, text: &str, is_expected: bool) {
    let begin = std::time::Instant::now();
    loop {
        let body = cluster.members[index].get(page).await.unwrap_or_default();
        if !body.is_empty() && body.contains(text) == is_expected {
            return;
        }
        assert!(begin.elapsed() < crate::support::TIMEOUT, "{page}: {body}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_raises_an_alarm_that_clears_automatically() {
    use proto::etcdserverpb::maintenance_client::MaintenanceClient;
    use proto::etcdserverpb::{AlarmRequest, AlarmType};

    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = Cluster::prepare(3, "majority");
    use_disk(&mut cluster, 0, &disk);
    cluster.members[0].set("storage.reserve_bytes=64MiB");
    cluster.bootstrap().await;
    // The harder case: the node whose disk fills up is the leader.
    move_leader(&cluster, 1).await;
    assert_eq!(put_through(&cluster, 0, "before").await, Ok(()));

    let used = FaultyDisk::count(&disk.order("count"), "used");
    disk.order(&format!("space {}", used + (32 << 20)));
    await_page(&cluster, 0, "/readyz", "alarm NOSPACE", true).await;
    await_page(&cluster, 0, "/metrics", "synod_alarm{alarm=\"NOSPACE\"} 1", true).await;
    await_page(&cluster, 0, "/v1/status", "\"enough\":false", true).await;
    let mut client = cluster.members[0].client().await.expect("the node answers");
    let refused = client.put(put("full", "x")).await.expect_err("the disk is full");
    assert_redirected(&refused, "the disk of this node is full");
    let endpoint = cluster.members[0].endpoint();
    let channel = grpc::channel(&endpoint);
    let mut maintenance = MaintenanceClient::new(channel);
    let alarms = maintenance
        .alarm(AlarmRequest::default())
        .await
        .expect("a list")
        .into_inner()
        .alarms;
    let listed: Vec<_> = alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect();
    assert_eq!(listed, [(1, AlarmType::Nospace)]);
    assert_eq!(
        etcdctl(&endpoint, &["alarm", "list"]).trim(),
        "memberID:1 alarm:NOSPACE"
    );
    // The other nodes have free space, so one of them becomes the leader and their clients continue.
    cluster.leader_among(&[1, 2]).await;
    assert_eq!(put_through(&cluster, 1, "others").await, Ok(()));

    disk.order("space 17179869184");
    let is_ready = async || cluster.members[0].get("/readyz").await.filter(|page| page == "ok\n");
    cluster.until("the node is ready again", is_ready).await;
    await_page(&cluster, 0, "/metrics", "synod_alarm{alarm=\"NOSPACE\"} 0", true).await;
    assert_eq!(put_through(&cluster, 0, "after").await, Ok(()));
    let keys: Vec<_> = cluster
        .await_agreement()
        .await
        .into_iter()
        .map(|(key, _, _)| key)
        .collect();
    assert_eq!(keys, [&b"after"[..], b"before", b"others"]);
}

/// A hung disk blocks only its own node, and the blocked requests complete when it recovers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_while_the_leaders_disk_hangs() {
    let mut disks = Vec::new();
    let mut cluster = Cluster::prepare(3, "majority");
    for index in 0..3 {
        let Some(disk) = FaultyDisk::mount(env!("CARGO"), None) else {
            return;
        };
        use_disk(&mut cluster, index, &disk);
        disks.push(disk);
    }
    let leader = cluster.bootstrap().await;
    let writers = Writers::start(&cluster, 4, 20);
    writers.wait_for(&cluster, 20).await;
    disks[leader].order("delay sync journal/ 600000");
    let hung = std::time::Instant::now();
    writers.wait_for(&cluster, 200).await;
    println!(
        "200 puts acknowledged within {:?} while the leader's disk hung",
        hung.elapsed()
    );
    disks[leader].order("heal");
    writers.wait_for(&cluster, 20).await;
    let acknowledged = writers.stop().await;
    let content = cluster.await_agreement().await;
    assert_all_present(&acknowledged, &content, &cluster.logs());
}
