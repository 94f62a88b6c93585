//! Monitors the disk of the data directory: its free space, and background write errors of the state.
//!
//! On a full disk, the first journal write that does not fit would fail and stop the node (A5). So the node stops
//! writing earlier: when free space falls below a reserve, the core accepts no more writes, and those in progress still
//! fit. The core resumes automatically when space is freed. Even earlier, when space becomes scarce, the core trims the
//! log entries that it retains only for other nodes.
//!
//! This thread also detects failed background writes of the state, which stop the node like any other failed write.
//! Polling finds such a failure even if no new writes arrive, or if the failure has blocked a write. The journal has
//! its own check.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use base::failure::{FatalError, during};
use base::space::free_and_total;
use base::worker::Worker;
use paxos::DiskSpace;
use status::DiskStatus;
use tokio::sync::watch;
use tracing::{error, info, warn};

/// How often the free space is checked while there is plenty.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the free space is checked when it is low. The interval is short because a busy node writes several hundred
/// megabytes per second.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The free space, in multiples of the reserve, above which the slow interval applies.
const SLOW_POLL_RESERVES: u64 = 4;
/// The free space, in multiples of the reserve, above which log entries may be retained for other nodes.
const AMPLE_RESERVES: u64 = 2;

/// The handle of the monitor thread. Dropping it stops the thread.
pub(super) struct SpaceMonitor {
    _worker: Worker,
}

/// Checks the disk once, then starts the thread. The thread calls `on_change` at the start if space is not ample, and
/// after every change of the level. It exits when `on_change` returns false because its receiver is gone, or when
/// `is_healthy` returns false because the state has failed.
pub(super) fn start(
    dir: &Path,
    reserve: u64,
    space: watch::Sender<DiskStatus>,
    on_change: impl Fn(DiskSpace) -> bool + Send + 'static,
    is_healthy: impl Fn() -> bool + Send + 'static,
) -> Result<SpaceMonitor, FatalError> {
    let mut watch = SpaceChecker {
        dir: dir.to_owned(),
        reserve,
        space,
        unreadable: false,
    };
    let mut level = watch.check(DiskSpace::Ample);
    let work = move |stopped: &Receiver<()>| {
        if level != DiskSpace::Ample && !on_change(level) {
            return;
        }
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(watch.poll_interval()) {
            let now = watch.check(level);
            if (now != level && !on_change(now)) || !is_healthy() {
                return;
            }
            level = now;
        }
    };
    let worker = Worker::start("space", work).map_err(during("cannot start the disk space monitor"))?;
    Ok(SpaceMonitor { _worker: worker })
}

struct SpaceChecker {
    dir: PathBuf,
    reserve: u64,
    space: watch::Sender<DiskStatus>,
    unreadable: bool,
}

impl SpaceChecker {
    fn poll_interval(&self) -> Duration {
        if self.space.borrow().free_bytes > self.reserve.saturating_mul(SLOW_POLL_RESERVES) {
            SLOW_POLL_INTERVAL
        } else {
            FAST_POLL_INTERVAL
        }
    }

    /// Reads the free space, publishes it, and returns its level. The previous level `before` provides hysteresis.
    fn check(&mut self, before: DiskSpace) -> DiskSpace {
        let (free, total) = match free_and_total(&self.dir) {
            Ok(bytes) => bytes,
            Err(reason) => {
                // Failing to read the free space does not count as a full disk. If the disk really is full, a write
                // will fail.
                if !std::mem::replace(&mut self.unreadable, true) {
                    warn!(dir = %self.dir.display(), %reason, "failed to read free disk space");
                }
                return before;
            }
        };
        self.unreadable = false;
        let now = classify(free, self.reserve, before);
        let (enough, enough_before) = (now != DiskSpace::Exhausted, before != DiskSpace::Exhausted);
        self.space.send_replace(DiskStatus {
            free_bytes: free,
            total_bytes: total,
            reserve_bytes: self.reserve,
            enough,
        });
        let (dir, reserve) = (self.dir.display(), self.reserve);
        match (enough_before, enough) {
            (true, false) => error!(
                %dir, free, reserve,
                "free disk space below storage.reserve_bytes, rejecting writes until space is freed"
            ),
            (false, true) => info!(%dir, free, reserve, "free disk space above reserve again, accepting writes"),
            _ => {}
        }
        now
    }
}

/// Returns the level of free space: exhausted below the reserve, and scarce below [`AMPLE_RESERVES`] times the reserve.
fn classify(free: u64, reserve: u64, before: DiskSpace) -> DiskSpace {
    if !has_enough_space(free, reserve, before != DiskSpace::Exhausted) {
        DiskSpace::Exhausted
    } else if !has_enough_space(free, reserve.saturating_mul(AMPLE_RESERVES), before == DiskSpace::Ample) {
        DiskSpace::Scarce
    } else {
        DiskSpace::Ample
    }
}

/// Returns whether at least `least` bytes are free. `before` is the previous result: if it was false, `least` is raised
/// by an eighth, so that the result does not flap.
pub(super) fn has_enough_space(free: u64, least: u64, before: bool) -> bool {
    free >= if before { least } else { least.saturating_add(least / 8) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn the_level_has_hysteresis() {
        use DiskSpace::{Ample, Exhausted, Scarce};
        let free = [2000, 1600, 1599, 1799, 1800, 800, 799, 800, 899, 900, 799, 1800];
        let mut level = Ample;
        let seen = free.map(|free| {
            level = classify(free, 800, level);
            level
        });
        assert_eq!(
            seen,
            [
                Ample, Ample, Scarce, Scarce, Ample, Scarce, Exhausted, Exhausted, Exhausted, Scarce, Exhausted, Ample
            ]
        );
    }

    #[test]
    fn the_disk_is_checked_at_the_start() {
        let dir = tempfile::tempdir().expect("a directory");
        for (reserve, enough) in [(1, true), (1 << 60, false)] {
            let (sender, space) = watch::channel(DiskStatus::default());
            let said = Arc::new(AtomicU64::new(0));
            let count = Arc::clone(&said);
            let on_change = move |level: DiskSpace| {
                assert_eq!(level, DiskSpace::Exhausted);
                count.fetch_add(1, Ordering::Relaxed);
                true
            };
            drop(start(dir.path(), reserve, sender, on_change, || true).expect("a thread"));
            let seen = *space.borrow();
            assert_eq!(seen.enough, enough, "{seen:?}");
            assert!(seen.free_bytes > 1 && seen.total_bytes >= seen.free_bytes, "{seen:?}");
            assert_eq!(said.load(Ordering::Relaxed), u64::from(!enough));
        }
    }
}
