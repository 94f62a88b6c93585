//! Errors of requests.

use std::fmt;

use paxos::{UnknownOutcome, RejectionReason};
use quorum::NodeId;

/// The error of a request. It tells whether the request may have been executed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request was rejected, and certainly not executed.
    Refused(RejectionReason),
    /// The change was not executed, because it depends on this member, which is behind, down or not voting.
    Unready(NodeId),
    /// The change was not executed, because the keyspace takes this node's membership from the cluster and would undo
    /// it.
    FollowsCluster(NodeId),
    /// The request may or may not have been executed.
    Unknown(UnknownOutcome),
    /// The node is stopping or was installing a snapshot. The request may or may not have been executed.
    Stopping,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Refused(RejectionReason::NoLeader) => "not done: no leader was found in time",
            Failure::Refused(RejectionReason::NoQuorum) => "not done: the leader has no phase 2 quorum",
            Failure::Refused(RejectionReason::NotLeader) => "not done: the leader changed before the request reached it",
            Failure::Refused(RejectionReason::Overloaded) => "not done: a queue is full",
            Failure::Refused(RejectionReason::TooLarge) => "not done: the command is larger than a slot of the log may be",
            Failure::Refused(RejectionReason::NoSpace) => {
                "not done: the disk of the node that received the request is full"
            }
            Failure::Refused(RejectionReason::Change(objection)) => return write!(f, "not done: {objection}"),
            Failure::Unready(node) => {
                return write!(
                    f,
                    "not done: the cluster would need node {node}, which has not caught up with the leader, or does not vote"
                );
            }
            Failure::FollowsCluster(node) => {
                return write!(
                    f,
                    "not done: every keyspace has the members of the cluster, so this change of node {node} would be undone at once"
                );
            }
            Failure::Unknown(UnknownOutcome::LeaderChanged) => "outcome unknown: the leader changed while it had the request",
            Failure::Unknown(UnknownOutcome::TimedOut) => "outcome unknown: the request timed out",
            Failure::Stopping => "outcome unknown: the node is stopping, or has just installed a snapshot",
        })
    }
}

impl std::error::Error for Failure {}
