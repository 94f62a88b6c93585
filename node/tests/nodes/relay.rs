//! Tests of the relay on loopback: delays, ordering and link cuts.

use std::{
    net::UdpSocket,
    time::{Duration, Instant},
};

use quorum::NodeId;
use relay::Relay;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const DELAY: Duration = Duration::from_millis(20);

/// Returns a relay and the sockets of the two nodes that it links.
fn pair() -> (Relay, UdpSocket, UdpSocket) {
    let socket = || {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("binds");
        socket.set_read_timeout(Some(Duration::from_secs(30))).expect("sets");
        socket
    };
    let (a, b, relay) = (socket(), socket(), Relay::start().expect("starts"));
    let address = relay
        .link(A, B, b.local_addr().expect("bound"), DELAY * 2)
        .expect("links");
    a.connect(address).expect("connects");
    (relay, a, b)
}

#[test]
fn datagrams_are_delayed_in_both_directions_and_stay_in_order() {
    let (relay, a, b) = pair();
    let start = Instant::now();
    for number in 0..100u32 {
        a.send(&number.to_le_bytes()).expect("sends");
    }
    let mut buffer = [0; 100];
    for number in 0..100u32 {
        let (length, source) = b.recv_from(&mut buffer).expect("arrives");
        assert_eq!(&buffer[..length], number.to_le_bytes());
        assert!(
            start.elapsed() >= DELAY,
            "datagram {number} came after {:?}",
            start.elapsed()
        );
        b.send_to(&buffer[..length], source).expect("sends");
    }
    for number in 0..100u32 {
        let length = a.recv(&mut buffer).expect("arrives");
        assert_eq!(&buffer[..length], number.to_le_bytes());
        assert!(start.elapsed() >= DELAY * 2);
    }
    let forwarded = || (relay.traffic(A, B).forwarded, relay.traffic(B, A).forwarded);
    while forwarded() != (100, 100) {
        std::thread::yield_now();
    }
}

#[test]
fn a_cut_stops_one_direction_until_it_is_healed() {
    let (relay, a, b) = pair();
    let mut buffer = [0; 100];
    a.send(b"hello").expect("sends");
    let (_, source) = b.recv_from(&mut buffer).expect("arrives");
    relay.cut(A, B);
    a.send(b"lost").expect("sends");
    b.send_to(b"answer", source).expect("sends");
    let length = a.recv(&mut buffer).expect("the other direction is open");
    assert_eq!(&buffer[..length], b"answer");
    while relay.traffic(A, B).cut == 0 {
        std::thread::yield_now();
    }
    relay.heal(A, B);
    a.send(b"again").expect("sends");
    let length = b.recv(&mut buffer).expect("arrives");
    assert_eq!(&buffer[..length], b"again", "datagrams sent during the cut are dropped");
}

#[test]
fn a_probe_of_a_closed_port_is_refused_after_the_delay_and_the_link_works_when_it_opens_again() {
    let (_relay, a, b) = pair();
    let target = b.local_addr().expect("bound");
    let probe = UdpSocket::bind("127.0.0.1:0").expect("binds");
    probe.connect(a.peer_addr().expect("connected")).expect("connects");
    let mut buffer = [0; 100];
    a.send(b"hello").expect("sends");
    probe.send(&[0]).expect("sends");
    // The relay forwards the probe from another port, and without a delay.
    let arrived = [(); 2].map(|()| b.recv_from(&mut buffer).expect("arrives"));
    let (_, source) = arrived.into_iter().max().expect("two datagrams");
    b.send_to(b"answer", source).expect("sends");
    a.recv(&mut buffer).expect("the probe has not diverted the responses");

    // Connecting closes the port to everyone else, and keeps other tests from taking it.
    let closed = Instant::now();
    b.connect(target).expect("connects");
    while probe.send(&[0]).is_ok() {
        assert!(closed.elapsed() < crate::support::TIMEOUT, "no probe is refused");
        std::thread::sleep(Duration::from_millis(1));
    }
    assert!(closed.elapsed() >= DELAY);

    b.connect(source).expect("connects");
    b.set_read_timeout(Some(DELAY)).expect("sets");
    while b.recv(&mut buffer).is_err() {
        assert!(closed.elapsed() < crate::support::TIMEOUT, "the link stays closed");
        // The send fails while the relay's port is closed.
        let _ = a.send(b"again");
    }
}

#[test]
fn a_dropped_relay_closes_its_sockets() {
    let (relay, a, _b) = pair();
    let address = a.peer_addr().expect("connected");
    drop(relay);
    // A process that another test is spawning briefly holds duplicates of all sockets.
    let begin = Instant::now();
    while let Err(error) = UdpSocket::bind(address) {
        assert!(
            begin.elapsed() < crate::support::TIMEOUT,
            "the address stays in use: {error}"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A measurement, not a test: prints the delay error for single datagrams and for QUIC-like bursts.
#[test]
#[ignore = "a measurement"]
fn accuracy() {
    for (burst, total) in [(1, 3_000), (10, 30_000), (40, 120_000)] {
        let (relay, a, b) = pair();
        socket2::SockRef::from(&b).set_recv_buffer_size(4 << 20).expect("sets");
        let epoch = Instant::now();
        let sender = std::thread::spawn(move || {
            for _ in 0..total / burst {
                for _ in 0..burst {
                    let mut bytes = [0; 1200];
                    bytes[..8].copy_from_slice(&(epoch.elapsed().as_nanos() as u64).to_le_bytes());
                    a.send(&bytes).expect("sends");
                }
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        let mut late: Vec<u64> = Vec::new();
        let mut buffer = [0; 1500];
        b.set_read_timeout(Some(Duration::from_secs(1))).expect("sets");
        while late.len() < total && b.recv(&mut buffer).is_ok() {
            let now = epoch.elapsed().as_nanos() as u64;
            let sent = u64::from_le_bytes(*buffer.first_chunk().expect("long enough"));
            late.push((now - sent - DELAY.as_nanos() as u64) / 1000);
        }
        let rate = late.len() as f64 / epoch.elapsed().as_secs_f64();
        sender.join().expect("the sender does not panic");
        late.sort_unstable();
        let at = |share: f64| late[((late.len() - 1) as f64 * share) as usize];
        println!(
            "bursts of {burst}, {rate:.0}/s: {} of {total}; late by p50 {} µs, p99 {} µs, most {} µs; {:?}",
            late.len(),
            at(0.5),
            at(0.99),
            at(1.0),
            relay.traffic(A, B),
        );
    }
}
