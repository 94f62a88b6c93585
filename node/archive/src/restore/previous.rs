//! Restores a point from before an archive's first base, together with the objects at its previous URL (H13).
//!
//! A cluster whose disks were copied or rolled back keeps its IDs, so the previous URL may have another history.

use std::path::Path;

use super::plan::{self, Plan};
use super::{ArchiveReader, Progress, ReplayedState, RestoreError, Target};
use crate::{History, Point, StoredObject};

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
        let own = History::new(bucket, both.id().clone());
        let refusal = match self.replay(&own, target, work_dir, report) {
            Err(refusal @ (RestoreError::BeforeStart { .. } | RestoreError::Gap { .. })) => refusal,
            replayed => return replayed,
        };
        let mut bases = self.block_on(own.bases())?.into_iter();
        let next = bases.find(|base| !target.is_after(base.name)).ok_or(refusal)?;
        self.check_ancestry(both, next, work_dir, report)?;
        let replayed = self.replay(both, target, work_dir, report)?;
        if replayed.replay.machine.progress().applied > next.name.slot {
            return Err(RestoreError::UnrelatedPrevious);
        }
        Ok(replayed)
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
        let plan = Plan::new(&timeline, target).ok_or_else(|| plan::refusal(&timeline, target))?;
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
