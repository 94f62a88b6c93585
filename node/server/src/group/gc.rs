//! The garbage collector: a thread that removes compacted versions and unused value log files, in small steps with
//! pauses in between.

mod key_counting;

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::failure::{FatalError, during};
use base::worker::Worker;
use engine::guard::StateErrorHandler;
use engine::metrics::GcMetrics;
use storage::machine::{GarbageCollector, GcLimits};
use storage::tables::{RocksTables, TablesError};
use tokio::sync::watch;
use tracing::{debug, info};

/// The bounds of the interval at which the collector checks for work. The interval grows while the collector is idle.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a step, as a multiple of the step's duration. The pause gives priority to the applier and to reads.
const PAUSE_FACTOR: u32 = 2;

/// The handle of the collector thread. Dropping it lets the thread finish its step; the next start resumes from there.
pub(super) struct GcHandle {
    _worker: Worker,
    /// The thread that counts keys.
    _key_counter: Worker,
}

/// The state of the collector thread.
struct GcThread {
    sweeper: GarbageCollector<RocksTables>,
    /// Publishes the revision up to which the collection is complete.
    swept: watch::Sender<i64>,
    metrics: GcMetrics,
    /// When the current collection began, and how many versions it has removed.
    begun: Option<(Instant, u64)>,
}

pub(super) fn start(
    sweeper: GarbageCollector<RocksTables>,
    swept: watch::Sender<i64>,
    metrics: GcMetrics,
    guard: StateErrorHandler,
) -> Result<GcHandle, FatalError> {
    let surveyor = key_counting::start(sweeper.key_counter(), guard.clone())?;
    let mut work = GcThread {
        sweeper,
        swept,
        metrics,
        begun: None,
    };
    let run = move |stopped: &Receiver<()>| {
        let mut rest = MIN_POLL_INTERVAL;
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(rest) {
            let begin = Instant::now();
            rest = match work.run_step() {
                Ok(true) => begin.elapsed() * PAUSE_FACTOR,
                Ok(false) => (rest * 2).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL),
                Err(error) => {
                    guard.report("garbage collection failed", &error);
                    return;
                }
            };
        }
    };
    let worker = Worker::start("sweeper", run).map_err(during("cannot start the garbage collector"))?;
    Ok(GcHandle {
        _worker: worker,
        _key_counter: surveyor,
    })
}

impl GcThread {
    /// Runs one step, and returns whether there was any work.
    fn run_step(&mut self) -> Result<bool, TablesError> {
        let collected = self.sweeper.collect()?;
        let Some(swept) = self.sweeper.step(GcLimits::default())? else {
            return Ok(collected);
        };
        let (begun, removed) = self.begun.get_or_insert_with(|| (Instant::now(), 0));
        *removed += swept.removed;
        self.metrics.removed(swept.removed);
        let Some(revision) = swept.finished else {
            return Ok(true);
        };
        let (took, removed) = (begun.elapsed(), *removed);
        self.begun = None;
        if removed > 0 {
            // Flush the deletions, because RocksDB only compacts what is in SST files.
            self.sweeper.flush()?;
            info!(revision, removed, ?took, "garbage collection complete");
        } else {
            debug!(revision, "garbage collection found nothing to remove");
        }
        self.metrics.finished(took);
        self.swept.send_replace(revision);
        Ok(true)
    }
}
