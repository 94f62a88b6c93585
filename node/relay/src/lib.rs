//! # Relay: a wide area network inside one machine
//!
//! To simulate distance, a node connects to a relay socket instead of directly to its peer. The relay delays every
//! datagram by half the round-trip time between the two nodes. Real processes with real sockets thus see the delay,
//! packet loss and partitions of a real network, configured separately for each link.
//!
//! ```text
//!  node a ──▶ socket of (a → b) ──▶ half a round trip ──▶ node b
//!  node a ◀── half a round trip ◀── socket of (a → b) ◀── node b        (b's replies on that connection)
//! ```
//!
//! Each ordered pair of nodes has its own socket, because each node opens a connection to every peer. Faults are
//! configured per [`DirectedLink`] and affect both sockets of the pair. For example, cutting 1 → 2 drops the datagrams
//! from node 1 both on the connection that node 1 opened and on the one that node 2 opened.
//!
//! ## Why threads
//!
//! tokio's timers are rounded to milliseconds, which is more than a round trip within a region. The relay therefore
//! uses one receiving thread per socket, and one sending thread that owns the [`schedule`]. That thread sleeps on a
//! condition variable, which the kernel wakes within tens of microseconds.
//!
//! ## Bandwidth
//!
//! A direction may have a [`Bandwidth`] limit, which behaves like a router's output port: datagrams are queued and sent
//! one after another, and are dropped if the queue is full. Delay and random loss apply after the queue, so a lost
//! datagram still uses bandwidth. Each direction has its own queue, so the nodes of one region do not share bandwidth.
//!
//! ## Closed ports
//!
//! A node that probes the port of a dead peer gets an ICMP error after the link's delay, as on a real network.
//!
//! ## Order
//!
//! Datagrams of one direction leave in the order of arrival, unless it has [jitter](Relay::set_jitter).

mod columns;
mod direction;
mod receiver;
pub mod rtt;
mod schedule;
mod shaper;
mod sheet;

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use quorum::NodeId;

use direction::DirectedLink;
pub use direction::TrafficStats;
use receiver::{Receiver, bind};
use schedule::DeliveryQueue;
pub use shaper::Bandwidth;

/// Maximum number of bytes in transit in one direction: 1 Gbit/s over half a second.
const MAX_IN_TRANSIT_BYTES: usize = 64 << 20;

/// A running relay. Dropping it stops its threads and closes its sockets.
#[derive(Debug)]
pub struct Relay {
    schedule: Arc<DeliveryQueue>,
    stopping: Arc<AtomicBool>,
    directions: Mutex<BTreeMap<(NodeId, NodeId), Arc<DirectedLink>>>,
    receivers: Mutex<Vec<(SocketAddr, JoinHandle<()>)>>,
    sender: Option<JoinHandle<()>>,
}

impl Relay {
    /// Starts a relay without links.
    pub fn start() -> io::Result<Self> {
        let schedule = Arc::new(DeliveryQueue::default());
        let sender = thread::Builder::new().name("relay-send".into()).spawn({
            let schedule = schedule.clone();
            move || schedule.run()
        })?;
        Ok(Self {
            schedule,
            stopping: Arc::default(),
            directions: Mutex::default(),
            receivers: Mutex::default(),
            sender: Some(sender),
        })
    }

    /// Opens a loopback socket that relays between node `from` and node `to`, which listens at `target`. Returns the
    /// address that `from` must connect to instead of `target`. A datagram takes half of `round_trip` each way.
    pub fn link(&self, from: NodeId, to: NodeId, target: SocketAddr, round_trip: Duration) -> io::Result<SocketAddr> {
        let socket = bind()?;
        let address = socket.local_addr()?;
        let (there, back) = (self.direction(from, to), self.direction(to, from));
        there.set_delay(round_trip / 2);
        back.set_delay(round_trip / 2);
        let receiver = Receiver {
            socket: Arc::new(socket),
            target,
            forward: there,
            reverse: back,
            schedule: self.schedule.clone(),
            stopping: self.stopping.clone(),
        };
        let thread = thread::Builder::new()
            .name(format!("relay-{from}-{to}"))
            .spawn(move || receiver.run())?;
        self.receivers.lock().push((address, thread));
        Ok(address)
    }

    /// Drops all later datagrams from `from` to `to`; those in transit still arrive.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.direction(from, to).set_cut(true);
    }

    /// Reverts [`Relay::cut`].
    pub fn heal(&self, from: NodeId, to: NodeId) {
        self.direction(from, to).set_cut(false);
    }

    /// Returns whether the direction from `from` to `to` is cut.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.direction(from, to).is_cut()
    }

    /// Drops datagrams from `from` to `to` with this probability, between 0 and 1.
    pub fn set_loss(&self, from: NodeId, to: NodeId, probability: f64) {
        self.direction(from, to).set_loss(probability);
    }

    /// Changes the delay from `from` to `to`; datagrams still never overtake each other.
    pub fn set_delay(&self, from: NodeId, to: NodeId, delay: Duration) {
        self.direction(from, to).set_delay(delay);
    }

    /// Adds a random delay of up to `jitter` to each datagram from `from` to `to`, so that datagrams are reordered.
    pub fn set_jitter(&self, from: NodeId, to: NodeId, jitter: Duration) {
        self.direction(from, to).set_jitter(jitter);
    }

    /// Limits the bandwidth from `from` to `to`. With `None`, the default, only the bytes in transit are limited.
    pub fn set_bandwidth(&self, from: NodeId, to: NodeId, bandwidth: Option<Bandwidth>) {
        self.direction(from, to).set_bandwidth(bandwidth);
    }

    /// Returns the datagram counters from `from` to `to`.
    pub fn traffic(&self, from: NodeId, to: NodeId) -> TrafficStats {
        self.direction(from, to).traffic()
    }

    fn direction(&self, from: NodeId, to: NodeId) -> Arc<DirectedLink> {
        let mut directions: MutexGuard<'_, _> = self.directions.lock();
        directions
            .entry((from, to))
            .or_insert_with(|| Arc::new(DirectedLink::new(MAX_IN_TRANSIT_BYTES)))
            .clone()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Release);
        self.schedule.stop();
        let receivers = std::mem::take(&mut *self.receivers.lock());
        // An empty datagram wakes the receiver from its blocking read. If the send fails, the thread is not joined.
        if let Ok(waker) = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)) {
            for (address, thread) in receivers {
                if waker.send_to(&[], address).is_ok() {
                    let _ = thread.join();
                }
            }
        }
        if let Some(sender) = self.sender.take() {
            let _ = sender.join();
        }
    }
}
