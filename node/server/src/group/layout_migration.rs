//! Runs the state's migration to value rows in the background, while there is space for it. Near the quota, has the
//! values in the value log moved to rows, where they are compressed.

use std::time::{Duration, Instant};

use base::task_pool::{TaskHandle, TaskPool};
use engine::guard::StateErrorHandler;
use engine::requests::RequestHandle;
use status::NodeStatus;
use storage::machine::Reader;
use storage::tables::{RocksTables, TablesError};

/// How often the task checks for work.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The pause after a step, as a multiple of the step's duration. The pause gives priority to clients.
const PAUSE_FACTOR: u32 = 2;

/// Starts the task. A step may wait for a long compaction, so interrupt the state before dropping the handle.
pub(super) fn start(
    pool: &TaskPool,
    reader: Reader<RocksTables>,
    requests: RequestHandle,
    guard: StateErrorHandler,
) -> TaskHandle {
    pool.spawn(POLL_INTERVAL, move || {
        let begin = Instant::now();
        match step(reader.tables(), &requests.status()) {
            Ok(true) => Some(begin.elapsed() * PAUSE_FACTOR),
            Ok(false) => Some(POLL_INTERVAL),
            Err(TablesError::Closing) => None,
            Err(error) => {
                guard.report("cannot migrate the state", &error);
                None
            }
        }
    })
}

/// Returns whether there is more to do.
fn step(tables: &RocksTables, status: &NodeStatus) -> Result<bool, TablesError> {
    let is_near_quota = status.quota_bytes() > 0 && status.store_bytes > status.quota_bytes() / 4 * 3;
    tables.drain_value_log(is_near_quota && status.disk.enough);
    Ok(has_space(status) && tables.migrate_layout_within(max_bytes(status))?)
}

/// Returns the size to which temporary copies may grow the store. It is well below the one at which [`has_space`] ends.
fn max_bytes(status: &NodeStatus) -> u64 {
    let spare = status.disk.free_bytes.saturating_sub(status.disk.reserve_bytes);
    let on_disk = (status.store_bytes + spare) / 3;
    match status.quota_bytes() {
        0 => on_disk,
        quota => on_disk.min(quota / 2),
    }
}

/// Returns whether the migration's temporary copies fit into the quota, and its compactions onto the disk. A store
/// without that space keeps working in the old layout.
fn has_space(status: &NodeStatus) -> bool {
    let (size, quota) = (status.store_bytes, status.quota_bytes());
    let spare = status.disk.free_bytes.saturating_sub(status.disk.reserve_bytes);
    status.disk.enough && spare > size && (quota == 0 || size + size / 2 < quota)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_migration_pauses_near_the_quota_and_near_the_disk_reserve() {
        let runs = |quota, free| {
            let mut status = NodeStatus::default();
            (status.store_bytes, status.store_quota_bytes) = (1000, quota);
            (status.disk.enough, status.disk.free_bytes, status.disk.reserve_bytes) = (true, free, 500);
            has_space(&status)
        };
        assert!(runs(0, 1600) && runs(1600, 1600));
        assert!(!runs(1400, 1600) && !runs(0, 1400));
    }
}
