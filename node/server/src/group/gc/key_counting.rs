//! The thread that precomputes key counts, so that a count request need not read every key.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::failure::{FatalError, during};
use base::worker::Worker;
use engine::guard::StateErrorHandler;
use storage::machine::KeyCounter;
use storage::tables::{RocksTables, TablesError};

/// The bounds of the interval at which the thread checks for uncounted keys. The interval grows while there are none.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread. Dropping the handle stops it.
pub(in crate::group) fn start(
    mut key_counter: KeyCounter<RocksTables>,
    guard: StateErrorHandler,
) -> Result<Worker, FatalError> {
    let run = move |stopped: &Receiver<()>| {
        base::worker::lower_thread_priority();
        let mut rest = MIN_POLL_INTERVAL;
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(rest) {
            let begin = Instant::now();
            rest = match key_counter.step(&|| true) {
                // Pause for as long as the step took, because other readers have priority.
                Ok(true) => begin.elapsed(),
                Ok(false) => (rest * 2).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL),
                Err(TablesError::Closing) => return,
                Err(error) => {
                    guard.report("cannot count keys", &error);
                    return;
                }
            };
        }
    };
    Worker::start("surveyor", run).map_err(during("cannot start the thread that counts keys"))
}
