//! The part of a plan that concerns the recovery from a lost quorum.

use control::mutant::ControlMutant;
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::Plan;
use crate::verification::checker::Property;

/// The faults of a recovery. The probabilities are per mille.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct RecoveryPlan {
    /// The number of commands during which these faults occur.
    pub(crate) faulty_commands: u64,
    /// Whether a survivor is down before the outage, while the others trim their journals.
    pub(crate) has_lagging_survivor: bool,
    /// Whether the cluster loses a quorum again after the rejoin.
    pub(crate) has_second_outage: bool,
    /// A survivor or the coordinator crashes at a step.
    pub(crate) crash: u32,
    /// A call takes several election timeouts.
    pub(crate) delay: u32,
    /// A second command runs at the same time.
    pub(crate) concurrency: u32,
    /// A survivor is lost too before a command is repeated.
    pub(crate) further_loss: u32,
    /// The partition heals during a command.
    pub(crate) early_healing: u32,
}

impl RecoveryPlan {
    /// Returns whether a mutant shows only in a recovery on running nodes.
    pub(super) fn is_needed_by(mutant: Mutant) -> bool {
        matches!(
            mutant.rule(),
            "R13" | "R14" | "R15" | "R16" | "R17" | "R18" | "R20" | "R21" | "R22" | "R23" | "R24"
        ) || matches!(
            mutant,
            Mutant::Control(
                ControlMutant::RecoveryDropsVotes
                    | ControlMutant::RecoveryMixesHistories
                    | ControlMutant::RecoveryTrustsExcluded
            )
        )
    }
}

impl Plan {
    /// Enables a mutant of the recovery, in a short run with the faults that expose it.
    pub(super) fn with_recovery_mutant(self, mutant: Mutant) -> Plan {
        let mut plan = self.with_recovery();
        let mut faults = RecoveryPlan {
            faulty_commands: 20,
            ..RecoveryPlan::default()
        };
        match mutant {
            Mutant::Control(ControlMutant::RecoveryIgnoresLeases) => plan = plan.with_local_reads(),
            Mutant::Control(ControlMutant::RecoverySealUnchecked | ControlMutant::RecoveryIgnoresReturned) => {
                (faults.crash, faults.early_healing) = (150, 1000);
            }
            // The ledger lacks the votes that a recovery has replaced, and the proposals of excluded nodes. That alone
            // must not kill these two mutants.
            Mutant::Control(ControlMutant::RecoveryReleasesEarly) => {
                (faults.crash, faults.further_loss, faults.concurrency) = (50, 400, 800);
                plan = plan.ignoring(Property::Evidence);
            }
            Mutant::Control(ControlMutant::RecoveryUnfenced) => {
                faults.early_healing = 1000;
                plan = [Property::OneValue, Property::Adoption, Property::Validity]
                    .into_iter()
                    .fold(plan, Plan::ignoring);
            }
            _ => faults.crash = 100,
        }
        Plan {
            mutant: Some(mutant),
            recovery: Some(faults),
            events: plan.events.min(1_500),
            ..plan
        }
    }

    /// Makes the cluster lose a quorum, recover without those nodes, and take them back.
    #[must_use]
    pub fn with_recovery(mut self) -> Plan {
        if self.recovery.is_some() {
            return self;
        }
        self.set_lease_conditions(false);
        let random = &mut Random::new(!self.seed, RandomStream::Swarm);
        let timeout = self.tuning.election_timeout;
        if random.chance(300) {
            self = self.with_local_reads();
        }
        if random.chance(300) {
            self.faults.every.insert(FaultKind::Change, timeout);
        }
        // A node with a damaged journal would only be one more lost node.
        for kind in [FaultKind::BitRot, FaultKind::Wipe, FaultKind::OldDisk] {
            self.faults.every.remove(&kind);
        }
        self.faults.mean_duration = self.faults.mean_duration.min(timeout * 4);
        self.faults.pause = self.faults.mean_duration;
        let has_lagging_survivor = random.chance(300);
        if has_lagging_survivor {
            (self.tuning.max_log_slots, self.tuning.flush) = (random.magnitude(4, 64), timeout);
        }
        // Repeated commands take many election timeouts.
        self.load.think = self.load.think.max(timeout * self.load.clients as u32 / 100);
        self.events /= 4;
        self.controls_leadership = false;
        self.recovery = Some(RecoveryPlan {
            faulty_commands: random.below(12),
            has_lagging_survivor,
            crash: *random.pick(&[0, 30, 100, 200]),
            delay: *random.pick(&[0, 30, 200]),
            concurrency: *random.pick(&[0, 300, 800]),
            further_loss: *random.pick(&[0, 0, 300]),
            early_healing: *random.pick(&[0, 0, 700]),
            has_second_outage: random.chance(300),
        });
        self
    }
}
