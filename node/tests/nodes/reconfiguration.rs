//! Changes the quorum system and the membership with the CLI while clients write. At the end, every acknowledged write
//! must be present, all nodes must have the same content, and the history must be linearizable. The test prints the
//! write latency during each change, relative to the steady state.

use std::process::Command;
use std::time::{Duration, Instant};

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberAddRequest, MemberPromoteRequest, MemberUpdateRequest,
    RangeRequest,
};
use quorum::{NodeId, Proposal, Role};
use relay::rtt::RttTable;
use status::NodeStatus;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::history::RecordingClients;
use crate::out_of_service::next_endpoint::assert_redirected;
use crate::support::admin::{issue_certificate, move_leader, run_failing, run_ok, synod};
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{Cluster, Member, TIMEOUT, put};
use crate::watches::script::Watcher;

/// Records the phases of a test, to report the write latency in each.
struct Stopwatch<'a> {
    witnesses: &'a RecordingClients,
    phases: Vec<(String, Instant, Instant)>,
    begun: Instant,
}

impl Stopwatch<'_> {
    fn new(witnesses: &RecordingClients) -> Stopwatch<'_> {
        Stopwatch {
            witnesses,
            phases: Vec::new(),
            begun: Instant::now(),
        }
    }

    /// Ends the current phase, which began at the end of the previous one, and names it.
    fn end_phase(&mut self, name: impl Into<String>) {
        let now = Instant::now();
        self.phases.push((name.into(), self.begun, now));
        self.begun = now;
    }

    /// Prints the latency of each phase relative to the first. Nothing is asserted, because the figures depend on the
    /// machine's load.
    fn print(&self) {
        let millis = |span: Duration| span.as_secs_f64() * 1e3;
        let (name, from, to) = &self.phases[0];
        let steady = self.witnesses.writes_between(*from, *to).p99;
        println!(
            "{:>8} {:>8} {:>9} {:>9} {:>7}  during",
            "writes", "retried", "p50, ms", "p99, ms", "p99 by"
        );
        for (end_phase, from, to) in &self.phases {
            let writes = self.witnesses.writes_between(*from, *to);
            let ratio = writes.p99.as_secs_f64() / steady.as_secs_f64().max(1e-9);
            println!(
                "{:>8} {:>8} {:>9.1} {:>9.1} {ratio:>7.1}  {end_phase}",
                writes.count,
                writes.failed,
                millis(writes.p50),
                millis(writes.p99)
            );
        }
        println!("p99 by: as a multiple of that of {name}");
    }
}

/// Returns the round trip between two nodes, placed as in the demo: two in North America, two in Europe and one in
/// Asia. A sixth node is in Europe.
fn round_trip(from: u64, to: u64) -> Duration {
    let table = RttTable::aws();
    let region = |node: u64| match node {
        1 | 2 => "us-east-1",
        3 | 4 | 6 => "eu-west-1",
        _ => "ap-northeast-1",
    };
    table.round_trip(region(from), region(to)).expect("known regions")
}

fn index(cluster: &Cluster, node: u64) -> usize {
    let found = cluster.members.iter().position(|member| member.node == node);
    found.expect("it is there")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorums_and_members_change_under_load_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::prepare(5, "majority");
    let address = cluster.add_joining_node(6);
    let newcomer = cluster.members.pop().expect("it was just added");
    let _distance = cluster.add_latency(&[&newcomer], round_trip);
    cluster.bootstrap().await;
    let writers = Writers::start(&cluster, 5, 20);
    let witnesses = RecordingClients::start(&cluster, 10);
    writers.wait_for(&cluster, 100).await;
    let mut watch = Stopwatch::new(&witnesses);
    witnesses.wait_for(&cluster, 300).await;
    watch.end_phase("steady state, before anything is changed");

    for system in ["counts 4/2", "majority"] {
        let told = run_ok(&cluster, &["quorum", "apply", "--system", system, "--wait", "60s"]).await;
        for step in ["is chosen in slot", "is in force since slot", "the change is complete"] {
            assert!(told.contains(step), "{system}: {step} is missing in\n{told}");
        }
        writers.wait_for(&cluster, 100).await;
        watch.end_phase(format!("to {system}"));
    }

    // A sixth node becomes a learner, catches up, and becomes a voter.
    issue_certificate(&cluster, 6).await;
    cluster.members.push(newcomer);
    run_ok(&cluster, &add_command(&address)).await;
    let six = index(&cluster, 6);
    cluster.members[six].join("n6.join.toml");
    let promoted = run_ok(&cluster, &["member", "promote", "n6", "--wait", "60s"]).await;
    assert!(promoted.contains("n6 (node 6) becomes a voter"), "{promoted}");
    watch.end_phase("a sixth node added and promoted");
    // The node needs its join document only once: afterwards, its disk identifies the cluster.
    std::fs::remove_file(cluster.directory.path().join("n6.join.toml")).expect("it was written");
    cluster.members[six].stop();
    cluster.members[six].arguments.clear();
    cluster.members[six].start(false);
    writers.wait_for(&cluster, 100).await;
    watch.end_phase("the sixth restarted without its document");
    for system in ["grid 2x3 columns/rows", "majority"] {
        run_ok(&cluster, &["quorum", "apply", "--system", system, "--wait", "60s"]).await;
        writers.wait_for(&cluster, 100).await;
        watch.end_phase(format!("to {system}"));
    }

    // The second node loses its disk. It cannot start with its old settings, and names the remedy.
    let two = index(&cluster, 2);
    cluster.members[two].kill();
    std::fs::remove_dir_all(cluster.members[two].data()).expect("it had data");
    cluster.members[two].start(false);
    let (code, reason) = cluster.members[two].await_exit().await;
    assert!(
        code == Some(1) && reason.contains("synod start --settings FILE --join join.toml"),
        "{code:?} {reason}"
    );
    let replaced = run_ok(
        &cluster,
        &["member", "replace", "n2", "--out", "n2.join.toml", "--wait", "60s"],
    )
    .await;
    assert!(
        replaced.contains("the old incarnation 1 of node 2 (n2) may be switched off"),
        "{replaced}"
    );
    cluster.members[two].join("n2.join.toml");
    writers.wait_for(&cluster, 100).await;
    watch.end_phase("a node killed, wiped and replaced");

    // The fourth node is removed while it leads.
    move_leader(&cluster, 4).await;
    watch.end_phase("leadership transferred");
    let four = index(&cluster, 4);
    let streams = Streams::open(&cluster.members[four]).await;
    let removed = run_ok(&cluster, &["member", "remove", "n4", "--wait", "60s"]).await;
    assert!(removed.contains("node 4 (n4) may be switched off"), "{removed}");
    let mut gone = cluster.members.remove(four);
    assert_rejects_clients(&gone).await;
    streams.assert_closed().await;
    gone.kill();
    writers.wait_for(&cluster, 100).await;
    watch.end_phase("the leader removed");
    watch.print();
    println!("{}", witnesses.stop_and_check().await);

    let acknowledged = writers.stop().await;
    let content = cluster.await_agreement().await;
    assert_all_present(&acknowledged, &content, &cluster.logs());
    let list = run_ok(&cluster, &["member", "list", "-o", "json"]).await;
    let list: serde_json::Value = serde_json::from_str(&list).expect("JSON");
    let members = list["members"].as_array().expect("a list");
    let incarnations: Vec<_> = members
        .iter()
        .map(|member| {
            (
                member["node"].as_u64(),
                member["incarnation"].as_u64().map(|life| life > 1),
            )
        })
        .collect();
    let expected = [(1, false), (2, true), (3, false), (5, false), (6, true)];
    assert_eq!(incarnations, expected.map(|(node, later)| (Some(node), Some(later))));
    println!(
        "{} puts acknowledged, {} keys on every node; lost: 0",
        acknowledged.len(),
        content.len()
    );
}

/// The open watch and keep-alive streams of an otherwise idle client.
struct Streams {
    watcher: Watcher,
    leases: mpsc::Sender<LeaseKeepAliveRequest>,
    kept: Streaming<LeaseKeepAliveResponse>,
}

/// A keep-alive for a lease that does not exist. The response has a TTL of 0.
const NO_LEASE: LeaseKeepAliveRequest = LeaseKeepAliveRequest { id: 1 };

impl Streams {
    async fn open(member: &Member) -> Streams {
        let mut watcher = Watcher::open(&member.endpoint(), false).await;
        watcher.watch("none", "").await;
        assert!(watcher.next().await.expect("a watch").created);
        let (leases, wanted) = mpsc::channel(1);
        leases.send(NO_LEASE).await.expect("there is room");
        let channel = member.connect().await;
        let kept = LeaseClient::new(channel)
            .lease_keep_alive(ReceiverStream::new(wanted))
            .await;
        let mut kept = kept.expect("it begins").into_inner();
        assert_eq!(kept.message().await.expect("an answer").expect("the first").ttl, 0);
        Streams { watcher, leases, kept }
    }

    /// Asserts that the removed node closes both streams, so that the client fails over.
    async fn assert_closed(mut self) {
        let watched = self.watcher.next().await.expect_err("it is no member");
        // The stream may have ended.
        let _ = self.leases.send(NO_LEASE).await;
        let kept = self.kept.message().await.expect_err("it is no member");
        assert_eq!((watched.code(), kept.code()), (Code::Unavailable, Code::Unavailable));
    }
}

/// Asserts that a removed member fails its readiness probe and rejects clients, because its state becomes stale.
async fn assert_rejects_clients(member: &Member) {
    let begin = Instant::now();
    while member.status().await.is_none_or(|status| status.may_stop.is_none()) {
        assert!(
            begin.elapsed() < TIMEOUT,
            "the node is not told that it was removed\n{}",
            member.read_log()
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let ready = member.get("/readyz?verbose").await.expect("it answers");
    assert!(ready.contains("[-]member failed"), "{ready}");
    let mut client = member.client().await.expect("it answers");
    let written = client.put(put("k", "x")).await;
    assert_redirected(&written.expect_err("it is no member"), "this node was removed");
    let read = client.range(RangeRequest {
        key: "k".into(),
        serializable: true,
        ..RangeRequest::default()
    });
    let error = read.await.expect_err("it is no member");
    assert_eq!(error.code(), Code::Unavailable);
    assert!(error.message().contains("this node was removed"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn risky_or_outdated_change_is_rejected_with_a_reason() {
    let cluster = Cluster::start(3, "majority").await;
    let risky = synod(&cluster, &["quorum", "apply", "--system", "counts 3/1"]).await;
    let complaint = String::from_utf8_lossy(&risky.stderr).into_owned();
    assert!(
        !risky.status.success() && complaint.contains("--accept-risk one-disk"),
        "{complaint}"
    );
    // The Kubernetes operator reads the risks from the last line of the JSON output.
    for line in [
        &["quorum", "apply"][..],
        &["keyspace", "create", "orders", "--home", "region-1"][..],
    ] {
        let arguments = [line, &["--system", "counts 3/1", "-o", "json"][..]].concat();
        let output = synod(&cluster, &arguments).await;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let last: serde_json::Value = serde_json::from_str(stdout.lines().last().expect("a line")).expect("JSON");
        assert_eq!(output.status.code(), Some(1), "{stdout}");
        assert!(last["step"] == "failed" && last["risks"][0] == "one-disk", "{stdout}");
    }
    let status = cluster.members[0].status().await.expect("it answers");
    assert_eq!((status.epoch, status.is_changing()), (1, false));
    // The leader rejects the change too, whichever client sends it.
    let mut proposal = status.newest().expect("it has one").configuration.clone();
    proposal.epoch.0 += 1;
    proposal.system = "counts 3/1".parse().expect("good");
    let member = &cluster.members[0];
    let body = serde_json::json!({ "configuration": proposal, "accept": ["one-node-stops"] }).to_string();
    let answer = member.post("/v1/reconfigure", &body).await.expect("it answers");
    assert!(
        answer.contains("\"outcome\":\"refused\"") && answer.contains("its disk is lost"),
        "{answer}"
    );
    // No risk is accepted implicitly. The commands of 0.8.0 send `strict`.
    let unanimous = quorum::Proposal {
        system: "counts 1/3".parse().expect("good"),
        ..proposal
    };
    for request in [
        serde_json::json!({ "configuration": unanimous }),
        serde_json::json!({ "configuration": unanimous, "strict": true }),
    ] {
        let answer = member.post("/v1/reconfigure", &request.to_string()).await;
        let answer = answer.expect("it answers");
        assert!(answer.contains("--accept-risk one-node-stops"), "{answer}");
        assert!(answer.contains("the field `accept`"), "{answer}");
    }
    // The change succeeds once the risk is accepted, and repeating the command is a no-op.
    let accepted = ["quorum", "apply", "--system", "counts 3/1", "--accept-risk", "one-disk"];
    run_ok(&cluster, &accepted).await;
    let again = run_ok(&cluster, &accepted).await;
    assert!(again.contains("is that configuration already"), "{again}");
    // A request based on an older configuration is rejected.
    let late = member.post("/v1/reconfigure", &body).await.expect("it answers");
    assert!(late.contains("the newest configuration has epoch 2"), "{late}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_api_renames_a_member() {
    const REASON: &str = "node 2 cannot be renamed";
    let cluster = Cluster::start(3, "majority").await;
    let file = "[[member]]\nnode = 1\n[[member]]\nnode = 2\nname = \"other\"\n[[member]]\nnode = 3\n";
    std::fs::write(cluster.directory.path().join("renamed.toml"), file).expect("written");
    let complaint = run_failing(&cluster, &["quorum", "apply", "renamed.toml"]).await;
    assert!(complaint.contains(REASON), "{complaint}");

    let member = &cluster.members[0];
    let status = member.status().await.expect("it answers");
    let mut proposal = status.newest().expect("it has one").configuration.clone();
    proposal.epoch.0 += 1;
    "other".clone_into(&mut proposal.members[1].name);
    let body = serde_json::json!({ "configuration": proposal }).to_string();
    let answer = member.post("/v1/reconfigure", &body).await.expect("it answers");
    assert!(answer.contains(REASON), "{answer}");

    let update = MemberUpdateRequest {
        id: 2,
        peer_ur_ls: vec![format!("http://{}?name=other", proposal.members[1].address)],
    };
    let mut etcd = ClusterClient::new(member.connect().await);
    let error = etcd.member_update(update).await.expect_err("it renames a member");
    assert!(error.message().contains(REASON), "{error}");
}

/// Every API on every node must reject the promotion, because with such a voter the next node failure would stop the
/// cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_no_vote_before_it_has_run_and_caught_up() {
    let mut cluster = Cluster::start(3, "majority").await;
    let address = cluster.add_joining_node(4);
    let mut newcomer = cluster.members.pop().expect("it was just added");
    let mut nodes = Vec::new();
    for member in &cluster.members {
        nodes.push(ClusterClient::new(member.connect().await));
    }
    let add = MemberAddRequest {
        peer_ur_ls: vec![format!("http://{address}?region=region-4&name=n4")],
        is_learner: true,
    };
    nodes[0].member_add(add).await.expect("added");
    for index in 0..cluster.members.len() {
        let is_added = |status: &NodeStatus| status.epoch == 2 && !status.is_changing();
        cluster
            .await_status(index, "every node knows the learner", is_added)
            .await;
    }
    let promote = || MemberPromoteRequest { id: 4 };
    for node in &mut nodes {
        let refused = node.member_promote(promote()).await.expect_err("it never ran");
        assert_eq!(
            (refused.code(), refused.message()),
            (
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader"
            )
        );
    }
    let mut proposal = newest(&cluster).await;
    proposal.epoch.0 += 1;
    proposal.members[3].role = Role::Voter;
    let body = serde_json::json!({ "configuration": proposal }).to_string();
    for member in &cluster.members {
        let answer = member.post("/v1/reconfigure", &body).await.expect("it answers");
        assert!(
            answer.contains("\"outcome\":\"refused\"") && answer.contains("need node 4"),
            "{answer}"
        );
    }

    issue_certificate(&cluster, 4).await;
    run_ok(&cluster, &["member", "join", "n4", "--out", "n4.join.toml"]).await;
    newcomer.join("n4.join.toml");
    cluster.members.push(newcomer);
    let begin = Instant::now();
    while let Err(refused) = nodes[1].member_promote(promote()).await {
        assert!(begin.elapsed() < TIMEOUT, "{refused}\n{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(newest(&cluster).await.members[3].role, Role::Voter);
}

/// The leader is killed at a different moment of each change, and the CLI command must still complete.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_completed_although_the_leader_is_killed_in_the_middle_of_it() {
    let mut cluster = Cluster::start(5, "majority").await;
    let writers = Writers::start(&cluster, 3, 20);
    let witnesses = RecordingClients::start(&cluster, 3);
    for (round, system) in ["counts 4/2", "majority", "counts 2/4", "majority"]
        .into_iter()
        .enumerate()
    {
        writers.wait_for(&cluster, 50).await;
        let mut change = vec!["quorum", "apply", "--system", system];
        // M20: the first leader is killed before the assessment, and elections then need all four other nodes.
        if round == 0 {
            change.extend(["--accept-risk", "one-node-stops"]);
        }
        change_and_kill_leader(&mut cluster, &change, round).await;
        let newest = newest(&cluster).await;
        assert_eq!(newest.system.to_string(), system);
    }

    // Repeat this for membership changes: add and promote a member, replace it after a disk loss, make it an acceptor
    // and remove it.
    let role = |newest: &Proposal, node: u64| {
        let member = newest.members.iter().find(|member| member.node.0 == node);
        member.map(|member| member.role)
    };
    issue_certificate(&cluster, 6).await;
    let address = cluster.add_joining_node(6);
    change_and_kill_leader(&mut cluster, &add_command(&address), 4).await;
    let six = index(&cluster, 6);
    cluster.members[six].join("n6.join.toml");
    change_and_kill_leader(&mut cluster, &["member", "promote", "n6"], 0).await;
    assert_eq!(role(&newest(&cluster).await, 6), Some(Role::Voter));
    writers.wait_for(&cluster, 50).await;

    cluster.members[six].kill();
    std::fs::remove_dir_all(cluster.members[six].data()).expect("it had data");
    change_and_kill_leader(
        &mut cluster,
        &["member", "replace", "n6", "--out", "again.join.toml"],
        2,
    )
    .await;
    cluster.members[six].arguments.clear();
    cluster.members[six].join("again.join.toml");
    writers.wait_for(&cluster, 50).await;

    change_and_kill_leader(&mut cluster, &["member", "role", "n6", "acceptor"], 3).await;
    assert_eq!(role(&newest(&cluster).await, 6), Some(Role::Acceptor));
    change_and_kill_leader(&mut cluster, &["member", "remove", "n6"], 1).await;
    assert_eq!(role(&newest(&cluster).await, 6), None);
    cluster.members.remove(six).kill();

    writers.wait_for(&cluster, 50).await;
    println!("{}", witnesses.stop_and_check().await);
    writers.stop_and_compare(&cluster).await;
}

/// Runs a change and kills the leader: in round 0 before the request, in later rounds while the window is being filled
/// or shortly afterwards.
async fn change_and_kill_leader(cluster: &mut Cluster, change: &[&str], round: usize) {
    let leader = cluster.leader().await;
    let next = newest(cluster).await.epoch.0 + 1;
    let change: Vec<&str> = change.iter().copied().chain(["--wait", "60s"]).collect();
    let (output, ()) = tokio::join!(synod(cluster, &change), async {
        if round > 0 {
            wait_for_change(cluster, next).await;
            tokio::time::sleep(Duration::from_millis(round as u64 * 3)).await;
        }
        let pid = cluster.members[leader].pid().to_string();
        let killed = Command::new("kill").args(["-9", &pid]).status();
        assert!(killed.expect("kill is there").success());
    });
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.success(),
        "{change:?}: {text}{complaint}\n{}",
        cluster.logs()
    );
    cluster.members[leader].kill();
    cluster.members[leader].start(false);
    cluster.leader().await;
}

/// Returns the newest configuration that the leader knows.
async fn newest(cluster: &Cluster) -> Proposal {
    let begin = Instant::now();
    loop {
        // For a moment, nodes may still report the killed leader.
        let leader = &cluster.members[cluster.leader().await];
        if let Some(status) = leader.status().await
            && status.leader == Some(NodeId(leader.node))
        {
            return status.newest().expect("it has one").configuration.clone();
        }
        assert!(
            begin.elapsed() < crate::support::TIMEOUT,
            "no node leads\n{}",
            cluster.logs()
        );
    }
}

/// Returns the command that adds the sixth node with the given peer address.
fn add_command(address: &str) -> [&str; 9] {
    [
        "member",
        "add",
        "n6",
        "--region",
        "region-6",
        "--address",
        address,
        "--out",
        "n6.join.toml",
    ]
}

/// Waits until some node knows the configuration with this epoch.
async fn wait_for_change(cluster: &Cluster, epoch: u64) {
    let begin = std::time::Instant::now();
    loop {
        for member in &cluster.members {
            let status = member.status().await;
            let newest = status.and_then(|status| status.newest().map(|newest| newest.configuration.epoch.0));
            if newest >= Some(epoch) {
                return;
            }
        }
        assert!(begin.elapsed() < crate::support::TIMEOUT, "epoch {epoch} does not come");
    }
}
