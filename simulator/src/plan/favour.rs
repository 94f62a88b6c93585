//! Runs with few events besides those that lead to a certain harm. Some mutants break only when several events coincide,
//! which is too rare in runs with all kinds of events.

use paxos::mutant::Mutant as Core;
use storage::machine::slip::Slip;

use crate::mutant::Mutant;
use crate::plan::adversary::Strike;
use crate::plan::holding::Holding;
use crate::plan::lending::readers;
use crate::plan::swarm::Plan;
use crate::plan::tenure::Tenure;
use crate::world::workload::Kind;

/// The main fault of a run.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) enum Favour {
    /// Long leases on wrong clocks, leaders cut off and others restarted, and little else: what breaks only when several of
    /// these meet within one lease is too rare in runs with a bit of everything.
    Leases,
    /// One leader after the other is cut off: commands are tried again, and what an earlier leader proposed
    /// comes back. In some runs this happens soon after the previous one has returned, and clients have little
    /// to do, so that few slots are used meanwhile.
    Doubt,
    /// Processes start again and again.
    Restarts,
    /// One change follows on the other, while leaders are cut off and restart.
    Changes,
    /// Leaders hand over again and again, and the successor hears of it when the leader has gone on.
    LateCalls,
    /// Disks are put back to what they held earlier.
    OldDisks,
    /// Clients hold leases, and leaders are cut off and restarted.
    Holders,
    /// Those clients change users, too.
    Users,
    /// Leaders restart while what was sent to them before comes once more, late.
    Stragglers,
    /// Reads are served at every node.
    Readers,
    /// Their leases are long, and leaders give way, hand over, restart or are cut off meanwhile.
    Lenders,
}

impl Favour {
    /// The main faults of the runs in which this mutant is hunted. Later ones in the list override earlier ones.
    pub(crate) fn of(mutant: Mutant) -> &'static [Favour] {
        use Favour::{
            Changes, Doubt, Holders, LateCalls, Leases, Lenders, OldDisks, Readers, Restarts, Stragglers, Users,
        };
        match mutant {
            Mutant::Core(
                Core::DriftIgnored | Core::GrantForgotten | Core::LeaseFromReceipt | Core::LeaseOfOldConfiguration,
            ) => &[Leases],
            Mutant::Core(
                Core::LentShown
                | Core::ReadLeaseFromArrival
                | Core::ReadLeaseOfChosen
                | Core::BorrowedUnapplied
                | Core::ReadLeaseInherited
                | Core::LateLeaseServes
                | Core::LevelOutlived
                | Core::WitnessWhileLending,
            ) => &[Readers],
            Mutant::Core(
                Core::ReadDriftIgnored
                | Core::ReadLeaseOutlasts
                | Core::LenderUnbound
                | Core::LendingForgotten
                | Core::HandedOverLending
                | Core::OwnVotesHeard,
            ) => &[Leases, Readers, Lenders],
            Mutant::Core(Core::CanvassUntold) => &[Changes],
            Mutant::Core(Core::MemoryIgnored | Core::UntoldVotes | Core::JudgedLate) => &[OldDisks],
            Mutant::Core(Core::ReleaseForEver) => &[Leases, LateCalls],
            Mutant::Core(Core::DoubtForgotten) | Mutant::RepeatApplied => &[Doubt],
            // The node whose clients asked has restarted when their commands come back.
            Mutant::EarlierProcessApplied => &[Doubt, Restarts],
            Mutant::Core(Core::EarlierProcessRefuses) => &[Stragglers],
            Mutant::Core(
                Core::AnswerUnconfirmed
                | Core::TermUnlogged
                | Core::RestArmed
                | Core::OldTermHeeded
                | Core::EndingRenewed,
            ) => &[Holders],
            Mutant::Core(Core::LateTaken) => &[Holders],
            Mutant::Store(Slip::RightsOutlived | Slip::UnguardedHeeded) => &[Holders, Users],
            _ => &[],
        }
    }

    /// Fills a run with it.
    pub(crate) fn shape(self, plan: &mut Plan) {
        match self {
            Favour::Leases => leases(plan),
            Favour::Doubt => doubt(plan),
            Favour::Restarts => {
                let timeout = plan.tuning.election_timeout;
                plan.faults.every.insert(Strike::Crash, timeout * 2);
            }
            Favour::Changes => changes(plan),
            Favour::LateCalls => late_calls(plan),
            Favour::OldDisks => old_disks(plan),
            Favour::Stragglers => stragglers(plan),
            Favour::Holders => holders(plan),
            Favour::Readers => readers(plan),
            Favour::Lenders => lenders(plan),
            Favour::Users => {
                plan.load.mix.kind = Kind::Wide;
                plan.holding.iter_mut().for_each(|holding| holding.users = true);
            }
        }
    }
}

fn leases(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let changes = plan.faults.every.contains_key(&Strike::Change);
    let strikes = [Strike::Crash, Strike::Isolate, Strike::OneWay, Strike::Split];
    plan.faults.every = strikes.into_iter().map(|strike| (strike, timeout * 8)).collect();
    if changes {
        plan.faults.every.insert(Strike::Change, timeout * 8);
    }
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * 4, 500);
    plan.drift = plan.drift.max(50_000);
    plan.tenure = Tenure::favoured(timeout, plan.drift);
    plan.load.reads = 500;
}

fn doubt(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let sparse = plan.seed % 4 == 2;
    let (isolate, split, crash) = if sparse { (3, 9, 12) } else { (5, 5, 9) };
    let strikes = [
        (Strike::Isolate, isolate),
        (Strike::Split, split),
        (Strike::Crash, crash),
    ];
    plan.faults.every = strikes.map(|(strike, every)| (strike, timeout * every)).into();
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * if sparse { 2 } else { 3 }, 900);
    // What an earlier leader proposed comes late.
    (plan.weather.straggle, plan.weather.straggle_mean) = (150, timeout * 3);
    // Some wait for many leaders, some give up while they are in doubt.
    plan.load.timeout = timeout * (2 + plan.seed as u32 % 11);
    (plan.load.abandons, plan.load.reads) = (0, 100);
    if sparse {
        (plan.load.clients, plan.load.think, plan.load.wander) = (12, timeout, 20);
    }
}

fn changes(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let strikes = [(Strike::Change, 3), (Strike::Isolate, 6), (Strike::Crash, 6)];
    plan.faults.every = strikes.map(|(strike, every)| (strike, timeout * every)).into();
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * 4, 600);
}

fn late_calls(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    plan.faults.every.insert(Strike::HandOver, timeout * 2);
    (plan.weather.straggle, plan.weather.straggle_mean) = (200, timeout * 2);
}

fn old_disks(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let strikes = [(Strike::OldDisk, 4), (Strike::Isolate, 6), (Strike::Crash, 6)];
    plan.faults.every = strikes.map(|(strike, every)| (strike, timeout * every)).into();
    // An earlier leader's proposals come late, before the node has heard what its disk held.
    (plan.weather.loss, plan.weather.repeat) = (200, 200);
    (plan.weather.straggle, plan.weather.straggle_mean) = (300, timeout * 2);
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * 3, 500);
}

fn stragglers(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    plan.faults.every = [(Strike::Crash, timeout * 3)].into();
    plan.faults.aim_at_leader = 900;
    (plan.weather.repeat, plan.weather.straggle) = (300, 300);
    plan.weather.straggle_mean = timeout;
    plan.load.reads = 100;
}

fn lenders(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let strikes = [
        (Strike::FullDisk, 6),
        (Strike::HandOver, 6),
        (Strike::Isolate, 8),
        (Strike::OneWay, 8),
        (Strike::Bridge, 8),
        (Strike::Crash, 8),
    ];
    let changes = plan.faults.every.contains_key(&Strike::Change);
    plan.faults.every = strikes.map(|(strike, every)| (strike, timeout * every)).into();
    if changes {
        plan.faults.every.insert(Strike::Change, timeout * 3);
    }
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * (1 + plan.seed as u32 % 8) / 2, 700);
    if let Some(lending) = &mut plan.lending {
        lending.margin = timeout * 8;
    }
    plan.load.timeout = timeout * 24;
}

fn holders(plan: &mut Plan) {
    let timeout = plan.tuning.election_timeout;
    let strikes = [(Strike::Isolate, 4), (Strike::OneWay, 6), (Strike::Crash, 12)];
    plan.faults.every = strikes.map(|(strike, every)| (strike, timeout * every)).into();
    (plan.faults.lasting, plan.faults.aim_at_leader) = (timeout * 3, 900);
    // Commands of an earlier leader have time to come back.
    plan.load.timeout = timeout * 16;
    (plan.tenure, plan.holding) = (Tenure::default(), Some(Holding::favoured(timeout)));
}
