//! A seed's decisions about reads at every node.

use std::time::Duration;

use paxos::LeaseOptions;
use quorum::NodeSet;

use crate::plan::adversary::Strike;
use crate::plan::favour::Favour;
use crate::plan::swarm::Plan;
use crate::random::{Concern, Random};

/// Of sixteen seeds, those that read everywhere if they have leases. None of them once failed for another reason.
const SEEDS: [u64; 8] = [0, 1, 2, 3, 9, 10, 13, 14];

/// How the leaders of a run lend reads (D10 to D15).
#[derive(Copy, Clone, Debug)]
pub(crate) struct Lending {
    /// For how long a write may wait for others.
    pub(crate) write_within: Duration,
    /// By how much at least a read lease is longer than it must be.
    pub(crate) margin: Duration,
    /// The longest round trip that lengthens it.
    pub(crate) farthest: Duration,
    /// Whether nodes have leases only while they read everywhere.
    pub(crate) brings_leases: bool,
    /// The mean time after which a node is told to stop, or to begin again; each is told by itself.
    pub(crate) switch: Option<Duration>,
    /// Nodes of an older build, which know nothing of it.
    pub(crate) old: NodeSet,
}

impl Lending {
    /// That of a plain seed. It changes nothing else of the plan, so that runs of mutants can do without it.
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

/// Has a run read at every node, and often.
pub(super) fn readers(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let random = &mut Random::new(plan.seed, Concern::Lending);
    let mut lending = Lending::drawn(plan, random);
    if plan.tenure.lease.is_none() {
        plan.faults.every.remove(&Strike::ClockJump);
        plan.tenure.lease = Some(LeaseOptions {
            duration: timeout * *random.pick(&[1, 2, 4]),
            drift_ppm: plan.drift as u32,
        });
    }
    // Elections take longer than a usual read lease, so some are as long as the leader's lease allows.
    if random.chance(400) {
        lending.margin = timeout * *random.pick(&[2, 4]);
        lending.write_within *= 8;
    }
    plan.load.timeout += (lending.margin + lending.write_within + timeout) * 2;
    (plan.load.reads, plan.load.wander) = (plan.load.reads.max(500), plan.load.wander.max(300));
    plan.lending = Some(lending);
}

impl Plan {
    /// This run with reads at every node, whatever its seed. One in three has little else than faults of leaders that lend.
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
