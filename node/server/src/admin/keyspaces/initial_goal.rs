//! Applies the setting `[initial_goal]`, as [`control::initial_goal`] decides.

use std::sync::Arc;
use std::time::{Duration, Instant};

use control::assessment::Change;
use control::initial_goal::{DefaultKeyspace, InitialGoalStep, next_step};
use quorum::Configuration;
use quorum::goal::SurvivalGoal;
use settings::InitialGoal;
use settings::keyspace::DEFAULT;
use status::{NodeStatus, Role};
use storage::machine::{GoalCommand, KeyspaceChange};
use tracing::{info, warn};

use super::home::{check_home, members_of};
use super::{KeyspaceAdmin, KeyspaceError};

const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The members may never meet the goal, and each attempt takes the lock that all other changes need.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl KeyspaceAdmin {
    /// Runs until nothing is left to do. `initial` is the configuration of the bootstrap.
    pub(crate) async fn apply_initial_goal(self: Arc<Self>, goal: InitialGoal, initial: Configuration) {
        let (started, mut logged) = (Instant::now(), String::new());
        loop {
            let is_due = |status: &NodeStatus| status.role == Role::Leader || !status.home.is_empty();
            self.default.requests.wait_for_status(is_due).await;
            if !self.default.requests.status().home.is_empty() {
                return;
            }

            let result = self.initial_goal_step(&goal, &initial).await;
            if let Some(others) = &self.default.others {
                match &result {
                    Ok(_) => *others.initial_goal_error.lock() = None,
                    // A busy lock or a lost quorum says nothing about the members.
                    Err(error) if error.retryable => {}
                    Err(error) => *others.initial_goal_error.lock() = Some(error.reason.clone()),
                }
            }
            match result {
                Ok(None) => return,
                Ok(Some(step)) => info!(survive = %goal.survive, home = goal.home, ?step, "applying the initial goal"),
                Err(KeyspaceError { reason, .. }) => {
                    if reason != logged {
                        warn!(reason, "initial goal not set yet");
                        logged = reason;
                    }
                    let pause = (started.elapsed() / 10).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL);
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Performs the next step, and returns it.
    async fn initial_goal_step(
        &self,
        goal: &InitialGoal,
        initial: &Configuration,
    ) -> Result<Option<InitialGoalStep>, KeyspaceError> {
        let log = &self.default.requests;
        let lock = self.lock_changes(DEFAULT).await?;
        self.await_current_status(DEFAULT, log).await?;
        let status = log.status();
        let members = members_of(&status)?;
        let keyspace = DefaultKeyspace {
            initial,
            present: &status.active_configurations().pop().unwrap_or_else(|| initial.clone()),
            goal: status.goal.as_ref().map(|goal| goal.survive),
            has_home: !status.home.is_empty(),
        };
        let Some(step) = next_step(goal.survive, keyspace) else {
            return Ok(None);
        };

        let (survive, region, adapt) = (goal.survive, goal.home.clone(), false);
        check_home(members, &region)?;
        let home = Some(region.clone());
        let change = Change::SetGoal {
            log: DEFAULT.to_owned(),
            goal: SurvivalGoal { survive, home, adapt },
        };
        let assessment = log.assess(change).await.map_err(KeyspaceError::temporary)?;
        assessment.admit(&[]).map_err(KeyspaceError::permanent)?;

        let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
        let write = async {
            match step {
                InitialGoalStep::SetGoal => {
                    let command = GoalCommand::Set { survive, adapt };
                    self.write_payload(DEFAULT, log, command.encode()).await
                }
                InitialGoalStep::SetHome => self.write(DEFAULT, log, KeyspaceChange::Home { region }).await,
            }
        };
        lock.hold_during(write).await?;
        Ok(Some(step))
    }
}
