//! Datagrams in transit, ordered by delivery time.

use std::{
    cmp::{Ordering, Reverse},
    collections::BinaryHeap,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Instant,
};

use parking_lot::{Condvar, Mutex};

use super::direction::DirectedLink;

/// A datagram in transit.
#[derive(Debug)]
pub(super) struct Datagram {
    pub(super) due: Instant,
    pub(super) destination: SocketAddr,
    pub(super) bytes: Box<[u8]>,
    /// The socket that received the datagram and will send it.
    pub(super) socket: Arc<UdpSocket>,
    pub(super) direction: Arc<DirectedLink>,
}

/// The datagrams in transit in all directions. The queue is bounded, because each direction limits its bytes in
/// transit.
#[derive(Debug, Default)]
pub(super) struct DeliveryQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    heap: BinaryHeap<Reverse<QueueEntry>>,
    next: u64,
    stopping: bool,
}

/// A heap entry, ordered by delivery time and then by arrival, so that the datagrams of a direction keep their order.
#[derive(Debug)]
struct QueueEntry {
    number: u64,
    datagram: Datagram,
}

impl QueueEntry {
    fn key(&self) -> (Instant, u64) {
        (self.datagram.due, self.number)
    }
}

impl PartialEq for QueueEntry {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for QueueEntry {}

impl PartialOrd for QueueEntry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for QueueEntry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl DeliveryQueue {
    pub(super) fn push(&self, datagram: Datagram) {
        let mut state = self.state.lock();
        let number = state.next;
        state.next += 1;
        let first = state
            .heap
            .peek()
            .is_none_or(|Reverse(entry)| datagram.due < entry.datagram.due);
        state.heap.push(Reverse(QueueEntry { number, datagram }));
        drop(state);
        if first {
            self.changed.notify_one();
        }
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify_one();
    }

    /// Sends due datagrams until stopped.
    pub(super) fn run(&self) {
        let mut due = Vec::new();
        while self.wait(&mut due) {
            for datagram in due.drain(..) {
                let sent = datagram.socket.send_to(&datagram.bytes, datagram.destination).is_ok();
                datagram.direction.record_departure(datagram.bytes.len(), sent);
            }
        }
    }

    /// Waits for the next due datagrams and moves them to `due`; returns false once stopped.
    fn wait(&self, due: &mut Vec<Datagram>) -> bool {
        let mut state = self.state.lock();
        loop {
            if state.stopping {
                return false;
            }
            let now = Instant::now();
            while state
                .heap
                .peek()
                .is_some_and(|Reverse(entry)| entry.datagram.due <= now)
            {
                due.extend(state.heap.pop().map(|Reverse(entry)| entry.datagram));
            }
            if !due.is_empty() {
                return true;
            }
            match state.heap.peek().map(|Reverse(entry)| entry.datagram.due) {
                Some(due) => _ = self.changed.wait_until(&mut state, due),
                None => self.changed.wait(&mut state),
            }
        }
    }
}
