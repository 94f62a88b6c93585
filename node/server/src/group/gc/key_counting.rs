//! Precomputes key counts, so that a count request need not read every key.
//!
//! The counting runs at low priority, which a thread cannot give up again, and a low-priority thread must not hold the
//! lock of a shared pool. So a pool task only checks for work, and starts a thread that exits when the work is done.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::task_pool::{TaskHandle, TaskPool};
use base::worker::{Worker, lower_thread_priority};
use engine::guard::StateErrorHandler;
use parking_lot::Mutex;
use storage::machine::KeyCounter;
use storage::tables::{RocksTables, TablesError};
use tracing::debug;

/// The bounds of the interval at which the task checks for uncounted keys. The interval grows while there are none.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The key counter, or `None` once it has failed. The task locks it only while no thread is counting.
type SharedKeyCounter = Arc<Mutex<Option<KeyCounter<RocksTables>>>>;

/// Starts the task. Dropping the handle also stops and joins the counting thread.
pub(in crate::group) fn start(
    pool: &TaskPool,
    key_counter: KeyCounter<RocksTables>,
    guard: StateErrorHandler,
) -> TaskHandle {
    let key_counter: SharedKeyCounter = Arc::new(Mutex::new(Some(key_counter)));
    let (mut thread, mut rest) = (None::<Worker>, MIN_POLL_INTERVAL);
    pool.spawn(rest, move || {
        if thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return Some(rest);
        }
        thread = None;
        let has_work = (key_counter.lock().as_ref())?.has_work();
        if has_work {
            let (key_counter, guard) = (key_counter.clone(), guard.clone());
            let started = Worker::start("key-counter", move |stopped| count(&key_counter, &guard, stopped));
            // Without the counts, requests are slower but still correct.
            thread = started
                .inspect_err(|error| debug!(%error, "cannot start the thread that counts keys, will retry"))
                .ok();
            rest = MIN_POLL_INTERVAL;
        } else {
            rest = (rest * 2).min(MAX_POLL_INTERVAL);
        }
        Some(rest)
    })
}

/// Counts keys until none are uncounted, or until `stopped` is closed.
fn count(shared: &SharedKeyCounter, guard: &StateErrorHandler, stopped: &Receiver<()>) {
    lower_thread_priority();
    let mut shared = shared.lock();
    let mut rest = Duration::ZERO;
    while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(rest)
        && let Some(key_counter) = &mut *shared
    {
        let begin = Instant::now();
        match key_counter.step(&|| true) {
            // Pause for as long as the step took, because other readers have priority.
            Ok(true) => rest = begin.elapsed(),
            Ok(false) => return,
            Err(error) => {
                if error != TablesError::Closing {
                    guard.report("cannot count keys", &error);
                }
                *shared = None;
            }
        }
    }
}
