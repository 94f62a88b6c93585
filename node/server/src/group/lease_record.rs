//! D4: records `reads.lease` next to the journal, so that a node that restarts with a shorter lease, or none, still
//! waits for the leases that it has granted.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::failure::FatalError;
use paxos::LeaseOptions;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::number_file;

/// The name of the file in the log's directory. It contains the duration in nanoseconds.
const FILE: &str = "LEASE-DURATION";

pub(super) struct LeaseRecord {
    dir: PathBuf,
    configured: Duration,
    /// The longest lease that an earlier process may have granted. Older builds have recorded nothing, so it is at
    /// least the configured one.
    pub(super) longest: Duration,
    /// The lease that this process may grant: the configured one, unless that cannot be recorded.
    pub(super) lease: Option<LeaseOptions>,
}

impl LeaseRecord {
    /// Reads the record, and raises it to `lease`. A failed write is not an error, because a node must start on a full
    /// disk. A failed read is, because the node would not know how long to wait (C12).
    pub(super) fn open(dir: &Path, mut lease: Option<LeaseOptions>) -> Result<LeaseRecord, FatalError> {
        let configured = lease.map_or(Duration::ZERO, |lease| lease.duration);
        let recorded = recorded_lease(dir)?;
        if recorded > configured {
            warn!(wait = ?recorded, file = FILE, "reads.lease was shortened, not voting in elections until earlier leases have expired");
        } else if recorded < configured
            && let Err(error) = save(dir, configured)
        {
            warn!(%error, file = FILE, "cannot record the lease duration, ignoring reads.lease until the next start");
            lease = None;
        }
        Ok(LeaseRecord {
            dir: dir.to_owned(),
            configured,
            longest: recorded.max(configured),
            lease,
        })
    }

    /// Lowers the record to the configured duration once all earlier leases have expired.
    pub(super) async fn lower_after_expiry(self) {
        if self.longest > self.configured {
            tokio::time::sleep(self.longest).await;
            if let Ok(Err(error)) = spawn_blocking(move || save(&self.dir, self.configured)).await {
                warn!(%error, file = FILE, "cannot record the shorter lease duration, the next start waits again");
            }
        }
    }
}

/// Returns the longest lease that the log in `dir` may have granted under `reads.lease`.
pub(crate) fn recorded_lease(dir: &Path) -> Result<Duration, FatalError> {
    let rows = number_file::load(dir, FILE).map_err(|error| {
        FatalError(format!(
            "cannot read {}: {error}. If the file is damaged, keep this node stopped for the longest reads.lease that it \
             has used, then delete the file",
            dir.join(FILE).display()
        ))
    })?;
    Ok(rows
        .first()
        .map_or(Duration::ZERO, |&[nanos]| Duration::from_nanos(nanos)))
}

fn save(dir: &Path, duration: Duration) -> io::Result<()> {
    number_file::save(dir, FILE, &[[u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)]])
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: LeaseOptions = LeaseOptions {
        duration: Duration::from_millis(20),
        drift_ppm: 0,
    };

    #[tokio::test]
    async fn a_longer_lease_is_remembered_until_a_process_has_outlasted_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |lease| LeaseRecord::open(dir.path(), lease).expect("it is readable");
        assert_eq!(start(Some(LEASE)).lease, Some(LEASE));
        for _ in 0..2 {
            assert_eq!(start(None).longest, LEASE.duration);
        }
        start(None).lower_after_expiry().await;
        assert_eq!(start(None).longest, Duration::ZERO);
    }

    #[test]
    fn a_record_that_is_damaged_or_unreadable_is_not_taken_for_a_missing_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join(FILE);
        std::fs::write(&file, "60000000000\n").expect("it is writable");
        assert!(LeaseRecord::open(dir.path(), Some(LEASE)).is_err());
        std::fs::remove_file(&file)
            .and_then(|()| std::fs::create_dir(&file))
            .expect("it is writable");
        assert!(LeaseRecord::open(dir.path(), None).is_err());
    }

    #[test]
    fn a_lease_that_cannot_be_recorded_is_awaited_but_not_granted() {
        let dir = tempfile::tempdir().expect("a directory");
        let record = LeaseRecord::open(&dir.path().join("missing"), Some(LEASE)).expect("there is no record");
        assert_eq!((record.lease, record.longest), (None, LEASE.duration));
    }
}
