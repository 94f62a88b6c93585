//! A request to change the configuration, and the reasons to reject one (rules R2, R5, R7, R9).

use core::fmt;

use quorum::{Configuration, Epoch, NodeId};

use crate::ballot::Slot;
use crate::value::CommandId;

/// The content of `Value::Reconfigure`: the ID of the request, and the configuration that should succeed the newest
/// one.
///
/// R2: the epoch of the configuration identifies its predecessor. So a change takes effect at most once, however often
/// it is requested, and if two administrators change the same configuration, the second change is rejected.
#[derive(Clone, PartialEq, Debug)]
pub struct ConfigChange {
    /// The ID of the request. Its origin node responds to the administrator.
    pub id: CommandId,
    /// The new configuration, which takes effect `α` slots after it is chosen.
    pub configuration: Configuration,
}

/// The risks that an administrator accepts explicitly. A change with any other risk is rejected (R5, R7).
///
/// Only the leader that proposes the change checks the waivers. They are not part of the chosen value.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct RiskWaivers {
    /// R5: no phase-2 quorum of the new configuration has caught up, so commands may have to wait until one has.
    pub behind: bool,
    /// R7: the loss of one disk may lose acknowledged writes.
    pub one_disk: bool,
    /// R7: the loss of one failure domain may lose acknowledged writes.
    pub one_zone: bool,
}

impl RiskWaivers {
    /// Accepts no risk.
    pub const NONE: RiskWaivers = RiskWaivers {
        behind: false,
        one_disk: false,
        one_zone: false,
    };
}

/// Why a configuration change is rejected. The reasons of R2 depend only on the log, so all nodes agree on them.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub enum ChangeRejection {
    /// The change does not follow the newest configuration: another change came first, or this one was already made.
    Epoch {
        /// The epoch of the newest configuration, in force or pending. A change must have the next epoch.
        newest: Epoch,
    },
    /// Another change is chosen and not yet in force.
    Pending {
        /// The slot from which the pending change is in force.
        from: Slot,
    },
    /// The window `α` is fixed when the cluster is bootstrapped.
    Alpha {
        /// The required value, in slots.
        alpha: u64,
    },
    /// R2, R9: a node would come back under an incarnation that it may have had before.
    EarlierLife {
        /// The node.
        node: NodeId,
    },
    /// R6: the configuration before the newest one is not retired yet, or another change is being proposed. Try again.
    Unsettled {
        /// The newest configuration.
        newest: Epoch,
    },
    /// R5: too few of the new voters are reachable and caught up to form a quorum of each phase, or none of them can
    /// lead.
    Behind {
        /// The number of voters that are reachable and caught up.
        caught_up: u8,
        /// The total number of voters.
        voters: u8,
    },
    /// R7: this member alone would be a phase-2 quorum, so an acknowledged write could be stored on only one disk.
    OneDisk {
        /// The member.
        node: NodeId,
    },
    /// R7: the voters in this member's zone would form a phase-2 quorum without any other zone.
    OneZone {
        /// The member.
        node: NodeId,
    },
}

impl fmt::Display for ChangeRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeRejection::Epoch { newest } => write!(
                f,
                "the newest configuration has epoch {newest}: the change must have epoch {}",
                newest.0 + 1
            ),
            ChangeRejection::Pending { from } => {
                write!(f, "another change is pending and takes effect at slot {from}")
            }
            ChangeRejection::Alpha { alpha } => write!(
                f,
                "the window is fixed when a cluster is bootstrapped: alpha must be {alpha}"
            ),
            ChangeRejection::EarlierLife { node } => write!(
                f,
                "node {node} would return under an earlier incarnation: give it an incarnation above all that it \
                 has had, and at least the epoch of the change, or give it another node number"
            ),
            ChangeRejection::Unsettled { newest } => {
                write!(
                    f,
                    "epoch {newest} has not fully taken effect, or another change is in progress: try again soon"
                )
            }
            ChangeRejection::Behind { caught_up, voters } => write!(
                f,
                "only {caught_up} of its {voters} voters are reachable and caught up, and they lack a quorum or a node that can lead: nothing could be chosen"
            ),
            ChangeRejection::OneDisk { node } => write!(
                f,
                "node {node} alone would be a phase-2 quorum: if its disk is lost, acknowledged writes are lost"
            ),
            ChangeRejection::OneZone { node } => write!(
                f,
                "the voters in the zone of node {node} would be a phase-2 quorum: if that zone is lost, acknowledged writes \
                 are lost"
            ),
        }
    }
}
