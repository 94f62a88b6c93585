//! Sets and ends the survival goal of a keyspace.

use control::assessment::Change;
use engine::requests::RequestHandle;
use quorum::goal::{SurvivalGoal, Survive};
use storage::machine::{GoalCommand, KeyspaceChange};

use super::home::{check_home, members_of};
use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    /// Sets the goal, or ends it if `survive` is `None`.
    pub(super) async fn change_goal(
        &self,
        name: &str,
        survive: Option<Survive>,
        home: Option<String>,
        adapt: bool,
        dry_run: bool,
    ) -> Result<(), KeyspaceError> {
        match survive {
            Some(survive) => self.set_goal(name, survive, home, adapt, dry_run).await,
            None if adapt || home.is_some() => Err(KeyspaceError::permanent(
                "\"adapt\" and \"home\" belong to a goal: set \"survive\" to \"zone\" or \"region\", or omit them to end the goal",
            )),
            None => self.end_goal(name, dry_run).await,
        }
    }

    /// Sets the goal, and moves the keyspace if `home` is given. This needs a quorum of that keyspace only. The
    /// keyspace's leader then changes the quorum system.
    async fn set_goal(
        &self,
        name: &str,
        survive: Survive,
        home: Option<String>,
        adapt: bool,
        dry_run: bool,
    ) -> Result<(), KeyspaceError> {
        let log = self.log_named(name)?;
        let status = log.status();
        let members = members_of(&status)?;
        if let Some(home) = &home {
            self.check_inside(name, home)?;
            check_home(members, home)?;
        }
        let goal = SurvivalGoal { survive, home, adapt };
        let change = Change::SetGoal {
            log: name.to_owned(),
            goal: goal.clone(),
        };
        let lock = self.lock_changes(name).await?;
        let assessment = log.assess(change).await.map_err(KeyspaceError::temporary)?;
        assessment.admit(&[]).map_err(KeyspaceError::permanent)?;
        if dry_run {
            return Ok(());
        }
        let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
        // The home is set first, so that a new goal is never derived for the old home.
        let moves_home = goal.home.is_some();
        if let Some(region) = goal.home {
            lock.hold_during(self.write(name, &log, KeyspaceChange::Home { region }))
                .await?;
        }
        lock.hold_during(self.write_payload(name, &log, GoalCommand::Set { survive, adapt }.encode()))
            .await
            .map_err(|error| error.with_unknown_outcome_if(moves_home))
    }

    /// Ends the goal, if there is one. The quorum system stays as it is.
    async fn end_goal(&self, name: &str, dry_run: bool) -> Result<(), KeyspaceError> {
        let log = self.log_named(name)?;
        self.await_current_status(name, &log).await?;
        if dry_run || log.status().goal.is_none() {
            return Ok(());
        }
        self.write_payload(name, &log, GoalCommand::End.encode()).await
    }

    /// Waits until the status of `log` includes every acknowledged change.
    pub(super) async fn await_current_status(&self, name: &str, log: &RequestHandle) -> Result<(), KeyspaceError> {
        let barrier = log.read_barrier(self.default.request_timeout).await;
        let slot = barrier.map_err(|failure| KeyspaceError::request_failed(name, failure))?;
        let published = log.wait_for_status(|status| status.digest_slot >= slot.0);
        if tokio::time::timeout(self.default.request_timeout, published)
            .await
            .is_err()
        {
            return Err(KeyspaceError::temporary("this node is catching up: try again"));
        }
        Ok(())
    }
}
