//! The state flusher: periodically flushes the state, so that the journal can be trimmed and a restart has little to
//! replay.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::failure::{FatalError, during};
use base::worker::Worker;
use engine::guard::StateErrorHandler;
use paxos::Input;
use quorum::NodeId;
use storage::machine::{Flusher, Reader};
use storage::tables::RocksTables;
use tokio::sync::mpsc;

/// How often the flusher checks while there are unflushed slots.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the flusher checks while everything is flushed.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The state is flushed when the unflushed bytes reach the store's size divided by this number, clamped to
/// [`FLUSH_BYTES_RANGE`]. Earlier flushes use less memory, but each flush causes compactions, which cost more in a
/// larger store.
const FLUSH_SIZE_DIVISOR: u64 = 16;
const FLUSH_BYTES_RANGE: (u64, u64) = (4 << 20, 20 << 20);

/// The number of different flush thresholds, which range from the base value to nearly twice that. A node selects one
/// by its ID. All nodes apply the same bytes, so with a single threshold they would flush at the same time, and commits
/// would often wait for a busy disk.
const STAGGER_STEPS: u64 = 4;

/// The number of unflushed slots that triggers a flush.
const MAX_UNFLUSHED_SLOTS: u64 = 20_000;

/// The longest time for which a changed state stays unflushed.
const MAX_FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// The handle of the flusher thread. Dropping it stops the thread after its current flush.
pub(super) struct StateFlusher {
    _worker: Worker,
}

pub(super) fn start(
    node: NodeId,
    reader: Reader<RocksTables>,
    flusher: Flusher<RocksTables>,
    driver: mpsc::Sender<Input>,
    guard: StateErrorHandler,
) -> Result<StateFlusher, FatalError> {
    let work = move |stopped: &Receiver<()>| {
        let staggered = |threshold: u64| threshold + threshold * (node.0 % STAGGER_STEPS) / STAGGER_STEPS;
        let (mut last, mut rest) = (Instant::now(), POLL_INTERVAL);
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(rest) {
            let behind = reader.applied().0 - flusher.flushed().0;
            rest = if behind == 0 { IDLE_POLL_INTERVAL } else { POLL_INTERVAL };
            let threshold =
                staggered((reader.size() / FLUSH_SIZE_DIVISOR).clamp(FLUSH_BYTES_RANGE.0, FLUSH_BYTES_RANGE.1));
            let due = flusher.unflushed_bytes() >= threshold
                || behind >= MAX_UNFLUSHED_SLOTS
                || last.elapsed() >= MAX_FLUSH_INTERVAL;
            if behind == 0 || !due {
                continue;
            }
            last = Instant::now();
            match flusher.flush() {
                Ok(slot) => {
                    if driver.blocking_send(Input::Flushed(slot)).is_err() {
                        return;
                    }
                }
                Err(error) => {
                    guard.report("cannot flush the state", &error);
                    return;
                }
            }
        }
    };
    let worker = Worker::start("janitor", work).map_err(during("cannot start the state flusher"))?;
    Ok(StateFlusher { _worker: worker })
}
