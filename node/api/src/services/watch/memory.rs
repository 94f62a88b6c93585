//! Charges a stream and its watches to the node's [memory for clients](resources::client_memory).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use resources::client_memory::{CLIENT_MEMORY, ClientCharge, ClientMemoryError, ClientResource, RESERVED_KEY_BYTES};
use storage::machine::watch::{WatchError, WatchPayload, WatchSpec};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tracing::warn;

/// The minimum time between two warnings about rejected watches.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);

/// The number of [reserved watches](ClientResource::ReservedWatch) of each keyspace.
const RESERVED_WATCHES: usize = 512;

/// The reserved watches of one keyspace. Cheap to clone.
#[derive(Clone)]
pub(super) struct WatchReserve(Arc<Semaphore>);

struct WatchCharge {
    _charge: ClientCharge,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for WatchReserve {
    fn default() -> WatchReserve {
        WatchReserve(Arc::new(Semaphore::new(RESERVED_WATCHES)))
    }
}

impl WatchReserve {
    fn charge(&self, resource: ClientResource) -> Result<WatchCharge, Status> {
        let is_large = matches!(resource, ClientResource::Watch { key_bytes } if key_bytes > RESERVED_KEY_BYTES);
        let permit = self.0.clone().try_acquire_owned().ok().filter(|_| !is_large);
        let resource = if permit.is_some() {
            ClientResource::ReservedWatch
        } else {
            resource
        };
        Ok(WatchCharge {
            _charge: CLIENT_MEMORY.charge(resource).map_err(reject)?,
            _permit: permit,
        })
    }
}

/// Follows the requests and responses of a stream. Dropping it releases all charges.
pub(super) struct StreamMemory {
    reserve: WatchReserve,
    _stream: WatchCharge,
    /// The watches that have no response yet. The hub responds in order.
    requested: VecDeque<WatchCharge>,
    open: BTreeMap<i64, WatchCharge>,
}

impl StreamMemory {
    pub(super) fn open(reserve: &WatchReserve) -> Result<StreamMemory, Status> {
        Ok(StreamMemory {
            reserve: reserve.clone(),
            _stream: reserve.charge(ClientResource::WatchStream)?,
            requested: VecDeque::new(),
            open: BTreeMap::new(),
        })
    }

    /// Charges a watch. Unless this fails, the hub must then create or refuse it.
    pub(super) fn on_request(&mut self, watch: &WatchSpec) -> Result<(), Status> {
        let key_bytes = watch.key.len() + watch.range_end.len();
        let charge = self.reserve.charge(ClientResource::Watch { key_bytes })?;
        self.requested.push_back(charge);
        Ok(())
    }

    pub(super) fn on_response(&mut self, response: &WatchPayload) {
        match response {
            WatchPayload::Created(watch) => self.open.extend(self.requested.pop_front().map(|it| (*watch, it))),
            // A denied watch was never charged.
            WatchPayload::Refused(WatchError::Denied) | WatchPayload::Events { .. } | WatchPayload::Progress(_) => {}
            WatchPayload::Refused(_) => drop(self.requested.pop_front()),
            WatchPayload::Cancelled(watch) | WatchPayload::Compacted { watch, .. } => drop(self.open.remove(watch)),
        }
    }
}

fn reject(error: ClientMemoryError) -> Status {
    let mut last = LAST_WARNING.lock();
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        warn!(reason = %error, "watch rejected");
    }
    Status::resource_exhausted(format!("synod: {error}"))
}

/// A buffer that counts against the limit until the connection has sent it.
struct ChargedBuffer<B> {
    buffer: B,
    _charge: ClientCharge,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for ChargedBuffer<B> {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref()
    }
}

/// Converts a `buffer` that takes `capacity` bytes into a frame, which is charged until it is dropped.
pub(super) fn charge_frame(buffer: impl AsRef<[u8]> + Send + 'static, capacity: usize) -> Bytes {
    let _charge = CLIENT_MEMORY.charge_buffer(capacity);
    Bytes::from_owner(ChargedBuffer { buffer, _charge })
}
