//! Decides when a replica that cannot follow the log sends the calls that need the log to another node.
//!
//! A write is answered by the node that has received it, once that node has applied it. A replica that is full, far
//! behind or about to be removed would therefore lose the outcome of a write that it proposes. It rejects the call
//! first, with a [`redirect`]. If no other node can serve either, the call proceeds and fails with etcd's own error.

use std::time::Duration;

use engine::requests::RequestError;
use paxos::RejectionReason;
use status::{NodeStatus, OutOfService};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

use crate::Api;
use crate::error::{STATE_UNAVAILABLE, from_failure, redirect};

/// How long a call waits for a starting replica while other nodes could serve it. Most starts end within this time,
/// which spares a client with one endpoint an error.
const START_TIMEOUT: Duration = Duration::from_secs(2);

/// What a call needs from the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogAccess {
    /// The slots that are already chosen. A full replica may have them, and the read fails at once if it does not.
    Read,
    /// Future slots as well.
    Write,
}

/// The reason why another node serves a call that needs the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RedirectReason {
    #[error("synod: this node is being removed")]
    Leaving,
    #[error("synod: {}", OutOfService::DiskFull)]
    DiskFull,
    #[error("{}", STATE_UNAVAILABLE)]
    NoState,
    #[error("synod: {}", OutOfService::NeedsSnapshot)]
    NeedsSnapshot,
    #[error("synod: this replica is catching up with the leader")]
    CatchingUp,
}

impl RedirectReason {
    /// Returns why a call is redirected without waiting. `ready_lag` is the largest lag of a ready replica.
    pub(crate) fn of(status: &NodeStatus, access: LogAccess, ready_lag: u64) -> Option<RedirectReason> {
        // During a change, the leader may be unknown for a moment, so any other member serves better.
        if status.is_leaving() && status.has_serving_peer() {
            return Some(RedirectReason::Leaving);
        }
        if !status.may_be_behind() {
            return None;
        }

        if status.is_left_behind_by_space() {
            return (access == LogAccess::Write).then_some(RedirectReason::DiskFull);
        }
        if status.needs_snapshot() || status.lag() > ready_lag {
            return RedirectReason::while_behind(status);
        }
        None
    }

    /// Returns the reason for a replica that has not caught up, if another node can serve.
    fn while_behind(status: &NodeStatus) -> Option<RedirectReason> {
        // Peers do not report how much they have applied, so all may be behind. The leader therefore never redirects.
        let follows_leader = status.has_healthy_leader() && status.leader != Some(status.node);
        if !follows_leader || !status.has_serving_peer() {
            None
        } else if status.state_incomplete {
            Some(RedirectReason::NoState)
        } else if status.needs_snapshot() {
            Some(RedirectReason::NeedsSnapshot)
        } else {
            Some(RedirectReason::CatchingUp)
        }
    }
}

/// Returns whether the replica has yet to catch up after its start. It may still find that it needs a snapshot.
pub(crate) fn is_starting(status: &NodeStatus) -> bool {
    // A full replica does not catch up.
    !status.recovered || status.state_incomplete || (status.initial_sync.is_some() && status.disk.enough)
}

/// Converts the failure of a client's proposal. The status may have changed since the call was admitted, so a command
/// that the core has rejected can still be redirected. One that may have been proposed never is.
pub(crate) fn from_proposal_failure(failure: RequestError, status: &NodeStatus) -> Status {
    let error = from_failure(failure, status);
    let RequestError::Refused(reason) = failure else {
        return error;
    };

    let is_served_elsewhere = match reason {
        RejectionReason::NotLeader => true,
        RejectionReason::NoLeader => status.is_excluded() || status.is_leaving(),
        // Other full nodes may have some of their reserve left for a deletion.
        RejectionReason::NoSpace => status.is_left_behind_by_space() || status.commits_only_deletions(),
        _ => false,
    };
    if is_served_elsewhere {
        redirect(error.message())
    } else {
        error
    }
}

impl Api {
    /// Redirects a call that this replica cannot serve in time, after waiting briefly for a starting replica. Returns
    /// the rest of `limit`.
    pub(crate) async fn wait_or_redirect(&self, access: LogAccess, limit: Duration) -> Result<Duration, Status> {
        let status = self.status();
        if let Some(reason) = RedirectReason::of(&status, access, self.ready_lag) {
            return Err(redirect(reason));
        }
        if !is_starting(&status) {
            return Ok(limit);
        }

        // The box keeps the futures of all other calls small.
        Box::pin(self.wait_for_start(access, limit)).await
    }

    async fn wait_for_start(&self, access: LogAccess, limit: Duration) -> Result<Duration, Status> {
        let requests = &self.inner.requests;
        let deadline = Instant::now() + limit;
        let find_reason = |status: &NodeStatus| RedirectReason::of(status, access, self.ready_lag);

        // After each timeout, the status decides.
        let is_decided = |status: &NodeStatus| !is_starting(status) || find_reason(status).is_some();
        let _ = timeout(START_TIMEOUT.min(limit / 2), requests.wait_for_status(is_decided)).await;
        let _ = timeout_at(
            deadline,
            requests.wait_for_status(|status| !status.awaits_first_leader()),
        )
        .await;

        let status = self.status();
        let reason = if is_starting(&status) {
            find_reason(&status).or_else(|| RedirectReason::while_behind(&status))
        } else {
            find_reason(&status)
        };
        match reason {
            Some(reason) => Err(redirect(reason)),
            None => Ok(deadline.saturating_duration_since(Instant::now())),
        }
    }
}

#[cfg(test)]
mod tests {
    use paxos::UnknownOutcome;
    use quorum::NodeId;
    use status::{Abstention, DiskStatus, MemberStatus};

    use super::*;
    use crate::error::{RETRY_NEXT_ENDPOINT, into_write_status};

    /// Returns the status of node 1, which follows node 2.
    fn follower() -> NodeStatus {
        let member = |node| MemberStatus {
            node: NodeId(node),
            connected: true,
            ..MemberStatus::default()
        };
        NodeStatus {
            node: NodeId(1),
            leader: Some(NodeId(2)),
            healthy: true,
            members: vec![member(1), member(2)],
            ..NodeStatus::default()
        }
    }

    fn full_follower() -> NodeStatus {
        let disk = DiskStatus {
            enough: false,
            ..DiskStatus::default()
        };
        NodeStatus { disk, ..follower() }
    }

    /// Returns the reasons for a read and for a write.
    fn find_reasons(status: &NodeStatus) -> [Option<RedirectReason>; 2] {
        [LogAccess::Read, LogAccess::Write].map(|access| RedirectReason::of(status, access, 100))
    }

    #[test]
    fn a_replica_redirects_only_while_another_node_can_serve() {
        let lagging = |known_chosen| NodeStatus {
            known_chosen,
            ..follower()
        };
        let trimmed = NodeStatus {
            trimmed: 1,
            ..follower()
        };
        for (mut status, expected) in [
            (lagging(100), [None, None]),
            (lagging(101), [Some(RedirectReason::CatchingUp); 2]),
            (trimmed, [Some(RedirectReason::NeedsSnapshot); 2]),
            (full_follower(), [None, Some(RedirectReason::DiskFull)]),
        ] {
            assert_eq!(find_reasons(&status), expected);

            status.members[1].draining = true;
            assert_eq!(find_reasons(&status), [None, None], "the peer accepts no clients");

            status.members[1].draining = false;
            status.abstaining.insert(NodeId(2), Abstention::DiskFull);
            assert_eq!(find_reasons(&status), [None, None], "the peer is full");
        }
    }

    #[test]
    fn a_lagging_leader_lets_its_calls_wait() {
        let leader = NodeStatus {
            leader: Some(NodeId(1)),
            known_chosen: 101,
            ..follower()
        };
        assert_eq!(find_reasons(&leader), [None, None]);
    }

    #[test]
    fn a_write_that_may_have_been_proposed_is_never_redirected() {
        let is_redirected = |failure, status: &NodeStatus| {
            into_write_status(from_proposal_failure(failure, status)).message() == RETRY_NEXT_ENDPOINT
        };
        let removed = NodeStatus {
            may_stop: Some(2),
            ..full_follower()
        };
        for reason in [RejectionReason::NoLeader, RejectionReason::NoSpace] {
            assert!(is_redirected(RequestError::Refused(reason), &removed));
            assert!(!is_redirected(RequestError::Refused(reason), &follower()));
        }
        for failure in [
            RequestError::Unknown(UnknownOutcome::LeaderChanged),
            RequestError::Unknown(UnknownOutcome::TimedOut),
            RequestError::Stopping,
        ] {
            assert!(!is_redirected(failure, &removed), "{failure}");
        }
    }
}
