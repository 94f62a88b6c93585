//! Ports for the processes that tests start.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the ports of the demo, of `synod-chaos`, and the kernel's range for outgoing connections and for port 0: otherwise any socket
/// could take the port of a node that is down.
const PORTS: Range<u32> = 10_000..15_000;

/// A port that is free for TCP and UDP. It is not given again before all others were.
pub(crate) fn free_port() -> u16 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    // Each process begins elsewhere.
    let first = std::process::id().wrapping_mul(97);
    PORTS
        .map(|_| first.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed)))
        .filter_map(|turn| u16::try_from(PORTS.start + turn % (PORTS.end - PORTS.start)).ok())
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok() && UdpSocket::bind(("127.0.0.1", *port)).is_ok())
        .expect("loopback has ports")
}
