//! Limits the memory of requests, from their first byte until the consensus core has dropped them.
//!
//! A large request waits for room before its client may send the rest of it. Bytes that have already arrived cannot
//! wait anywhere else, so their request is rejected if they do not fit. Each [`RequestClass`] has its own limit, so
//! slow uploads do not delay small requests. One keyspace gets at most half of the node's limit, and has a guaranteed
//! minimum outside it, so keyspaces that cannot commit do not block the others.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::memory::MemoryAccount;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// The number of bytes that one semaphore permit stands for. Smaller requests are limited only by their number.
pub(crate) const BYTES_PER_PERMIT: usize = 1 << 10;

/// A keyspace's limit for large requests if the node has no memory budget.
const DEFAULT_LARGE_BYTES: usize = 64 << 20;

/// What a keyspace may use of each class while the node's limit is reached. A larger request takes all of it.
const GUARANTEED_PERMITS: u32 = (1 << 20) / BYTES_PER_PERMIT as u32;

/// The purpose of a reservation.
#[derive(Copy, Clone)]
pub(crate) enum RequestClass {
    /// A request that is received only once there is room for all of it.
    Large,
    /// The start of a request, which clients may send without being asked.
    Waiting,
    /// A command that has arrived without a reservation, or a small request for which the other classes have no room.
    Received,
}

/// The memory for the requests of all keyspaces of a node.
pub struct RequestMemory {
    /// The permits of each class, for one keyspace.
    capacities: [usize; 3],
    permits: [Arc<Semaphore>; 3],
    /// The lock makes changes of the account atomic.
    account: Mutex<Arc<MemoryAccount>>,
}

impl RequestMemory {
    /// Lets each keyspace process `large_bytes` of large requests at a time, and reports all requests to `account`.
    /// A compressed request reserves only its compressed size, so received commands may fill the core's whole queue of
    /// `queued_bytes`.
    #[must_use]
    pub fn new(large_bytes: usize, queued_bytes: usize, account: Arc<MemoryAccount>) -> Arc<RequestMemory> {
        let [large, queued] = [large_bytes, queued_bytes].map(|bytes| bytes.div_ceil(BYTES_PER_PERMIT));
        let capacities = [large, 2 * large, queued.max(2 * large)];
        Arc::new(RequestMemory {
            capacities,
            permits: capacities.map(|permits| Arc::new(Semaphore::new(2 * permits))),
            account: Mutex::new(account),
        })
    }

    pub(crate) fn without_budget() -> Arc<RequestMemory> {
        RequestMemory::new(DEFAULT_LARGE_BYTES, DEFAULT_LARGE_BYTES, Arc::default())
    }

    fn update_account(&self, change: impl FnOnce(u64) -> u64) {
        let account = self.account.lock();
        account.set_used(change(account.used()));
    }
}

/// One keyspace's part of the [`RequestMemory`].
pub(crate) struct RequestShare {
    node: Arc<RequestMemory>,
    permits: [Arc<Semaphore>; 3],
    guaranteed: [Arc<Semaphore>; 3],
}

impl RequestShare {
    pub(crate) fn new(node: Arc<RequestMemory>) -> RequestShare {
        RequestShare {
            permits: node.capacities.map(|permits| Arc::new(Semaphore::new(permits))),
            guaranteed: std::array::from_fn(|_| Arc::new(Semaphore::new(GUARANTEED_PERMITS as usize))),
            node,
        }
    }

    /// Returns the index of a class, and the number of permits. A request above the limit takes all of the keyspace's.
    fn demand(&self, class: RequestClass, bytes: usize) -> (usize, u32) {
        let at = class as usize;
        let count = match bytes {
            ..BYTES_PER_PERMIT => 0,
            _ => bytes.div_ceil(BYTES_PER_PERMIT).min(self.node.capacities[at]),
        };
        (at, u32::try_from(count).unwrap_or(u32::MAX))
    }

    pub(crate) fn try_reserve(&self, class: RequestClass, bytes: usize) -> Option<RequestPermit> {
        let (at, count) = self.demand(class, bytes);
        let take = |permits: &[Arc<Semaphore>; 3], count| permits[at].clone().try_acquire_many_owned(count).ok();
        let own = take(&self.permits, count)?;
        let node = take(&self.node.permits, count).or_else(|| take(&self.guaranteed, count.min(GUARANTEED_PERMITS)))?;
        Some(self.record([own, node], bytes))
    }

    /// Waits for room for a large request, in the order of arrival.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<RequestPermit> {
        let (at, count) = self.demand(RequestClass::Large, bytes);
        let take = |permits: &[Arc<Semaphore>; 3], count| permits[at].clone().acquire_many_owned(count);
        let own = take(&self.permits, count).await.ok()?;
        let node = tokio::select! {
            biased;
            permit = take(&self.node.permits, count) => permit,
            permit = take(&self.guaranteed, count.min(GUARANTEED_PERMITS)) => permit,
        };
        Some(self.record([own, node.ok()?], bytes))
    }

    fn record(&self, permits: [OwnedSemaphorePermit; 2], bytes: usize) -> RequestPermit {
        self.node.update_account(|used| used + bytes as u64);
        RequestPermit {
            node: self.node.clone(),
            bytes,
            _permits: permits,
        }
    }

    /// Makes a command hold its memory until its last clone is dropped, even if its client has gone by then. The
    /// call gives up its reservation, so it holds none while it waits for the memory of its response.
    pub(crate) fn charge(&self, payload: Bytes, reservation: Option<&RequestReservation>) -> Result<Bytes, Status> {
        let permit = reservation.and_then(RequestReservation::take);
        if payload.len() < BYTES_PER_PERMIT {
            return Ok(payload);
        }
        let reserved = permit.as_ref().map_or(0, |permit| permit.bytes);
        let excess = match payload.len().saturating_sub(reserved) {
            ..BYTES_PER_PERMIT => None,
            bytes => Some(
                self.try_reserve(RequestClass::Received, bytes)
                    .ok_or_else(too_many_requests)?,
            ),
        };
        Ok(Bytes::from_owner(ChargedPayload {
            payload,
            _reserved: permit,
            _excess: excess,
        }))
    }
}

pub(crate) fn too_many_requests() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

/// Reserved memory, which is released when this is dropped.
pub(crate) struct RequestPermit {
    node: Arc<RequestMemory>,
    bytes: usize,
    _permits: [OwnedSemaphorePermit; 2],
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.node.update_account(|used| used - self.bytes as u64);
    }
}

/// A request extension that passes the memory of a KV request from its body to its handler.
#[derive(Clone, Default)]
pub(crate) struct RequestReservation(Arc<Mutex<Option<RequestPermit>>>);

impl RequestReservation {
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Option<RequestReservation> {
        request.extensions().get().cloned()
    }

    pub(crate) fn keep(&self, permit: RequestPermit) {
        *self.0.lock() = Some(permit);
    }

    fn take(&self) -> Option<RequestPermit> {
        self.0.lock().take()
    }
}

struct ChargedPayload {
    payload: Bytes,
    _reserved: Option<RequestPermit>,
    _excess: Option<RequestPermit>,
}

impl AsRef<[u8]> for ChargedPayload {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const LIMIT: usize = 2 << 20;

    #[test]
    fn a_command_holds_its_memory_after_its_call_has_ended() {
        let account = Arc::<MemoryAccount>::default();
        let share = RequestShare::new(RequestMemory::new(LIMIT, LIMIT, account.clone()));
        let call = RequestReservation::default();
        call.keep(share.try_reserve(RequestClass::Large, LIMIT).unwrap());
        let decompressed = share.charge(vec![0; 3 * LIMIT].into(), Some(&call)).unwrap();
        drop(call);
        assert_eq!(account.used(), 3 * LIMIT as u64);
        assert!(share.try_reserve(RequestClass::Large, BYTES_PER_PERMIT).is_none());
        assert!(share.charge(vec![0; LIMIT].into(), None).is_err());
        drop(decompressed);
        assert_eq!(account.used(), 0);
        assert!(share.try_reserve(RequestClass::Large, LIMIT).is_some());
    }

    #[test]
    fn a_call_holds_no_memory_after_its_command_is_dropped() {
        let share = RequestShare::new(RequestMemory::new(LIMIT, LIMIT, Arc::default()));
        for bytes in [1, LIMIT] {
            let call = RequestReservation::default();
            call.keep(share.try_reserve(RequestClass::Large, LIMIT).unwrap());
            drop(share.charge(vec![0; bytes].into(), Some(&call)).unwrap());
            assert!(share.try_reserve(RequestClass::Large, LIMIT).is_some());
        }
    }

    #[test]
    fn decompressed_commands_can_fill_the_queue() {
        let share = RequestShare::new(RequestMemory::new(LIMIT, 4 * LIMIT, Arc::default()));
        let commands = [(); 5].map(|()| share.charge(vec![0; LIMIT].into(), None));
        assert_eq!(commands.iter().flatten().count(), 4);
    }

    #[test]
    fn a_keyspace_gets_at_most_half_of_the_memory_and_at_least_its_minimum() {
        let node = RequestMemory::new(LIMIT, LIMIT, Arc::default());
        let shares = [(); 3].map(|()| RequestShare::new(node.clone()));
        let fill = |class| {
            shares
                .each_ref()
                .map(|share| std::iter::from_fn(|| share.try_reserve(class, LIMIT / 2)).collect::<Vec<_>>())
        };
        assert_eq!(fill(RequestClass::Received).map(|held| held.len()), [4, 4, 1]);
        let mut held = fill(RequestClass::Large);
        assert_eq!(held.each_ref().map(Vec::len), [2, 2, 1]);
        let mut waiting = Box::pin(shares[2].reserve(LIMIT / 2));
        assert!(waiting.as_mut().now_or_never().is_none());
        held[2].clear();
        assert!(waiting.now_or_never().flatten().is_some());
        assert!(shares[2].try_reserve(RequestClass::Large, LIMIT).is_some());
    }
}
