//! Sets and ends the survival goal of a keyspace.

use control::assessment::{Change, Risk};
use engine::requests::RequestHandle;
use quorum::goal::{SurvivalGoal, Survive};
use storage::machine::{GoalCommand, KeyspaceChange};

use super::home::{check_home, members_of};
use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    /// Sets the goal, or ends it if `survive` is `None`. Returns the risks that remain, if there are any.
    pub(super) async fn change_goal(
        &self,
        name: &str,
        survive: Option<Survive>,
        home: Option<String>,
        adapt: bool,
        accept: &[Risk],
        dry_run: bool,
    ) -> Result<Option<String>, KeyspaceError> {
        match survive {
            Some(survive) => {
                let goal = SurvivalGoal { survive, home, adapt };
                self.set_goal(name, goal, accept, dry_run).await
            }
            None if adapt || home.is_some() => Err(KeyspaceError::permanent(
                "\"adapt\" and \"home\" belong to a goal: set \"survive\" to \"zone\" or \"region\", or omit them to end the goal",
            )),
            None => self.end_goal(name, dry_run).await.map(|()| None),
        }
    }

    /// Sets the goal, and moves the keyspace if `home` is given. This needs a quorum of that keyspace only. The
    /// keyspace's leader then changes the quorum system.
    async fn set_goal(
        &self,
        name: &str,
        goal: SurvivalGoal,
        accept: &[Risk],
        dry_run: bool,
    ) -> Result<Option<String>, KeyspaceError> {
        let log = self.log_named(name)?;
        let status = log.status();
        let members = members_of(&status)?;
        if let Some(home) = &goal.home {
            self.check_inside(name, home)?;
            check_home(members, home)?;
        }
        let change = Change::SetGoal {
            log: name.to_owned(),
            goal: goal.clone(),
        };
        let lock = self.lock_changes(name).await?;
        let assessment = log.assess(change).await.map_err(KeyspaceError::temporary)?;
        let admitted = assessment.admit(accept);
        admitted.map_err(|refusal| KeyspaceError::refused(&refusal, "`synod keyspace goal`"))?;

        let accepted = assessment.findings.iter().map(ToString::to_string);
        let warnings = assessment.warnings.iter();
        let risks = Vec::from_iter(accepted.chain(warnings.map(|it| format!("in {name}, {}", it.description))));
        let remark = (!risks.is_empty()).then(|| risks.join("; "));
        if dry_run {
            return Ok(remark);
        }

        let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
        // The home is set first, so that a new goal is never derived for the old home.
        let SurvivalGoal { survive, home, adapt } = goal;
        let moves_home = home.is_some();
        if let Some(region) = home {
            lock.hold_during(self.write(name, &log, KeyspaceChange::Home { region }))
                .await?;
        }
        lock.hold_during(self.write_payload(name, &log, GoalCommand::Set { survive, adapt }.encode()))
            .await
            .map_err(|error| error.with_unknown_outcome_if(moves_home))?;
        Ok(remark)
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
