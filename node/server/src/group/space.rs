//! Watches the disk of the data folder: the room on it, and whether the state gets there.
//!
//! A disk that is full breaks the first write that does not fit, and the first failure of the journal ends the node (A5).
//! So the node stops earlier: if free space falls below a reserve, the core accepts no more writes, and unfinished ones
//! still fit. The core continues by itself when there is space again. Even earlier, when space becomes scarce, the core
//! drops the part of the log that it keeps only for other nodes.
//!
//! This thread also detects failed background writes of the state, which end the node like any failed write. It detects
//! them without new writes, and while a write is blocked by the failure. The journal has its own check.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use base::failure::{Failure, during};
use base::space::free_and_total;
use base::worker::Worker;
use paxos::DiskSpace;
use status::Space;
use tokio::sync::watch;
use tracing::{error, info, warn};

/// How often the disk is asked while there is ample room …
const CALM: Duration = Duration::from_secs(1);
/// … and while there is not: a busy node writes some hundred megabytes a second.
const TENSE: Duration = Duration::from_millis(50);
/// So much room that the disk is asked seldom, in reserves.
const CALM_RESERVES: u64 = 4;
/// So much room that something may be kept for others, in reserves.
const AMPLE_RESERVES: u64 = 2;

/// The thread that asks. Dropping it ends it.
pub(super) struct Watchman {
    _worker: Worker,
}

/// Checks the disk once, then starts the thread. The thread calls `told` if free space is not ample, and
/// after every change. It ends when `told` returns false, because its receiver is gone, or when `sound`
/// returns false, because the state has failed.
pub(super) fn start(
    dir: &Path,
    reserve: u64,
    space: watch::Sender<Space>,
    told: impl Fn(DiskSpace) -> bool + Send + 'static,
    sound: impl Fn() -> bool + Send + 'static,
) -> Result<Watchman, Failure> {
    let mut watch = Watch {
        dir: dir.to_owned(),
        reserve,
        space,
        unreadable: false,
    };
    let mut level = watch.look(DiskSpace::Ample);
    let work = move |stopped: &Receiver<()>| {
        if level != DiskSpace::Ample && !told(level) {
            return;
        }
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(watch.pause()) {
            let now = watch.look(level);
            if (now != level && !told(now)) || !sound() {
                return;
            }
            level = now;
        }
    };
    let worker =
        Worker::start("space", work).map_err(during("cannot start the thread that watches the disk's room"))?;
    Ok(Watchman { _worker: worker })
}

struct Watch {
    dir: PathBuf,
    reserve: u64,
    space: watch::Sender<Space>,
    unreadable: bool,
}

impl Watch {
    fn pause(&self) -> Duration {
        if self.space.borrow().free_bytes > self.reserve.saturating_mul(CALM_RESERVES) {
            CALM
        } else {
            TENSE
        }
    }

    /// Reads the free space and publishes it. The result also depends on the one `before`, to avoid frequent changes.
    fn look(&mut self, before: DiskSpace) -> DiskSpace {
        let (free, total) = match free_and_total(&self.dir) {
            Ok(bytes) => bytes,
            Err(reason) => {
                // An unreadable value does not count as a full disk. If the disk is full, a write will fail.
                if !std::mem::replace(&mut self.unreadable, true) {
                    warn!(dir = %self.dir.display(), %reason, "cannot ask how much room the disk has");
                }
                return before;
            }
        };
        self.unreadable = false;
        let now = judge(free, self.reserve, before);
        let (enough, enough_before) = (now != DiskSpace::Exhausted, before != DiskSpace::Exhausted);
        self.space.send_replace(Space {
            free_bytes: free,
            total_bytes: total,
            reserve_bytes: self.reserve,
            enough,
        });
        let (dir, reserve) = (self.dir.display(), self.reserve);
        match (enough_before, enough) {
            (true, false) => error!(
                %dir, free, reserve,
                "less room on the disk than storage.reserve_bytes: this node takes no more writes until there is more"
            ),
            (false, true) => info!(%dir, free, reserve, "there is room on the disk again: this node takes writes"),
            _ => {}
        }
        now
    }
}

/// Below the reserve there is not enough, below some reserves it is scarce.
fn judge(free: u64, reserve: u64, before: DiskSpace) -> DiskSpace {
    if !suffices(free, reserve, before != DiskSpace::Exhausted) {
        DiskSpace::Exhausted
    } else if !suffices(free, reserve.saturating_mul(AMPLE_RESERVES), before == DiskSpace::Ample) {
        DiskSpace::Scarce
    } else {
        DiskSpace::Ample
    }
}

/// Whether this much is free. After a shortage an eighth more is required, to avoid frequent changes.
pub(super) fn suffices(free: u64, least: u64, before: bool) -> bool {
    free >= if before { least } else { least.saturating_add(least / 8) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn what_there_is_does_not_flutter() {
        use DiskSpace::{Ample, Exhausted, Scarce};
        let free = [2000, 1600, 1599, 1799, 1800, 800, 799, 800, 899, 900, 799, 1800];
        let mut level = Ample;
        let seen = free.map(|free| {
            level = judge(free, 800, level);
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
    fn a_real_disk_is_asked_at_once() {
        let dir = tempfile::tempdir().expect("a folder");
        for (reserve, enough) in [(1, true), (1 << 60, false)] {
            let (sender, space) = watch::channel(Space::default());
            let said = Arc::new(AtomicU64::new(0));
            let count = Arc::clone(&said);
            let told = move |level: DiskSpace| {
                assert_eq!(level, DiskSpace::Exhausted);
                count.fetch_add(1, Ordering::Relaxed);
                true
            };
            drop(start(dir.path(), reserve, sender, told, || true).expect("a thread"));
            let seen = *space.borrow();
            assert_eq!(seen.enough, enough, "{seen:?}");
            assert!(seen.free_bytes > 1 && seen.total_bytes >= seen.free_bytes, "{seen:?}");
            assert_eq!(said.load(Ordering::Relaxed), u64::from(!enough));
        }
    }
}
