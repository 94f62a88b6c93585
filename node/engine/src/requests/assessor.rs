//! Connects a log to the assessment of administrators' changes, which needs the other logs of the cluster.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use control::assessment::{Assessment, AssessmentReport, Change, Reconfiguration, Refusal, Removal, Risk};
use control::view::DEFAULT_KEYSPACE;
use paxos::RejectionReason;
use quorum::Configuration;

use super::{ChangeLock, RequestError, RequestHandle};

/// The result of [`ChangeAssessor::assess`].
pub type AssessmentFuture<'a> = Pin<Box<dyn Future<Output = Result<Assessment, RequestError>> + Send + 'a>>;

/// The result of [`ChangeAssessor::lock`].
pub type LockFuture<'a> = Pin<Box<dyn Future<Output = Result<ChangeLock, RequestError>> + Send + 'a>>;

/// The result of [`ChangeAssessor::wait_for_release`].
pub type ReleaseFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Assesses changes with a fresh view of the cluster.
pub trait ChangeAssessor: Send + Sync {
    /// Returns whether this node has the complete state that a view needs.
    fn has_state(&self) -> bool;

    /// Waits until no other change conflicts with one of the keyspace `log`.
    fn lock(&self, log: String) -> LockFuture<'_>;

    /// Polls the logs that the change may affect, and assesses it.
    fn assess(&self, change: Change) -> AssessmentFuture<'_>;

    /// M15: waits until no keyspace needs a node that `default` has retired.
    fn wait_for_release(&self, removal: Removal) -> ReleaseFuture<'_>;
}

/// A log's link to the assessor. The link is weak, because the assessor has the handles of all logs.
pub(super) struct AssessorLink {
    log: String,
    assessor: Weak<dyn ChangeAssessor>,
}

/// The assessment of a change of one log's configuration. Conflicting changes wait until it is dropped.
pub struct AssessedChange {
    log: String,
    assessment: Assessment,
    /// The lock under which the change must be proposed.
    pub lock: ChangeLock,
}

impl RequestHandle {
    /// Sets the assessor. `log` is the name of this log's keyspace.
    pub fn set_assessor(&self, log: String, assessor: Weak<dyn ChangeAssessor>) {
        // The result can be ignored, because the assessor is set only once, before the log is served.
        let _ = self.shared.assessor.set(AssessorLink { log, assessor });
    }

    /// Returns the name of this log and the assessor, if that can assess changes now.
    fn assessor(&self) -> Result<(String, Arc<dyn ChangeAssessor>), RequestError> {
        let link = self.shared.assessor.get().ok_or(RequestError::StateIncomplete)?;
        let assessor = link.assessor.upgrade().filter(|assessor| assessor.has_state());
        Ok((link.log.clone(), assessor.ok_or(RequestError::StateIncomplete)?))
    }

    /// Locks the keyspace `log` against other changes, from before an assessment until the change is committed.
    ///
    /// # Errors
    /// Fails if another change takes too long, or as [`RequestHandle::assess`].
    pub async fn lock_changes(&self, log: &str) -> Result<ChangeLock, RequestError> {
        let (_, assessor) = self.assessor()?;
        assessor.lock(log.to_owned()).await
    }

    /// Assesses a change.
    ///
    /// # Errors
    /// Fails if this node cannot build a view of the cluster.
    pub async fn assess(&self, change: Change) -> Result<Assessment, RequestError> {
        let (_, assessor) = self.assessor()?;
        assessor.assess(change).await
    }

    /// M1: assesses an administrator's change of this log's configuration.
    ///
    /// # Errors
    /// Fails if the log has no quorum, if `next` does not follow the newest configuration, or as
    /// [`RequestHandle::assess`].
    pub async fn assess_reconfiguration(
        &self,
        next: &Configuration,
        ends_goal: bool,
        timeout: Duration,
    ) -> Result<AssessedChange, RequestError> {
        self.assess_with(next, timeout, |change| change.ends_goal = ends_goal)
            .await
    }

    /// M15: assesses a change after which the removed nodes may be destroyed at once.
    ///
    /// # Errors
    /// Fails as [`RequestHandle::assess_reconfiguration`].
    pub async fn assess_final_change(
        &self,
        next: &Configuration,
        timeout: Duration,
    ) -> Result<AssessedChange, RequestError> {
        self.assess_with(next, timeout, |change| change.destroys_removed = true)
            .await
    }

    /// M15: waits until no keyspace needs a node that this log has retired. Only `default` is followed by keyspaces.
    ///
    /// # Errors
    /// Fails if the node is stopping.
    pub async fn wait_for_release(&self, removal: Removal) -> Result<(), RequestError> {
        if let Some(link) = self.shared.assessor.get().filter(|link| link.log == DEFAULT_KEYSPACE) {
            let assessor = link.assessor.upgrade().ok_or(RequestError::Stopping)?;
            assessor.wait_for_release(removal).await;
        }
        Ok(())
    }

    async fn assess_with(
        &self,
        next: &Configuration,
        timeout: Duration,
        set_options: impl FnOnce(&mut Reconfiguration),
    ) -> Result<AssessedChange, RequestError> {
        let (log, assessor) = self.assessor()?;

        self.read_barrier(timeout).await.map_err(|error| match error {
            RequestError::Refused(_) => error,
            // Nothing has been proposed, so the outcome is known.
            _ => RequestError::Refused(RejectionReason::NoLeader),
        })?;
        self.wait_for_predecessor(next, timeout).await;

        // M12: the lock comes first, so that no conflicting change can invalidate the assessment.
        let lock = assessor.lock(log.clone()).await?;
        let mut change = Reconfiguration::new(&log, next.clone());
        set_options(&mut change);
        let assessment = assessor.assess(Change::Reconfigure(change)).await?;
        Ok(AssessedChange { log, assessment, lock })
    }
}

impl AssessedChange {
    /// Returns the assessment as clients get it.
    #[must_use]
    pub fn report(&self) -> AssessmentReport {
        self.assessment.report(&self.log)
    }

    /// See [`Assessment::risks_judged_by_client`].
    #[must_use]
    pub fn risks_judged_by_client(&self) -> Vec<Risk> {
        self.assessment.risks_judged_by_client(&self.log)
    }

    /// Decides whether the change may be [proposed](super::ConfirmedLock::reconfigure) with the waivers for `accepted`.
    ///
    /// # Errors
    /// Returns the findings that are not accepted, unless that call checks them all. Clients know its errors.
    pub fn admit(&self, accepted: &[Risk]) -> Result<(), Refusal> {
        match self.assessment.admit(accepted) {
            Err(refusal) if refusal.is_checked_by_leader(&self.log) => Ok(()),
            decision => decision,
        }
    }
}
