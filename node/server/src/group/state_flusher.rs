//! The state flusher: periodically flushes the state, so that the journal can be trimmed and a restart has little to
//! replay.

use std::time::{Duration, Instant};

use base::task_pool::TaskHandle;
use paxos::effect::Input;
use storage::machine::{Flusher, Reader};
use storage::tables::RocksTables;
use tokio::sync::mpsc;

use super::log::OpenLog;

/// The bounds of the interval at which the flusher checks. The interval grows while no slots are applied, and less
/// than [`NEGLIGIBLE_BYTES`] are unflushed.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
const NEGLIGIBLE_BYTES: u64 = 64 << 10;

/// The state is flushed when the unflushed bytes reach the store's size divided by this number, clamped to
/// [`FLUSH_BYTES_RANGE`]. Earlier flushes use less memory, but each flush causes compactions, which cost more in a
/// larger store.
const FLUSH_SIZE_DIVISOR: u64 = 16;
const FLUSH_BYTES_RANGE: (u64, u64) = (4 << 20, 20 << 20);

/// Values in the value log add little to the rows, so flushing at that threshold would make RocksDB merge tiny files
/// into a large level. While the rows are below it, the upper bound is the memory budget divided by this number, up to
/// [`MAX_REPLAY_BYTES`]. A restart holds the unflushed entries in memory.
const REPLAY_BUDGET_DIVISOR: u64 = 32;
const MAX_REPLAY_BYTES: u64 = 128 << 20;

/// The number of different flush thresholds, which range from the base value to nearly twice that. A node selects one
/// by its ID. All nodes apply the same bytes, so with a single threshold they would flush at the same time, and commits
/// would often wait for a busy disk.
const STAGGER_STEPS: u64 = 4;

/// The number of unflushed slots that triggers a flush.
const MAX_UNFLUSHED_SLOTS: u64 = 20_000;

/// The longest time for which a changed state stays unflushed.
const MAX_FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// The same on a full disk, where unflushed values count against the reserve and can pause all logs.
const FULL_DISK_FLUSH_INTERVAL: Duration = Duration::from_secs(3);

/// Starts the flusher. Dropping the handle stops it after its current flush.
pub(super) fn start(
    log: &OpenLog,
    reader: Reader<RocksTables>,
    flusher: Flusher<RocksTables>,
    driver: mpsc::Sender<Input>,
) -> TaskHandle {
    let (node, memory_budget) = (log.me.node, log.node.memory.usage().budget);
    let (guard, space) = (log.handles.guard.clone(), log.space.clone());
    let staggered = move |threshold: u64| threshold + threshold * (node.0 % STAGGER_STEPS) / STAGGER_STEPS;
    let (mut last, mut applied, mut rest) = (Instant::now(), reader.applied(), MIN_POLL_INTERVAL);
    log.node.pools.storage.spawn(rest, move || {
        let is_idle = std::mem::replace(&mut applied, reader.applied()) == applied
            && flusher.unflushed_bytes() < NEGLIGIBLE_BYTES;
        rest = if is_idle {
            (rest * 2).min(MAX_POLL_INTERVAL)
        } else {
            MIN_POLL_INTERVAL
        };
        let behind = applied.0.saturating_sub(flusher.flushed().0);
        let is_over_budget = flusher.is_over_budget();
        if behind == 0 && !is_over_budget {
            // The interval begins with the first change. Otherwise a failover would flush all idle keyspaces at once.
            last = Instant::now();
            return Some(rest);
        }
        let threshold = staggered(flush_threshold(
            reader.size(),
            reader.tables().in_memory(),
            memory_budget,
        ));
        let interval = if space.borrow().enough {
            MAX_FLUSH_INTERVAL
        } else {
            FULL_DISK_FLUSH_INTERVAL
        };
        let due = is_over_budget
            || flusher.unflushed_bytes() >= threshold
            || behind >= MAX_UNFLUSHED_SLOTS
            || last.elapsed() >= interval;
        if due {
            last = Instant::now();
            let flushed = flusher.flush();
            let slot = flushed
                .inspect_err(|error| guard.report("cannot flush the state", error))
                .ok()?;
            driver.blocking_send(Input::Flushed(slot)).ok()?;
        }
        Some(rest)
    })
}

/// Returns the number of applied bytes that triggers a flush, given the size of the unflushed rows.
fn flush_threshold(store_bytes: u64, row_bytes: u64, memory_budget: u64) -> u64 {
    let (min, mut max) = FLUSH_BYTES_RANGE;
    if row_bytes < max {
        max = (memory_budget / REPLAY_BUDGET_DIVISOR).clamp(max, MAX_REPLAY_BYTES);
    }
    (store_bytes / FLUSH_SIZE_DIVISOR).clamp(min, max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_store_with_few_new_rows_and_enough_memory_is_flushed_later() {
        let mib = |store: u64, rows: u64, budget: u64| flush_threshold(store << 20, rows << 20, budget << 20) >> 20;
        assert_eq!([mib(4096, 1, 2048), mib(4096, 1, 65536)], [64, 128]);
        assert_eq!(
            [mib(160, 1, 2048), mib(4096, 20, 2048), mib(4096, 1, 128)],
            [10, 20, 20]
        );
    }
}
