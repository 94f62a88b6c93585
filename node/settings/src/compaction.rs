//! Settings of automatic compaction.

use std::time::Duration;

use super::keys::{self, SettingsReader};
use super::units;
use super::value_error::ValueError;

/// Settings of automatic compaction.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct CompactionSettings {
    /// How much history to keep.
    pub keep: Retention,
    /// How often the leader checks whether to compact.
    pub interval: Duration,
    /// Whether a replica that runs out of space may keep less than `keep`.
    pub early: bool,
}

/// The amount of history to keep.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Retention {
    /// All history, until a client compacts.
    Everything,
    /// This number of revisions.
    Revisions(i64),
    /// The versions written within this duration, and the last version before it.
    Age(Duration),
}

/// The lower bound of the interval, because each compaction makes every node scan its store.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

impl CompactionSettings {
    pub(super) fn read(keys: &mut SettingsReader) -> Option<CompactionSettings> {
        let mode = keys.or("compaction.mode", "off", |text| {
            ["off", "revisions", "age"]
                .into_iter()
                .find(|mode| *mode == text)
                .ok_or_else(|| ValueError::CompactionMode(text.to_owned()))
        });
        let keep = match mode {
            Some("revisions") => {
                let count = |text: &str| keys::integer(text, 1..=u64::from(u32::MAX));
                keys.or("compaction.keep", 10_000, count)
                    .map(|count| Retention::Revisions(i64::try_from(count).unwrap_or(i64::MAX)))
            }
            Some("age") => keys
                .or("compaction.keep", Duration::from_secs(3600), units::duration)
                .map(Retention::Age),
            // With compaction off, `compaction.keep` is accepted but ignored.
            _ => keys
                .or("compaction.keep", (), |_| Ok(()))
                .map(|()| Retention::Everything),
        };
        let interval = keys.or("compaction.interval", Duration::from_secs(300), units::duration);
        let early = keys.or("compaction.early", false, keys::boolean);
        let compaction = CompactionSettings {
            keep: keep?,
            interval: interval?,
            early: early?,
        };
        mode?;
        if compaction.interval < MIN_INTERVAL {
            keys.add_error(
                "compaction.interval",
                "is shorter than a second: the nodes would spend most of their time compacting",
            );
        }
        Some(compaction)
    }
}
