//! The status of a migration, in which a keyspace replicates a live etcd until `synod migrate` performs the cutover.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// After this many seconds without a migration step, `synod migrate` is assumed to have stopped.
const STALL_SECONDS: u64 = 60;

/// The progress of a migration. Times are Unix times in seconds, by the clock of the machine that runs the command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationStatus {
    /// The address of the source etcd.
    pub source: String,
    /// Whether this is a trial, in which the keyspace opens while the source etcd keeps serving.
    pub trial: bool,
    /// Whether the migration was aborted.
    pub abandoned: bool,
    /// Whether the initial copy of all keys is complete.
    pub copied: bool,
    /// The number of keys copied.
    pub keys: u64,
    /// The number of revisions by which the keyspace lagged at the command's last step.
    pub behind: u64,
    /// The time of the command's last step.
    pub seen: u64,
    /// The end time of the last comparison of all keys with the source. `None` unless that comparison found no
    /// difference and no change was missed since.
    pub equal: Option<u64>,
}

impl MigrationStatus {
    /// Returns the current Unix time in seconds.
    #[must_use]
    pub fn now() -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.map_or(0, |since| since.as_secs())
    }

    /// Formats the age of a Unix time, as in "2 min".
    #[must_use]
    pub fn age(time: u64) -> String {
        match MigrationStatus::now().saturating_sub(time) {
            seconds @ ..120 => format!("{seconds} s"),
            seconds @ ..7200 => format!("{} min", seconds / 60),
            seconds => format!("{} h", seconds / 3600),
        }
    }
}

impl fmt::Display for MigrationStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MigrationStatus { source, keys, .. } = self;
        if self.abandoned {
            return write!(
                f,
                "the migration from {source} was aborted; repeat --abort to delete the copied data"
            );
        }
        write!(f, "follows {source}{}: ", if self.trial { " for a trial" } else { "" })?;
        if MigrationStatus::now().saturating_sub(self.seen) > STALL_SECONDS {
            return write!(
                f,
                "no step for {}, is `synod migrate` running?",
                MigrationStatus::age(self.seen)
            );
        }
        match self.behind {
            0 => write!(f, "in sync, ")?,
            behind => write!(f, "{behind} revisions behind, ")?,
        }
        match self.equal {
            Some(time) => write!(f, "{keys} keys equal {} ago", MigrationStatus::age(time)),
            None if self.copied => write!(f, "{keys} keys are being compared"),
            None => write!(f, "{keys} keys copied so far"),
        }
    }
}
