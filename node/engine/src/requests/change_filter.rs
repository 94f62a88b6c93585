//! S6: checks every configuration change of a keyspace against the placement in its own log, whoever requests it.

use std::time::Duration;

use paxos::{ChangeRejection, RejectionReason};
use quorum::{Configuration, Member, NodeId};

use super::{RequestError, RequestHandle};

/// How long a node waits to learn of the configuration that a change is meant to follow.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Takes the newest and the proposed configuration, and returns a new member that is outside the placement, if any.
type FindOutsider = dyn Fn(&Configuration, &Configuration) -> Option<NodeId> + Send + Sync;

/// The check of a keyspace's configuration changes against its placement.
pub struct ChangeFilter(Box<FindOutsider>);

impl RequestHandle {
    /// Waits briefly until this node knows the configuration that `next` is meant to follow.
    pub(super) async fn wait_for_predecessor(&self, next: &Configuration, timeout: Duration) {
        let is_known = self.wait_for_status(|status| {
            let newest = status.newest().map(|newest| newest.configuration.epoch.0);
            newest.is_some_and(|newest| newest + 1 >= next.epoch().0)
        });
        // After a timeout, the caller rejects the change because of its epoch.
        let _ = tokio::time::timeout(timeout.min(CATCH_UP_TIMEOUT), is_known).await;
    }
}

impl ChangeFilter {
    /// Creates a filter. For a change that adds a member, `find_outsider` sees every command that was chosen before the
    /// configuration that the change follows.
    pub fn new(
        find_outsider: impl Fn(&Configuration, &Configuration) -> Option<NodeId> + Send + Sync + 'static,
    ) -> ChangeFilter {
        ChangeFilter(Box::new(find_outsider))
    }

    pub(super) async fn check(
        &self,
        log: &RequestHandle,
        next: &Configuration,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        log.wait_for_predecessor(next, timeout).await;
        let status = log.status();
        let Some(newest) = status.active_configurations().pop() else {
            return Err(RequestError::Refused(RejectionReason::NoLeader));
        };

        self.check_placement(&newest, next)?;
        let is_new = |member: &Member| newest.index_of(member.node, member.incarnation).is_none();
        if !next.members().iter().any(is_new) {
            return Ok(());
        }

        // This node lacks the configuration that the change follows, so it may lack the placement of that time too.
        if newest.epoch().0 + 1 < next.epoch().0 {
            let rejection = ChangeRejection::Epoch { newest: newest.epoch() };
            return Err(RequestError::Refused(RejectionReason::Change(rejection)));
        }

        // A read barrier would not do: with local reads, it can end before a slot that this node knows to be chosen.
        let applied = log.wait_for_status(|later| later.digest_slot >= status.chosen);
        if tokio::time::timeout(timeout, applied).await.is_err() {
            return Err(RequestError::Refused(RejectionReason::Overloaded));
        }
        self.check_placement(&newest, next)
    }

    fn check_placement(&self, newest: &Configuration, next: &Configuration) -> Result<(), RequestError> {
        match (self.0)(newest, next) {
            Some(node) => Err(RequestError::OutsidePlacement(node)),
            None => Ok(()),
        }
    }
}
