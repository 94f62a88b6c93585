//! Links and calls try the same addresses, and say why none works.

use transport::PeerCallError;

use super::source_ports::start_filter;
use super::*;
use crate::support::free_port;

async fn start_pair(ca: &TestCa) -> (TestNode, TestNode) {
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    two.set_peers(&[]);
    two.echo_calls();
    (one, two)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_dial_names_the_address_and_the_cause() {
    let ca = TestCa::create(CLUSTER);
    let (one, two) = start_pair(&ca).await;
    let target = two.transport.local_address();
    let mut peers = vec![
        (
            peer(2, start_filter(target, |_, size| size < 1200).await),
            "large_packets_dropped",
        ),
        (peer(3, start_filter(target, |_, _| false).await), "no_answer"),
        (peer(4, free_port()), "port_closed"),
        (peer(5, two.port()), "wrong_identity"),
    ];
    // An address without a port fails to resolve without any DNS query.
    for (node, address, reason) in [(6, "nowhere", "unresolved"), (7, "[::1]:7400", "only_ipv6")] {
        let (node, address) = (NodeId(node), address.to_owned());
        peers.push((PeerAddress { node, address }, reason));
    }
    let addresses = Vec::from_iter(peers.iter().map(|(peer, _)| peer.clone()));
    one.transport.set_peers(&addresses);
    for (peer, reason) in peers {
        let is_named = || {
            let failure = one.transport.dial_failure(peer.node);
            failure.is_some_and(|failure| failure.error.reason() == reason && failure.address == peer.address)
        };
        until(reason, is_named).await;
    }
    one.set_peers(&[(2, two.port())]);
    one.wait_for_connection(2).await;
    assert!(one.transport.dial_failure(NodeId(2)).is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_reaches_a_peer_behind_a_nat_unless_it_tests_the_address() {
    let ca = TestCa::create(CLUSTER);
    let (one, two) = start_pair(&ca).await;
    let dead = start_filter(two.transport.local_address(), |_, _| false).await;
    one.set_peers(&[(2, dead)]);
    two.set_peers(&[(1, one.port())]);
    one.wait_for_connection(2).await;
    let response = one.transport.call(&peer(2, dead), ANY_PATH, b"echo").await;
    assert_eq!(response.expect("a response"), b"echo");
    let tested = one.transport.call(&peer(2, dead), CallPath::GivenAddress, b"").await;
    assert!(matches!(tested, Err(PeerCallError::Dial(_))), "{tested:?}");
    let is_reported = || one.transport.dial_failure(NodeId(2)).is_some();
    until("the wrong address to be reported", is_reported).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_cannot_dial_the_survivor_learns_of_its_generation_and_can_call_it() {
    let ca = TestCa::create(CLUSTER);
    let (lost, survivor) = start_pair(&ca).await;
    let mut mismatches = lost.transport.watch_generation_mismatches();
    lost.set_peers(&[]);
    survivor.transport.set_generation(7, &[NodeId(2)].into());
    survivor.set_peers(&[(1, lost.port())]);
    let noticed = tokio::time::timeout(TEST_TIMEOUT, mismatches.changed()).await;
    noticed.expect("in time").expect("open");
    let dead = start_filter(survivor.transport.local_address(), |_, _| false).await;
    let response = lost
        .transport
        .call(&peer(2, dead), CallPath::AnyGeneration, b"record")
        .await;
    assert_eq!(response.expect("a response"), b"record");
}
