//! Limits the memory of client connections and watches, over all ports and keyspaces of the process.
//!
//! Both last as long as their clients want, so the node cannot take their memory back. It therefore charges each with
//! an estimate when it begins, and rejects those that do not fit.
//!
//! A watch that is accepted also needs buffers while its client does not read. These have a separate limit, beyond
//! which streams use smaller buffers.

use std::sync::atomic::{AtomicU64, Ordering};

/// The estimates are measured: see `docs/reference/resource-limits.md`.
const CONNECTION_BYTES: u64 = 40 << 10;
const STREAM_BYTES: u64 = 5 << 10;
const WATCH_BYTES: u64 = 2 << 10;

/// The number of copies that the node may keep of a watch's keys.
const KEY_COPIES: u64 = 2;

/// The size of the keys that the charge of a [reserved watch](ClientResource::ReservedWatch) covers.
pub const RESERVED_KEY_BYTES: usize = 1 << 10;

/// The limit for the buffers of watch streams is this fraction of the limit for clients.
const BUFFER_DIVISOR: u64 = 8;

/// The memory of this process's clients. It is unlimited until [`ClientMemory::resize`] is called.
pub static CLIENT_MEMORY: ClientMemory = ClientMemory::new();

/// Something that a client keeps open.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ClientResource {
    /// A connection.
    Connection,
    /// One of the first connections of a port. It may exceed the limit by an eighth, so that administrators and probes
    /// can reach a node whose client port has used up the memory.
    ReservedConnection,
    /// One of the first streams or watches of a keyspace, with at most [`RESERVED_KEY_BYTES`] of keys. It may exceed
    /// the limit by a sixteenth, so that one keyspace cannot stop the watches and locks of all others.
    ReservedWatch,
    /// A stream of watches.
    WatchStream,
    /// A watch.
    Watch {
        /// The size of its key and its range end.
        key_bytes: usize,
    },
}

/// The memory for clients is used up.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "too many connections and watches for this node's memory: close some, use another node, or raise its memory or \
     limits.memory_budget"
)]
pub struct ClientMemoryError;

/// The limit, and the sum of all charges.
#[derive(Debug)]
pub struct ClientMemory {
    limit: AtomicU64,
    used: AtomicU64,
    buffered: AtomicU64,
}

/// Memory that counts as used until this value is dropped.
#[derive(Debug)]
pub struct ClientCharge {
    counter: &'static AtomicU64,
    bytes: u64,
}

impl ClientMemory {
    const fn new() -> ClientMemory {
        ClientMemory {
            limit: AtomicU64::new(u64::MAX),
            used: AtomicU64::new(0),
            buffered: AtomicU64::new(0),
        }
    }

    /// Derives the limit from the memory `budget` of a process that may use `process_limit` bytes. Existing charges
    /// stay valid.
    pub fn resize(&self, budget: u64, process_limit: u64) {
        // In a process that exceeds its budget, the caches give up half of it.
        let spare = process_limit - budget.min(process_limit) / 2;
        self.limit.store((budget / 4 * 3).min(spare / 2), Ordering::Relaxed);
    }

    /// Charges the memory of `resource`.
    ///
    /// # Errors
    /// Returns [`ClientMemoryError`] if it does not fit.
    pub fn charge(&'static self, resource: ClientResource) -> Result<ClientCharge, ClientMemoryError> {
        let limit = self.limit();
        // Watches leave room for connections, so that they cannot keep clients from reading and writing.
        let watch_limit = limit - limit / 8;
        let (bytes, limit) = match resource {
            ClientResource::Connection => (CONNECTION_BYTES, limit),
            ClientResource::ReservedConnection => (CONNECTION_BYTES, limit.saturating_add(limit / 8)),
            ClientResource::ReservedWatch => (STREAM_BYTES, limit.saturating_add(limit / 16)),
            ClientResource::WatchStream => (STREAM_BYTES, watch_limit),
            ClientResource::Watch { key_bytes } => (WATCH_BYTES + KEY_COPIES * key_bytes as u64, watch_limit),
        };
        let add = |used: u64| Some(used + bytes).filter(|sum| *sum <= limit);
        match self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(_) => Ok(ClientCharge {
                counter: &self.used,
                bytes,
            }),
            Err(_) => Err(ClientMemoryError),
        }
    }

    /// Charges a buffer with events that wait for a client.
    #[must_use]
    pub fn charge_buffer(&'static self, bytes: usize) -> ClientCharge {
        let (counter, bytes) = (&self.buffered, bytes as u64);
        counter.fetch_add(bytes, Ordering::Relaxed);
        ClientCharge { counter, bytes }
    }

    /// Returns whether further buffers must be so small that the charge of their stream covers them.
    #[must_use]
    pub fn are_buffers_scarce(&self) -> bool {
        self.buffered() > self.limit() / BUFFER_DIVISOR
    }

    /// Returns whether idle connections should be closed. That begins before they keep clients or watches out.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.used() > self.limit() / 4 * 3
    }

    /// Returns the bytes that connections and watches may use.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Returns the bytes that are charged to connections and watches.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns the bytes that are charged to buffers.
    #[must_use]
    pub fn buffered(&self) -> u64 {
        self.buffered.load(Ordering::Relaxed)
    }
}

impl Drop for ClientCharge {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::ClientResource::{Connection, ReservedConnection, Watch, WatchStream};
    use super::*;

    fn memory(budget_mib: u64, limit_mib: u64) -> &'static ClientMemory {
        let memory = Box::leak(Box::new(ClientMemory::new()));
        memory.resize(budget_mib << 20, limit_mib << 20);
        memory
    }

    fn fill(memory: &'static ClientMemory, resource: ClientResource) -> Vec<ClientCharge> {
        std::iter::from_fn(|| memory.charge(resource).ok()).collect()
    }

    #[test]
    fn the_limit_follows_the_budget_within_the_memory_of_the_process() {
        let limit = |budget, limit| memory(budget, limit).limit() >> 20;
        assert_eq!([limit(256, 512), limit(1024, 2048), limit(128, 65536)], [192, 768, 96]);
        assert_eq!([limit(800, 1000), limit(4096, 1000)], [300, 250]);
    }

    #[test]
    fn watches_leave_room_for_clients_and_clients_for_administrators() {
        let memory = memory(256, 512);
        let watches = fill(memory, Watch { key_bytes: 0 });
        assert_eq!((watches.len(), fill(memory, WatchStream).len()), (86_016, 0));
        let connections = fill(memory, Connection);
        assert_eq!((connections.len(), fill(memory, ReservedConnection).len()), (614, 614));
        assert!(memory.is_scarce());

        drop((watches, connections));
        assert!(!memory.is_scarce());
        assert_eq!(fill(memory, Watch { key_bytes: 1 << 20 }).len(), 83);
    }

    #[test]
    fn buffers_have_their_own_limit_and_keep_no_client_out() {
        let memory = memory(256, 512);
        let first = memory.charge_buffer(24 << 20);
        assert!(!memory.are_buffers_scarce());
        let _second = memory.charge_buffer(1);
        assert!(memory.are_buffers_scarce());
        assert_eq!(memory.used(), 0);
        drop(first);
        assert!(!memory.are_buffers_scarce());
    }

    /// Without its watch cache, an API server opens a stream for each watch of each kubelet.
    #[test]
    fn a_node_of_two_gibibytes_fits_a_large_kubernetes_cluster() {
        let memory = memory(1024, 2048);
        let connections = (0..1000).map(|_| Connection);
        let watches = (0..5000 * 15).flat_map(|_| [WatchStream, Watch { key_bytes: 200 }]);
        let charges: Result<Vec<_>, _> = connections.chain(watches).map(|it| memory.charge(it)).collect();
        assert_eq!(charges.err(), None);
    }
}
