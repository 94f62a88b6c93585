//! Receives the datagrams of one relay socket, and simulates a closed port.
//!
//! A node probes its peers with datagrams of one byte, and a real network returns an ICMP error if the peer's port is
//! closed. The relay's own port is open, and it cannot send ICMP without privileges. So it checks the peer's port when
//! a probe arrives. If that port is closed, the relay waits for the link's delay and then closes its own port for a
//! moment, so that the kernel refuses the next probe. The node learns of the closed port no sooner than on a real
//! network, and at most one probe interval later.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use socket2::{Domain, Protocol, SockRef, Socket, Type};

use super::direction::DirectedLink;
use super::schedule::{Datagram, DeliveryQueue};

/// The maximum size of a datagram.
const MAX_DATAGRAM_BYTES: usize = 65_536;
/// The size of the kernel's socket buffers. They absorb bursts that arrive while the relay's thread waits for a CPU.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The size of a probe.
const PROBE_BYTES: usize = 1;
/// The maximum time for which the relay's port is closed at once. It spans several probes.
const REFUSAL_TIME: Duration = Duration::from_millis(250);
/// How often the peer's port is checked while the relay's port is closed.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Receives datagrams from one socket and schedules them.
pub(super) struct Receiver {
    pub(super) socket: Arc<UdpSocket>,
    /// The address of node `to`.
    pub(super) target: SocketAddr,
    pub(super) forward: Arc<DirectedLink>,
    pub(super) reverse: Arc<DirectedLink>,
    pub(super) schedule: Arc<DeliveryQueue>,
    pub(super) stopping: Arc<AtomicBool>,
}

impl Receiver {
    pub(super) fn run(mut self) {
        let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
        // The source address of node `from`, once it has dialled.
        let mut dialler = None;
        // When the refusal of a probe reaches node `from`.
        let mut refusal: Option<Instant> = None;
        while !self.stopping.load(Ordering::Acquire) {
            if let Some(due) = refusal {
                let left = due.saturating_duration_since(Instant::now());
                // If this fails, the next datagram ends the wait instead.
                let _ = self.socket.set_read_timeout(Some(left).filter(|left| !left.is_zero()));
                if left.is_zero() {
                    refusal = None;
                    // After an error the probe stays unanswered, as on a network that filters ICMP.
                    let _ = self.refuse();
                    continue;
                }
            }
            let Ok((length, source)) = self.socket.recv_from(&mut buffer) else {
                continue;
            };
            if source == self.target {
                if let Some(dialler) = dialler {
                    self.schedule(&self.reverse, dialler, &buffer[..length]);
                }
            } else if length > PROBE_BYTES {
                dialler = Some(source);
                self.schedule(&self.forward, self.target, &buffer[..length]);
            } else if refusal.is_none() {
                refusal = self.probe();
            }
        }
    }

    fn schedule(&self, direction: &Arc<DirectedLink>, destination: SocketAddr, bytes: &[u8]) {
        if let Some(due) = direction.admit(Instant::now(), bytes.len()) {
            self.schedule.push(Datagram {
                due,
                destination,
                bytes: bytes.into(),
                socket: self.socket.clone(),
                direction: direction.clone(),
            });
        }
    }

    /// Returns when the refusal of a probe that reaches the target now would arrive. Returns `None` if the target's port
    /// is open, or if the link drops the probe or the refusal.
    fn probe(&self) -> Option<Instant> {
        let transmit = |direction: &DirectedLink| {
            let due = direction.admit(Instant::now(), PROBE_BYTES)?;
            direction.record_departure(PROBE_BYTES, true);
            Some(due)
        };
        transmit(&self.forward).filter(|_| self.is_target_closed())?;
        transmit(&self.reverse)
    }

    /// Returns whether the target's port is closed. On loopback, the refusal arrives before the send returns.
    fn is_target_closed(&self) -> bool {
        let check = || {
            let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
            socket.connect(self.target)?;
            socket.send(&[0; PROBE_BYTES])?;
            socket.take_error()
        };
        matches!(check(), Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused)
    }

    /// Makes the kernel refuse datagrams until the target's port opens again, but at most for [`REFUSAL_TIME`].
    fn refuse(&mut self) -> io::Result<()> {
        let (address, begun) = (self.socket.local_addr()?, Instant::now());
        let next = new_socket()?;
        // The old socket keeps the port reserved, and still sends the datagrams in transit.
        next.set_reuse_address(true)?;
        SockRef::from(&*self.socket).set_reuse_address(true)?;
        // A connected socket receives only from its peer.
        self.socket.connect(address)?;
        while begun.elapsed() < REFUSAL_TIME && self.is_target_closed() {
            thread::sleep(CHECK_INTERVAL);
        }
        next.bind(&address.into())?;
        self.socket = Arc::new(next.into());
        Ok(())
    }
}

/// Binds a socket to a free port on loopback.
pub(super) fn bind() -> io::Result<UdpSocket> {
    let socket = new_socket()?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    Ok(socket.into())
}

fn new_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    socket.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
    Ok(socket)
}
