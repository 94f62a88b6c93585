//! Keeps a thread in the blocking pool of a tokio runtime.
//!
//! If tokio cannot start a thread for a blocking task, it reports no error, and queues the task for the threads that
//! the pool already has. With an empty pool, metrics, logins and a peer's catch-up would hang at the thread limit.

use std::time::Duration;

/// Shorter than the ten seconds after which tokio stops an idle thread.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(4);

/// Runs until its runtime shuts down.
pub async fn keep_alive() {
    while tokio::task::spawn_blocking(|| ()).await.is_ok() {
        tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
    }
}
