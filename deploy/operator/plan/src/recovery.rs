//! Reports a recovery from a lost quorum, which only an administrator starts and ends.
//!
//! A recovery demotes the lost nodes and replaces quorum systems, so the cluster differs from its resources on purpose.

use serde::Deserialize;

use crate::health::Condition;
use crate::{Reason, StatusNote};

/// The field `recovery` of a node's status. It is present until the lost nodes have rejoined or are removed.
#[derive(Clone, Debug, Deserialize)]
pub struct RecoveryState {
    /// Whether the survivors serve the recovered keyspaces again.
    pub finished: bool,
    /// The names of the lost nodes.
    pub lost: Vec<String>,
}

impl RecoveryState {
    /// Returns the condition `Recovering`, whose message ends with the next command.
    #[must_use]
    pub fn condition(&self) -> Condition {
        let reason = if self.finished { "WaitsForRejoin" } else { "Unfinished" };
        Condition::new("Recovering", true, reason, self.next_action())
    }

    pub(crate) fn cluster_note(&self) -> StatusNote {
        StatusNote::needs_decision(self.next_action())
    }

    /// A tenant cannot end the recovery, so a keyspace is not reported as stalled.
    pub(crate) fn keyspace_note(&self) -> StatusNote {
        StatusNote::new(Reason::WaitsForSynod, self.next_action())
    }

    fn next_action(&self) -> String {
        let lost = self.lost.join(",");
        if self.finished {
            format!(
                "changes are paused after a recovery. Remove the lost nodes with `synod member remove`, or start them and run: \
                 synod recover --rejoin {lost} --yes"
            )
        } else {
            format!(
                "changes are paused during a recovery. If its command has stopped, repeat it: synod recover --lost {lost} --yes"
            )
        }
    }
}
