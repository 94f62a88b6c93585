//! The part of a plan that concerns keyspaces and the control plane.

use std::collections::BTreeSet;

use control::controller::ControllerTimings;
use control::mutant::ControlMutant;
use control::replicas::ReplicaTimings;
use quorum::goal::AdaptTimings;
use quorum::{Configuration, Epoch, Member, Proposal, SystemSpec};
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::plan::driver::DriverPlan;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::membership::{configuration, members};
use crate::plan::swarm::Plan;

/// In a run without options, a seed has keyspaces if `seed % 8` is this value.
const RESIDUE_WITH_KEYSPACES: u64 = 7;
/// In a run with keyspaces, nodes are often removed while they are down if `seed % 5` is this value.
const RESIDUE_WITH_OFFLINE_REMOVALS: u64 = 4;
/// In such a run, faults of one kind are on average at least this many election timeouts apart, so that the removal
/// completes during the faults.
const OFFLINE_REMOVAL_FAULT_TIMEOUTS: u32 = 128;
/// The minimum length of the fault phase. One command and its consequences take about a thousand events.
const MIN_EVENTS: u64 = 30_000;
/// The largest window in most runs, because every change of a configuration fills one.
const SMALL_WINDOW: u32 = 8;

/// A feature of the control plane that a run may use.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlFeature {
    /// Members are added, removed, promoted, demoted and replaced.
    Members,
    /// Members get other regions and zones.
    Labels,
    /// Logs get other quorum systems.
    Systems,
    /// Keyspaces are placed in regions.
    Placements,
    /// Logs get survival goals and home regions.
    Goals,
    /// Keyspaces are deleted, undeleted and purged.
    Deletion,
    /// Nodes request maintenance permits, and restart.
    Permits,
    /// Nodes with empty disks join and promote themselves.
    SelfJoin,
}

impl ControlFeature {
    /// All features.
    pub const ALL: &[ControlFeature] = &[
        ControlFeature::Members,
        ControlFeature::Labels,
        ControlFeature::Systems,
        ControlFeature::Placements,
        ControlFeature::Goals,
        ControlFeature::Deletion,
        ControlFeature::Permits,
        ControlFeature::SelfJoin,
    ];

    /// Returns the features of the runs that test a mutant, or `None` if it needs no keyspaces.
    pub(super) fn for_mutant(mutant: Mutant) -> Option<&'static [ControlFeature]> {
        use ControlFeature::{Deletion, Goals, Labels, Members, Permits, Placements, SelfJoin, Systems};
        match mutant.rule() {
            _ if mutant == Mutant::Control(ControlMutant::ChangeLockIgnored) => Some(&[Members, Systems]),
            _ if mutant == Mutant::Control(ControlMutant::StepIgnoresLinks) => Some(&[Placements]),
            "M11" => None,
            "M9" | "M10" | "M12" | "M14" | "M15" => Some(&[Members, Systems]),
            "M16" => Some(&[Members, Systems]),
            "M17" => Some(&[Members, Labels, SelfJoin]),
            "M21" => Some(&[Labels, Placements]),
            "V6" if matches!(mutant, Mutant::Control(_)) => Some(&[Members, Placements, Permits]),
            "S3" => Some(&[]),
            "S4" => Some(&[Labels]),
            "M1" | "M3" => Some(&[Members, Placements, Deletion]),
            "S5" | "S6" | "S7" | "S8" => Some(&[Placements]),
            rule if rule.starts_with('S') => Some(&[Members]),
            rule if rule.starts_with('G') => Some(&[Goals, Permits]),
            rule if rule.starts_with(['M', 'V']) => Some(ControlFeature::ALL),
            _ => None,
        }
    }
}

/// How a run uses the control plane. Intervals are means, in rounds of the controllers.
#[derive(Clone, Debug)]
pub(crate) struct ControlPlan {
    /// The time between two commands of the administrator.
    pub(crate) command_interval: u64,
    /// The time between two steps of a leader.
    pub(crate) step_interval: u64,
    /// The age of the cluster's members and of the catalogue, as a node's keyspaces see them.
    pub(crate) members_lag: u64,
    pub(crate) catalogue_lag: u64,
    pub(crate) controller_timings: ControllerTimings,
    pub(crate) replica_timings: ReplicaTimings,
}

impl ControlPlan {
    pub(crate) fn draw(plan: &Plan) -> ControlPlan {
        let random = &mut Random::new(plan.seed, RandomStream::Goals);
        let timeout = plan.tuning.election_timeout;
        let back_after = timeout * random.magnitude(1, 8) as u32;
        let longest_interval = if plan.mutant.is_some_and(DriverPlan::is_needed_by) {
            2
        } else {
            32
        };
        ControlPlan {
            command_interval: random.magnitude(2, longest_interval),
            step_interval: *random.pick(&[1, 1, 2, 3]),
            members_lag: random.magnitude(2, 64),
            catalogue_lag: random.magnitude(1, 32),
            controller_timings: ControllerTimings {
                adapt: AdaptTimings {
                    lost_after: timeout * random.between(1, 3) as u32,
                    back_after,
                    longest_back_after: back_after * 4,
                },
                step_interval: plan.tuning.heartbeat_interval,
                retry_interval: timeout,
                transfer_wait: timeout * 3,
            },
            replica_timings: ReplicaTimings {
                retry_interval: timeout,
                grace_period: timeout * random.magnitude(16, 1024) as u32,
                save_interval: timeout * 4,
            },
        }
    }
}

impl Plan {
    /// Adds keyspaces, each with its own log. A third of the seeds use all features of the control plane, and the others
    /// a random selection.
    #[must_use]
    pub fn with_keyspaces(self) -> Plan {
        self.with_keyspaces_and(&[])
    }

    /// Like [`Plan::with_keyspaces`], but the selection includes `required`.
    #[must_use]
    pub fn with_keyspaces_and(self, required: &[ControlFeature]) -> Plan {
        let random = &mut Random::new(!self.seed, RandomStream::Goals);
        let mut features = ControlFeature::ALL.to_vec();
        features.retain(|feature| random.chance(500) || self.seed.is_multiple_of(3) || required.contains(feature));
        self.with_control_plane(&features)
    }

    /// Adds keyspaces for one seed in eight.
    #[must_use]
    pub fn with_occasional_keyspaces(self) -> Plan {
        if self.seed % 8 == RESIDUE_WITH_KEYSPACES {
            self.with_keyspaces()
        } else {
            self
        }
    }

    /// Adds keyspaces, and uses exactly these features of the control plane.
    pub(super) fn with_control_plane(mut self, features: &[ControlFeature]) -> Plan {
        let random = &mut Random::new(self.seed, RandomStream::Placements);
        (self.keyspaces, self.features) = (random.between(1, 2) as usize, features.to_vec());
        let window = self.configuration.proposal().alpha;
        let window = if random.chance(900) {
            window.min(SMALL_WINDOW)
        } else {
            window
        };
        let regions = match self.regions().len() {
            // Placements and goals need regions to choose from.
            1 if random.chance(800) => 3,
            regions => regions,
        };
        self.configuration = draw_genesis(random, members(self.nodes(), regions), window);
        self.events = self.events.max(MIN_EVENTS);
        // With more load or more faults, few commands would finish.
        self.load.think = (self.load.think).max(self.tuning.heartbeat_interval * self.load.clients as u32);
        self.load.timeout = self.load.timeout.max(self.tuning.election_timeout * 4);
        let (factor, has_offline_removals) = (*random.pick(&[1, 4, 16]), self.has_offline_removals());
        for mean in self.faults.every.values_mut() {
            *mean *= factor;
            if has_offline_removals {
                *mean = (*mean).max(self.tuning.election_timeout * OFFLINE_REMOVAL_FAULT_TIMEOUTS);
            }
        }
        if random.chance(300) {
            // A new leader may know less about the cluster than the previous one.
            let mean = self.tuning.election_timeout * 6;
            self.faults.every.insert(FaultKind::LeadershipTransfer, mean);
        }
        // Disk losses and membership changes affect all logs together, so they are injected for the whole machine.
        (self.faults.every).retain(|kind, _| !kind.loses_synced_data() && *kind != FaultKind::Change);
        // The reference store does not know which commands of the control plane need no user.
        self.client_leases.iter_mut().for_each(|leases| leases.users = false);
        self.set_lease_conditions(false);
        self
    }

    pub(crate) fn uses(&self, feature: ControlFeature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns whether nodes are often removed while they are down, and then start from an old disk (S3).
    pub(crate) fn has_offline_removals(&self) -> bool {
        let is_needed = self.mutant.is_some_and(|mutant| mutant.rule() == "S3");
        self.nodes() > 3 && (self.seed % 5 == RESIDUE_WITH_OFFLINE_REMOVALS || is_needed)
    }

    /// M15: returns whether a removed node is destroyed as soon as etcd's `MemberRemove` succeeds.
    pub(crate) fn destroys_removed(&self) -> bool {
        self.driver.uses_etcd_removal && !self.has_offline_removals()
    }

    /// Returns whether the administrator changes configurations with the CLI.
    pub(crate) fn uses_cli(&self) -> bool {
        self.driver.prefers_cli && !self.destroys_removed()
    }

    /// Returns the plan of one keyspace's log: the same nodes, with independent clients and faults. Log 0 is `default`.
    pub(crate) fn for_log(&self, log: usize) -> Plan {
        let mut plan = self.clone();
        plan.seed = self.seed.wrapping_add((log as u64) << 40);
        if log > 0 {
            let random = &mut Random::new(!plan.seed, RandomStream::Placements);
            let Proposal { alpha, mut members, .. } = self.configuration.proposal().clone();
            let regions = self.draw_regions(random);
            if self.uses(ControlFeature::Placements) && !regions.is_empty() {
                members.retain(|member| regions.contains(&member.region));
            }
            plan.keyspace_genesis = Some(draw_genesis(random, members, alpha));
        }
        plan
    }

    /// Returns the first configuration of this plan's log.
    pub(crate) fn genesis(&self) -> &Configuration {
        self.keyspace_genesis.as_ref().unwrap_or(&self.configuration)
    }

    /// Draws the regions of a placement. The set is empty for all nodes.
    pub(crate) fn draw_regions(&self, random: &mut Random) -> BTreeSet<String> {
        let all = self.regions();
        let chosen: BTreeSet<String> = all.iter().filter(|_| random.chance(500)).cloned().collect();
        if chosen == all { BTreeSet::new() } else { chosen }
    }

    fn regions(&self) -> BTreeSet<String> {
        let members = self.configuration.members().iter();
        members.map(|member| member.region.clone()).collect()
    }
}

/// Draws the first configuration of a log. Most have majorities, because few other systems of so few nodes can lose a
/// disk.
fn draw_genesis(random: &mut Random, members: Vec<Member>, alpha: u32) -> Configuration {
    if random.chance(400) {
        return configuration(random, &members, alpha);
    }
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha,
        system: SystemSpec::Majority,
        members,
    };
    Configuration::new(proposal).expect("a majority is valid for any members")
}
