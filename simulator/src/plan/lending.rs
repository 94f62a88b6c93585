//! The part of a plan that concerns local reads.

use std::time::Duration;

use paxos::LeaseOptions;
use quorum::NodeSet;

use crate::plan::adversary::FaultKind;
use crate::plan::favour::Favour;
use crate::plan::swarm::Plan;
use crate::random::{Concern, Random};

/// The residues modulo 16 of the seeds that enable local reads if they have leases. The regression seeds have other
/// residues, so their runs stay the same.
const SEEDS: [u64; 8] = [0, 1, 2, 3, 9, 10, 13, 14];

/// How the leaders of a run grant read leases (D10 to D15).
#[derive(Copy, Clone, Debug)]
pub(crate) struct Lending {
    /// How long a write may wait to be batched with others.
    pub(crate) write_within: Duration,
    /// The minimum margin that is added to the length of a read lease.
    pub(crate) margin: Duration,
    /// The longest round trip for which a read lease is extended.
    pub(crate) farthest: Duration,
    /// Whether nodes use leader leases only while local reads are enabled.
    pub(crate) brings_leases: bool,
    /// The mean time after which a node is told to disable or re-enable local reads. Each node is told independently.
    pub(crate) switch: Option<Duration>,
    /// The nodes that run an older build without local reads.
    pub(crate) old: NodeSet,
}

impl Lending {
    /// Draws the settings for an unfocused seed. Nothing else in the plan depends on them, so runs with mutants can
    /// drop them.
    pub(crate) fn of(plan: &Plan) -> Option<Lending> {
        let lends = plan.tenure.lease.is_some() && SEEDS.contains(&(plan.seed % 16));
        lends.then(|| Lending::drawn(plan, &mut Random::new(plan.seed, Concern::Lending)))
    }

    fn drawn(plan: &Plan, random: &mut Random) -> Lending {
        let timeout = plan.tuning.election_timeout;
        let mut old = NodeSet::EMPTY;
        if random.chance(200) {
            old.extend([(); 2].map(|()| random.index(plan.nodes()) as u8));
        }
        Lending {
            write_within: timeout * *random.pick(&[0, 0, 4, 8]) / 8,
            margin: timeout * *random.pick(&[0, 0, 1]) / 8,
            farthest: *random.pick(&[timeout, timeout, timeout, plan.tuning.heartbeat_interval / 2]),
            brings_leases: random.chance(500),
            switch: random.chance(400).then(|| timeout * random.magnitude(1, 16) as u32),
            old,
        }
    }
}

/// Enables local reads in a plan, and makes reads frequent.
pub(super) fn readers(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let random = &mut Random::new(plan.seed, Concern::Lending);
    let mut lending = Lending::drawn(plan, random);
    if plan.tenure.lease.is_none() {
        plan.faults.every.remove(&FaultKind::ClockJump);
        plan.tenure.lease = Some(LeaseOptions {
            duration: timeout * *random.pick(&[1, 2, 4]),
            drift_ppm: plan.drift as u32,
        });
    }
    // An election outlasts a normal read lease, so make some read leases as long as the leader's lease allows.
    if random.chance(400) {
        lending.margin = timeout * *random.pick(&[2, 4]);
        lending.write_within *= 8;
    }
    plan.load.timeout += (lending.margin + lending.write_within + timeout) * 2;
    (plan.load.reads, plan.load.wander) = (plan.load.reads.max(500), plan.load.wander.max(300));
    plan.lending = Some(lending);
}

impl Plan {
    /// Enables local reads, whatever the seed. One seed in three also focuses on faults of leaders that have granted
    /// read leases.
    #[must_use]
    pub fn reading_everywhere(mut self) -> Plan {
        let favours: &[Favour] = match self.seed % 3 {
            0 => &[Favour::Leases, Favour::Readers, Favour::Lenders],
            _ => &[Favour::Readers],
        };
        favours.iter().for_each(|favour| favour.shape(&mut self));
        self
    }
}
