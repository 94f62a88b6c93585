//! Ports for the processes that tests start.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// This range is below the ports of the demo and of `synod-chaos`, and below the kernel's ephemeral range. Otherwise,
/// any socket could take the port of a node that is down.
const PORTS: Range<u32> = 10_000..15_000;

/// Returns a port that is free for TCP and UDP. A port is reused only after all others have been handed out.
pub(crate) fn free_port() -> u16 {
    static NEXT_OFFSET: AtomicU32 = AtomicU32::new(0);
    // Each process starts at a different offset.
    let first = std::process::id().wrapping_mul(97);
    PORTS
        .map(|_| first.wrapping_add(NEXT_OFFSET.fetch_add(1, Ordering::Relaxed)))
        .filter_map(|offset| u16::try_from(PORTS.start + offset % (PORTS.end - PORTS.start)).ok())
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok() && UdpSocket::bind(("127.0.0.1", *port)).is_ok())
        .expect("loopback has ports")
}
