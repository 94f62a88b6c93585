//! The plan of a seed: the cluster, its options, its workload and its faults.
//!
//! This is swarm testing: each run enables only some kinds of faults, at different rates. A run with all kinds at once
//! would rarely get deep into any one corner case.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use paxos::ClusterId;
use quorum::{Configuration, Epoch, Member, Proposal, SystemSpec};
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::plan::client_leases::ClientLeasePlan;
use crate::plan::driver::{DriverPlan, LARGE_WINDOW};
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::focus::FaultFocus;
use crate::plan::hidden_mutants::is_hidden;
use crate::plan::keyspaces::ControlFeature;
use crate::plan::leader_leases::LeaderLeasePlan;
use crate::plan::local_reads::LocalReadPlan;
use crate::plan::membership::{configuration, members};
use crate::plan::recovery::RecoveryPlan;
use crate::plan::reduction::Reduction;
use crate::plan::slow_links::SlowLinkPlan;
use crate::plan::transitions::Branch;
use crate::verification::checker::Property;
use crate::world::disk::DiskSpeed;
use crate::world::network::NetworkProfile;
use crate::world::workload::{OperationMix, WorkloadKind};

/// The ID of the cluster that every simulated node belongs to.
pub(crate) const CLUSTER: ClusterId = ClusterId(0x0053_594E_4F44);

/// Everything that is drawn from a seed before its run begins.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The mutant that is enabled on all nodes, if any.
    pub mutant: Option<Mutant>,
    /// Whether the nodes run without L13, X6, X8 and M9, because those would hide the mutant.
    pub(crate) omits_hiding_rules: bool,
    pub(super) checked_properties: PropertySet,
    /// The branches that the run takes, if it aims its faults at transitions.
    pub(crate) branches: Option<Vec<Branch>>,
    /// The numbers of the faults to omit.
    pub(crate) omitted: BTreeSet<u64>,
    /// The first configuration of the cluster, which has all nodes.
    pub(crate) configuration: Configuration,
    /// The window of the seed before it is reduced to limit the no-ops of L13.
    pub(super) unreduced_window: u64,
    /// The first configuration of this log, if it is that of a keyspace.
    pub(crate) keyspace_genesis: Option<Configuration>,
    /// One-way delays by sender and receiver.
    pub(crate) delays: Vec<Vec<Duration>>,
    pub(crate) network: NetworkProfile,
    /// The bandwidth of the links, if it is limited.
    pub(crate) slow_links: Option<SlowLinkPlan>,
    pub(crate) disk: DiskSpeed,
    pub(crate) faults: FaultPlan,
    pub(crate) load: LoadPlan,
    pub(crate) tuning: NodeTuning,
    pub(crate) driver: DriverPlan,
    /// The number of events in the fault phase.
    pub(crate) events: u64,
    /// The maximum drift of a node's clock, in parts per million.
    pub(crate) drift: u64,
    /// The settings of leader leases and leadership transfers.
    pub(crate) leader_leases: LeaderLeasePlan,
    /// Whether the nodes run the leadership controller, with drains, slow nodes and a moving home region (E13).
    pub(crate) controls_leadership: bool,
    /// Whether the nodes probe their leader's host, and also get false reports that it is silent (E17).
    pub(crate) probes_hosts: bool,
    /// The settings of local reads, if they are enabled.
    pub(crate) local_reads: Option<LocalReadPlan>,
    /// The settings of the clients that hold leases, if there are any.
    pub(crate) client_leases: Option<ClientLeasePlan>,
    /// The faults of the recovery, if the run loses a quorum.
    pub(crate) recovery: Option<RecoveryPlan>,
    /// The number of keyspaces besides `default`, each with its own log.
    pub(crate) keyspaces: usize,
    /// The features of the control plane that a run with keyspaces uses.
    pub(crate) features: Vec<ControlFeature>,
    /// Whether a disk may be rolled back while a message from the time of the restored contents is still in flight.
    /// Rule A10 assumes that this does not happen.
    pub(crate) restores_despite_old_messages: bool,
}

/// A set of properties, as a bit mask.
#[derive(Copy, Clone, Debug)]
pub(crate) struct PropertySet(u64);

impl PropertySet {
    const ALL: PropertySet = PropertySet(u64::MAX);

    pub(crate) fn contains(self, property: Property) -> bool {
        self.0 >> property as u32 & 1 == 1
    }
}

/// The scheduled faults of a run. `every` holds the mean time between two faults of each enabled kind.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultPlan {
    pub(crate) every: BTreeMap<FaultKind, Duration>,
    /// The mean duration of a fault.
    pub(crate) mean_duration: Duration,
    /// The mean duration of a process pause.
    pub(crate) pause: Duration,
    /// The probability that a fault targets the leader, per mille.
    pub(crate) aim_at_leader: u32,
}

impl FaultPlan {
    /// Adds configuration changes and disk rollbacks to some runs. They use their own random stream, so they do not
    /// affect the other random choices of the plan.
    fn with_admin_faults(mut self, seed: u64, election_timeout: Duration) -> FaultPlan {
        let random = &mut Random::new(seed, RandomStream::Operator);
        for kind in [FaultKind::Change, FaultKind::OldDisk] {
            if random.chance(probability_per_mille(kind)) {
                let mean = election_timeout * random.magnitude(2, 32) as u32;
                self.every.insert(kind, mean);
            }
        }
        self
    }
}

/// The behaviour of the clients.
#[derive(Clone, Debug)]
pub(crate) struct LoadPlan {
    pub(crate) clients: usize,
    /// The mean pause between two operations of a client.
    pub(crate) think: Duration,
    /// The share of reads among all operations, per mille.
    pub(crate) reads: u32,
    /// The probability that a client switches to another node, per mille.
    pub(crate) wander: u32,
    /// The mix of operations.
    pub(crate) mix: OperationMix,
    /// The probability that a client retries an unsuccessful request, per mille.
    pub(crate) retries: u32,
    /// The probability that a client abandons a request, per mille.
    pub(crate) abandons: u32,
    /// The timeout of a request.
    pub(crate) timeout: Duration,
}

impl LoadPlan {
    /// Returns how long a client waits for a reply. This is longer than the request's own timeout, even on the node
    /// with the slowest clock and with the longest interval between deadline checks.
    pub(crate) fn client_timeout(&self) -> Duration {
        self.timeout * 2 + Duration::from_millis(500)
    }
}

/// The core's options, and the settings of the simulated node around it.
#[derive(Clone, Debug)]
pub(crate) struct NodeTuning {
    pub(crate) heartbeat_interval: Duration,
    pub(crate) election_timeout: Duration,
    pub(crate) reluctant: bool,
    pub(crate) max_batch_bytes: usize,
    pub(crate) max_inflight_bytes: usize,
    pub(crate) batch_interval: Duration,
    pub(crate) eager_slots: usize,
    pub(crate) max_queued: usize,
    pub(crate) max_backlog_bytes: usize,
    pub(crate) cache_bytes: usize,
    pub(crate) keep_slots: u64,
    pub(crate) trim_step: u64,
    pub(crate) max_log_slots: u64,
    pub(crate) max_log_bytes: u64,
    /// The approximate size of a snapshot chunk.
    pub(crate) chunk_bytes: usize,
    pub(crate) page_bytes: usize,
    /// The mean time to apply the queued entries.
    pub(crate) apply: Duration,
    /// The mean time between two flushes of the state machine.
    pub(crate) flush: Duration,
    /// Whether the transport measures round trips.
    pub(crate) measures: bool,
}

/// A limit on the bytes queued for a disk that is so high that no run reaches it.
pub(super) const UNLIMITED_BACKLOG: usize = 1 << 30;

impl Plan {
    /// Draws the plan of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Plan {
        let random = &mut Random::new(seed, RandomStream::Swarm);
        let nodes = *random.pick(&[3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 6, 7]);
        let regions = *random.pick(&[1, 1, 2, 3, 3]);
        let alpha = random.magnitude(1, 256) as u32;
        let members = members(nodes, regions);
        let configuration = configuration(random, &members, alpha);
        // The one-way delay between regions. Within a region the delay is a small fraction of this.
        let far = Duration::from_micros(random.magnitude(100, 60_000));
        let delays = delays(random, &members, far);
        // Send at most one heartbeat per typical round trip, as an administrator would configure it.
        let jitter = far * random.below(3) as u32 + Duration::from_micros(10);
        let longest = (delays.iter().flatten().max().copied().unwrap_or(far) + jitter) * 2;
        let heartbeat_interval = longest.max(Duration::from_millis(*random.pick(&[2, 5, 20, 50])));
        let disk = DiskSpeed {
            least: Duration::from_micros(random.magnitude(20, 2_000)),
            mean: Duration::from_micros(random.magnitude(20, 1_000)) + far * *random.pick(&[0, 0, 1, 4]),
        };
        // Phase 1 takes a round trip and two syncs.
        let election_timeout = heartbeat_interval * random.between(3, 10) as u32 + disk.mean * 2;
        let heavy = random.chance(30);
        let mut plan = Plan {
            seed,
            mutant: None,
            omits_hiding_rules: false,
            checked_properties: PropertySet::ALL,
            branches: None,
            omitted: BTreeSet::new(),
            configuration,
            unreduced_window: alpha.into(),
            keyspace_genesis: None,
            delays,
            network: network_profile(random, jitter, election_timeout),
            disk,
            faults: faults(random, regions, election_timeout).with_admin_faults(seed, election_timeout),
            load: load(random, far, election_timeout, heavy),
            tuning: tuning(random, heartbeat_interval, election_timeout, heavy),
            driver: DriverPlan::draw(seed, election_timeout),
            events: if heavy {
                random.between(2_000, 8_000)
            } else {
                random.magnitude(4_000, 40_000)
            },
            drift: *random.pick(&[0, 100, 1_000, 10_000]),
            // No seed of a regression test has such a remainder.
            controls_leadership: [0, 3, 10].contains(&(seed % 16)),
            // Nor one of these.
            probes_hosts: [1, 4, 6, 9, 10, 13, 14, 20].contains(&(seed % 23)),
            leader_leases: LeaderLeasePlan::default(),
            local_reads: None,
            client_leases: None,
            recovery: None,
            slow_links: None,
            keyspaces: 0,
            features: Vec::new(),
            restores_despite_old_messages: false,
        };
        if let Some(window) = plan.driver.smaller_window
            && plan.unreduced_window > LARGE_WINDOW
        {
            plan.set_window(window);
        }
        let backlog = &mut Random::new(seed, RandomStream::Backlog);
        plan.tuning.max_backlog_bytes = *backlog.pick(&[UNLIMITED_BACKLOG, UNLIMITED_BACKLOG, 64 << 10, 2 << 10]);
        plan.leader_leases = LeaderLeasePlan::new(seed, &mut plan.drift, election_timeout, &mut plan.faults);
        // If clocks drift beyond their bound, client leases may legitimately expire early (K1).
        plan.client_leases = ClientLeasePlan::new(seed, election_timeout).filter(|_| !plan.leader_leases.excess_drift);
        plan.local_reads = LocalReadPlan::for_plan(&plan);
        if [8, 14].contains(&(seed % 16)) {
            FaultFocus::UnknownOutcomes.apply(&mut plan);
        }
        plan
    }

    /// Enables a mutant, and focuses the plan on the faults that expose it.
    #[must_use]
    pub fn with_mutant(mut self, mutant: Option<Mutant>) -> Plan {
        if let Some(mutant) = mutant {
            // The recorded seeds of the other rules were found without host probes.
            self.probes_hosts = mutant.rule() == "E17";
        }
        if mutant.is_some_and(is_hidden) {
            self.omits_hiding_rules = true;
            self.set_window(self.unreduced_window);
        }
        if let Some(mutant) = mutant.filter(|mutant| RecoveryPlan::is_needed_by(*mutant)) {
            return self.with_recovery_mutant(mutant);
        }
        if mutant.is_some_and(|mutant| !mutant.needs_changes()) {
            // The mutant's recorded seed was found without configuration changes.
            self.faults.every.remove(&FaultKind::Change);
        }
        if mutant.is_some() {
            // The recorded seeds were also found without disk rollbacks.
            self.faults.every.remove(&FaultKind::OldDisk);
            // They were also found without client leases and local reads.
            (self.client_leases, self.local_reads) = (None, None);
        }
        if let Some(mutant) = mutant {
            self.controls_leadership = matches!(mutant.rule(), "E11" | "E12" | "E13" | "E15" | "E16" | "M11");
            if DriverPlan::is_needed_by(mutant) {
                self.driver.has_two_administrators = matches!(mutant.rule(), "M1" | "M12");
                self.driver.fails_lock_calls = mutant.rule() == "M12";
                self.driver.abandons_placements = mutant.rule() == "M21";
                self.driver.has_lasting_faults = matches!(mutant.rule(), "E15" | "M10" | "M11");
                self.driver.prefers_cli = false;
                self.driver.fills_any_disks = mutant.rule() == "M11";
                self.driver.fails_links = mutant == Mutant::Control(control::mutant::ControlMutant::StepIgnoresLinks);
            } else {
                self.driver = DriverPlan::default();
            }
        }
        if mutant.is_some_and(|mutant| mutant.rule() != "E6") {
            self.tuning.max_backlog_bytes = UNLIMITED_BACKLOG;
        }
        for favour in mutant.map_or(&[][..], FaultFocus::for_mutant) {
            favour.apply(&mut self);
        }
        self.mutant = mutant;
        if mutant.is_some_and(|mutant| mutant.rule() == "N10") {
            return self.with_slow_links();
        }
        match mutant.and_then(ControlFeature::for_mutant) {
            Some(features) => self.with_control_plane(features),
            None => self,
        }
    }

    /// Disables all checks except this property's. This shows what the check detects when no other check fails first.
    #[must_use]
    pub fn checking_only(mut self, property: Property) -> Plan {
        self.checked_properties = PropertySet(1 << property as u32);
        self
    }

    /// Disables the check of this property.
    #[must_use]
    pub fn ignoring(mut self, property: Property) -> Plan {
        self.checked_properties = PropertySet(self.checked_properties.0 & !(1 << property as u32));
        self
    }

    /// Disables the faults that lose synced data, because the TLA+ model has no such disks.
    #[must_use]
    pub(crate) fn without_disk_loss(mut self) -> Plan {
        self.faults.every.retain(|kind, _| !kind.loses_synced_data());
        self.faults.every.remove(&FaultKind::Change);
        self.client_leases = None;
        // The model has no snapshots either, so never trim a slot that a member may need.
        (self.tuning.max_log_slots, self.tuning.max_log_bytes) = (u64::MAX, u64::MAX);
        self
    }

    /// Applies a reduction to the plan.
    #[must_use]
    pub fn reduced(self, reduction: &Reduction) -> Plan {
        reduction.apply(&self)
    }

    fn set_window(&mut self, window: u64) {
        let proposal = Proposal {
            alpha: window as u32,
            ..self.configuration.proposal().clone()
        };
        self.configuration = Configuration::new(proposal).expect("the quorums do not depend on the window");
    }

    /// Keeps only the first `nodes` nodes. The quorum system stays if it fits them, and otherwise becomes a majority.
    pub(crate) fn keep_nodes(&mut self, nodes: usize) {
        let members = &self.configuration.members()[..nodes];
        let proposal = |system| Proposal {
            epoch: Epoch(1),
            alpha: self.configuration.alpha() as u32,
            system,
            members: members.to_vec(),
        };
        let same = Configuration::new(proposal(self.configuration.spec().clone()));
        self.configuration = same
            .or_else(|_| Configuration::new(proposal(SystemSpec::Majority)))
            .expect("a majority is valid for any members");
        self.delays.truncate(nodes);
        self.delays.iter_mut().for_each(|row| row.truncate(nodes));
    }

    pub(crate) fn checked_properties(&self) -> PropertySet {
        let excused = self.leader_leases.exempt_properties().iter();
        PropertySet(excused.fold(self.checked_properties.0, |checked_properties, property| {
            checked_properties & !(1 << *property as u32)
        }))
    }

    /// Returns the maximum drift that a clock fault may cause, or `None` if neither leader leases nor client leases
    /// require a limit.
    pub(crate) fn drift_bound(&self) -> Option<u64> {
        self.leader_leases
            .drift_bound()
            .or(self.client_leases.map(|_| self.drift))
    }

    /// Returns whether all clocks stay within the drift that the nodes allow for, so that their staleness can be checked.
    pub(crate) fn checks_staleness(&self) -> bool {
        self.leader_leases.drift_bound().is_some() || self.targets_transitions()
    }

    pub(crate) fn nodes(&self) -> usize {
        self.configuration.members().len()
    }

    /// Returns a short description of the quorum system, for reports.
    #[must_use]
    pub fn system(&self) -> String {
        format!("{} of {}", self.configuration.spec(), self.nodes())
    }

    pub(crate) fn has_mutant(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}

pub(super) fn delays(random: &mut Random, members: &[Member], far: Duration) -> Vec<Vec<Duration>> {
    let near = far / 20 + Duration::from_micros(20);
    let mut delays = vec![vec![Duration::ZERO; members.len()]; members.len()];
    for (from, one) in members.iter().enumerate() {
        for (to, other) in members.iter().enumerate() {
            let base = if one.region == other.region { near } else { far };
            delays[from][to] = random.duration_between(base / 2, base * 3 / 2);
        }
    }
    delays
}

fn network_profile(random: &mut Random, jitter: Duration, election_timeout: Duration) -> NetworkProfile {
    let mut often = |most| {
        if random.chance(500) {
            random.magnitude(1, most) as u32
        } else {
            0
        }
    };
    let (loss, repeat, straggle) = (often(300), often(500), often(100));
    NetworkProfile {
        loss,
        repeat,
        straggle,
        straggle_mean: election_timeout * random.between(1, 8) as u32,
        jitter,
        damage: *random.pick(&[0, 0, 10, 100]),
    }
}

fn faults(random: &mut Random, regions: usize, election_timeout: Duration) -> FaultPlan {
    let none = random.chance(50);
    // A run with too many kinds of faults makes no progress, so half of the runs have fewer.
    let quieter = if random.chance(500) { 3 } else { 1 };
    let mut every = BTreeMap::new();
    let asked_for = [FaultKind::Change, FaultKind::LeadershipTransfer, FaultKind::OldDisk];
    for kind in FaultKind::ALL.iter().filter(|kind| !asked_for.contains(kind)) {
        let falls = random.chance(probability_per_mille(*kind) / quieter);
        let mean = election_timeout * random.magnitude(2, 64) as u32;
        if falls && !none && (regions > 1 || *kind != FaultKind::Region) {
            every.insert(*kind, mean);
        }
    }
    let mean_duration = election_timeout * random.magnitude(1, 16) as u32;
    let pause = Duration::from_millis(random.magnitude(100, 60_000));
    FaultPlan {
        every,
        mean_duration,
        pause: *random.pick(&[mean_duration, mean_duration, pause]),
        aim_at_leader: *random.pick(&[0, 300, 700]),
    }
}

/// Returns the share of runs that enable a kind of fault, per mille.
fn probability_per_mille(kind: FaultKind) -> u32 {
    match kind {
        FaultKind::Crash | FaultKind::CrashAtStep => 600,
        FaultKind::Isolate | FaultKind::OneWay | FaultKind::Split | FaultKind::Pause | FaultKind::Region => 300,
        FaultKind::SlowDisk | FaultKind::Flap | FaultKind::Swizzle | FaultKind::SyncError => 200,
        FaultKind::Bridge | FaultKind::Ring | FaultKind::Scramble | FaultKind::Reset | FaultKind::Degrade => 150,
        FaultKind::CrashLoop
        | FaultKind::FullDisk
        | FaultKind::BitRot
        | FaultKind::ClockJump
        | FaultKind::ClockRate => 150,
        FaultKind::Wipe | FaultKind::OldState | FaultKind::LostState => 100,
        FaultKind::Change => 400,
        FaultKind::OldDisk => 200,
        // `LeaderLeasePlan::new` enables leadership transfers.
        FaultKind::LeadershipTransfer => 0,
    }
}

fn load(random: &mut Random, far: Duration, election_timeout: Duration, heavy: bool) -> LoadPlan {
    LoadPlan {
        clients: random.magnitude(1, 16) as usize,
        think: far * random.magnitude(1, 32) as u32,
        reads: *random.pick(&[0, 100, 300, 500, 800]),
        wander: *random.pick(&[0, 50, 300, 1000]),
        mix: mix(random, heavy),
        retries: *random.pick(&[0, 200, 800]),
        abandons: *random.pick(&[0, 0, 50, 300]),
        timeout: election_timeout * random.magnitude(2, 32) as u32 + Duration::from_millis(100),
    }
}

fn mix(random: &mut Random, heavy: bool) -> OperationMix {
    let kind = *random.pick(&[
        WorkloadKind::SingleKey,
        WorkloadKind::SingleKey,
        WorkloadKind::Wide,
        WorkloadKind::Wide,
        WorkloadKind::Puts,
    ]);
    let often = |random: &mut Random| *random.pick(&[0, 50, 200, 600]);
    OperationMix {
        kind,
        keys: random.magnitude(if kind == WorkloadKind::Wide { 1 } else { 4 }, 64),
        txns: often(random),
        deletes: *random.pick(&[0, 50, 200]),
        wide: often(random),
        largest: if heavy { 128 << 10 } else { random.magnitude(8, 400) },
        oversized: *random.pick(&[0, 0, 0, 20]),
    }
}

fn tuning(random: &mut Random, heartbeat_interval: Duration, election_timeout: Duration, heavy: bool) -> NodeTuning {
    NodeTuning {
        heartbeat_interval,
        election_timeout,
        reluctant: random.chance(300),
        max_batch_bytes: if heavy {
            256 << 10
        } else {
            *random.pick(&[600, 4 << 10, 64 << 10])
        },
        max_inflight_bytes: if heavy {
            16 << 20
        } else {
            *random.pick(&[2 << 10, 64 << 10, 4 << 20])
        },
        batch_interval: Duration::from_micros(random.magnitude(1, 2_000)),
        eager_slots: random.magnitude(1, 32) as usize,
        max_queued: random.magnitude(2, 1024) as usize,
        max_backlog_bytes: UNLIMITED_BACKLOG,
        cache_bytes: *random.pick(&[0, 500, 64 << 10]),
        keep_slots: random.magnitude(1, 256),
        trim_step: random.magnitude(1, 64),
        page_bytes: random.magnitude(64, 1 << 20) as usize,
        apply: Duration::from_micros(random.magnitude(1, 2_000)),
        flush: election_timeout * random.magnitude(1, 32) as u32,
        measures: random.chance(800),
        max_log_slots: *random.pick(&[u64::MAX, u64::MAX, 4, 30, 100, 400]),
        max_log_bytes: *random.pick(&[u64::MAX, u64::MAX, 4 << 10, 64 << 10]),
        chunk_bytes: *random.pick(&[128, 512, 4 << 10, 1 << 20]),
    }
}
