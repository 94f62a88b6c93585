//! The mutants whose runs omit L13, X6, X8 and M9, because those rules would hide the fault.
//!
//! All other runs follow every rule. Add a mutant here only if `simulate mutants` cannot kill it otherwise.

use control::mutant::ControlMutant;
use paxos::mutant::Mutant as CoreMutant;
use storage::machine::mutant::StorageMutant;

use crate::mutant::Mutant;

/// With L13, a node handles a command of an earlier leader only after the slot of its proposal is decided. So the
/// command does not return later, which these mutants need.
const PREVENTED: &[Mutant] = &[Mutant::RepeatApplied, Mutant::Core(CoreMutant::DoubtRefused)];

/// These mutants need a rare coincidence. With all rules, no run among the first seeds has it.
const TOO_RARE: &[Mutant] = &[
    Mutant::Core(CoreMutant::AdoptByAcceptor),
    Mutant::Core(CoreMutant::AppliedBeforeDurable),
    Mutant::Core(CoreMutant::CanvassUntold),
    Mutant::Core(CoreMutant::GrantForgotten),
    Mutant::Core(CoreMutant::HeadsCounted),
    Mutant::Core(CoreMutant::LeaseFromReceipt),
    Mutant::Core(CoreMutant::PendingIgnored),
    Mutant::Core(CoreMutant::RejectIgnored),
    Mutant::Core(CoreMutant::ReleaseForEver),
    Mutant::Core(CoreMutant::VotesMixed),
    Mutant::Store(StorageMutant::DeletionsSwept),
    Mutant::Control(ControlMutant::RecoveryIgnoresChange),
];

pub(super) fn is_hidden(mutant: Mutant) -> bool {
    PREVENTED.contains(&mutant) || TOO_RARE.contains(&mutant)
}
