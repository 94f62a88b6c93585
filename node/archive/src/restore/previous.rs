//! Restores a point from before an archive's first base, together with the objects at its previous URL (H13).
//!
//! A cluster whose disks were copied or rolled back keeps its IDs, so the previous URL may have another history.

use std::path::Path;

use settings::keyspace::DEFAULT;

use super::plan::{self, Plan};
use super::{ArchiveReader, Progress, ReplayedState, RestoreError, Target};
use crate::{Bucket, History, Point, StoredObject};

impl ArchiveReader {
    /// Replays up to `target`. Uses the previous URL only if the archive alone lacks that point.
    pub(super) fn replay_with_previous(
        &self,
        both: &History,
        target: Target,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<ReplayedState, RestoreError> {
        let Some(bucket) = both.bucket().without_previous() else {
            return self.replay(both, target, work_dir, report);
        };
        let own = self.block_on(History::locate(bucket, both.id().clone()))?;
        let both = &self.join_previous(&own, both.bucket())?;
        let refusal = match self.replay(&own, target, work_dir, report) {
            Err(refusal @ (RestoreError::BeforeStart { .. } | RestoreError::Gap { .. })) => refusal,
            Err(RestoreError::NoBase) => {
                self.check_cluster_ancestry(both, &own, work_dir, report)?;
                return self.replay_dated(both, target, work_dir, report);
            }
            replayed => return replayed,
        };
        let mut bases = self.block_on(own.bases())?.into_iter();
        let next = bases.find(|base| !target.is_after(base.name)).ok_or(refusal)?;
        self.check_ancestry(both, next, work_dir, report)?;
        let replayed = self.replay_dated(both, target, work_dir, report)?;
        if replayed.replay.machine.progress().applied > next.name.slot {
            return Err(RestoreError::UnrelatedPrevious);
        }
        Ok(replayed)
    }

    /// Returns `own` together with its objects at the previous URL of `both`, which may be in another directory (H16).
    fn join_previous(&self, own: &History, both: &Bucket) -> Result<History, RestoreError> {
        let mut both = both.clone();
        if let Some(bucket) = both.only_previous() {
            let previous = self.block_on(History::locate(bucket, own.id().clone()))?;
            both = both.with_previous_directory(own.directory(), previous.directory());
        }
        Ok(own.in_bucket(both))
    }

    /// Replays the objects at both URLs. A backfill after a restart has no times, and may overlap segments at the previous
    /// URL that have them. Those then give the state, if it belongs to the same history.
    fn replay_dated(
        &self,
        both: &History,
        target: Target,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<ReplayedState, RestoreError> {
        let combined = self.replay(both, target, work_dir, report);
        let (last_dated, undated_until) = match &combined {
            Ok(state) if state.undated_until.is_some() => {
                (state.replay.machine.progress().applied, state.undated_until)
            }
            Err(RestoreError::Undated { before, .. }) => (before.slot, None),
            _ => return combined,
        };
        let Some(bucket) = both.bucket().only_previous() else {
            return combined;
        };
        let previous = self.block_on(History::locate(bucket, both.id().clone()))?;
        let dated = match self.replay(&previous, target, work_dir, report) {
            // No key has changed between this end and the target.
            Err(RestoreError::AfterEnd { end, .. }) if combined.is_ok() => ReplayedState {
                undated_until,
                ..self.replay(&previous, Target::Slot(end.slot), work_dir, report)?
            },
            Err(error) if is_outside_windows(&error) => return combined,
            dated => dated?,
        };
        let reached = dated.replay.machine.progress();
        if reached.applied < last_dated {
            return combined;
        }
        match self.replay(both, Target::Slot(reached.applied), work_dir, report) {
            Ok(confirmed) if confirmed.replay.machine.progress().digest == reached.digest => Ok(dated),
            Err(error) if !is_outside_windows(&error) => Err(error),
            _ => combined,
        }
    }

    /// For a keyspace without a base at the new URL, `default` shows whether both URLs have the same history.
    fn check_cluster_ancestry(
        &self,
        both: &History,
        own: &History,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<(), RestoreError> {
        let (bucket, id) = (own.bucket(), own.id());
        let ids = self.block_on(History::list_cluster(bucket, &id.cluster, id.cluster_id))?;
        let default = ids.into_iter().find(|id| id.keyspace == DEFAULT);
        let default = self.block_on(History::locate(bucket.clone(), default.ok_or(RestoreError::NoBase)?))?;
        let first = *self.block_on(default.bases())?.first().ok_or(RestoreError::NoBase)?;
        self.check_ancestry(&self.join_previous(&default, both.bucket())?, first, work_dir, report)
    }

    /// Fails unless the objects before `base` lead to its state. The digest covers all earlier entries.
    fn check_ancestry(
        &self,
        both: &History,
        base: StoredObject<Point>,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<(), RestoreError> {
        let (mut timeline, target) = (self.block_on(both.timeline())?, Target::Slot(base.name.slot));
        timeline.bases.retain(|other| other.name != base.name);
        let refusal = || match (plan::refusal(&timeline, target), timeline.windows().pop()) {
            // The history continues at `base`. Callers would take `AfterEnd` for an idle keyspace, and restore that end.
            (RestoreError::AfterEnd { .. }, Some(before)) => RestoreError::Gap {
                target,
                before,
                after: Some(base.name),
            },
            (refusal, _) => refusal,
        };
        let plan = Plan::new(&timeline, target).ok_or_else(refusal)?;
        let reached = self
            .replay_plan(both, &plan, target, work_dir, report)?
            .replay
            .machine
            .progress();
        if reached.digest != self.read_base(both, base, &mut |_| true)?.progress.digest {
            return Err(RestoreError::UnrelatedPrevious);
        }
        Ok(())
    }
}

/// Returns whether an error only says that the archive lacks the target.
fn is_outside_windows(error: &RestoreError) -> bool {
    use RestoreError::{AfterEnd, BeforeStart, Gap, NoBase};

    matches!(error, NoBase | BeforeStart { .. } | Gap { .. } | AfterEnd { .. })
}
