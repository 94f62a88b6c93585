//! Tests the transport on loopback, with real sockets and certificates, and several transports in one process.

mod detours;
mod dial_failures;
mod refusals;
mod source_ports;
mod validity;

use std::{collections::BTreeMap, path::Path, time::Duration};

use bytes::Bytes;
use layout::certs::{CertificateAuthority, CertificateFiles};
use prometheus::Registry;
use quorum::NodeId;
use relay::Relay;
use tempfile::TempDir;
use tokio::sync::mpsc;
use transport::frames::FrameScope;
use transport::{
    CallPath, Credentials, Identity, InboundFrames, PeerAddress, QueueLimits, TrafficClass, Transport,
    TransportSettings,
};

const CLUSTER: &str = "orders";
const CLUSTER_ID: u64 = 0x5eed;
/// Far longer than any step takes, so reaching this timeout means that the test hangs.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

const ANY_PATH: CallPath = CallPath::Any(FrameScope::Cluster);

/// A CA in a temporary directory, which issues certificates for the tests.
struct TestCa {
    dir: TempDir,
    authority: CertificateAuthority,
}

impl TestCa {
    fn create(cluster: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let authority = CertificateAuthority::create(cluster, 1).expect("a CA");
        authority.write(dir.path(), false).expect("written");
        Self { dir, authority }
    }

    fn ca(&self) -> std::path::PathBuf {
        CertificateFiles::for_ca(self.dir.path()).certificate
    }

    fn credentials(&self, identity: &Identity) -> Credentials {
        self.credentials_trusting(identity, &self.ca())
    }

    fn credentials_trusting(&self, identity: &Identity, ca: &Path) -> Credentials {
        let issued = self.authority.issue(identity, &[], 1).expect("a certificate");
        let files = issued.write(self.dir.path(), identity, true).expect("written");
        Credentials::load(ca, &files.certificate, &files.key).expect("loads")
    }
}

fn identity(node: u64) -> Identity {
    Identity::new(CLUSTER, NodeId(node), "eu-west-1").expect("valid")
}

/// A node's transport, with its received frames and its metrics.
struct TestNode {
    transport: Transport,
    inbound: mpsc::Receiver<InboundFrames>,
    registry: Registry,
}

impl TestNode {
    async fn start(settings: TransportSettings) -> Self {
        let (sender, inbound) = mpsc::channel(64);
        let registry = Registry::new();
        let transport = Transport::bind(settings, sender, &registry).await.expect("binds");
        Self {
            transport,
            inbound,
            registry,
        }
    }

    fn port(&self) -> u16 {
        self.transport.local_address().port()
    }

    /// Responds to every call with its request.
    fn echo_calls(&self) {
        let mut calls = self.transport.accept_calls();
        tokio::spawn(async move {
            while let Some(call) = calls.recv().await {
                call.response.send(call.request).expect("the caller waits");
            }
        });
    }

    fn set_peers(&self, peers: &[(u64, u16)]) {
        let peers: Vec<PeerAddress> = peers.iter().map(|(node, port)| peer(*node, *port)).collect();
        self.transport.set_peers(&peers);
    }

    /// Returns the sum of a metric over all series that have these labels.
    fn metric(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let families = self.registry.gather();
        let family = families
            .iter()
            .find(|family| family.name() == name)
            .unwrap_or_else(|| panic!("no {name}"));
        let matches = |metric: &&prometheus::proto::Metric| {
            labels.iter().all(|(name, value)| {
                metric
                    .get_label()
                    .iter()
                    .any(|pair| pair.name() == *name && pair.value() == *value)
            })
        };
        family
            .get_metric()
            .iter()
            .filter(matches)
            .map(|metric| metric.get_counter().get_value() + metric.get_gauge().get_value())
            .sum()
    }

    /// Returns the number of series of a metric.
    fn series(&self, name: &str) -> usize {
        let families = self.registry.gather();
        let family = families.iter().find(|family| family.name() == name);
        family.map_or(0, |family| family.get_metric().len())
    }

    async fn wait_for_connection(&self, peer: u64) {
        until(&format!("a connection to node {peer}"), || {
            self.transport.is_connected(NodeId(peer))
        })
        .await;
    }

    async fn wait_for_count(&self, name: &str, reason: &str) {
        until(&format!("{name} to count {reason}"), || {
            self.metric(name, &[("reason", reason)]) >= 1.0
        })
        .await;
    }
}

fn peer(node: u64, port: u16) -> PeerAddress {
    PeerAddress {
        node: NodeId(node),
        address: format!("127.0.0.1:{port}"),
    }
}

fn settings(node: u64, credentials: Credentials) -> TransportSettings {
    // Do not use port 0, because another socket could take such a port while the node restarts.
    let listen = ([127, 0, 0, 1], crate::support::free_port()).into();
    TransportSettings::new(listen, identity(node), 1, CLUSTER_ID, credentials, Vec::new())
}

/// Waits until `condition` holds, and panics after the timeout.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, wait)
        .await
        .unwrap_or_else(|_| panic!("waited {TEST_TIMEOUT:?} for {what}"));
}

fn frame(from: u64, to: u64, class: TrafficClass, number: u32) -> Bytes {
    // Every tenth bulk frame is large, so that it spans many packets and takes the encoder's zero-copy path.
    let padding = if class == TrafficClass::Bulk && number.is_multiple_of(10) {
        100_000
    } else {
        50
    };
    let mut text = format!("{from} {to} {} {number} ", class.name()).into_bytes();
    text.resize(text.len() + padding, b'.');
    text.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_exchange_frames_of_all_classes_in_order() {
    const FRAMES: u32 = 500;
    let ca = TestCa::create(CLUSTER);
    let mut nodes = Vec::new();
    for node in 1..=3 {
        nodes.push(TestNode::start(settings(node, ca.credentials(&identity(node)))).await);
    }
    let ports: Vec<(u64, u16)> = (1..).zip(nodes.iter().map(TestNode::port)).collect();
    for node in &nodes {
        node.set_peers(&ports);
    }
    for (me, node) in (1..).zip(&nodes) {
        for other in (1..=3).filter(|other| *other != me) {
            node.wait_for_connection(other).await;
            assert!(node.transport.round_trip(NodeId(other)).is_some());
            until("the gauge to show the connection", || {
                node.metric("synod_peer_up", &[("peer", &other.to_string())]) == 1.0
            })
            .await;
        }
        assert!(!node.transport.is_connected(NodeId(me)), "a node is not its own peer");
    }
    for (me, node) in (1u64..).zip(&nodes) {
        let transport = node.transport.clone();
        // A thread outside of the runtime can send, too.
        let sender = std::thread::spawn(move || {
            for number in 0..FRAMES {
                for other in (1..=3).filter(|other| *other != me) {
                    for class in TrafficClass::ALL {
                        assert!(transport.send(NodeId(other), class, frame(me, other, class, number)));
                    }
                }
            }
        });
        sender.join().expect("the sender does not panic");
    }
    for (me, node) in (1u64..).zip(&mut nodes) {
        let mut next: BTreeMap<(NodeId, TrafficClass), u32> = BTreeMap::new();
        for _ in 0..FRAMES * 6 {
            if next.values().sum::<u32>() == FRAMES * 6 {
                break;
            }
            let inbound = tokio::time::timeout(TEST_TIMEOUT, node.inbound.recv())
                .await
                .expect("in time")
                .expect("open");
            for received in inbound.frames {
                let number = next.entry((inbound.from, inbound.class)).or_default();
                assert_eq!(received, frame(inbound.from.0, me, inbound.class, *number));
                *number += 1;
            }
        }
        assert_eq!(next.values().sum::<u32>(), FRAMES * 6, "node {me} has all frames");
        assert_eq!(node.metric("synod_peer_dropped_frames_total", &[]), 0.0);
    }
    // On a busy machine a peer may seem distant, so that the first frames are compressed.
    let total = |metric: &str| nodes.iter().map(|node| node.metric(metric, &[])).sum::<f64>();
    let received = total("synod_peer_received_bytes_total") + total("synod_peer_saved_bytes_total");
    assert!(received > f64::from(FRAMES / 10 * 100_000 * 2 * 3), "{received}");
    for node in &nodes {
        node.transport.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_or_stops_refuses_no_peer() {
    let ca = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    two.set_peers(&[(1, one.port())]);
    // This is long enough for a dial to arrive. If the dial arrives later, the test still passes.
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!two.transport.is_connected(NodeId(1)), "node 1 knows no peer yet");
    one.set_peers(&[(2, two.port())]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    one.transport.shutdown().await;
    until("node 2 notices", || !two.transport.is_connected(NodeId(1))).await;
    for node in [&one, &two] {
        assert_eq!(node.metric("synod_peer_rejections_total", &[]), 0.0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_node_is_dialled_back_at_its_source_address() {
    let ca = TestCa::create(CLUSTER);
    let mut one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let mut two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    one.set_peers(&[]);
    two.set_peers(&[(1, one.port())]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    for (from, to, node, other) in [
        (2, 1, &two.transport, &mut one.inbound),
        (1, 2, &one.transport, &mut two.inbound),
    ] {
        let sent = frame(from, to, TrafficClass::Control, 1);
        assert!(node.send(NodeId(to), TrafficClass::Control, sent.clone()));
        let inbound = tokio::time::timeout(TEST_TIMEOUT, other.recv())
            .await
            .expect("in time")
            .expect("open");
        assert_eq!((inbound.from, inbound.frames), (NodeId(from), vec![sent]));
    }

    // A former peer that stays connected is a guest, too.
    one.set_peers(&[(2, two.port())]);
    one.set_peers(&[]);
    assert!(one.transport.is_connected(NodeId(2)));

    // After a guest has disconnected, none of its gauges may remain, because they could trigger an alert.
    two.transport.shutdown().await;
    until("node 1 forgets its guest", || one.series("synod_peer_up") == 0).await;
    assert!(!one.transport.is_connected(NodeId(2)));
    for node in [&one, &two] {
        assert_eq!(node.metric("synod_peer_rejections_total", &[]), 0.0);
    }
    one.transport.shutdown().await;
}

/// Restarts node 2 on its previous port.
async fn restart(ca: &TestCa, port: u16) -> TestNode {
    let mut again = settings(2, ca.credentials(&identity(2)));
    again.listen.set_port(port);
    again.incarnation = 2;
    // The socket closes shortly after the connections, once quinn's driver task notices that it is unused.
    let free = || std::net::UdpSocket::bind(again.listen).is_ok();
    until("the port to be free", free).await;
    TestNode::start(again).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_whose_address_no_longer_resolves_is_dialled_at_its_last_address() {
    let ca = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    let port = two.port();
    two.set_peers(&[]);
    one.set_peers(&[(2, port)]);
    one.wait_for_connection(2).await;
    // An address without a port fails to resolve without any DNS query.
    one.transport.set_peers(&[PeerAddress {
        node: NodeId(2),
        address: "nowhere".to_owned(),
    }]);
    two.transport.shutdown().await;
    until("the loss to be noticed", || !one.transport.is_connected(NodeId(2))).await;

    // The restarted node has no peers, so it cannot be the one that dials.
    let two = restart(&ca, port).await;
    two.set_peers(&[]);
    one.wait_for_connection(2).await;
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_peer_is_dialled_again() {
    let ca = TestCa::create(CLUSTER);
    let mut one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    let port = two.port();
    one.set_peers(&[(2, port)]);
    two.set_peers(&[(1, one.port())]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    two.transport.shutdown().await;
    until("the loss to be noticed", || !one.transport.is_connected(NodeId(2))).await;
    assert!(
        !one.transport
            .send(NodeId(2), TrafficClass::Control, Bytes::from_static(b"into the void"))
    );
    assert_eq!(
        one.metric("synod_peer_dropped_frames_total", &[("reason", "disconnected")]),
        1.0
    );

    let two = restart(&ca, port).await;
    two.set_peers(&[(1, one.port())]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    until("the reconnection to be counted", || {
        one.metric("synod_peer_reconnects_total", &[("peer", "2")]) >= 1.0
    })
    .await;
    assert!(
        two.transport
            .send(NodeId(1), TrafficClass::Control, Bytes::from_static(b"back"))
    );
    let inbound = tokio::time::timeout(TEST_TIMEOUT, one.inbound.recv())
        .await
        .expect("in time")
        .expect("open");
    assert_eq!(
        (inbound.from, inbound.frames),
        (NodeId(2), vec![Bytes::from_static(b"back")])
    );
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_drops_and_counts_and_classes_do_not_wait_for_each_other() {
    let ca = TestCa::create(CLUSTER);
    let mut tight = settings(1, ca.credentials(&identity(1)));
    tight.bulk = QueueLimits {
        frames: 100,
        bytes: 4 << 20,
    };
    let one = TestNode::start(tight).await;
    // Node 2's driver reads nothing, so its readers stop and the streams' windows close.
    let (sender, mut inbound) = mpsc::channel::<InboundFrames>(1);
    let registry = Registry::new();
    let two = Transport::bind(settings(2, ca.credentials(&identity(2))), sender, &registry)
        .await
        .expect("binds");
    two.set_peers(&[peer(1, one.port())]);
    one.set_peers(&[(2, two.local_address().port())]);
    one.wait_for_connection(2).await;

    let large = Bytes::from(vec![7; 1 << 20]);
    let mut accepted = 0u32;
    until("the bulk queue to fill", || {
        let sent = one.transport.send(NodeId(2), TrafficClass::Bulk, large.clone());
        accepted += u32::from(sent);
        // The stream's window is exhausted within the 32nd frame. After a drop, the queue may accept no further frames.
        !sent && accepted >= 32
    })
    .await;
    assert!(
        one.metric(
            "synod_peer_dropped_frames_total",
            &[("class", "bulk"), ("reason", "full")]
        ) >= 1.0
    );
    // Replication frames are still sent while bulk is blocked, because each class has its own queue and stream.
    let before = one.metric("synod_peer_sent_bytes_total", &[("class", "replication")]);
    assert!(
        one.transport
            .send(NodeId(2), TrafficClass::Replication, Bytes::from_static(b"urgent"))
    );
    until("replication to be written", || {
        one.metric("synod_peer_sent_bytes_total", &[("class", "replication")]) > before
    })
    .await;
    let oversized = Bytes::from(vec![0; (16 << 20) + 1]);
    assert!(!one.transport.send(NodeId(2), TrafficClass::Bulk, oversized));
    assert_eq!(
        one.metric("synod_peer_dropped_frames_total", &[("reason", "too_long")]),
        1.0
    );

    // Once the driver reads again, all accepted frames arrive.
    let (mut bulk, mut urgent) = (0, 0);
    while bulk < accepted || urgent < 1 {
        let batch = tokio::time::timeout(TEST_TIMEOUT, inbound.recv())
            .await
            .expect("in time")
            .expect("open");
        match batch.class {
            TrafficClass::Bulk => bulk += batch.frames.len() as u32,
            _ => urgent += batch.frames.len(),
        }
    }
    assert_eq!((bulk, urgent), (accepted, 1));
    one.transport.shutdown().await;
    two.shutdown().await;
}

/// Starts a relay and two nodes that can reach each other only through it.
async fn across_a_relay(
    ca: &TestCa,
    round_trip: Duration,
    adjust: impl Fn(&mut TransportSettings),
) -> (Relay, TestNode, TestNode) {
    let start = async |node| {
        let mut settings = settings(node, ca.credentials(&identity(node)));
        adjust(&mut settings);
        TestNode::start(settings).await
    };
    let (one, two, relay) = (start(1).await, start(2).await, Relay::start().expect("starts"));
    let link = |from, to, target: &TestNode| {
        relay
            .link(NodeId(from), NodeId(to), target.transport.local_address(), round_trip)
            .expect("links")
            .port()
    };
    one.set_peers(&[(2, link(1, 2, &two))]);
    two.set_peers(&[(1, link(2, 1, &one))]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    (relay, one, two)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_lossy_link_still_delivers_everything_in_order() {
    let ca = TestCa::create(CLUSTER);
    let round_trip = Duration::from_millis(40);
    let (relay, one, mut two) = across_a_relay(&ca, round_trip, |_| {}).await;
    let measured = one.transport.round_trip(NodeId(2)).expect("connected");
    assert!(measured >= round_trip, "{measured:?}");
    relay.set_loss(NodeId(1), NodeId(2), 0.05);
    relay.set_loss(NodeId(2), NodeId(1), 0.05);
    let mut next = 0;
    // These frames are similar, so they are compressed. Parity starts only after some losses, and restores bytes only
    // after more.
    while two.metric("synod_peer_restored_bytes_total", &[("peer", "1")]) == 0.0 {
        assert!(next < 1_000_000, "nothing that was lost is restored");
        let end = next + 2000;
        for number in next..end {
            assert!(one.transport.send(
                NodeId(2),
                TrafficClass::Replication,
                frame(1, 2, TrafficClass::Replication, number)
            ));
        }
        while next < end {
            let inbound = tokio::time::timeout(TEST_TIMEOUT, two.inbound.recv())
                .await
                .expect("in time")
                .expect("open");
            for received in inbound.frames {
                assert_eq!(received, frame(1, 2, TrafficClass::Replication, next));
                next += 1;
            }
        }
    }
    let saved = one.metric("synod_peer_saved_bytes_total", &[("peer", "2")]);
    let sent = one.metric("synod_peer_sent_bytes_total", &[("class", "replication")]);
    assert!(saved > sent, "{saved} bytes saved, {sent} sent");
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_frames_that_an_outage_has_lost_arrive_without_a_retransmission() {
    let ca = TestCa::create(CLUSTER);
    let (relay, one, mut two) = across_a_relay(&ca, Duration::from_millis(100), |_| {}).await;
    let restored = |two: &TestNode| two.metric("synod_peer_restored_bytes_total", &[("peer", "1")]);
    let mut next = 0;
    // One of QUIC's own probes may be the first packet after an outage, so there are several outages.
    while restored(&two) == 0.0 {
        assert!(next < 30, "no frame is restored from a copy");
        // The ordinary parity of these frames is lost with them.
        relay.set_loss(NodeId(1), NodeId(2), 1.0);
        let frames = [next, next + 1, next + 2].map(|number| frame(1, 2, TrafficClass::Control, number));
        for frame in frames.clone() {
            assert!(one.transport.send(NodeId(2), TrafficClass::Control, frame));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        relay.set_loss(NodeId(1), NodeId(2), 0.0);
        let mut received = Vec::new();
        while received.len() < frames.len() {
            let inbound = tokio::time::timeout(TEST_TIMEOUT, two.inbound.recv()).await;
            received.extend(inbound.expect("in time").expect("open").frames);
        }
        assert_eq!(received, frames);
        next += 3;
    }
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_one_way_partition_is_detected_and_heals() {
    let ca = TestCa::create(CLUSTER);
    let (relay, one, mut two) = across_a_relay(&ca, Duration::from_millis(2), |settings| {
        // Longer than the pauses of a busy machine, which would otherwise close the healed connection.
        settings.idle_timeout = Duration::from_secs(3);
        settings.keep_alive = Duration::from_millis(100);
    })
    .await;
    relay.cut(NodeId(1), NodeId(2));
    // Both connections time out, because each of them needs both directions.
    until("node 1 to notice", || !one.transport.is_connected(NodeId(2))).await;
    until("node 2 to notice", || !two.transport.is_connected(NodeId(1))).await;
    relay.heal(NodeId(1), NodeId(2));
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;
    assert!(
        one.transport
            .send(NodeId(2), TrafficClass::Control, Bytes::from_static(b"healed"))
    );
    let inbound = tokio::time::timeout(TEST_TIMEOUT, two.inbound.recv())
        .await
        .expect("in time")
        .expect("open");
    assert_eq!(inbound.frames, vec![Bytes::from_static(b"healed")]);
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

/// A benchmark that prints the throughput and the round trip of two transports in one process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn throughput() {
    let ca = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let mut two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    one.set_peers(&[(2, two.port())]);
    two.set_peers(&[(1, one.port())]);
    one.wait_for_connection(2).await;
    two.wait_for_connection(1).await;

    for (size, total) in [(300usize, 3_000_000u64), (64 << 10, 40_000)] {
        let transport = one.transport.clone();
        let payload = Bytes::from(vec![1; size]);
        let start = std::time::Instant::now();
        let sender = std::thread::spawn(move || {
            let mut refused = 0u64;
            for _ in 0..total {
                while !transport.send(NodeId(2), TrafficClass::Replication, payload.clone()) {
                    refused += 1;
                    std::thread::sleep(Duration::from_micros(200));
                }
            }
            refused
        });
        let (mut frames, mut batches) = (0u64, 0u64);
        while frames < total {
            frames += two.inbound.recv().await.expect("open").frames.len() as u64;
            batches += 1;
        }
        let seconds = start.elapsed().as_secs_f64();
        let refused = sender.join().expect("the sender does not panic");
        println!(
            "{size} B: {:.0} frames/s, {:.0} MB/s, {:.1} frames per batch, {refused} pauses for a full queue",
            frames as f64 / seconds,
            frames as f64 * size as f64 / seconds / 1e6,
            frames as f64 / batches as f64,
        );
    }

    let rounds = 20_000;
    let echo = two.transport.clone();
    let echoing = tokio::spawn(async move {
        while let Some(batch) = two.inbound.recv().await {
            for frame in batch.frames {
                echo.send(batch.from, TrafficClass::Control, frame);
            }
        }
    });
    let mut one = one;
    let start = std::time::Instant::now();
    for _ in 0..rounds {
        assert!(
            one.transport
                .send(NodeId(2), TrafficClass::Control, Bytes::from_static(b"ping"))
        );
        one.inbound.recv().await.expect("open");
    }
    println!(
        "round trip: {:.1} µs",
        start.elapsed().as_secs_f64() * 1e6 / f64::from(rounds)
    );
    echoing.abort();
    one.transport.shutdown().await;
}
