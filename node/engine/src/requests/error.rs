//! Errors of requests.

use std::fmt;

use paxos::{ChangeRejection, RejectionReason, UnknownOutcome};
use quorum::NodeId;

/// The error of a request. It tells whether the request may have been executed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// The request was rejected, and certainly not executed.
    Refused(RejectionReason),
    /// The configuration change was not executed, because the new configuration needs the given member, which is
    /// behind, down or not voting.
    MemberNotReady(NodeId),
    /// The configuration change was not executed, because it adds the given node, which is outside the keyspace's
    /// placement (S6).
    OutsidePlacement(NodeId),
    /// The configuration change was not executed, because this node has no complete state to check it against.
    StateIncomplete,
    /// The configuration change was not executed, because another administrator's change is in progress.
    ChangeInProgress,
    /// The change was not executed, because the given voter runs, but does not say whether it is making another one.
    PeerUnchecked(NodeId),
    /// The change was not executed, because its lock was not confirmed (M12). It can be assessed again at once.
    ChangeLockLost,
    /// The request may or may not have been executed.
    Unknown(UnknownOutcome),
    /// The node is stopping or was installing a snapshot. The request may or may not have been executed.
    Stopping,
}

impl RequestError {
    /// Returns whether the request may have been executed despite this error.
    #[must_use]
    pub fn is_outcome_unknown(self) -> bool {
        matches!(self, RequestError::Unknown(_) | RequestError::Stopping)
    }

    /// Returns whether a configuration change was rejected only because another one came first.
    #[must_use]
    pub fn is_concurrent_change(self) -> bool {
        matches!(
            self,
            RequestError::Refused(RejectionReason::Change(
                ChangeRejection::Epoch { .. } | ChangeRejection::Pending { .. } | ChangeRejection::Unsettled { .. }
            ))
        )
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RequestError::Refused(RejectionReason::NoLeader) => "not done: no leader was found in time",
            RequestError::Refused(RejectionReason::NoQuorum) => "not done: the leader has no phase 2 quorum",
            RequestError::Refused(RejectionReason::NotLeader) => "not done: the leader changed before the request reached it",
            RequestError::Refused(RejectionReason::Overloaded) => "not done: a queue is full",
            RequestError::Refused(RejectionReason::TooLarge) => "not done: the command is larger than a slot of the log may be",
            RequestError::Refused(RejectionReason::NoSpace) => {
                "not done: the disk of the node that received the request is full"
            }
            RequestError::Refused(RejectionReason::Change(objection)) => return write!(f, "not done: {objection}"),
            RequestError::MemberNotReady(node) => {
                return write!(
                    f,
                    "not done: the cluster would need node {node}, which has not caught up with the leader, or does not vote"
                );
            }
            RequestError::OutsidePlacement(node) => {
                return write!(f, "not done: node {node} is outside the regions in which this keyspace is placed");
            }
            RequestError::PeerUnchecked(node) => {
                return write!(f, "not done: node {node} runs, but does not report whether it is making another change");
            }
            RequestError::ChangeInProgress => "not done: another administrator's change is in progress",
            RequestError::ChangeLockLost => "not done: the connection to a peer was interrupted while the change was assessed",
            RequestError::StateIncomplete => "not done: this node does not know the keyspaces until it has caught up",
            RequestError::Unknown(UnknownOutcome::LeaderChanged) => "outcome unknown: the leader changed while it had the request",
            RequestError::Unknown(UnknownOutcome::TimedOut) => "outcome unknown: the request timed out",
            RequestError::Stopping => "outcome unknown: the node is stopping, or has just installed a snapshot",
        })
    }
}

impl std::error::Error for RequestError {}
