//! Converts a status into the input from which quorum systems are chosen.

use control::system_chooser::ChooserGoal;
pub use control::system_chooser::{MemberFitError, SystemChooser};

use super::{GoalStatus, NodeStatus};

impl From<&GoalStatus> for ChooserGoal {
    fn from(status: &GoalStatus) -> ChooserGoal {
        ChooserGoal {
            survive: status.survive,
            adapt: status.adapt,
            lost: status.lost.clone(),
        }
    }
}

impl NodeStatus {
    /// Returns the chooser of quorum systems for this log.
    #[must_use]
    pub fn system_chooser(&self) -> SystemChooser {
        SystemChooser {
            goal: self.goal.as_ref().map(ChooserGoal::from),
            home: self.home.clone(),
            round_trips: self.round_trips(),
            excluded_disks: self.excluded_disks.clone(),
        }
    }
}
