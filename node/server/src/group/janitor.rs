//! The janitor: flushes the state now and then, so that the journal can be trimmed and a restart replays little.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::failure::{Failure, during};
use base::worker::Worker;
use engine::guard::StateGuard;
use paxos::Input;
use quorum::NodeId;
use storage::machine::{Flusher, Reader};
use storage::tables::RocksTables;
use tokio::sync::mpsc;

/// How often the janitor looks while there is something to flush …
const ROUND: Duration = Duration::from_millis(100);
/// … and while there is not.
const IDLE: Duration = Duration::from_secs(1);

/// It flushes when the bytes that are not flushed reach this part of the store, within these bounds. Less takes less memory; but each flush
/// leads to compactions, which cost more in a larger store.
const PART: u64 = 16;
const MUCH: (u64, u64) = (4 << 20, 20 << 20);

/// Nodes apply the same bytes. They flush after different amounts, up to twice as much, so that they do not flush at the same time and a
/// phase-2 quorum seldom waits for a disk that is busy with it.
const STEPS: u64 = 4;

/// Applied slots that are not flushed beyond which it flushes.
const MANY: u64 = 20_000;

/// A state that changed is flushed after this time at the latest.
const LONG: Duration = Duration::from_secs(30);

/// The janitor's thread. Dropping it lets it finish its round.
pub(super) struct Janitor {
    _worker: Worker,
}

pub(super) fn start(
    node: NodeId,
    reader: Reader<RocksTables>,
    flusher: Flusher<RocksTables>,
    driver: mpsc::Sender<Input>,
    guard: StateGuard,
) -> Result<Janitor, Failure> {
    let work = move |stopped: &Receiver<()>| {
        let staggered = |much: u64| much + much * (node.0 % STEPS) / STEPS;
        let (mut last, mut rest) = (Instant::now(), ROUND);
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(rest) {
            let behind = reader.applied().0 - flusher.flushed().0;
            rest = if behind == 0 { IDLE } else { ROUND };
            let much = staggered((reader.size() / PART).clamp(MUCH.0, MUCH.1));
            let due = flusher.unflushed_bytes() >= much || behind >= MANY || last.elapsed() >= LONG;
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
                    guard.met("the state cannot be flushed", &error);
                    return;
                }
            }
        }
    };
    let worker = Worker::start("janitor", work).map_err(during("cannot start the janitor"))?;
    Ok(Janitor { _worker: worker })
}
