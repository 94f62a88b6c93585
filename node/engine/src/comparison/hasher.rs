//! Passes a state's digests to the comparator, and hashes its rows when the log says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use base::clock::unix_time;
use base::failure::{FatalError, during};
use base::rate_limit::RateLimit;
use base::worker::lower_thread_priority;
use control::comparison::{Checksum, OpenedState, StateId};
use parking_lot::Mutex;
use paxos::Slot;
use storage::Store;
use storage::machine::{ApplyObserver, Reader, StateMachine, hash_rows};
use storage::tables::{RocksTables, TablesError};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tracing::{Instrument, Span, info, warn};

use super::LogComparison;
use crate::guard::StateErrorHandler;

/// The rate at which all hashes of a node together read rows.
const BYTES_PER_SECOND: u64 = 64 << 20;
/// The number of bytes between two checks of the rate and of cancellation.
const STEP_BYTES: usize = 256 << 10;

/// What the hashes of all logs of a node share. Cheap to clone.
#[derive(Clone)]
pub struct HashResources {
    started: Instant,
    rate_limit: RateLimit,
    /// Is notified when a hash has ended.
    pub finished: Arc<Notify>,
}

impl Default for HashResources {
    fn default() -> HashResources {
        HashResources {
            started: Instant::now(),
            rate_limit: RateLimit::new(BYTES_PER_SECOND),
            finished: Arc::default(),
        }
    }
}

impl HashResources {
    /// Returns the monotonic time of the comparators.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }
}

/// Connects a newly opened state to the comparisons of its log. Must be called within the tokio runtime.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn observe(
    machine: &mut StateMachine<RocksTables>,
    comparison: Arc<LogComparison>,
    resources: HashResources,
    guard: StateErrorHandler,
) -> Result<(), FatalError> {
    let state = StateId(Store::read_state_id(comparison.file.dir()).map_err(during("cannot identify the state"))?);
    let installed = storage::snapshot::installed(machine.tables()).map_err(during("cannot read the state"))?;
    let progress = machine.progress();
    let opened = OpenedState {
        id: state,
        release: env!("CARGO_PKG_VERSION"),
        digest: Checksum {
            slot: progress.applied.0,
            value: progress.digest,
        },
        is_copy: installed > Slot::ZERO,
    };
    comparison.comparator().on_open(resources.now(), opened);
    *comparison.repair.lock() = (state, None);
    machine.set_observer(Arc::new(Hasher {
        comparison,
        resources,
        guard,
        state,
        reader: machine.reader(),
        runtime: Handle::current(),
        running: Mutex::default(),
    }));
    Ok(())
}

struct Hasher {
    comparison: Arc<LogComparison>,
    resources: HashResources,
    guard: StateErrorHandler,
    state: StateId,
    reader: Reader<RocksTables>,
    runtime: Handle,
    running: Mutex<CancelOnDrop>,
}

/// Cancels a hash without waiting for its thread, which has a low priority.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl ApplyObserver for Hasher {
    fn on_digest(&self, slot: Slot, digest: u64) {
        self.comparison.comparator().on_digest(Checksum {
            slot: slot.0,
            value: digest,
        });
    }

    fn on_hash_command(&self, slot: Slot) {
        if !self.comparison.comparator().begin_hash(self.resources.now(), slot.0) {
            return;
        }
        self.comparison.hashers.send_modify(|count| *count += 1);
        let (begun, result) = (Instant::now(), self.start_thread());
        let (comparison, guard, state) = (self.comparison.clone(), self.guard.clone(), self.state);
        let finished = self.resources.finished.clone();
        // A task records the result, so that the thread takes no lock that the applier needs.
        let record = async move {
            let hash = match result.await {
                Ok(Ok(hash)) => {
                    info!(%slot, hash = %format_args!("{hash:016x}"), took = ?begun.elapsed(), "hashed all rows");
                    Some(hash)
                }
                Ok(Err(TablesError::Unwanted | TablesError::Closing)) | Err(_) => None,
                Ok(Err(error)) => {
                    let span = Span::current();
                    tokio::task::spawn_blocking(move || span.in_scope(|| guard.report("cannot hash the rows", &error)));
                    None
                }
            };
            comparison
                .comparator()
                .finish_hash(state, slot.0, hash, unix_time().as_secs());
            comparison.hashers.send_modify(|count| *count -= 1);
            finished.notify_one();
        };
        self.runtime.spawn(record.in_current_span());
    }
}

impl Hasher {
    /// Starts to hash the current rows, and returns as soon as later writes cannot affect the result.
    fn start_thread(&self) -> oneshot::Receiver<Result<u64, TablesError>> {
        let cancelled = Arc::<AtomicBool>::default();
        *self.running.lock() = CancelOnDrop(cancelled.clone());
        let (reader, rate_limit) = (self.reader.clone(), self.resources.rate_limit.clone());
        let (sender, result) = oneshot::channel();
        let (freezing, frozen) = sync_channel::<()>(0);
        let work = move || {
            let rows = reader.freeze();
            drop(freezing);
            lower_thread_priority();
            let mut bytes = 0;
            // An error means that the node is stopping.
            let _ = sender.send(hash_rows(&rows, |row_bytes| {
                bytes += row_bytes;
                bytes < STEP_BYTES || rate_limit.wait(std::mem::take(&mut bytes), &cancelled)
            }));
        };
        match std::thread::Builder::new().name("hasher".to_owned()).spawn(work) {
            Ok(_detached) => _ = frozen.recv(),
            Err(error) => warn!(%error, "failed to start the thread that hashes the rows, will retry"),
        }
        result
    }
}
