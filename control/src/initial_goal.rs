//! Whether the leader of `default` applies the survival goal that its settings give for a new cluster.
//!
//! The goal cannot be a part of the bootstrap, because nodes may record their zones only after it. It must apply only
//! once, so that it never undoes an administrator's change. The home region records that: `default` starts without one,
//! gets it in the last step, and never loses it.

use quorum::Configuration;
use quorum::goal::Survive;

/// What the leader of `default` knows after a linearizable read.
#[derive(Copy, Clone, Debug)]
pub struct DefaultKeyspace<'a> {
    /// The configuration of the bootstrap.
    pub initial: &'a Configuration,
    /// The newest configuration.
    pub present: &'a Configuration,
    /// The present goal.
    pub goal: Option<Survive>,
    /// Whether the keyspace has a home region.
    pub has_home: bool,
}

/// A step that applies the initial goal.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum InitialGoalStep {
    /// Set the goal.
    SetGoal,
    /// Set the home region.
    SetHome,
}

/// Returns the next step toward `wanted`, or `None` if it was applied or an administrator has chosen otherwise.
#[must_use]
pub fn next_step(wanted: Survive, keyspace: DefaultKeyspace<'_>) -> Option<InitialGoalStep> {
    match keyspace.goal {
        _ if keyspace.has_home => None,
        Some(goal) => (goal == wanted).then_some(InitialGoalStep::SetHome),
        None => (keyspace.present.spec() == keyspace.initial.spec()).then_some(InitialGoalStep::SetGoal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_clusters::cluster;

    #[test]
    fn the_goal_is_applied_once_and_never_over_an_administrators_choice() {
        let (initial, changed) = (cluster("majority", "us eu ap"), cluster("counts 3/2", "us eu ap"));
        let step = |present, goal, has_home| {
            let keyspace = DefaultKeyspace {
                initial: &initial,
                present,
                goal,
                has_home,
            };
            next_step(Survive::Region, keyspace)
        };
        let wanted = Some(Survive::Region);
        assert_eq!(step(&initial, None, false), Some(InitialGoalStep::SetGoal));
        // A new leader continues, although the goal has changed the system.
        assert_eq!(step(&changed, wanted, false), Some(InitialGoalStep::SetHome));
        assert_eq!(step(&changed, wanted, true), None);
        // The goal was ended, a system was applied, or another goal was set.
        assert_eq!(step(&initial, None, true), None);
        assert_eq!(step(&changed, None, false), None);
        assert_eq!(step(&initial, Some(Survive::Zone), false), None);
    }
}
