//! Ports for the processes that tests start.
//!
//! The ports of a node that is down look free. To keep concurrent test programs apart, each takes its ports from blocks
//! that it reserves by binding their first port.

use std::collections::VecDeque;
use std::io;
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

/// This range is below the ports of the demo, and below the kernel's ephemeral range, from which any socket takes ports.
const PORTS: Range<u16> = 10_000..15_000;
const BLOCK_SIZE: u16 = 50;
/// A program keeps only its newest blocks, so that a long run leaves ports for others.
const MAX_RESERVED_BLOCKS: usize = 8;

/// Returns a port that is free for TCP and UDP. A port is reused only after all others have been handed out.
pub fn try_free_port() -> io::Result<u16> {
    static STATE: Mutex<(u16, VecDeque<UdpSocket>)> = Mutex::new((PORTS.start, VecDeque::new()));
    let (next, reserved) = &mut *STATE.lock();
    for _ in PORTS {
        let port = if PORTS.contains(next) { *next } else { PORTS.start };
        *next = port + 1;
        match (UdpSocket::bind(("127.0.0.1", port)), port.is_multiple_of(BLOCK_SIZE)) {
            (Ok(reservation), true) => {
                reserved.push_front(reservation);
                reserved.truncate(MAX_RESERVED_BLOCKS);
            }
            (Err(_), true) => *next = port + BLOCK_SIZE,
            (Ok(_), false) if TcpListener::bind(("127.0.0.1", port)).is_ok() => return Ok(port),
            (_, false) => {}
        }
    }
    Err(io::Error::other(format!("none of the ports {PORTS:?} is free")))
}

/// Like [`try_free_port`], but panics if there is none.
pub fn free_port() -> u16 {
    try_free_port().expect("loopback has ports")
}
