//! The plan of a run that aims its faults at transitions: changes, elections, joins, retirement and snapshots.
//!
//! The cluster is small, its window is a few slots, and all fast paths are enabled. There are no background faults.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use paxos::{LeaseOptions, ReadLeaseOptions};
use quorum::{Configuration, Proposal, SystemSpec};
use test_common::random::{Random, RandomStream};

use super::client_leases::ClientLeasePlan;
use super::fault_scheduler::FaultKind;
use super::leader_leases::LeaderLeasePlan;
use super::local_reads::enable_local_reads;
use super::membership::{configuration, members};
use super::swarm::{FaultPlan, LoadPlan, NodeTuning, Plan, delays};
use crate::plan::driver::DriverPlan;
use crate::world::disk::DiskSpeed;
use crate::world::network::NetworkProfile;

const REGION_DELAY: Duration = Duration::from_millis(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(80);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(200);

/// A point at which a run departs from the run of its seed. Its text form is `EVENT:SEED`.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Branch {
    /// The number of the last event that both runs share.
    pub(crate) event: u64,
    /// The seed of the faults from there on.
    pub(crate) seed: u64,
}

/// The text is not a [`Branch`].
#[derive(Debug, thiserror::Error)]
#[error("expected EVENT:SEED, for example 120:7")]
pub struct ParseBranchError;

impl FromStr for Branch {
    type Err = ParseBranchError;

    fn from_str(text: &str) -> Result<Branch, ParseBranchError> {
        let (event, seed) = text.split_once(':').ok_or(ParseBranchError)?;
        let (event, seed) = event.parse().ok().zip(seed.parse().ok()).ok_or(ParseBranchError)?;
        Ok(Branch { event, seed })
    }
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.event, self.seed)
    }
}

impl Plan {
    /// Draws the plan of a run that aims its faults at transitions, and takes these branches in order.
    #[must_use]
    pub fn for_transitions(seed: u64, branches: Vec<Branch>) -> Plan {
        let random = &mut Random::new(seed, RandomStream::Transitions);
        let base = Plan::new(seed);
        let members = members(*random.pick(&[3, 3, 4, 4, 5, 5]), *random.pick(&[2, 3, 3]));
        let alpha = *random.pick(&[1, 1, 2, 2, 3]);
        let mut plan = Plan {
            branches: Some(branches),
            configuration: configuration(random, &members, alpha),
            delays: delays(random, &members, REGION_DELAY),
            network: NetworkProfile {
                jitter: REGION_DELAY / *random.pick(&[2, 20]),
                ..NetworkProfile::default()
            },
            disk: DiskSpeed {
                least: Duration::from_micros(100),
                mean: REGION_DELAY / *random.pick(&[2, 20]),
            },
            faults: FaultPlan {
                every: [(FaultKind::Change, ELECTION_TIMEOUT * 2)].into(),
                mean_duration: ELECTION_TIMEOUT * *random.pick(&[1, 3, 6]),
                pause: ELECTION_TIMEOUT * 3,
                aim_at_leader: 0,
            },
            load: load(random, base.load.clone()),
            tuning: tuning(random, &base.tuning),
            drift: ReadLeaseOptions::default().lease.drift_ppm.into(),
            leader_leases: LeaderLeasePlan::default(),
            driver: DriverPlan::draw(seed, ELECTION_TIMEOUT),
            local_reads: None,
            client_leases: random.chance(100).then(|| ClientLeasePlan::focused(ELECTION_TIMEOUT)),
            ..base
        };
        if plan.keeps_majorities() {
            let proposal = Proposal {
                system: SystemSpec::Majority,
                ..plan.configuration.proposal().clone()
            };
            plan.configuration = Configuration::new(proposal).expect("a majority is valid for any members");
        }
        plan.leader_leases.hand_back = random.chance(300).then_some(ELECTION_TIMEOUT * 2);
        // Leases and witnesses exclude each other (C5).
        if random.chance(300) {
            plan.drift = 100_000;
            plan.leader_leases.lease = Some(LeaseOptions {
                duration: ELECTION_TIMEOUT * *random.pick(&[1, 3]),
                drift_ppm: plan.drift as u32,
            });
            if random.chance(500) {
                enable_local_reads(&mut plan);
            }
        }
        plan
    }

    /// Returns whether all configurations of the run use majorities. Few other systems of so few nodes can spare one, so
    /// their recovery phase would have to heal every node.
    pub(crate) fn keeps_majorities(&self) -> bool {
        self.targets_transitions() && self.seed.is_multiple_of(2)
    }

    /// Returns the extra delay of the bulk stream during the fault phase. With it, a node that is behind stays behind for
    /// the length of an election.
    pub(crate) fn bulk_delay(&self) -> Duration {
        let is_slow = self.targets_transitions() && self.seed.is_multiple_of(3);
        if is_slow { ELECTION_TIMEOUT } else { Duration::ZERO }
    }

    /// Returns how many bytes of its log a full disk keeps for other members. Runs that aim at transitions keep none,
    /// because their short logs would reach no other limit.
    pub(crate) fn full_disk_retention(&self) -> u64 {
        if self.targets_transitions() {
            0
        } else {
            self.tuning.max_log_bytes / 16
        }
    }

    /// Returns whether the run aims its faults at transitions.
    pub(crate) fn targets_transitions(&self) -> bool {
        self.branches.is_some()
    }
}

fn load(random: &mut Random, mut base: LoadPlan) -> LoadPlan {
    (base.mix.largest, base.mix.oversized, base.mix.keys) = (16, 0, 4);
    LoadPlan {
        clients: random.between(2, 4) as usize,
        think: ELECTION_TIMEOUT / 2 * *random.pick(&[1, 2, 6]),
        reads: 300,
        wander: 1000,
        abandons: 500,
        timeout: ELECTION_TIMEOUT * 3,
        ..base
    }
}

fn tuning(random: &mut Random, base: &NodeTuning) -> NodeTuning {
    NodeTuning {
        heartbeat_interval: HEARTBEAT_INTERVAL,
        election_timeout: ELECTION_TIMEOUT,
        max_queued: 64,
        keep_slots: *random.pick(&[1, 64]),
        trim_step: 1,
        max_log_slots: *random.pick(&[1, 6, u64::MAX, u64::MAX]),
        chunk_bytes: *random.pick(&[512, 1 << 20]),
        page_bytes: *random.pick(&[1, 1 << 20, 1 << 20]),
        flush: ELECTION_TIMEOUT * *random.pick(&[1, 4]),
        measures: true,
        ..*base
    }
}
