//! Dials through a network that drops the datagrams of some source ports.

use std::net::SocketAddr;

use tokio::net::UdpSocket;

use super::*;

/// Starts a proxy for `target` that passes the source ports and sizes which `admits` accepts, and returns its port.
pub(super) async fn start_filter(
    target: SocketAddr,
    mut admits: impl FnMut(u16, usize) -> bool + Send + 'static,
) -> u16 {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("binds");
    let port = socket.local_addr().expect("bound").port();
    tokio::spawn(async move {
        let (mut buffer, mut dialler) = (vec![0; 1 << 16], None);
        while let Ok((length, source)) = socket.recv_from(&mut buffer).await {
            // A single byte is a probe for a closed port, which has a socket of its own.
            let destination = if source == target {
                dialler
            } else if length > 1 && admits(source.port(), length) {
                dialler = Some(source);
                Some(target)
            } else {
                None
            };
            if let Some(destination) = destination {
                let _ = socket.send_to(&buffer[..length], destination).await;
            }
        }
    });
    port
}

/// Starts two nodes, and lets the first dial the second through a filter, whose port it also returns. The argument of
/// `admits` says whether a datagram is from the peer port.
async fn dial_through(ca: &TestCa, mut admits: impl FnMut(bool) -> bool + Send + 'static) -> (TestNode, TestNode, u16) {
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, ca.credentials(&identity(2)))).await;
    let peer_port = one.port();
    let filter = start_filter(two.transport.local_address(), move |port, _| admits(port == peer_port)).await;
    two.set_peers(&[]);
    one.set_peers(&[(2, filter)]);
    one.wait_for_connection(2).await;
    (one, two, filter)
}

#[tokio::test]
async fn connections_and_calls_leave_a_dead_flow() {
    let ca = TestCa::create(CLUSTER);
    let (one, two, filter) = dial_through(&ca, |is_peer_port| !is_peer_port).await;
    two.echo_calls();
    let response = one.transport.call(&peer(2, filter), ANY_PATH, b"echo").await;
    assert_eq!(response.expect("a response"), b"echo");
}

#[tokio::test]
async fn the_peer_port_is_used_after_an_outage_with_or_without_a_firewall() {
    let run = async |has_firewall: bool| {
        // The outage ends when the node first tries another port.
        let mut has_ended = false;
        let admits = move |is_peer_port: bool| {
            has_ended |= !is_peer_port;
            has_ended && (is_peer_port || !has_firewall)
        };
        let (_one, two, _) = dial_through(&TestCa::create(CLUSTER), admits).await;
        // Node 2 dials back to the source port, and only the peer port accepts connections.
        two.wait_for_connection(1).await;
    };
    tokio::join!(run(true), run(false));
}
