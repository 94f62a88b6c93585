//! Survival goals in a round: sets and changes the goal of the clients' keyspace.

use std::time::Duration;

use quorum::goal::Survive;
use test_common::random::Random;

use super::FaultContext;
use crate::plan::REGIONS;

/// The timeout of the command. The command itself would wait longer for the goal to be in force, but a stored goal
/// needs no command to take effect.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

impl FaultContext {
    /// Gives the clients' keyspace a random goal and home. Most goals adapt.
    pub(super) async fn change_goal(&self, random: &mut Random) {
        let (survive, home) = (*random.pick(&[Survive::Zone, Survive::Region]), *random.pick(&REGIONS));
        let mut arguments = self.cluster.plan.goal_command(survive, home);
        arguments.extend(random.chance(850).then(|| "--adapt".to_owned()));
        arguments.extend(["--timeout", "700ms"].map(str::to_owned));
        self.command("another goal", &arguments, COMMAND_TIMEOUT).await;
    }

    /// Returns whether `default` has a goal, so that its quorum system fits any members that can meet the goal.
    pub(super) async fn has_goal_in_default(&self) -> bool {
        let statuses = self.cluster.statuses().await;
        !statuses.is_empty() && statuses.iter().all(|status| status.goal.is_some())
    }
}
