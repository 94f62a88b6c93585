//! Ports and delays on the loopback interface.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// The delay in each direction. Nodes compress their traffic only if the round trip takes at least 5 ms.
const DELAY: Duration = Duration::from_millis(4);
const MAX_QUEUED_PACKETS: usize = 1024;

/// Returns the first of `count` consecutive free ports. They are below the ports of outgoing connections.
pub fn free_ports(count: u16) -> Result<u16> {
    let is_free = |port| TcpListener::bind((HOST, port)).is_ok() && UdpSocket::bind((HOST, port)).is_ok();
    // Two trainings on one machine start their search at different ports.
    let start = 10_000 + (std::process::id() % 200) as u16 * 100;
    (start..32_000)
        .step_by(100)
        .find(|&first| (first..first.saturating_add(count)).all(is_free))
        .ok_or(Error::NoFreePorts)
}

/// Forwards UDP packets from `port` to `target`, and the responses back, each after [`DELAY`].
pub fn relay(port: u16, target: u16) -> Result<()> {
    let front = UdpSocket::bind((HOST, port))?;
    let mut queues = HashMap::new();
    let mut buffer = vec![0; 1 << 16];
    loop {
        let (length, source) = front.recv_from(&mut buffer)?;
        let queue = match queues.entry(source) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let back = UdpSocket::bind((HOST, 0))?;
                let queue = delay_queue(back.try_clone()?, (HOST, target).into());
                let responses = delay_queue(front.try_clone()?, source);
                thread::spawn(move || {
                    let mut buffer = vec![0; 1 << 16];
                    while let Ok(length) = back.recv(&mut buffer) {
                        let _ = responses.send((Instant::now() + DELAY, buffer[..length].to_vec()));
                    }
                });
                entry.insert(queue)
            }
        };
        let _ = queue.send((Instant::now() + DELAY, buffer[..length].to_vec()));
    }
}

/// Returns a queue whose packets are sent when they are due. A packet that cannot be sent is lost, as on any network.
fn delay_queue(socket: UdpSocket, target: SocketAddr) -> SyncSender<(Instant, Vec<u8>)> {
    let (queue, packets) = sync_channel::<(Instant, Vec<u8>)>(MAX_QUEUED_PACKETS);
    thread::spawn(move || {
        for (due, packet) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let _ = socket.send_to(&packet, target);
        }
    });
    queue
}
