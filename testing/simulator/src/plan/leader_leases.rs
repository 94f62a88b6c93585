//! The part of a plan that concerns leader leases and leadership transfers.

use std::time::Duration;

use paxos::LeaseOptions;
use test_common::random::{Random, RandomStream};

use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::FaultPlan;
use crate::verification::checker::Property;

/// The settings of leader leases and leadership transfers in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderLeasePlan {
    /// The leases that nodes request and grant.
    pub(crate) lease: Option<LeaseOptions>,
    /// Whether clocks may drift more than leases allow for, so that reads may be stale (D7).
    pub(crate) excess_drift: bool,
    /// The time after which a leader transfers leadership to a node with a higher leader priority (a lower reluctance).
    pub(crate) hand_back: Option<Duration>,
}

impl LeaderLeasePlan {
    /// Generates the settings for a seed. `drift` is the maximum clock drift without clock faults, in parts per
    /// million. If leases are enabled, this function may raise `drift`, so that the run exercises the leases' safety
    /// margin for drift.
    pub(crate) fn new(
        seed: u64,
        drift: &mut u64,
        election_timeout: Duration,
        faults: &mut FaultPlan,
    ) -> LeaderLeasePlan {
        let random = &mut Random::new(seed, RandomStream::Leases);
        if random.chance(400) {
            let mean = election_timeout * random.magnitude(1, 64) as u32;
            faults.every.insert(FaultKind::LeadershipTransfer, mean);
        }
        let hand_back = random
            .chance(500)
            .then(|| election_timeout * random.magnitude(1, 16) as u32);
        let lease = random.chance(500).then(|| {
            *drift = *random.pick(&[*drift, 10_000, 50_000, 150_000]);
            LeaseOptions {
                // Some leases are longer than the election timeout, so that a lease is still valid when the followers
                // detect that the leader has failed.
                duration: election_timeout * *random.pick(&[2, 4, 4, 8, 16, 16]) / 4,
                drift_ppm: *drift as u32,
            }
        });
        let excess_drift = lease.is_some() && random.chance(150);
        if lease.is_some() && !excess_drift {
            // A clock jump would exceed any drift bound.
            faults.every.remove(&FaultKind::ClockJump);
        }
        LeaderLeasePlan {
            lease,
            excess_drift,
            hand_back,
        }
    }

    /// Returns settings with leases that outlast the election timeout.
    pub(crate) fn focused(election_timeout: Duration, drift: u64) -> LeaderLeasePlan {
        LeaderLeasePlan {
            lease: Some(LeaseOptions {
                duration: election_timeout * 4,
                drift_ppm: drift as u32,
            }),
            ..LeaderLeasePlan::default()
        }
    }

    /// Returns the maximum drift that a clock fault may cause. Returns `None` if there is no limit, because leases are
    /// disabled or the run deliberately exceeds their drift bound.
    pub(crate) fn drift_bound(&self) -> Option<u64> {
        self.lease
            .filter(|_| !self.excess_drift)
            .map(|lease| u64::from(lease.drift_ppm))
    }

    /// Returns the properties that need not hold in this run (D7).
    pub(crate) fn exempt_properties(&self) -> &'static [Property] {
        if self.excess_drift {
            &[
                Property::RealTime,
                Property::Linearizable,
                Property::Lease,
                Property::Stale,
            ]
        } else {
            &[]
        }
    }
}
