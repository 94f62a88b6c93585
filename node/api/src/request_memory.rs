//! Limits the memory of requests, from their first byte until the consensus core has dropped them.
//!
//! A large request waits for room before its client may send the rest of it. Bytes that have already arrived cannot
//! wait anywhere else, so their request is rejected if they do not fit. Each [`RequestClass`] has its own limit, so
//! slow uploads do not delay small requests. One keyspace gets at most half of the node's limit, so a keyspace that
//! cannot commit does not block the others.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use storage::memory::MemoryAccount;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// The number of bytes that one semaphore permit stands for. Smaller commands are limited only by their number.
pub(crate) const BYTES_PER_PERMIT: usize = 1 << 10;

/// A keyspace's limit for large requests if the node has no memory budget.
const DEFAULT_LARGE_BYTES: usize = 64 << 20;

/// The purpose of a reservation.
#[derive(Copy, Clone)]
pub(crate) enum RequestClass {
    /// A request that is received only once there is room for all of it.
    Large,
    /// The start of a request, which clients may send without being asked.
    Waiting,
    /// A command that has arrived without a reservation.
    Received,
}

/// Returns the permits of each class, for one keyspace.
fn capacities(large_bytes: usize) -> [usize; 3] {
    [1, 2, 2].map(|factor| factor * large_bytes.div_ceil(BYTES_PER_PERMIT))
}

/// The memory for the requests of all keyspaces of a node.
pub struct RequestMemory {
    large_bytes: usize,
    permits: [Arc<Semaphore>; 3],
    /// The lock makes changes of the account atomic.
    account: Mutex<Arc<MemoryAccount>>,
}

impl RequestMemory {
    /// Lets each keyspace process `large_bytes` of large requests at a time, and reports all requests to `account`.
    #[must_use]
    pub fn new(large_bytes: usize, account: Arc<MemoryAccount>) -> Arc<RequestMemory> {
        Arc::new(RequestMemory {
            large_bytes,
            permits: capacities(large_bytes).map(|permits| Arc::new(Semaphore::new(2 * permits))),
            account: Mutex::new(account),
        })
    }

    pub(crate) fn without_budget() -> Arc<RequestMemory> {
        RequestMemory::new(DEFAULT_LARGE_BYTES, Arc::default())
    }

    fn update_account(&self, change: impl FnOnce(u64) -> u64) {
        let account = self.account.lock().unwrap_or_else(PoisonError::into_inner);
        account.set_used(change(account.used()));
    }
}

/// One keyspace's part of the [`RequestMemory`].
pub(crate) struct RequestShare {
    node: Arc<RequestMemory>,
    permits: [Arc<Semaphore>; 3],
}

impl RequestShare {
    pub(crate) fn new(node: Arc<RequestMemory>) -> RequestShare {
        let permits = capacities(node.large_bytes).map(|permits| Arc::new(Semaphore::new(permits)));
        RequestShare { node, permits }
    }

    /// Returns both semaphores, and the number of permits. A request above the limit takes all of the keyspace's.
    fn demand(&self, class: RequestClass, bytes: usize) -> ([Arc<Semaphore>; 2], u32) {
        let at = class as usize;
        let count = bytes
            .div_ceil(BYTES_PER_PERMIT)
            .min(capacities(self.node.large_bytes)[at]);
        (
            [self.permits[at].clone(), self.node.permits[at].clone()],
            u32::try_from(count).unwrap_or(u32::MAX),
        )
    }

    pub(crate) fn try_reserve(&self, class: RequestClass, bytes: usize) -> Option<RequestPermit> {
        let ([own, node], count) = self.demand(class, bytes);
        let permits = [
            own.try_acquire_many_owned(count).ok()?,
            node.try_acquire_many_owned(count).ok()?,
        ];
        Some(self.record(permits, bytes))
    }

    /// Waits for room for a large request, in the order of arrival.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<RequestPermit> {
        let ([own, node], count) = self.demand(RequestClass::Large, bytes);
        let permits = [
            own.acquire_many_owned(count).await.ok()?,
            node.acquire_many_owned(count).await.ok()?,
        ];
        Some(self.record(permits, bytes))
    }

    fn record(&self, permits: [OwnedSemaphorePermit; 2], bytes: usize) -> RequestPermit {
        self.node.update_account(|used| used + bytes as u64);
        RequestPermit {
            node: self.node.clone(),
            bytes,
            _permits: permits,
        }
    }

    /// Makes a command hold its memory until its last clone is dropped, even if its client has gone by then.
    pub(crate) fn charge(&self, payload: Bytes, reservation: Option<&RequestReservation>) -> Result<Bytes, Status> {
        if payload.len() < BYTES_PER_PERMIT {
            return Ok(payload);
        }
        let reserved = reservation
            .and_then(|reservation| reservation.0.get())
            .map_or(0, |permit| permit.bytes);
        let excess = match payload.len().saturating_sub(reserved) {
            ..BYTES_PER_PERMIT => None,
            bytes => Some(
                self.try_reserve(RequestClass::Received, bytes)
                    .ok_or_else(too_many_requests)?,
            ),
        };
        Ok(Bytes::from_owner(ChargedPayload {
            payload,
            _reservation: reservation.cloned(),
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
pub(crate) struct RequestReservation(Arc<OnceLock<RequestPermit>>);

impl RequestReservation {
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Option<RequestReservation> {
        request.extensions().get().cloned()
    }

    pub(crate) fn keep(&self, permit: RequestPermit) {
        // A KV call uses only its first message.
        let _ = self.0.set(permit);
    }
}

struct ChargedPayload {
    payload: Bytes,
    _reservation: Option<RequestReservation>,
    _excess: Option<RequestPermit>,
}

impl AsRef<[u8]> for ChargedPayload {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 64 << 10;

    #[test]
    fn a_command_holds_its_memory_after_its_call_has_ended() {
        let account = Arc::<MemoryAccount>::default();
        let share = RequestShare::new(RequestMemory::new(LIMIT, account.clone()));
        let call = RequestReservation::default();
        call.keep(share.try_reserve(RequestClass::Large, LIMIT).unwrap());
        let decompressed = share.charge(vec![0; 3 * LIMIT].into(), Some(&call)).unwrap();
        drop(call);
        assert_eq!(account.used(), 3 * LIMIT as u64);
        assert!(share.try_reserve(RequestClass::Large, 1).is_none());
        assert!(share.charge(vec![0; LIMIT].into(), None).is_err());
        drop(decompressed);
        assert_eq!(account.used(), 0);
        assert!(share.try_reserve(RequestClass::Large, LIMIT).is_some());
    }

    #[test]
    fn a_keyspace_gets_half_of_the_memory() {
        let node = RequestMemory::new(LIMIT, Arc::default());
        let shares = [(); 3].map(|()| RequestShare::new(node.clone()));
        let permits = [0, 0, 1, 2].map(|at| shares[at].try_reserve(RequestClass::Large, LIMIT));
        assert_eq!(permits.map(|permit| permit.is_some()), [true, false, true, false]);
    }
}
