//! Decides which responses may use memory now.
//!
//! The rule is the *dynamic threshold* of network switches with a shared buffer: a connection may hold no more of the
//! pool than remains free, and all responses of a similar size no more than twice that. So neither one connection nor
//! many clients that do the same can fill the pool. What a connection already holds counts twice in the second limit,
//! so a few busy connections leave room for the first response of another.
//!
//! One response at a time may be outside the pool, in the *overflow slot*. Waiters get that slot in the order of
//! arrival, so every response is eventually built, even if it is larger than the pool. A waiter whose connection already
//! holds as much as it asks for lets some others go first, because its client may have stopped reading. A connection
//! that is known to have stopped gets only that slot. The response to an applied write goes before some reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

/// Responses are of a similar size if they lie between the same powers of four.
const SIZE_CLASSES: usize = usize::BITS as usize / 2;

/// How often in a row the overflow slot may go to another than the longest waiter.
pub(super) const MAX_BYPASSES: usize = 16;

/// The memory that the responses of one connection hold. Requests carry it as an extension.
#[derive(Clone, Default)]
pub(crate) struct ConnectionUsage(pub(super) Arc<ConnectionCounters>);

#[derive(Default)]
pub(super) struct ConnectionCounters {
    /// The bytes of small responses, which are not in the ledger.
    pub(super) small: AtomicUsize,
    /// The bytes in the pool. Only the ledger changes this.
    pooled: AtomicUsize,
    /// Whether the client has stopped reading. Only the ledger changes this.
    pub(super) is_stalled: AtomicBool,
}

/// Where the ledger counts a response.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    Pool { size_class: usize },
    Overflow,
}

impl Placement {
    pub(super) fn pool(bytes: usize) -> Placement {
        Placement::Pool {
            size_class: size_class(bytes),
        }
    }
}

fn size_class(bytes: usize) -> usize {
    bytes.max(1).ilog2() as usize / 2
}

/// A response that waits for memory.
pub(super) struct Waiter<T> {
    pub(super) connection: ConnectionUsage,
    pub(super) bytes: usize,
    /// Whether the response is that of an applied write, which its client cannot request again.
    pub(super) is_write: bool,
    pub(super) reply: T,
}

/// The memory in use, and the responses that wait for some.
pub(super) struct Ledger<T> {
    capacity: usize,
    pooled: usize,
    by_size: [usize; SIZE_CLASSES],
    /// The size of the response in the overflow slot.
    overflow: Option<usize>,
    /// How often the slot has been assigned since the longest waiter last got it.
    bypasses: usize,
    /// The waiters by their tickets, which are in the order of arrival.
    waiters: BTreeMap<u64, Waiter<T>>,
    next_ticket: u64,
    /// A lower bound on the shortfall of all waiters, so that not every released chunk causes a search among them.
    min_shortfall: usize,
}

impl<T> Ledger<T> {
    pub(super) fn new() -> Ledger<T> {
        Ledger {
            capacity: 0,
            pooled: 0,
            by_size: [0; SIZE_CLASSES],
            overflow: None,
            bypasses: 0,
            waiters: BTreeMap::new(),
            next_ticket: 0,
            min_shortfall: usize::MAX,
        }
    }

    pub(super) fn set_capacity(&mut self, bytes: usize) {
        if std::mem::replace(&mut self.capacity, bytes) < bytes {
            self.min_shortfall = 0;
        }
    }

    pub(super) fn used(&self) -> usize {
        self.pooled.saturating_add(self.overflow.unwrap_or(0))
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiters.len()
    }

    /// Returns how much larger the pool would have to be to take a response.
    fn shortfall(&self, connection: &ConnectionUsage, bytes: usize) -> usize {
        if connection.0.is_stalled.load(Relaxed) {
            return usize::MAX;
        }
        let of_connection = connection.0.pooled.load(Relaxed).saturating_add(bytes);
        let of_size = self.by_size[size_class(bytes)].saturating_add(of_connection);
        let must_stay_free = of_connection.max(of_size / 2);
        let needed = self.pooled.saturating_add(bytes).saturating_add(must_stay_free);
        needed.saturating_sub(self.capacity)
    }

    /// Returns where there is room for a response.
    pub(super) fn find_room(&self, connection: &ConnectionUsage, bytes: usize) -> Option<Placement> {
        if self.shortfall(connection, bytes) == 0 {
            return Some(Placement::pool(bytes));
        }
        self.overflow.is_none().then_some(Placement::Overflow)
    }

    pub(super) fn add(&mut self, connection: &ConnectionUsage, placement: Placement, bytes: usize) {
        match placement {
            Placement::Pool { size_class } => {
                self.pooled += bytes;
                self.by_size[size_class] += bytes;
                connection.0.pooled.fetch_add(bytes, Relaxed);
            }
            Placement::Overflow => self.overflow = Some(bytes),
        }
    }

    /// Removes a whole response, or a part of one that is in the pool.
    pub(super) fn remove(&mut self, connection: &ConnectionUsage, placement: Placement, bytes: usize) {
        match placement {
            Placement::Pool { size_class } => {
                self.pooled -= bytes;
                self.by_size[size_class] -= bytes;
                connection.0.pooled.fetch_sub(bytes, Relaxed);
                // The bytes become free, and up to as many no longer have to stay free.
                self.min_shortfall = self.min_shortfall.saturating_sub(2 * bytes);
            }
            Placement::Overflow => self.overflow = None,
        }
    }

    pub(super) fn set_stalled(&mut self, connection: &ConnectionUsage, is_stalled: bool) {
        connection.0.is_stalled.store(is_stalled, Relaxed);
        if !is_stalled {
            self.min_shortfall = 0;
        }
    }

    /// Adds a waiter, and returns its ticket.
    pub(super) fn enqueue(&mut self, waiter: Waiter<T>) -> u64 {
        self.min_shortfall = self.min_shortfall.min(self.shortfall(&waiter.connection, waiter.bytes));
        self.next_ticket += 1;
        self.waiters.insert(self.next_ticket, waiter);
        self.next_ticket
    }

    pub(super) fn cancel(&mut self, ticket: u64) {
        self.waiters.remove(&ticket);
    }

    /// Gives memory to all waiters for which there is room, oldest first, and returns them.
    pub(super) fn admit_waiters(&mut self) -> Vec<(Waiter<T>, Placement)> {
        if self.min_shortfall > 0 && self.overflow.is_some() {
            return Vec::new();
        }
        let (mut waiters, mut admitted) = (std::mem::take(&mut self.waiters), Vec::new());
        self.min_shortfall = usize::MAX;
        for (ticket, Waiter { connection, bytes, .. }) in &waiters {
            let shortfall = self.shortfall(connection, *bytes);
            if shortfall == 0 {
                let placement = Placement::pool(*bytes);
                self.add(connection, placement, *bytes);
                admitted.push((*ticket, placement));
            } else {
                self.min_shortfall = self.min_shortfall.min(shortfall);
            }
        }
        let take = |(ticket, placement)| Some((waiters.remove(&ticket)?, placement));
        let mut admitted: Vec<_> = admitted.into_iter().filter_map(take).collect();
        self.waiters = waiters;
        admitted.extend(self.assign_overflow().map(|waiter| (waiter, Placement::Overflow)));
        admitted
    }

    /// Gives the overflow slot to a waiter, if it is free.
    fn assign_overflow(&mut self) -> Option<Waiter<T>> {
        let longest = *self.waiters.keys().next().filter(|_| self.overflow.is_none())?;
        let is_due = |waiter: &Waiter<T>| {
            let ConnectionCounters { pooled, is_stalled, .. } = &*waiter.connection.0;
            self.bypasses == MAX_BYPASSES || (pooled.load(Relaxed) < waiter.bytes && !is_stalled.load(Relaxed))
        };
        let is_urgent = |waiter: &Waiter<T>| {
            waiter.is_write && self.bypasses < MAX_BYPASSES && !waiter.connection.0.is_stalled.load(Relaxed)
        };
        let urgent = self.waiters.iter().find(|(_, waiter)| is_urgent(waiter));
        let due = urgent.or_else(|| self.waiters.iter().find(|(_, waiter)| is_due(waiter)));
        let ticket = due.map_or(longest, |(ticket, _)| *ticket);
        self.bypasses = if ticket == longest { 0 } else { self.bypasses + 1 };
        let waiter = self.waiters.remove(&ticket)?;
        self.overflow = Some(waiter.bytes);
        Some(waiter)
    }
}
