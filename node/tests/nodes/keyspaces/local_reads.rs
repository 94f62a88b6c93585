//! Local reads: with failing readers, restarts, snapshots and leadership transfers, and disabling them again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorum::NodeId;
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

use super::{add_keyspace_listeners, get_with_retry, put_with_retry, retry_until_ok, value};
use crate::catch_up::{SETTINGS, await_trimmed, fill};
use crate::support::admin::{move_leader, run_failing, run_ok, synod};
use crate::support::{Cluster, Member, put};

/// The index of the node that only reads, and fails.
const READER: usize = 2;

/// A counter in one key of a keyspace. A client at every node checks that no read is older than the last acknowledged
/// write.
struct CheckedCounter {
    name: &'static str,
    ports: Vec<u16>,
    acknowledged: Arc<AtomicU64>,
    readers: JoinSet<()>,
}

impl CheckedCounter {
    fn start(name: &'static str, ports: Vec<u16>) -> CheckedCounter {
        let (acknowledged, mut readers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        for port in ports.iter().copied() {
            let acknowledged = acknowledged.clone();
            readers.spawn(async move {
                loop {
                    let least = acknowledged.load(Ordering::SeqCst);
                    if let Ok(Ok(read)) = timeout(Duration::from_secs(10), value(port, "count")).await {
                        let read: u64 = read.parse().unwrap_or_default();
                        assert!(read >= least, "{name} at port {port}: {read} after {least} was written");
                    }
                    tokio::time::sleep(Duration::from_millis(25)).await;
                }
            });
        }
        CheckedCounter {
            name,
            ports,
            acknowledged,
            readers,
        }
    }

    /// Increments the counter through one node, and immediately reads it at each node in `at`.
    async fn count(&mut self, cluster: &Cluster, through: usize, at: &[usize]) {
        let next = (self.acknowledged.load(Ordering::SeqCst) + 1).to_string();
        put_with_retry(cluster, self.ports[through], put("count", &next)).await;
        self.acknowledged.fetch_add(1, Ordering::SeqCst);
        for index in at {
            assert_eq!(get_with_retry(cluster, self.ports[*index], "count").await, next);
        }
        if let Some(ended) = self.readers.try_join_next() {
            panic!("{ended:?}\n{}", cluster.logs());
        }
    }

    /// Waits until each node has served more reads locally.
    async fn await_local_reads(&self, cluster: &Cluster) {
        for member in &cluster.members {
            let before = self.local_read_count(member).await;
            let more = async || match self.local_read_count(member).await {
                now if now > before => Ok(()),
                _ => Err(Status::unavailable(format!(
                    "node {} asks the leader of {}",
                    member.node, self.name
                ))),
            };
            retry_until_ok(cluster, more).await;
        }
    }

    async fn local_read_count(&self, member: &Member) -> u64 {
        let series = match self.name {
            "default" => "synod_linearizable_reads_total{by=\"itself\"} ".to_owned(),
            name => format!("synod_linearizable_reads_total{{by=\"itself\",keyspace=\"{name}\"}} "),
        };
        let page = member.get("/metrics").await.unwrap_or_default();
        let count = page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok());
        count.unwrap_or_default()
    }
}

/// Increments each keyspace's counter, and checks that the nodes in `at` return the new value immediately.
async fn count(counters: &mut [CheckedCounter], cluster: &Cluster, through: usize, at: &[usize]) {
    for counter in counters {
        counter.count(cluster, through, at).await;
    }
}

/// Checks that all nodes serve reads locally, and return the newest value.
async fn assert_fresh_local_reads(counters: &mut [CheckedCounter], cluster: &Cluster) {
    for counter in counters {
        counter.await_local_reads(cluster).await;
        counter.count(cluster, READER, &[0, 1, 2]).await;
    }
}

async fn await_status(cluster: &Cluster, part: &str) {
    let says = async || match String::from_utf8_lossy(&synod(cluster, &["status", "--timeout", "1s"]).await.stdout) {
        told if told.contains(part) => Ok(()),
        told => Err(Status::unavailable(format!("{part} is not in\n{told}"))),
    };
    retry_until_ok(cluster, says).await;
}

async fn enable_local_reads(cluster: &Cluster) {
    let accepted = async || {
        let asked = synod(cluster, &["keyspace", "reads", "default", "--local-reads"]).await;
        let told = String::from_utf8_lossy(&[asked.stdout, asked.stderr].concat()).into_owned();
        if asked.status.success() {
            Ok(told)
        } else {
            Err(Status::unavailable(told))
        }
    };
    let told = retry_until_ok(cluster, accepted).await;
    assert!(
        told.contains("region-3") && told.contains("default is read at every node"),
        "{told}"
    );
    let create = [
        "keyspace",
        "create",
        "orders",
        "--home",
        "region-1",
        "--local-reads",
        "--max-write-delay",
    ];
    let told = run_failing(cluster, &[&create[..], &["1m"]].concat()).await;
    assert!(told.contains("writes would time out"), "{told}");
    let told = run_ok(cluster, &[&create[..], &["200ms"]].concat()).await;
    assert!(told.contains("orders is read at every node"), "{told}");
    let told = run_failing(cluster, &["keyspace", "reads", "odrers", "--local-reads"]).await;
    assert!(told.contains("there is no keyspace \"odrers\""), "{told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_serves_fresh_reads_and_no_write_needs_a_reader() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SETTINGS);
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(20));
    let ports: Vec<u16> = cluster.members.iter_mut().map(add_keyspace_listeners).collect();
    for member in &mut cluster.members {
        member.start(true);
    }
    cluster.leader().await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    let clients = cluster.members.iter().map(|member| member.clients).collect();
    let counters = &mut [
        CheckedCounter::start("default", clients),
        CheckedCounter::start("orders", ports),
    ];
    count(counters, &cluster, 0, &[0, 1, 2]).await;
    enable_local_reads(&cluster).await;

    // Transfer the leadership, which also ensures that the reader leads no keyspace.
    move_leader(&cluster, if cluster.leader().await == 0 { 2 } else { 1 }).await;
    run_ok(&cluster, &["keyspace", "move", "orders", "--home", "region-2"]).await;
    assert_fresh_local_reads(counters, &cluster).await;

    cluster.members[READER].signal(Signal::STOP);
    count(counters, &cluster, 0, &[0, 1]).await;
    cluster.members[READER].signal(Signal::CONT);
    count(counters, &cluster, 1, &[READER]).await;
    assert_fresh_local_reads(counters, &cluster).await;

    let links = [(1, 3), (2, 3), (3, 1), (3, 2)].map(|(from, to)| (NodeId(from), NodeId(to)));
    links.iter().for_each(|(from, to)| relay.cut(*from, *to));
    count(counters, &cluster, 0, &[0, 1]).await;
    await_status(&cluster, "n3 asks the leader (silent)").await;
    links.iter().for_each(|(from, to)| relay.heal(*from, *to));
    assert_fresh_local_reads(counters, &cluster).await;

    // The reader returns without its state, and learns from a snapshot that local reads are enabled.
    cluster.members[READER].kill();
    count(counters, &cluster, 0, &[0, 1]).await;
    fill(&cluster, 0, 7).await;
    // A node that stops flushes its state, and may trim its journal then.
    for member in &mut cluster.members[..READER] {
        member.stop();
        member.start(false);
    }
    await_trimmed(&cluster, &[0, 1]).await;
    assert!(cluster.members[READER].data().join("LEASES").exists());
    std::fs::remove_dir_all(cluster.members[READER].data().join("state")).expect("it has one");
    cluster.members[READER].start(false);
    assert_fresh_local_reads(counters, &cluster).await;
    let received = cluster.members[READER]
        .metric_sum("synod_snapshot_received_bytes_total")
        .await;
    assert!(received > 0.0, "it has fetched no snapshot\n{}", cluster.logs());

    for name in ["default", "orders"] {
        let told = run_ok(&cluster, &["keyspace", "reads", name, "--at-leader"]).await;
        assert!(told.contains(&format!("{name} is read at its leader")), "{told}");
        count(counters, &cluster, READER, &[0, 1, 2]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_wrong_clock_asks_the_leader_after_a_restart_and_a_leader_change() {
    let mut cluster = Cluster::prepare(3, "majority");
    let slow = ["--set", "clock_rate_ppm=-200000"];
    cluster.members[READER].arguments.extend(slow.map(str::to_owned));
    cluster.bootstrap().await;
    move_leader(&cluster, 1).await;
    run_ok(&cluster, &["keyspace", "reads", "default", "--local-reads"]).await;
    let finding = cluster.members[READER].data().join("CLOCK");
    retry_until_ok(&cluster, async || Ok(std::fs::metadata(&finding).map(drop)?)).await;

    cluster.members[READER].kill();
    move_leader(&cluster, 2).await;
    cluster.members[READER].start(false);
    let counter = CheckedCounter::start("default", cluster.members.iter().map(|member| member.clients).collect());
    for _ in 0..20 {
        get_with_retry(&cluster, cluster.members[READER].clients, "count").await;
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    let before = counter.local_read_count(&cluster.members[0]).await;
    retry_until_ok(&cluster, async || {
        match counter.local_read_count(&cluster.members[0]).await {
            now if now > before => Ok(()),
            _ => Err(Status::unavailable("the first node asks the leader")),
        }
    })
    .await;
    assert_eq!(counter.local_read_count(&cluster.members[READER]).await, 0);
}
