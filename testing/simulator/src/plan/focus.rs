//! Focused runs, which concentrate on the faults that lead to one kind of violation and omit most others. Some mutants
//! fail only when several events coincide, which is too rare in runs with all kinds of faults.

use control::mutant::ControlMutant;
use paxos::mutant::Mutant as CoreMutant;
use storage::machine::mutant::StorageMutant;

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::client_leases::ClientLeasePlan;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::leader_leases::LeaderLeasePlan;
use crate::plan::local_reads::enable_local_reads;
use crate::plan::swarm::Plan;
use crate::world::workload::WorkloadKind;

/// The combination of faults and workload on which a run focuses.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) enum FaultFocus {
    /// Leases are long, clocks drift, leaders are isolated and followers restart. Some violations require several of
    /// these faults within the duration of one lease.
    Leases,
    /// One leader after another is isolated, so commands are retried and the proposals of earlier leaders reappear. In
    /// some runs the isolations follow each other closely under a low load, so that few slots are used between two of
    /// them.
    UnknownOutcomes,
    /// Leaders are paused for longer than their leases, and are often isolated meanwhile.
    Pauses,
    /// Processes restart repeatedly.
    Restarts,
    /// Configuration changes follow each other, while leaders are isolated and restarted.
    Changes,
    /// Leadership is transferred repeatedly, and the transfer request reaches the successor after the leader has
    /// aborted the transfer.
    LateTransfers,
    /// Disks are rolled back to earlier contents.
    OldDisks,
    /// Clients hold leases, while leaders are isolated and restarted.
    ClientLeases,
    /// The lease clients also change users and authentication.
    Authentication,
    /// The lease clients also write with conditions on the keys of their leases.
    LeaseConditions,
    /// Leaders restart, and late duplicates of earlier messages reach them.
    Stragglers,
    /// Local reads are enabled.
    LocalReads,
    /// Read leases are long, and meanwhile leaders step down, transfer leadership, restart or are isolated.
    LongReadLeases,
    /// Logs are short and nodes are down for long, so that they need snapshots, which often fail.
    Snapshots,
    /// The optional inputs change often, so that followers are often not fit to lead.
    DriverInputs,
    /// Every sync takes longer than an assessment.
    SlowSyncs,
}

impl FaultFocus {
    /// Returns the focuses to apply, in order, to the runs that test this mutant. A later focus overrides the settings
    /// of an earlier one.
    pub(crate) fn for_mutant(mutant: Mutant) -> &'static [FaultFocus] {
        use FaultFocus::{
            Authentication, Changes, ClientLeases, DriverInputs, LateTransfers, LeaseConditions, Leases, LocalReads,
            LongReadLeases, OldDisks, Pauses, Restarts, SlowSyncs, Snapshots, Stragglers, UnknownOutcomes,
        };
        match mutant {
            Mutant::Core(
                CoreMutant::DriftIgnored
                | CoreMutant::GrantForgotten
                | CoreMutant::LeaseFromReceipt
                | CoreMutant::LeaseOfOldConfiguration,
            ) => &[Leases],
            Mutant::Core(
                CoreMutant::LentShown
                | CoreMutant::ReadLeaseFromArrival
                | CoreMutant::ReadLeaseOfChosen
                | CoreMutant::BorrowedUnapplied
                | CoreMutant::ReadLeaseInherited
                | CoreMutant::LateLeaseServes
                | CoreMutant::LevelOutlived
                | CoreMutant::WitnessWhileLending,
            ) => &[LocalReads],
            Mutant::Core(
                CoreMutant::ReadDriftIgnored
                | CoreMutant::ReadLeaseOutlasts
                | CoreMutant::LenderUnbound
                | CoreMutant::LendingForgotten
                | CoreMutant::HandedOverLending
                | CoreMutant::OwnVotesHeard,
            ) => &[Leases, LocalReads, LongReadLeases],
            Mutant::Core(CoreMutant::SnapshotSourcePinned) => &[Snapshots],
            Mutant::Core(CoreMutant::UnfitNodeTakesHint) => &[UnknownOutcomes, DriverInputs],
            Mutant::Control(ControlMutant::RecoveryIgnoresChange | ControlMutant::RecoveryIgnoresPending) => &[Changes],
            Mutant::Control(ControlMutant::RecoveryTrustsDamage) => &[OldDisks],
            Mutant::Control(ControlMutant::WriteBarrierSkipped) => &[SlowSyncs],
            Mutant::ClockReadEarly => &[Leases, Pauses],
            Mutant::Core(CoreMutant::CanvassUntold) => &[Changes],
            Mutant::Core(CoreMutant::MemoryIgnored | CoreMutant::UntoldVotes | CoreMutant::JudgedLate) => &[OldDisks],
            Mutant::Core(CoreMutant::ReleaseForEver) => &[Leases, LateTransfers],
            Mutant::Core(CoreMutant::DoubtForgotten | CoreMutant::DoubtRefused) | Mutant::RepeatApplied => {
                &[UnknownOutcomes]
            }
            // The node that submitted a command must restart before the command reappears in the log.
            Mutant::EarlierProcessApplied => &[UnknownOutcomes, Restarts],
            Mutant::Core(CoreMutant::EarlierProcessRefuses) => &[Stragglers],
            Mutant::Core(
                CoreMutant::AnswerUnconfirmed
                | CoreMutant::TermUnlogged
                | CoreMutant::RestArmed
                | CoreMutant::OldTermHeeded
                | CoreMutant::EndingRenewed,
            ) => &[ClientLeases],
            Mutant::Core(CoreMutant::LateTaken) => &[ClientLeases],
            Mutant::Store(StorageMutant::RightsOutlived | StorageMutant::UnguardedHeeded) => {
                &[ClientLeases, Authentication]
            }
            Mutant::Store(StorageMutant::AttachmentMissed) => &[ClientLeases, LeaseConditions],
            _ => &[],
        }
    }

    /// Applies this focus to a plan.
    pub(crate) fn apply(self, plan: &mut Plan) {
        match self {
            FaultFocus::Leases => leases(plan),
            FaultFocus::UnknownOutcomes => unknown_outcomes(plan),
            FaultFocus::Restarts => {
                let timeout = plan.tuning.election_timeout;
                plan.faults.every.insert(FaultKind::Crash, timeout * 2);
            }
            FaultFocus::Pauses => {
                let timeout = plan.tuning.election_timeout;
                plan.faults.every = [(FaultKind::Pause, timeout * 4), (FaultKind::Isolate, timeout * 4)].into();
                (plan.faults.pause, plan.faults.aim_at_leader) = (timeout * 8, 900);
                plan.load.timeout = plan.load.timeout.max(timeout * 8);
            }
            FaultFocus::DriverInputs => plan.driver.input_interval = Some(plan.tuning.election_timeout),
            FaultFocus::SlowSyncs => plan.disk.least = plan.tuning.election_timeout,
            FaultFocus::Snapshots => snapshots(plan),
            FaultFocus::Changes => changes(plan),
            FaultFocus::LateTransfers => late_transfers(plan),
            FaultFocus::OldDisks => old_disks(plan),
            FaultFocus::Stragglers => stragglers(plan),
            FaultFocus::ClientLeases => holders(plan),
            FaultFocus::LeaseConditions => plan.set_lease_conditions(true),
            FaultFocus::LocalReads => enable_local_reads(plan),
            FaultFocus::LongReadLeases => long_read_leases(plan),
            FaultFocus::Authentication => {
                plan.load.mix.kind = WorkloadKind::Wide;
                plan.client_leases.iter_mut().for_each(|holding| holding.users = true);
            }
        }
    }
}

fn leases(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let changes = plan.faults.every.contains_key(&FaultKind::Change);
    let kinds = [
        FaultKind::Crash,
        FaultKind::Isolate,
        FaultKind::OneWay,
        FaultKind::Split,
    ];
    plan.faults.every = kinds.into_iter().map(|kind| (kind, timeout * 8)).collect();
    if changes {
        plan.faults.every.insert(FaultKind::Change, timeout * 8);
    }
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * 4, 500);
    plan.drift = plan.drift.max(50_000);
    plan.leader_leases = LeaderLeasePlan::focused(timeout, plan.drift);
    plan.load.reads = 500;
}

fn unknown_outcomes(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let sparse = plan.seed % 4 == 2;
    let (isolate, split, crash) = if sparse { (3, 9, 12) } else { (5, 5, 9) };
    let kinds = [
        (FaultKind::Isolate, isolate),
        (FaultKind::Split, split),
        (FaultKind::Crash, crash),
    ];
    plan.faults.every = kinds.map(|(kind, every)| (kind, timeout * every)).into();
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * if sparse { 2 } else { 3 }, 900);
    // Delay the proposals of earlier leaders.
    (plan.network.straggle, plan.network.straggle_mean) = (150, timeout * 3);
    // Vary the timeout: in some runs clients wait through many leader changes, and in others they give up while the
    // outcome is still unknown.
    plan.load.timeout = timeout * (2 + plan.seed as u32 % 11);
    (plan.load.abandons, plan.load.reads) = (0, 100);
    if sparse {
        (plan.load.clients, plan.load.think, plan.load.wander) = (12, timeout, 20);
    }
}

fn changes(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let kinds = [(FaultKind::Change, 3), (FaultKind::Isolate, 6), (FaultKind::Crash, 6)];
    plan.faults.every = kinds.map(|(kind, every)| (kind, timeout * every)).into();
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * 4, 600);
}

fn snapshots(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    plan.faults.every = [(FaultKind::Isolate, timeout * 8), (FaultKind::Wipe, timeout * 16)].into();
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * 4, 0);
    (plan.tuning.max_log_slots, plan.tuning.flush, plan.tuning.chunk_bytes) = (4, timeout, 512);
    plan.network.damage = 10;
    plan.driver.failing_source = Some(NodeIndex(0));
}

fn late_transfers(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    plan.faults.every.insert(FaultKind::LeadershipTransfer, timeout * 2);
    (plan.network.straggle, plan.network.straggle_mean) = (200, timeout * 2);
}

fn old_disks(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let kinds = [(FaultKind::OldDisk, 4), (FaultKind::Isolate, 6), (FaultKind::Crash, 6)];
    plan.faults.every = kinds.map(|(kind, every)| (kind, timeout * every)).into();
    // Delay an earlier leader's proposals, so that they arrive before the node learns that its disk was rolled back.
    (plan.network.loss, plan.network.repeat) = (200, 200);
    (plan.network.straggle, plan.network.straggle_mean) = (300, timeout * 2);
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * 3, 500);
}

fn stragglers(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    plan.faults.every = [(FaultKind::Crash, timeout * 3)].into();
    plan.faults.aim_at_leader = 900;
    (plan.network.repeat, plan.network.straggle) = (300, 300);
    plan.network.straggle_mean = timeout;
    plan.load.reads = 100;
}

fn long_read_leases(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let kinds = [
        (FaultKind::FullDisk, 6),
        (FaultKind::LeadershipTransfer, 6),
        (FaultKind::Isolate, 8),
        (FaultKind::OneWay, 8),
        (FaultKind::Bridge, 8),
        (FaultKind::Crash, 8),
    ];
    let changes = plan.faults.every.contains_key(&FaultKind::Change);
    plan.faults.every = kinds.map(|(kind, every)| (kind, timeout * every)).into();
    if changes {
        plan.faults.every.insert(FaultKind::Change, timeout * 3);
    }
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * (1 + plan.seed as u32 % 8) / 2, 700);
    if let Some(lending) = &mut plan.local_reads {
        lending.margin = timeout * 8;
    }
    plan.load.timeout = timeout * 24;
}

fn holders(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let kinds = [(FaultKind::Isolate, 4), (FaultKind::OneWay, 6), (FaultKind::Crash, 12)];
    plan.faults.every = kinds.map(|(kind, every)| (kind, timeout * every)).into();
    (plan.faults.mean_duration, plan.faults.aim_at_leader) = (timeout * 3, 900);
    // Use a long client timeout, so that the commands of an earlier leader have time to reappear.
    plan.load.timeout = timeout * 16;
    (plan.leader_leases, plan.client_leases) = (LeaderLeasePlan::default(), Some(ClientLeasePlan::focused(timeout)));
}
