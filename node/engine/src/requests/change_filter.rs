//! Checks a configuration change against rules that the core does not know, before it is proposed.

use std::time::Duration;

use paxos::{ChangeRejection, RejectionReason};
use quorum::{Configuration, Member};
use status::NodeStatus;
use tokio::time::timeout;

use super::{RequestError, RequestHandle};

/// How long a node waits to learn of the configuration that a change is meant to follow.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Takes the status, the newest and the proposed configuration, and returns the reason to reject the change, if any.
type Check = dyn Fn(&NodeStatus, &Configuration, &Configuration) -> Option<RequestError> + Send + Sync;

/// A check of a log's configuration changes.
pub struct ChangeFilter {
    check: Box<Check>,
    awaits_state: bool,
}

impl ChangeFilter {
    /// Creates a filter that uses whatever this node knows.
    pub fn local(
        check: impl Fn(&NodeStatus, &Configuration, &Configuration) -> Option<RequestError> + Send + Sync + 'static,
    ) -> ChangeFilter {
        ChangeFilter {
            check: Box::new(check),
            awaits_state: false,
        }
    }

    /// S6: creates a filter that, for a change that adds a member, sees every command that was chosen before the
    /// configuration that the change follows.
    pub fn with_current_state(
        check: impl Fn(&NodeStatus, &Configuration, &Configuration) -> Option<RequestError> + Send + Sync + 'static,
    ) -> ChangeFilter {
        ChangeFilter {
            awaits_state: true,
            ..ChangeFilter::local(check)
        }
    }

    pub(super) async fn check(
        &self,
        log: &RequestHandle,
        next: &Configuration,
        deadline: Duration,
    ) -> Result<(), RequestError> {
        let has_predecessor = |status: &NodeStatus| {
            let newest = status.newest().map(|newest| newest.configuration.epoch.0);
            newest.is_some_and(|newest| newest + 1 >= next.epoch().0)
        };
        if self.awaits_state {
            // If the wait times out, the change is rejected below.
            let _ = timeout(deadline.min(CATCH_UP_TIMEOUT), log.wait_for_status(has_predecessor)).await;
        }
        let status = log.status();
        let Some(newest) = status.active_configurations().pop() else {
            let unknown = RequestError::Refused(RejectionReason::NoLeader);
            return if self.awaits_state { Err(unknown) } else { Ok(()) };
        };
        let verdict = || (self.check)(&status, &newest, next).map_or(Ok(()), Err);
        verdict()?;
        let is_new = |member: &Member| newest.index_of(member.node, member.incarnation).is_none();
        if !self.awaits_state || !next.members().iter().any(is_new) {
            return Ok(());
        }
        if !has_predecessor(&status) {
            let newest = newest.epoch();
            return Err(RequestError::Refused(RejectionReason::Change(ChangeRejection::Epoch {
                newest,
            })));
        }
        // A read barrier would not do: with local reads, it can end before a slot that this node knows to be chosen.
        let applied = timeout(
            deadline,
            log.wait_for_status(|later| later.digest_slot >= status.chosen),
        );
        applied
            .await
            .map_err(|_| RequestError::Refused(RejectionReason::Overloaded))?;
        verdict()
    }
}
