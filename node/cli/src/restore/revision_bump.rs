//! Chooses the revision at which a restored store continues.
//!
//! A backup does not know which revisions its store, or an earlier restore of it, has served since. The only number
//! that orders all of them is the time. So a restored store continues at a revision that grows by 100,000 per second,
//! which is more than a store writes on average. It has at most 14 digits until 2056, as Lua clients print no more.

use anyhow::{Result, bail};
use archive::Timestamp;
use backup::RestoreSteps;
use clap::Args;
use client::admin::calls;
use client::admin::import::ImportStepSender;
use storage::machine::RecoveryCommand;

use crate::keyspace_client::AdminTarget;

/// Covers the writes that follow the last known revision of a store that is ahead of the clock.
const UNSEEN_WRITES: u64 = RecoveryCommand::REVISION_JUMP as u64;

/// The Unix time at which the revision of a restored store would be 0: the start of 2025. Neither this nor the rate may
/// change so that a later restore gets a lower revision.
const CLOCK_START_SECONDS: u64 = 1_735_689_600;
const MICROSECONDS_PER_REVISION: u128 = 10;

/// The options for the revision of a restored store.
#[derive(Clone, Debug, Args)]
pub(crate) struct RevisionBump {
    /// Keeps the backup's revision and history, for a copy that no client of the original will use [default: continues
    /// above all revisions that clients have seen, and compacts the history]
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    keep_revisions: bool,
    /// Raises the revision by this number instead. It must exceed all writes, recoveries and restores since the backup
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    bump_revision: u64,
    /// Marks all earlier revisions as compacted, so that clients that resume from one get an error and read
    /// again; must be used with --bump-revision
    #[arg(long)]
    mark_compacted: bool,
}

impl RevisionBump {
    /// Returns the bump that the options state, or `None` if the clock decides.
    pub(crate) fn stated(&self) -> Result<Option<u64>> {
        // etcd has the same rule. Without a compaction, a client that resumes from an earlier revision would silently
        // miss changes.
        if self.mark_compacted != (self.bump_revision > 0) {
            bail!("--mark-compacted and a --bump-revision above 0 must be used together");
        }
        Ok((self.keep_revisions || self.mark_compacted).then_some(self.bump_revision))
    }
}

/// Returns the bump for `steps` into the keyspace `name`: that of an earlier run, or one by the cluster's clock.
pub(crate) fn resume_or_choose_bump(
    admin: &AdminTarget,
    name: &str,
    steps: &RestoreSteps,
    recent: Option<i64>,
) -> Result<u64> {
    // The keyspace may not exist yet. If it only fails to respond, its log rejects another bump.
    let info = ImportStepSender::new(name, &admin.client())?.read_info().ok();
    match info.and_then(|info| steps.find_bump(&info.copied?)) {
        Some(bump) => Ok(bump),
        None => {
            let time = admin.nodes().client().send(&calls::read_import_info())?.unix_millis;
            choose_bump(
                steps.file_summary().revision,
                recent,
                time.map_or_else(Timestamp::now, Timestamp),
            )
        }
    }
}

/// Returns the bump for a backup with `revision` that is restored at `time`. `recent` is one of the last revisions of
/// its store, if a cluster or an archive knows one.
pub(crate) fn choose_bump(revision: i64, recent: Option<i64>, time: Timestamp) -> Result<u64> {
    let (clock, known) = (clock_revision(time), revision.max(recent.unwrap_or(0)));
    // A watch resumes one revision after the last that it has seen, and must find that one compacted.
    if known < clock - 1 {
        return Ok(clock.abs_diff(revision));
    }
    // A recovery or a stated bump has taken the store ahead of the clock.
    if recent.is_none() {
        bail!(
            "the backup's revision {revision} is ahead of the time {time}, so no revision is known to be unused. \
             Correct the clock, or add --bump-revision {UNSEEN_WRITES} --mark-compacted, with a higher number than in \
             any earlier restore of this backup"
        );
    }
    Ok(known.abs_diff(revision) + UNSEEN_WRITES)
}

/// Returns the revision at which a store continues if it is restored at `time`.
pub(crate) fn clock_revision(time: Timestamp) -> i64 {
    let elapsed = time.since(Timestamp::from_unix_seconds(CLOCK_START_SECONDS));
    i64::try_from(elapsed.as_micros() / MICROSECONDS_PER_REVISION).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 6_431_040_000_000;

    fn restored(revision: i64, recent: Option<i64>, seconds_later: u64) -> Option<i64> {
        let time = Timestamp::from_unix_seconds(1_800_000_000 + seconds_later);
        Some(revision + choose_bump(revision, recent, time).ok()?.cast_signed())
    }

    #[test]
    fn a_later_restore_continues_higher_whichever_backup_it_uses() {
        assert_eq!(restored(7, None, 0), Some(NOW));
        for revision in [7, NOW + 500] {
            assert_eq!(restored(revision, None, 1), Some(NOW + 100_000));
        }
    }

    #[test]
    fn a_revision_has_at_most_14_digits_for_decades() {
        let start_of_2056 = Timestamp::from_unix_seconds(2_713_910_400);
        assert!(clock_revision(start_of_2056) < 10_i64.pow(14));
    }

    #[test]
    fn a_store_that_is_ahead_of_the_clock_needs_a_recent_revision() {
        assert_eq!(
            [restored(NOW - 2, None, 0), restored(NOW - 1, None, 0)],
            [Some(NOW), None]
        );
        assert_eq!(restored(7, Some(NOW + 5), 0), Some(NOW + 1_000_000_005));
        assert_eq!(restored(NOW + 5, Some(7), 0), Some(NOW + 1_000_000_005));
    }
}
