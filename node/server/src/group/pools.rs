//! The thread pools on which all logs of a node do their periodic background work.

use base::failure::{FatalError, during};
use base::task_pool::TaskPool;

/// The thread pools of a node. There are two, so that a burst of flushes does not delay the checks. Cheap to clone.
#[derive(Clone)]
pub struct BackgroundPools {
    /// Checks the free disk space, and whether RocksDB's background writes have failed.
    pub(super) checks: TaskPool,
    /// Flushes, collects garbage and scrubs.
    pub(super) storage: TaskPool,
}

impl BackgroundPools {
    /// Starts the pools. Must be called within the tokio runtime.
    ///
    /// # Errors
    /// Returns [`FatalError`] if the OS cannot create a thread.
    pub fn start() -> Result<BackgroundPools, FatalError> {
        tokio::spawn(base::blocking_pool::keep_alive());
        let start = |name| TaskPool::start(name).map_err(during("cannot start the background threads"));
        Ok(BackgroundPools {
            checks: start("checks")?,
            storage: start("storage")?,
        })
    }
}
