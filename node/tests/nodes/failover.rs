//! A leader is replaced without an election timeout when its port closes or its disk is slow, but not on a false hint.

use std::time::Duration;

use quorum::NodeId;
use status::{HostProbeState, NodeStatus};
use tokio::net::UdpSocket;

use crate::support::admin::{run_ok, run_until};
use crate::support::writer::Writers;
use crate::support::{Cluster, TIMEOUT};

const PORT_CLOSED: &str = "synod_peer_port_closed_total{peer=\"1\"}";

/// Starts the nodes, and waits until node 1 leads. The election timeout of the others is longer than any wait of a test,
/// so it cannot be the cause of a new leader.
async fn start_with_first_as_leader(cluster: &mut Cluster) {
    let timeout = format!("--set=timing.election_timeout={}s", TIMEOUT.as_secs() + 5);
    for member in &mut cluster.members {
        if member.node != 1 {
            member.arguments.push(timeout.clone());
        }
        member.start(true);
    }
    assert_eq!(cluster.leader().await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distant_nodes_replace_a_killed_leader_before_the_election_timeout() {
    let mut cluster = Cluster::prepare(3, "majority");
    let _relay = cluster.add_latency(&[], |_, _| Duration::from_millis(40));
    start_with_first_as_leader(&mut cluster).await;
    assert_eq!(cluster.members[1].metric_sum(PORT_CLOSED).await, 0.0);
    cluster.members[0].kill();
    let leader = cluster.leader().await;
    assert!(cluster.members[leader].metric_sum(PORT_CLOSED).await >= 1.0);
}

/// Forwards datagrams between the ports `client` and `server`. Like a firewall, it refuses datagrams from any other port,
/// which includes the client's probes. Returns the port that the client must dial.
async fn firewall(client: u16, server: u16) -> u16 {
    let connect = async |port: u16| {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("binds");
        socket.connect(("127.0.0.1", port)).await.expect("connects");
        socket
    };
    let (front, back) = (connect(client).await, connect(server).await);
    let port = front.local_addr().expect("bound").port();
    tokio::spawn(async move { tokio::join!(forward(&front, &back), forward(&back, &front)) });
    port
}

async fn forward(from: &UdpSocket, to: &UdpSocket) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        // Errors mean that a node has not started yet.
        if let Ok(length) = from.recv(&mut buffer).await {
            let _ = to.send(&buffer[..length]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_firewall_that_refuses_the_probes_of_all_followers_does_not_depose_the_leader() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[timing]\nslow_node_threshold = \"0\"");
    for member in &cluster.members[1..] {
        let port = firewall(member.peers, cluster.members[0].peers).await;
        member.dial(1, port);
    }
    start_with_first_as_leader(&mut cluster).await;
    let before = cluster.await_status(0, "a status", |_| true).await.ballot;
    // The second hint comes seconds after the first, so an election that the first one started would have ended.
    for member in &cluster.members[1..] {
        let has_hints = async || (member.metric_sum(PORT_CLOSED).await >= 2.0).then_some(());
        cluster.until("two false hints", has_hints).await;
    }
    for index in 0..3 {
        assert_eq!(cluster.await_status(index, "a status", |_| true).await.ballot, before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_slow_disk_transfers_leadership_and_becomes_reluctant() {
    // The threshold is high, so that the other nodes count as fast even on an overloaded machine.
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[timing]\nslow_node_threshold = \"300ms\"");
    cluster.members[0].arguments = ["--set=sync_delay=600ms", "--set=timing.election_timeout=2s"]
        .map(str::to_owned)
        .into();
    start_with_first_as_leader(&mut cluster).await;
    let writers = Writers::start(&cluster, 1, 0);
    let has_transferred = async || {
        let transfers = cluster.members[0].metric_sum("synod_slow_leader_transfers_total");
        (transfers.await >= 1.0).then_some(())
    };
    cluster.until("the slow leader gives way", has_transferred).await;
    let leader = cluster.leader().await;
    assert_ne!(leader, 0);
    let is_known_as_slow = |status: &NodeStatus| status.member(NodeId(1)).is_some_and(|member| member.slow);
    cluster.await_status(leader, "node 1 is slow", is_known_as_slow).await;
    let is_reluctant = |status: &NodeStatus| status.reluctance > 0;
    cluster.await_status(0, "node 1 is reluctant", is_reluctant).await;
    writers.stop_and_compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_says_whether_host_probes_are_armed() {
    const ARMED: &str = "synod_peer_host_probe_armed{peer=\"1\"}";
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.members[2]
        .arguments
        .push("--set=peers.host_probes=false".to_owned());
    start_with_first_as_leader(&mut cluster).await;
    for (index, state, gauge) in [(1, HostProbeState::Armed, 1.0), (2, HostProbeState::Off, 0.0)] {
        let has_state = |status: &NodeStatus| status.host_probe == Some(state);
        cluster.await_status(index, "the state of the probes", has_state).await;
        assert_eq!(cluster.members[index].metric_sum(ARMED).await, gauge);
    }
    assert_eq!(cluster.await_status(0, "a status", |_| true).await.host_probe, None);
    run_until(&cluster, &["status"], "\nfailover: host probes from n2 would detect").await;

    cluster.members[1].kill();
    let line =
        "\nfailover: the election timeout would detect the loss of the leader's machine (host probes are off on n3)\n";
    run_until(&cluster, &["status"], line).await;
    run_ok(&cluster, &["status", "--check"]).await;
}
