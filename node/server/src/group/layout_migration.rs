//! Runs the state's migration to value rows in the background, while there is space for it.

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
        if !has_space(&requests.status()) {
            return Some(POLL_INTERVAL);
        }
        let begin = Instant::now();
        match reader.tables().migrate_layout() {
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

/// Returns whether the migration's temporary copies fit into the quota, and its compactions onto the disk. A store
/// without that space keeps working in the old layout.
fn has_space(status: &NodeStatus) -> bool {
    let (size, quota) = (status.store_bytes, status.store_quota_bytes);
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
