//! A keyspace that follows a live etcd, until `synod take-over --switch` opens it.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// Seconds without a step after which the command counts as stopped.
const SILENCE: u64 = 60;

/// How far a take-over is. Times are in seconds since 1970, by the clock of the command's machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The address of the old etcd.
    pub source: String,
    /// Whether the keyspace opens for a rehearsal, while the old etcd goes on.
    pub trial: bool,
    /// Whether it was given up.
    pub abandoned: bool,
    /// Whether all keys were copied once.
    pub copied: bool,
    /// The number of keys in the copy.
    pub keys: u64,
    /// The revisions that the copy lacked at the command's last step.
    pub behind: u64,
    /// The time of that step.
    pub seen: u64,
    /// The end of the last comparison of all keys, if they were equal and nothing was missed since.
    pub equal: Option<u64>,
}

impl TakeOver {
    /// The present time.
    #[must_use]
    pub fn now() -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.map_or(0, |since| since.as_secs())
    }

    /// How long ago a time was, as in "2 min".
    #[must_use]
    pub fn age(time: u64) -> String {
        match TakeOver::now().saturating_sub(time) {
            seconds @ ..120 => format!("{seconds} s"),
            seconds @ ..7200 => format!("{} min", seconds / 60),
            seconds => format!("{} h", seconds / 3600),
        }
    }
}

impl fmt::Display for TakeOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TakeOver { source, keys, .. } = self;
        if self.abandoned {
            return write!(
                f,
                "the take-over of {source} is given up; repeat --give-up to delete the copy"
            );
        }
        write!(f, "follows {source}{}: ", if self.trial { " for a trial" } else { "" })?;
        if TakeOver::now().saturating_sub(self.seen) > SILENCE {
            return write!(
                f,
                "no step for {}, is `synod take-over` running?",
                TakeOver::age(self.seen)
            );
        }
        match self.behind {
            0 => write!(f, "in step, ")?,
            behind => write!(f, "{behind} revisions behind, ")?,
        }
        match self.equal {
            Some(time) => write!(f, "{keys} keys equal {} ago", TakeOver::age(time)),
            None if self.copied => write!(f, "{keys} keys are being compared"),
            None => write!(f, "{keys} keys copied so far"),
        }
    }
}
