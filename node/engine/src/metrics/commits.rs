//! Records which quorum chose the last commit.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use paxos::Slot;
use quorum::{NodeId, NodeSet};
use serde::{Deserialize, Serialize};
use status::{NodeStatus, Role};

/// The last commit of this node as the leader, as the core reported it.
#[derive(Copy, Clone, Debug)]
pub(super) struct CommitRecord {
    pub(super) slot: Slot,
    pub(super) took: Duration,
    pub(super) last: NodeId,
    /// The voters, as indexes into the members of the slot's configuration.
    pub(super) voters: NodeSet,
}

/// Stores the last commit. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct CommitTracker(Arc<Mutex<Option<CommitRecord>>>);

/// The last commit and the quorum that chose it: the field `last_commit` of `/v1/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastCommit {
    /// The slot that was committed.
    pub slot: u64,
    /// The time from the proposal to the commit in milliseconds, including disk writes.
    pub took_ms: f64,
    /// The node whose vote completed the quorum.
    pub last: u64,
    /// The nodes that had voted when the quorum was complete.
    pub voters: Vec<u64>,
}

impl CommitTracker {
    pub(super) fn record(&self, commit: CommitRecord) {
        *self.0.lock() = Some(commit);
    }

    /// Returns the last commit, or `None` if this node is not the leader.
    #[must_use]
    pub fn last(&self, status: &NodeStatus) -> Option<LastCommit> {
        let commit = self.0.lock().filter(|_| status.role == Role::Leader)?;
        let governing = status.configurations.iter().rev();
        let governing = governing
            .map(|entry| (entry.from_slot, &entry.configuration))
            .find(|(from, _)| *from <= commit.slot.0);
        let (_, configuration) = governing?;
        let voter = |index| {
            configuration
                .members
                .get(usize::from(index))
                .map(|member| member.node.0)
        };
        Some(LastCommit {
            slot: commit.slot.0,
            took_ms: commit.took.as_secs_f64() * 1000.0,
            last: commit.last.0,
            voters: commit.voters.iter().filter_map(voter).collect(),
        })
    }
}
