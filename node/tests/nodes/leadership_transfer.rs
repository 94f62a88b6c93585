//! Leadership transfers, on request and before a leader stops. Also checks that lease-based reads see the writes of a
//! newer leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;
use quorum::NodeId;
use tokio::task::JoinHandle;

use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::{output_text, run_until, words};
use crate::support::{Cluster, Member, Signal, progress, put, run_synod, synod_command};

/// The error for a write whose outcome is unknown.
const UNKNOWN_OUTCOME: &str = "possibly due to previous leader failure";

/// One client per member, each writing keys sequentially.
struct Clients {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<(Duration, Vec<String>)>>,
}

impl Clients {
    async fn start(members: &[&Member]) -> Clients {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut clients = Vec::new();
        for member in members {
            clients.push((member.node, member.client().await.expect("the member answers")));
        }
        let tasks = clients.into_iter().map(|(node, mut client)| {
            let (stop, written) = (stop.clone(), written.clone());
            tokio::spawn(async move {
                let (mut longest, mut refused) = (Duration::ZERO, Vec::new());
                let mut number = 0;
                while !stop.load(Ordering::Relaxed) {
                    number += 1;
                    let begun = Instant::now();
                    match client.put(put(&format!("{node}/{number}"), "x")).await {
                        Ok(_) => written.fetch_add(1, Ordering::Relaxed),
                        Err(status) => {
                            refused.push(status.message().to_owned());
                            0
                        }
                    };
                    longest = longest.max(begun.elapsed());
                }
                (longest, refused)
            })
        });
        let tasks = tasks.collect();
        Clients { stop, written, tasks }
    }

    async fn wait_for(&self, more: u64, cluster: &Cluster) {
        progress::wait_for(&self.written, more, cluster).await;
    }

    /// Stops the clients and returns the highest write latency. Asserts that no write was rejected, and that each
    /// transfer left at most one with an unknown outcome: a write that was still being sent to the old leader when the
    /// new one had caught up.
    async fn stop(self, cluster: &Cluster, transfers: usize) -> Duration {
        self.stop.store(true, Ordering::Relaxed);
        let (mut longest, mut doubts) = (Duration::ZERO, 0);
        for task in self.tasks {
            let (slowest, failed) = task.await.expect("a client does not panic");
            let refused: Vec<_> = failed.iter().filter(|why| !why.contains(UNKNOWN_OUTCOME)).collect();
            assert!(refused.is_empty(), "writes failed: {refused:?}\n{}", cluster.logs());
            doubts += failed.len();
            longest = longest.max(slowest);
        }
        assert!(
            doubts <= transfers,
            "{doubts} writes with unknown outcome after {transfers} transfers\n{}",
            cluster.logs()
        );
        longest
    }
}

fn try_move_leader(to: &str, endpoint: &str) -> (bool, String) {
    let output = run_synod(&["move-leader", "--to", to, "--endpoints", strip_scheme(endpoint)]);
    (output.status.success(), output_text(&output))
}

/// Starts three nodes whose election timeout outlasts the pauses of a busy machine, so that the leader changes only by
/// a transfer.
async fn start_stable_cluster() -> Cluster {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[timing]\nelection_timeout = \"3s\"");
    cluster.bootstrap().await;
    cluster
}

/// Returns how often these members have started a pre-vote, and how often phase 1. The target of a transfer skips the
/// pre-vote.
async fn election_counts(members: &[&Member]) -> [f64; 2] {
    let mut counts = [0.0; 2];
    for member in members {
        for (count, event) in counts.iter_mut().zip(["canvass", "candidacy"]) {
            *count += member
                .metric_sum(&format!("synod_consensus_events_total{{event=\"{event}\"}}"))
                .await;
        }
    }
    counts
}

fn strip_scheme(endpoint: &str) -> &str {
    endpoint.trim_start_matches("http://")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_is_refused_while_leadership_moves() {
    let cluster = start_stable_cluster().await;
    let first = cluster.leader().await;
    let members: Vec<&Member> = cluster.members.iter().collect();
    let [pre_votes, candidacies] = election_counts(&members).await;
    assert!(pre_votes >= 1.0 && candidacies >= 1.0, "the first election is counted");
    let clients = Clients::start(&members).await;
    let mut leader = first;
    for round in 1..=6 {
        clients.wait_for(20, &cluster).await;
        let to = (leader + 1) % 3;
        // Any member knows the leader.
        let endpoint = cluster.members[(leader + round) % 3].endpoint();
        // Alternate between the node's name and its id.
        let number = cluster.members[to].node;
        let node = if round % 2 == 0 {
            format!("n{number}")
        } else {
            number.to_string()
        };
        let (done, text) = try_move_leader(&node, &endpoint);
        assert!(done, "round {round}: {text}\n{}", cluster.logs());
        assert_eq!(cluster.leader().await, to, "{text}");
        leader = to;
    }
    clients.wait_for(20, &cluster).await;
    println!(
        "six transfers; the slowest of all writes took {:?}",
        clients.stop(&cluster, 6).await
    );
    assert_eq!(
        election_counts(&members).await,
        [pre_votes, candidacies + 6.0],
        "{}",
        cluster.logs()
    );

    let endpoint = cluster.members[leader].endpoint();
    let (done, text) = try_move_leader("9", &endpoint);
    assert!(!done && text.contains("bad leader transferee"), "{text}");
    let (done, text) = try_move_leader("n9", &endpoint);
    assert!(
        !done && text.contains("n9 is not a member; the members are n1 (1), n2 (2), n3 (3)"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_on_sigterm() {
    let mut cluster = start_stable_cluster().await;
    let leader = cluster.leader().await;
    let others: Vec<&Member> = cluster
        .members
        .iter()
        .filter(|member| member.node as usize != leader + 1)
        .collect();
    let [pre_votes, candidacies] = election_counts(&others).await;
    let clients = Clients::start(&others).await;
    clients.wait_for(20, &cluster).await;
    cluster.members[leader].signal(Signal::TERM);
    let followers: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    cluster.leader_among(&followers).await;
    clients.wait_for(100, &cluster).await;
    println!("the slowest write took {:?}", clients.stop(&cluster, 1).await);
    assert_eq!(
        election_counts(&others).await,
        [pre_votes, candidacies + 1.0],
        "{}",
        cluster.logs()
    );
    let (code, _) = cluster.members[leader].await_exit().await;
    assert_eq!(code, Some(0), "{}", cluster.logs());
}

/// Every write that reached the leader is acknowledged. Later ones fail at the connection, so they are certainly not
/// applied.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_leaves_no_write_with_unknown_outcome() {
    let mut cluster = start_stable_cluster().await;
    let leader = cluster.leader().await;
    let written = Arc::new(AtomicU64::new(0));
    let mut writers = Vec::new();
    for writer in 0..32 {
        let mut client = cluster.members[leader].client().await.expect("the leader answers");
        let written = written.clone();
        writers.push(tokio::spawn(async move {
            for number in 0.. {
                if let Err(status) = client.put(put(&format!("{writer}/{number}"), "x")).await {
                    return status;
                }
                written.fetch_add(1, Ordering::Relaxed);
            }
            unreachable!("the numbers do not end")
        }));
    }
    progress::wait_for(&written, 1000, &cluster).await;
    cluster.members[leader].signal(Signal::TERM);
    for writer in writers {
        let status = writer.await.expect("a client does not panic");
        let text = format!("{status:?}");
        // With any other error, the client could not know whether its last write was applied. The last two errors in
        // the list mean that the request was never sent.
        let shut = [
            "ConnectionRefused",
            "ConnectError",
            "hyper::Error(Canceled",
            "GoAway(b\"\", NO_ERROR, Remote)",
        ]
        .iter()
        .any(|known| text.contains(known));
        assert!(shut, "{text}\n{}", cluster.logs());
    }
    let (code, _) = cluster.members[leader].await_exit().await;
    assert_eq!(code, Some(0), "{}", cluster.logs());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_leader_serves_no_stale_read_when_resumed() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "\n[reads]\nlease = \"900ms\"\n");
    cluster.members.iter_mut().for_each(|member| member.start(true));
    for round in 0..3 {
        let old = lease_holder(&cluster).await;
        let mut reader = cluster.members[old].client().await.expect("the leader answers");
        cluster.members[old].signal(Signal::STOP);
        // Meanwhile, a read waits in the frozen leader's socket. It must see the next write.
        let new = cluster.leader_among(&[(old + 1) % 3, (old + 2) % 3]).await;
        let mut writer = cluster.members[new].client().await.expect("the new leader answers");
        let value = format!("written in round {round}");
        writer.put(put("k", &value)).await.expect("it is done");
        let read = tokio::spawn(async move {
            let request = RangeRequest {
                key: "k".into(),
                ..RangeRequest::default()
            };
            reader.range(request).await
        });
        // Long enough for the request to reach the frozen node's socket; if it arrives later, the test is only easier.
        tokio::time::sleep(Duration::from_millis(50)).await;
        cluster.members[old].signal(Signal::CONT);
        match read.await.expect("no panic") {
            Ok(found) => {
                let kvs = found.into_inner().kvs;
                let found = String::from_utf8_lossy(&kvs[0].value).into_owned();
                assert_eq!(found, value, "a stale read\n{}", cluster.logs());
            }
            Err(status) => println!("round {round}: the read was refused: {}", status.message()),
        }
    }
}

/// Waits until the leader, whichever node that is by then, reports a lease.
async fn lease_holder(cluster: &Cluster) -> usize {
    let holder = async || {
        let leader = cluster.leader().await;
        cluster.members[leader].status().await?.lease_ms.map(|_| leader)
    };
    cluster.until("the leader holds a lease", holder).await
}

/// D4: the earlier lease outlasts the test, so the node never becomes able to lead.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_restarts_without_leases_waits_for_its_earlier_ones() {
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.members[2].set("reads.lease=1h");
    cluster.bootstrap().await;
    cluster.members[2].stop();
    cluster.members[2].arguments.clear();
    cluster.members[2].start(false);
    let leader = cluster.leader().await;
    cluster.await_agreement().await;
    let port = cluster.members[leader].clients;
    let line = format!("move-leader --to 3 --endpoints 127.0.0.1:{port}");
    run_until(&cluster, &words(&line), &paxos::TransferRejection::Unfit.to_string()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_leader_takes_the_same_endpoints_as_other_commands() {
    let cluster = start_stable_cluster().await;
    let member = &cluster.members[0];
    let (admin, client) = (format!("127.0.0.1:{}", member.http), member.endpoint());
    let mut to = cluster.leader().await + 1;
    let mut move_leader = async |flags: &str, variables: &[(&str, &str)]| {
        to = to % 3 + 1;
        let mut command = synod_command();
        command.args(words(format!("move-leader --to {to} {flags}").trim_end()));
        let output = command.envs(variables.iter().copied()).output().expect("it runs");
        let text = output_text(&output);
        assert!(text.contains(&format!("to node {to}")), "{flags} {variables:?}: {text}");
        let knows_leader = async || (member.status().await?.leader == Some(NodeId(to as u64))).then_some(());
        cluster.until("the first node knows the new leader", knows_leader).await;
    };
    let variable = ("SYNOD_ENDPOINTS", admin.as_str());
    let client_variable = ("SYNOD_CLIENT_ENDPOINTS", client.as_str());
    move_leader("", &[variable]).await;
    move_leader("--keyspace default", &[variable]).await;
    move_leader(&format!("--endpoints {admin}"), &[]).await;
    move_leader("", &[client_variable]).await;
    // With both variables, as `synod init` prints them, the command needs no login.
    enable_auth(member.channel()).await;
    move_leader("", &[variable, client_variable]).await;
}
