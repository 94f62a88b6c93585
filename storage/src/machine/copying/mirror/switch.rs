//! The order of a switch: the original stops taking writes before its mirror begins, and takes them again only if the mirror never will (B11).
//!
//! The original is stopped by a *fence*: alarms that have the number of the command's turn. Each turn has its own fence, and the
//! original takes no writes while any fence is up. So a command that removes a fence never removes that of a later switch.

use super::super::super::alarms::{Alarm, AlarmChange, Alarms};
use super::super::super::slip::{Slip, slips};
use super::super::Copied;
use super::{Mirror, Objection};

/// What a command does next in a switch.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Switch {
    /// Raises the fence of its turn.
    Fence,
    /// Brings the mirror to the original's last revision, with its leases.
    Drain,
    /// Proposes `Open`.
    Open,
    /// Proposes a `Claim`, to learn that its `Open` has taken effect or never will.
    Void,
    /// Removes the fence of its turn.
    Lift,
    /// Nothing: the mirror takes writes.
    Opened,
    /// Nothing: the original takes writes. The command must not use its turn again.
    Undone,
}

/// The result of a step.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It has taken effect.
    Done,
    /// The mirror has refused its last attempt.
    Refused(Objection),
    /// It has failed, but may have taken effect, or take it later.
    Unknown,
}

impl Switch {
    /// The step after this one.
    #[must_use]
    pub fn after(self, outcome: Outcome) -> Switch {
        use Outcome::{Done, Refused, Unknown};
        match (self, outcome) {
            (Switch::Opened | Switch::Undone, _) => self,
            (_, Refused(Objection::Open)) | (Switch::Open, Done) => Switch::Opened,
            (Switch::Fence, Unknown) if slips(Slip::FenceAssumed) => Switch::Drain,
            (Switch::Fence, Done) => Switch::Drain,
            (Switch::Drain, Done) => Switch::Open,
            // No other command opens in this turn.
            (Switch::Fence | Switch::Drain, _) => Switch::Lift,
            (Switch::Open, Unknown) if slips(Slip::LiftedFirst) => Switch::Lift,
            (Switch::Void, Done | Refused(Objection::OtherTurn | Objection::Abandoned)) => Switch::Lift,
            (Switch::Open | Switch::Void, _) => Switch::Void,
            (Switch::Lift, Done) => Switch::Undone,
            (Switch::Lift, _) => Switch::Lift,
        }
    }
}

impl Mirror {
    /// Whether an alarm of the original is a fence of this mirror.
    #[must_use]
    pub fn has_fence(&self, alarm: u64) -> bool {
        alarm >> u32::BITS == u64::from(self.origin.mark)
    }

    /// Whether any command may remove this alarm. That stays true, however old this progress is.
    #[must_use]
    pub fn has_outlived(&self, alarm: u64) -> bool {
        self.has_fence(alarm) && (self.abandoned || alarm < self.turn || slips(Slip::FenceShared))
    }
}

impl Copied {
    /// The alarm that fences an open mirror in its turn, for the way back to etcd.
    #[must_use]
    pub fn fence(&self) -> Option<AlarmChange> {
        let mirror = self.mirror.as_ref().filter(|_| self.open)?;
        Some(AlarmChange {
            raise: true,
            alarm: Alarm::Corrupt,
            member: mirror.turn,
        })
    }

    /// Whether that [fence](Copied::fence) is among these alarms.
    #[must_use]
    pub fn is_handed_back(&self, alarms: &Alarms) -> bool {
        self.fence()
            .is_some_and(|fence| alarms.0.contains(&(fence.alarm, fence.member)))
    }
}
