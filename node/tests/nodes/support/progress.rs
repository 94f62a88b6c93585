//! Waits for progress.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::{Cluster, TIMEOUT};

/// Waits until the number of acknowledged writes has grown by `more`.
pub(crate) async fn wait_for(written: &AtomicU64, more: u64, cluster: &Cluster) {
    let target = written.load(Ordering::Relaxed) + more;
    let begin = Instant::now();
    while written.load(Ordering::Relaxed) < target {
        assert!(
            begin.elapsed() < TIMEOUT,
            "no writes for {TIMEOUT:?}\n{}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
