//! The cutover of clients from the source to its mirror (B11), which identifiers call a *switch*. The source stops
//! accepting writes before the mirror accepts any. The source accepts writes again only if it is certain that the
//! mirror will never open.
//!
//! A *fence* stops writes to the source. It consists of alarms that carry the turn number of the migration process.
//! Each turn has its own fence, and the source accepts no writes while any fence is raised. A process that removes its
//! own fence therefore never removes the fence of a later cutover.

use super::super::super::alarms::{Alarm, AlarmChange, Alarms};
use super::super::super::mutant::{StorageMutant, mutated};
use super::super::CopyProgress;
use super::{Mirror, MirrorRejection};

/// The next action of the migration process during a cutover.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum SwitchStep {
    /// Raise the fence for this turn.
    Fence,
    /// Bring the mirror up to the source's last revision, and copy the leases.
    Drain,
    /// Propose `Open`.
    Open,
    /// Propose a `Claim`. Its result shows that the earlier `Open` either has taken effect or never will.
    Void,
    /// Remove the fence for this turn.
    Lift,
    /// Finished: the mirror accepts writes.
    Opened,
    /// Rolled back: the source accepts writes. The process must not use its turn again.
    Undone,
}

/// The result of one action of a cutover.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum SwitchOutcome {
    /// The step has taken effect.
    Done,
    /// The mirror rejected the last attempt of the step.
    Refused(MirrorRejection),
    /// The step failed, but may have taken effect or may still do so.
    Unknown,
}

impl SwitchStep {
    /// Returns the step that follows this one, given its outcome.
    #[must_use]
    pub fn after(self, outcome: SwitchOutcome) -> SwitchStep {
        use SwitchOutcome::{Done, Refused, Unknown};
        match (self, outcome) {
            (SwitchStep::Opened | SwitchStep::Undone, _) => self,
            (_, Refused(MirrorRejection::Open)) | (SwitchStep::Open, Done) => SwitchStep::Opened,
            (SwitchStep::Fence, Unknown) if mutated(StorageMutant::FenceAssumed) => SwitchStep::Drain,
            (SwitchStep::Fence, Done) => SwitchStep::Drain,
            (SwitchStep::Drain, Done) => SwitchStep::Open,
            // Lifting the fence is safe, because no other process proposes `Open` in this turn.
            (SwitchStep::Fence | SwitchStep::Drain, _) => SwitchStep::Lift,
            (SwitchStep::Open, Unknown) if mutated(StorageMutant::LiftedFirst) => SwitchStep::Lift,
            (SwitchStep::Void, Done | Refused(MirrorRejection::OtherTurn | MirrorRejection::Abandoned)) => {
                SwitchStep::Lift
            }
            (SwitchStep::Open | SwitchStep::Void, _) => SwitchStep::Void,
            (SwitchStep::Lift, Done) => SwitchStep::Undone,
            (SwitchStep::Lift, _) => SwitchStep::Lift,
        }
    }
}

impl Mirror {
    /// Returns whether an alarm of the source is a fence of this mirror.
    #[must_use]
    pub fn has_fence(&self, alarm: u64) -> bool {
        alarm >> u32::BITS == u64::from(self.origin.mark)
    }

    /// Returns whether this alarm is an obsolete fence that any process may remove. An obsolete fence stays obsolete,
    /// so a `true` result is reliable even if `self` is outdated.
    #[must_use]
    pub fn is_obsolete_fence(&self, alarm: u64) -> bool {
        self.has_fence(alarm) && (self.abandoned || alarm < self.turn || mutated(StorageMutant::FenceShared))
    }
}

impl CopyProgress {
    /// Returns the alarm that stops writes to an open mirror, for a rollback to etcd. The alarm carries the mirror's
    /// current turn number.
    #[must_use]
    pub fn fence(&self) -> Option<AlarmChange> {
        let mirror = self.mirror.as_ref().filter(|_| self.open)?;
        Some(AlarmChange {
            raise: true,
            alarm: Alarm::Corrupt,
            member: mirror.turn,
        })
    }

    /// Returns whether the [rollback fence](CopyProgress::fence) is among these alarms.
    #[must_use]
    pub fn is_rolled_back(&self, alarms: &Alarms) -> bool {
        self.fence()
            .is_some_and(|fence| alarms.0.contains(&(fence.alarm, fence.member)))
    }
}
