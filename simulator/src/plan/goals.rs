//! The part of a plan that concerns survival goals.

use std::time::Duration;

use quorum::goal::AdaptTimings;

use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::Plan;
use crate::random::{Random, RandomStream};

/// A seed has survival goals if `seed % 16` is one of these values. No seed of a regression test has such a remainder.
const GOAL_RESIDUES: [u64; 4] = [1, 2, 9, 13];
/// Lower seeds have no goals, because tests rely on them as a fixed sample that reaches rare events.
const FIRST_SEED_WITH_GOALS: u64 = 2_000;

/// How the administrator and the leaders of a run use survival goals (G1, G2).
#[derive(Copy, Clone, Debug)]
pub(crate) struct GoalPlan {
    pub(crate) timings: AdaptTimings,
    /// The mean time between two actions of the administrator.
    pub(crate) action_interval: Duration,
}

impl GoalPlan {
    /// Generates the settings, if this seed has goals. Nothing else in the plan depends on them.
    pub(crate) fn for_plan(plan: &Plan) -> Option<GoalPlan> {
        let has_goals = plan.seed >= FIRST_SEED_WITH_GOALS && GOAL_RESIDUES.contains(&(plan.seed % 16));
        has_goals.then(|| GoalPlan::draw(plan))
    }

    fn draw(plan: &Plan) -> GoalPlan {
        let (timeout, random) = (
            plan.tuning.election_timeout,
            &mut Random::new(plan.seed, RandomStream::Goals),
        );
        let back_after = timeout * random.magnitude(1, 8) as u32;
        GoalPlan {
            timings: AdaptTimings {
                lost_after: timeout * random.below(3) as u32,
                back_after,
                longest_back_after: back_after * 8,
            },
            action_interval: timeout * random.magnitude(2, 32) as u32,
        }
    }
}

impl Plan {
    /// Enables survival goals, whatever the seed, and crashes for the leaders to adapt to. A cluster in one region has
    /// only two zones, so it cannot meet any goal. A plan with keyspaces stays without goals.
    #[must_use]
    pub fn with_goals(mut self) -> Plan {
        if self.keyspaces == 0 {
            self.goals = Some(GoalPlan::draw(&self));
            let mean = self.tuning.election_timeout * 8;
            self.faults.every.entry(FaultKind::Crash).or_insert(mean);
        }
        self
    }
}
