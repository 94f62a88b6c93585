//! Errors of requests.

use std::fmt;

use paxos::{Doubt, Refusal};
use quorum::NodeId;

/// The error of a request, which states whether it may have been executed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Certainly not done.
    Refused(Refusal),
    /// Certainly not done: the change depends on this member, which has not caught up, is not running or does not vote.
    Unready(NodeId),
    /// Certainly not done: the keyspace takes this node's membership from the cluster, and would undo the change.
    FollowsCluster(NodeId),
    /// May or may not be done.
    Unknown(Doubt),
    /// The node is stopping, or was installing a peer's snapshot; may or may not be done.
    Stopping,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Refused(Refusal::NoLeader) => "not done: no leader was found in time",
            Failure::Refused(Refusal::NoQuorum) => "not done: the leader does not hear a phase 2 quorum",
            Failure::Refused(Refusal::NotLeader) => "not done: the leader changed before the request reached it",
            Failure::Refused(Refusal::Overloaded) => "not done: a queue is full",
            Failure::Refused(Refusal::TooLarge) => "not done: the command is larger than a slot of the log may be",
            Failure::Refused(Refusal::NoSpace) => {
                "not done: there is too little room on the disk of the node that was asked"
            }
            Failure::Refused(Refusal::Change(objection)) => return write!(f, "not done: {objection}"),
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
            Failure::Unknown(Doubt::LeaderChanged) => "perhaps done: the leader that had the request was deposed",
            Failure::Unknown(Doubt::TimedOut) => "perhaps done: no answer came in time",
            Failure::Stopping => "perhaps done: the node is stopping, or has just taken over a peer's state",
        })
    }
}

impl std::error::Error for Failure {}
