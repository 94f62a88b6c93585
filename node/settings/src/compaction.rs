//! Settings of automatic compaction.

use std::time::Duration;

use super::keys::{self, Keys};
use super::units;

/// Settings of automatic compaction by the leader.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// How much history to keep.
    pub keep: Keep,
    /// How often the leader checks whether to compact.
    pub interval: Duration,
}

/// The amount of history to keep.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Keep {
    /// All history, until a client compacts.
    Everything,
    /// This number of revisions.
    Revisions(i64),
    /// The versions written within this duration, and the last version before it.
    Age(Duration),
}

/// The lower bound of the interval, because each compaction makes every node scan its store.
const LEAST_INTERVAL: Duration = Duration::from_secs(1);

impl Compaction {
    pub(super) fn read(keys: &mut Keys) -> Option<Compaction> {
        let mode = keys.or("compaction.mode", "off", |text| {
            ["off", "revisions", "age"]
                .into_iter()
                .find(|mode| *mode == text)
                .ok_or_else(|| format!("\"{text}\" is none of \"off\", \"revisions\", \"age\""))
        });
        let keep = match mode {
            Some("revisions") => {
                let count = |text: &str| keys::integer(text, 1..=u64::from(u32::MAX));
                keys.or("compaction.keep", 10_000, count)
                    .map(|count| Keep::Revisions(i64::try_from(count).unwrap_or(i64::MAX)))
            }
            Some("age") => keys
                .or("compaction.keep", Duration::from_secs(3600), units::duration)
                .map(Keep::Age),
            // The key is accepted but unused, because it has a meaning only in the other modes.
            _ => keys.or("compaction.keep", (), |_| Ok(())).map(|()| Keep::Everything),
        };
        let interval = keys.or("compaction.interval", Duration::from_secs(300), units::duration);
        let compaction = Compaction {
            keep: keep?,
            interval: interval?,
        };
        mode?;
        if compaction.interval < LEAST_INTERVAL {
            keys.fault(
                "compaction.interval",
                "is shorter than a second: the nodes would spend most of their time compacting",
            );
        }
        Some(compaction)
    }
}
