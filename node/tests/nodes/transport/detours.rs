//! Detours around failed links, between transports that reach each other through a relay.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use transport::frames::{Frame, FrameScope};
use transport::{DetourMode, LinkState, RevokedNodes};

use super::*;

const FORWARDED: &str = "synod_peer_forwarded_bytes_total";
const DROPPED: &str = "synod_peer_dropped_frames_total";

/// Nodes 1 and 2, whose link the tests cut, and their possible forwarders. Node 4 is far away from all others.
struct Mesh {
    relay: Relay,
    nodes: BTreeMap<u64, TestNode>,
    /// For each node, its peers and their ports at the relay.
    peers: BTreeMap<u64, Vec<(u64, u16)>>,
}

impl Mesh {
    /// Starts the nodes while the direction from node 1 to node 2 is cut.
    async fn start_cut(size: u64, adjust: impl Fn(u64, &mut TransportSettings)) -> Mesh {
        let (ca, relay) = (TestCa::create(CLUSTER), Relay::start().expect("starts"));
        relay.cut(NodeId(1), NodeId(2));
        let (mut nodes, mut peers) = (BTreeMap::new(), BTreeMap::new());
        for node in 1..=size {
            let mut settings = settings(node, ca.credentials(&identity(node)));
            adjust(node, &mut settings);
            nodes.insert(node, TestNode::start(settings).await);
        }
        for (&from, node) in &nodes {
            let link = |to: u64| {
                let round_trip = Duration::from_millis(if from.max(to) == 4 { 80 } else { 2 });
                let address = relay.link(
                    NodeId(from),
                    NodeId(to),
                    nodes[&to].transport.local_address(),
                    round_trip,
                );
                (to, address.expect("links").port())
            };
            peers.insert(from, Vec::from_iter((1..=size).filter(|to| *to != from).map(link)));
            node.set_peers(&peers[&from]);
        }
        Mesh { relay, nodes, peers }
    }

    fn transport(&self, node: u64) -> &Transport {
        &self.nodes[&node].transport
    }

    /// Returns the state of a link as the node `at` knows it.
    fn state(&self, at: u64, from: u64, to: u64) -> Option<LinkState> {
        let mut links = self.transport(at).links().into_iter();
        Some(links.find(|link| (link.from.0, link.to.0) == (from, to))?.state)
    }

    /// Waits until both directions between nodes 1 and 2 have this state.
    async fn wait_for(&self, state: LinkState) {
        let holds = || [self.state(1, 1, 2), self.state(2, 2, 1)] == [Some(state); 2];
        until(&format!("the state {state:?}"), holds).await;
    }

    /// Sends a frame from node 1 to node 2 until it arrives, and returns the other frames that arrive meanwhile.
    async fn deliver(&mut self, frame: impl Into<Frame>) -> Vec<Bytes> {
        let (frame, mut received, mut losses) = (frame.into(), Vec::new(), None);
        until("the frame to arrive", || {
            let count = self.transport(1).loss_count(NodeId(2));
            if losses.replace(count) != Some(count) {
                self.transport(1).send(NodeId(2), TrafficClass::Bulk, frame.clone());
            }
            received.extend(self.take_frames(2));
            received.contains(&frame.last)
        })
        .await;
        received.retain(|other| *other != frame.last);
        received
    }

    /// Returns the frames that a node has received, all of which must be from node 1.
    fn take_frames(&mut self, node: u64) -> Vec<Bytes> {
        let inbound = &mut self.nodes.get_mut(&node).expect("a node").inbound;
        let batches = std::iter::from_fn(|| inbound.try_recv().ok());
        let batches = batches.inspect(|batch| assert_eq!(batch.from, NodeId(1)));
        batches.flat_map(|batch| batch.frames).collect()
    }
}

fn via(forwarder: u64) -> LinkState {
    LinkState::Detour(NodeId(forwarder))
}

/// Returns bytes that do not compress.
fn random_bytes(length: usize) -> Bytes {
    let random = RandomState::new();
    (0..length / 8)
        .flat_map(|at| random.hash_one(at).to_le_bytes())
        .collect()
}

fn frame_of_log(log: u64, text: &'static str) -> Frame {
    Frame {
        scope: FrameScope::Log(log),
        ..Bytes::from(text).into()
    }
}

#[tokio::test]
async fn frames_and_calls_take_a_detour_and_every_node_knows_it() {
    let mut mesh = Mesh::start_cut(3, |_, _| {}).await;
    mesh.wait_for(via(3)).await;
    for at in 1..=3 {
        let knows = || mesh.transport(at).links().len() == 6 && mesh.state(at, 2, 1) == Some(via(3));
        until("all links to be known", knows).await;
    }
    mesh.deliver(Bytes::from(vec![7; 2 << 20])).await;
    assert!(mesh.nodes[&3].metric(FORWARDED, &[("peer", "2")]) > 0.0);
    assert!(mesh.take_frames(3).is_empty());

    let mut calls = mesh.transport(2).accept_calls();
    tokio::spawn(async move {
        let call = calls.recv().await.expect("a call");
        assert_eq!(call.from.identity.node, NodeId(1));
        call.response.send(call.request).expect("the caller waits");
    });
    let to = peer(2, mesh.peers[&1][0].1);
    let placed = CallPath::Any(FrameScope::Log(u64::MAX));
    let refused = mesh.transport(1).call(&to, placed, b"data").await;
    assert!(
        matches!(refused, Err(transport::PeerCallError::ForbiddenDetour)),
        "{refused:?}"
    );
    let response = mesh.transport(1).call(&to, ANY_PATH, b"echo").await;
    assert_eq!(response.expect("a response"), b"echo");
}

#[tokio::test]
async fn healing_loses_no_frame_and_a_new_cut_does_not_wait_for_the_idle_timeout() {
    let mut mesh = Mesh::start_cut(3, |_, settings| {
        settings.idle_timeout = TEST_TIMEOUT * 5;
        settings.bulk.frames = 2;
    })
    .await;
    mesh.wait_for(via(3)).await;
    mesh.relay.heal(NodeId(1), NodeId(2));
    let (mut missing, mut number) = (BTreeSet::new(), 0);
    until("all frames until the direct path is resumed", || {
        let is_direct = mesh.state(1, 1, 2) == Some(LinkState::Direct);
        if !is_direct {
            number += 1;
            let frame = frame(1, 2, TrafficClass::Control, number);
            missing.insert(frame.to_vec());
            assert!(mesh.transport(1).send(NodeId(2), TrafficClass::Control, frame));
        }
        assert!(mesh.take_frames(2).iter().all(|frame| missing.remove(&frame[..])));
        is_direct && missing.is_empty()
    })
    .await;
    mesh.wait_for(LinkState::Direct).await;
    mesh.relay.cut(NodeId(2), NodeId(1));
    // The queue overflows, and the old connection's writer blocks with the last queued frame.
    let large = Bytes::from(vec![7; transport::frames::MAX_FRAME]);
    let queued = [(); 3].map(|()| mesh.transport(1).send(NodeId(2), TrafficClass::Bulk, large.clone()));
    assert_eq!(queued, [true, true, false]);
    mesh.wait_for(via(3)).await;
    mesh.deliver(Bytes::from("again")).await;
}

#[tokio::test]
async fn a_path_that_drops_only_large_packets_is_left() {
    let mut mesh = Mesh::start_cut(3, |_, _| {}).await;
    let max_size = Arc::new(AtomicUsize::new(usize::MAX));
    let (target, limit) = (mesh.transport(2).local_address(), max_size.clone());
    let filter = source_ports::start_filter(target, move |_, size| size <= limit.load(Ordering::Relaxed)).await;
    mesh.nodes[&1].set_peers(&[(2, filter), mesh.peers[&1][1]]);
    until("the direct path", || mesh.state(1, 1, 2) == Some(LinkState::Direct)).await;
    max_size.store(1100, Ordering::Relaxed);
    mesh.deliver(random_bytes(30_000)).await;
}

#[tokio::test]
async fn the_nearest_forwarder_is_replaced_while_it_is_unreachable() {
    let mut mesh = Mesh::start_cut(4, |_, _| {}).await;
    mesh.wait_for(via(3)).await;
    mesh.relay.cut(NodeId(3), NodeId(2));
    mesh.wait_for(via(4)).await;
    mesh.deliver(Bytes::from("far")).await;
    mesh.relay.heal(NodeId(3), NodeId(2));
    mesh.wait_for(via(3)).await;
}

#[tokio::test]
async fn a_removed_or_revoked_node_forwards_nothing() {
    let mesh = Mesh::start_cut(4, |_, _| {}).await;
    mesh.wait_for(via(3)).await;
    let remaining = mesh.peers[&1].iter().copied().filter(|(node, _)| *node != 3);
    mesh.nodes[&1].set_peers(&Vec::from_iter(remaining));
    mesh.wait_for(via(4)).await;
    mesh.transport(1).set_revoked(Arc::new(RevokedNodes {
        others_issued_before: None,
        cluster: CLUSTER.to_owned(),
        issued_before: [(NodeId(4), i64::MAX)].into(),
    }));
    until("the detour to end", || !mesh.transport(1).is_connected(NodeId(2))).await;
    // As a guest, node 3 still has its connections.
    mesh.nodes[&1].wait_for_connection(3).await;
}

#[tokio::test]
async fn a_revoked_node_is_rejected_on_a_detour() {
    let mesh = Mesh::start_cut(3, |_, _| {}).await;
    mesh.wait_for(via(3)).await;
    mesh.transport(2).set_revoked(Arc::new(RevokedNodes {
        others_issued_before: None,
        cluster: CLUSTER.to_owned(),
        issued_before: [(NodeId(1), i64::MAX)].into(),
    }));
    let rejections = || mesh.nodes[&2].metric("synod_peer_rejections_total", &[("reason", "revoked")]);
    until("new dials to be rejected too", || rejections() >= 3.0).await;
    mesh.wait_for(LinkState::Down).await;
}

#[tokio::test]
async fn a_node_without_detours_is_no_forwarder() {
    let mut mesh = Mesh::start_cut(4, |node, settings| {
        if node == 3 {
            settings.detours = DetourMode::Off;
        }
    })
    .await;
    mesh.wait_for(via(4)).await;
    mesh.deliver(Bytes::from("far")).await;
    until("a direct link", || mesh.state(1, 1, 3) == Some(LinkState::Direct)).await;
    assert_eq!(mesh.nodes[&3].metric(FORWARDED, &[]), 0.0);
}

#[tokio::test]
async fn without_detours_a_node_still_learns_the_links_of_an_unreachable_peer() {
    let mesh = Mesh::start_cut(3, |_, settings| settings.detours = DetourMode::Off).await;
    let is_old = |link: &transport::Link| link.state == LinkState::Down && link.age > Duration::from_secs(2);
    until("both directions to stay down", || {
        mesh.transport(1).links().into_iter().filter(is_old).count() == 2
    })
    .await;
    until("the peer's report", || mesh.state(1, 2, 3) == Some(LinkState::Direct)).await;
    assert!(!mesh.transport(1).is_connected(NodeId(2)));
}

#[tokio::test]
async fn the_frames_of_a_log_pass_only_its_members() {
    let mut mesh = Mesh::start_cut(4, |_, _| {}).await;
    mesh.transport(1).set_log_members(7, [1, 2].map(NodeId).into());
    mesh.wait_for(via(3)).await;
    assert!(!mesh.transport(1).reaches(NodeId(2), 7));
    mesh.transport(1)
        .send(NodeId(2), TrafficClass::Bulk, frame_of_log(7, "placed"));
    let earlier = mesh.deliver(frame_of_log(CLUSTER_ID, "default")).await;
    assert!(earlier.is_empty(), "{earlier:?}");
    assert_eq!(mesh.nodes[&1].metric(DROPPED, &[("reason", "placement")]), 1.0);

    mesh.transport(1).set_log_members(7, [1, 2, 4].map(NodeId).into());
    mesh.deliver(frame_of_log(7, "placed")).await;
    until("the longer detour", || mesh.state(1, 1, 2) == Some(via(4))).await;
}

#[tokio::test]
async fn logs_without_a_common_forwarder_each_take_their_own_detour() {
    let mut mesh = Mesh::start_cut(5, |_, _| {}).await;
    for (log, members) in [(6, &[1, 2, 3][..]), (7, &[1, 2, 3]), (8, &[1, 2, 4, 5]), (9, &[1, 2])] {
        for node in [1, 2] {
            mesh.transport(node)
                .set_log_members(log, members.iter().copied().map(NodeId).collect());
        }
    }
    mesh.wait_for(via(3)).await;
    mesh.deliver(frame_of_log(8, "extra")).await;
    mesh.deliver(frame_of_log(7, "main")).await;
    let reaches = || [7, 8, 9].map(|log| mesh.transport(2).reaches(NodeId(1), log)) == [true, true, false];
    until("both detours on the way back", reaches).await;

    mesh.relay.cut(NodeId(5), NodeId(2));
    mesh.deliver(frame_of_log(8, "the other forwarder")).await;
    mesh.relay.cut(NodeId(4), NodeId(2));
    until("the log to be cut off", || !mesh.transport(1).reaches(NodeId(2), 8)).await;
    mesh.transport(1)
        .send(NodeId(2), TrafficClass::Bulk, frame_of_log(8, "dropped"));
    assert!(
        !mesh
            .deliver(frame_of_log(7, "last"))
            .await
            .contains(&Bytes::from("dropped"))
    );
    mesh.relay.heal(NodeId(1), NodeId(2));
    mesh.deliver(frame_of_log(8, "direct")).await;
}

#[tokio::test]
async fn a_shutdown_delivers_the_last_frames_over_a_detour() {
    let mut mesh = Mesh::start_cut(3, |_, _| {}).await;
    mesh.wait_for(via(3)).await;
    assert!(
        mesh.transport(1)
            .send(NodeId(2), TrafficClass::Control, Bytes::from("last"))
    );
    mesh.transport(1).shutdown().await;
    until("the last frame", || mesh.take_frames(2) == ["last"]).await;
}

/// A benchmark that prints the throughput of a detour in one process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn throughput() {
    let mut mesh = Mesh::start_cut(4, |node, settings| {
        if node == 3 {
            settings.detours = DetourMode::Off;
        }
    })
    .await;
    mesh.wait_for(via(4)).await;
    for _ in 0..4 {
        let payload = random_bytes(8 << 20);
        let start = std::time::Instant::now();
        mesh.deliver(payload).await;
        println!("8 MiB in {:?}", start.elapsed());
    }
}
