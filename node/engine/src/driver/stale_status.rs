//! Detects the changes of the applied state that must be published before the next periodic status.

use super::StatusPublisher;
use super::goal_status::goal_status;

impl StatusPublisher {
    /// Returns whether applied entries have changed something that cannot wait for the next periodic status.
    pub(super) fn is_stale_after_apply(&self) -> bool {
        self.has_state_become_complete()
            || self.has_initial_sync_ended()
            || self.is_goal_status_stale()
            || self.is_policy_status_stale()
            || (self.settings.keyspace.is_some() && (self.is_import_status_stale() || self.is_seal_status_stale()))
    }

    /// Returns whether the log was sealed or unsealed since the status was last published.
    fn is_seal_status_stale(&self) -> bool {
        self.status.borrow().sealed != self.reader.keyspaces().sealed
    }

    /// Returns whether the state has become complete since the status was last published.
    fn has_state_become_complete(&self) -> bool {
        self.status.borrow().state_incomplete && self.state.is_complete()
    }

    /// Returns whether the replica has caught up for the first time since the status was last published.
    fn has_initial_sync_ended(&self) -> bool {
        let target = self.status.borrow().initial_sync.and_then(|sync| sync.target);
        target.is_some_and(|target| self.reader.progress().applied.0 >= target)
    }

    /// Returns whether the survival goal or its report has changed since the status was last published. The next
    /// administrative request is assessed with that status.
    fn is_goal_status_stale(&self) -> bool {
        let published = self.status.borrow();
        let current = self.reader.goal().map(|record| goal_status(&record, &published.home));
        current != published.goal
    }

    /// Returns whether the policy has changed since the status was last published. Writes are checked against the size
    /// limit in that status.
    fn is_policy_status_stale(&self) -> bool {
        let published = self.status.borrow();
        let policy = self.reader.policy();
        published.size_limit != policy.size_limit.map(u64::from)
            || published.own_client_ca != policy.client_ca.is_required()
    }

    /// Returns whether an import has started, finished or been rolled back since the status was last published. Clients
    /// are served or rejected based on that status, so it must be republished at once.
    fn is_import_status_stale(&self) -> bool {
        let Some(copied) = self.reader.copy_progress() else {
            return false;
        };

        let published = self.status.borrow();
        let is_importing = !copied.open;
        published.restoring != is_importing
            || published.take_over.is_some() != (is_importing && copied.mirror.is_some())
            || published.handed_back != self.is_rolled_back()
    }
}
