//! The threads that a run of a group cannot do without.

use std::time::Duration;

use base::failure::FatalError;
use base::reserved_thread::ReservedThread;
use resources::limits::THREAD_LIMIT_ADVICE;
use storage::machine::watch::OpenWatches;
use tracing::error;

/// The delay between attempts to start the threads.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct RunThreads {
    pub(super) applier: ReservedThread,
    pub(super) watches: ReservedThread<OpenWatches>,
}

impl RunThreads {
    pub(super) fn reserve() -> Result<RunThreads, FatalError> {
        let explain = |error| FatalError(format!("cannot start a thread: {error}. {THREAD_LIMIT_ADVICE}"));
        Ok(RunThreads {
            applier: ReservedThread::start("applier").map_err(explain)?,
            watches: ReservedThread::start("watches").map_err(explain)?,
        })
    }

    /// Retries until the threads start, because a failure of `default` would stop all keyspaces of the node.
    pub(super) async fn reserve_with_retries() -> RunThreads {
        loop {
            match RunThreads::reserve() {
                Ok(threads) => return threads,
                Err(error) => error!(%error, "cannot resume from snapshot, will retry"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
