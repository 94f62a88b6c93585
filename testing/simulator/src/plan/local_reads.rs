//! The part of a plan that concerns local reads.

use std::time::Duration;

use paxos::LeaseOptions;
use test_common::random::{Random, RandomStream};

use crate::plan::fault_scheduler::FaultKind;
use crate::plan::focus::FaultFocus;
use crate::plan::swarm::Plan;

/// A seed with leader leases enables local reads if `seed % 16` is one of these values. The seeds of the regression
/// tests have other remainders, so their runs do not use local reads.
const LOCAL_READ_RESIDUES: [u64; 8] = [0, 1, 2, 3, 9, 10, 13, 14];

/// How the leaders of a run grant read leases (D10 to D15).
#[derive(Copy, Clone, Debug)]
pub(crate) struct LocalReadPlan {
    /// How long a write may wait to be batched with others.
    pub(crate) write_within: Duration,
    /// The minimum margin that is added to the length of a read lease.
    pub(crate) margin: Duration,
    /// The maximum round-trip time to a member that still gets a read lease.
    pub(crate) farthest: Duration,
    /// Whether nodes use leader leases only while local reads are enabled.
    pub(crate) implicit_leases: bool,
    /// The mean time after which a node is told to disable or re-enable local reads. Each node is told independently.
    pub(crate) switch: Option<Duration>,
}

impl LocalReadPlan {
    /// Generates the settings for a run without a fault focus. Nothing else in the plan depends on these settings, so
    /// runs with mutants can remove them without changing the rest.
    pub(crate) fn for_plan(plan: &Plan) -> Option<LocalReadPlan> {
        let lends = plan.leader_leases.lease.is_some() && LOCAL_READ_RESIDUES.contains(&(plan.seed % 16));
        lends.then(|| LocalReadPlan::draw(plan, &mut Random::new(plan.seed, RandomStream::Lending)))
    }

    fn draw(plan: &Plan, random: &mut Random) -> LocalReadPlan {
        let timeout = plan.tuning.election_timeout;
        // The recorded seeds depend on the positions of the draws below.
        random.next_u64();
        LocalReadPlan {
            write_within: timeout * *random.pick(&[0, 0, 4, 8]) / 8,
            margin: timeout * *random.pick(&[0, 0, 1]) / 8,
            farthest: *random.pick(&[timeout, timeout, timeout, plan.tuning.heartbeat_interval / 2]),
            implicit_leases: random.chance(500),
            switch: random.chance(400).then(|| timeout * random.magnitude(1, 16) as u32),
        }
    }
}

/// Enables local reads in a plan, and makes reads frequent.
pub(super) fn enable_local_reads(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let random = &mut Random::new(plan.seed, RandomStream::Lending);
    let mut lending = LocalReadPlan::draw(plan, random);
    if plan.leader_leases.lease.is_none() {
        plan.faults.every.remove(&FaultKind::ClockJump);
        plan.leader_leases.lease = Some(LeaseOptions {
            duration: timeout * *random.pick(&[1, 2, 4]),
            drift_ppm: plan.drift as u32,
        });
    }
    // A normal read lease expires before an election completes. So in some runs, make read leases as long as the
    // leader's lease allows.
    if random.chance(400) {
        lending.margin = timeout * *random.pick(&[2, 4]);
        lending.write_within *= 8;
    }
    plan.load.timeout += (lending.margin + lending.write_within + timeout) * 2;
    (plan.load.reads, plan.load.wander) = (plan.load.reads.max(500), plan.load.wander.max(300));
    plan.local_reads = Some(lending);
}

impl Plan {
    /// Enables local reads, whatever the seed. One seed in three also focuses on faults of leaders that have granted
    /// read leases.
    #[must_use]
    pub fn with_local_reads(mut self) -> Plan {
        let favours: &[FaultFocus] = match self.seed % 3 {
            0 => &[FaultFocus::Leases, FaultFocus::LocalReads, FaultFocus::LongReadLeases],
            _ => &[FaultFocus::LocalReads],
        };
        favours.iter().for_each(|favour| favour.apply(&mut self));
        self
    }
}
