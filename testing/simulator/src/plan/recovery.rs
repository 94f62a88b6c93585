//! The part of a plan that concerns the recovery from a lost quorum.

use control::mutant::ControlMutant;
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::Plan;

/// The faults of a recovery. The probabilities are per mille.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct RecoveryPlan {
    /// The number of commands during which these faults occur.
    pub(crate) faulty_commands: u64,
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
        matches!(mutant.rule(), "R13" | "R14" | "R15" | "R16" | "R17")
            || mutant == Mutant::Control(ControlMutant::RecoveryDropsVotes)
    }
}

impl Plan {
    /// Makes the cluster lose a quorum, recover without those nodes, and take them back.
    #[must_use]
    pub fn with_recovery(mut self) -> Plan {
        if self.recovery.is_some() {
            return self;
        }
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
        self.events /= 4;
        self.controls_leadership = false;
        self.recovery = Some(RecoveryPlan {
            faulty_commands: random.below(12),
            crash: *random.pick(&[0, 30, 100, 200]),
            delay: *random.pick(&[0, 30, 200]),
            concurrency: *random.pick(&[0, 300, 800]),
            further_loss: *random.pick(&[0, 0, 300]),
            early_healing: *random.pick(&[0, 0, 700]),
        });
        self
    }
}
