//! Monitors the disk of the data directory: its free space, and background write errors of the state.
//!
//! On a full disk, the first journal write that does not fit would fail and stop the node (A5). So the node stops
//! writing earlier: when free space falls below a reserve, the core accepts no more writes, and those in progress still
//! fit. The core resumes automatically when space is freed. Even earlier, when space becomes scarce, the core trims the
//! log entries that it retains only for other nodes.
//!
//! This task also detects failed background writes of the state, which stop the node like any other failed write.
//! Polling finds such a failure even if no new writes arrive, or if the failure has blocked a write. The journal has
//! its own check.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::space::{free_and_total, has_enough_space, is_out_of_inodes};
use base::task_pool::{TaskHandle, TaskPool};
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

/// Checks the disk once, then starts the task. Publishes the free bytes on `space`, and each change of the level on
/// `levels`. The task ends when `is_healthy` returns false because the state has failed.
pub(super) fn start(
    pool: &TaskPool,
    dir: &Path,
    reserve: u64,
    space: watch::Sender<DiskStatus>,
    levels: watch::Sender<DiskSpace>,
    is_healthy: impl Fn() -> bool + Send + 'static,
) -> TaskHandle {
    let mut watch = SpaceChecker {
        dir: dir.to_owned(),
        reserve,
        space,
        unreadable: false,
    };
    let mut check = move || {
        let before = *levels.borrow();
        let now = watch.check(before);
        if now != before {
            levels.send_replace(now);
        }
        watch.poll_interval()
    };
    pool.spawn(check(), move || {
        let rest = check();
        is_healthy().then_some(rest)
    })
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
            (true, false) if is_out_of_inodes(&self.dir) => {
                error!(%dir, "file system is out of inodes (df -i), rejecting writes until files are removed");
            }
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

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
        let pool = TaskPool::start("test").expect("threads");
        for (reserve, enough) in [(1, true), (1 << 60, false)] {
            let (sender, space) = watch::channel(DiskStatus::default());
            let (levels, level) = watch::channel(DiskSpace::Ample);
            drop(start(&pool, dir.path(), reserve, sender, levels, || true));
            let seen = *space.borrow();
            assert_eq!(seen.enough, enough, "{seen:?}");
            assert!(seen.free_bytes > 1 && seen.total_bytes >= seen.free_bytes, "{seen:?}");
            assert_eq!(*level.borrow() == DiskSpace::Exhausted, !enough);
        }
    }

    #[test]
    fn a_monitor_that_hangs_does_not_stall_another() {
        let dir = tempfile::tempdir().expect("a directory");
        let pool = TaskPool::start("test").expect("threads");
        // Each health check reports that it has begun, and then hangs until the test lets it continue.
        let start_monitor = || {
            let ((begun, has_begun), (resume, may_resume)) = (sync_channel(1), sync_channel(1));
            let (space, levels) = (watch::Sender::default(), watch::Sender::new(DiskSpace::Ample));
            let is_healthy = move || begun.send(()).is_ok() && may_resume.recv().is_ok();
            let monitor = start(&pool, dir.path(), 1 << 60, space, levels, is_healthy);
            // A tuple is dropped in order, so the check is released before the monitor waits for it.
            (has_begun, resume, monitor)
        };
        let timeout = Duration::from_secs(120);
        let hanging = start_monitor();
        hanging.0.recv_timeout(timeout).expect("the first check begins");
        let healthy = start_monitor();
        for _ in 0..3 {
            healthy
                .0
                .recv_timeout(timeout)
                .expect("the other monitor keeps checking");
            healthy.1.send(()).expect("the check waits");
        }
    }
}
