//! U11: a keyspace that requires its own client CA is served only by the nodes that have loaded that CA.
//!
//! The requirement is replicated, and the CA is a file on each node. Until all members can store the requirement, a node
//! keeps it in a local list instead.

use storage::machine::ClientCaRequirement::{self, Installed, Pending, Unset};

use super::TenantCa;
use crate::mutant::{ControlMutant, mutated};

/// Returns whether a node serves the clients that its port has accepted for a keyspace.
#[must_use]
pub fn serves_clients(is_required: bool, local: TenantCa) -> bool {
    match local {
        TenantCa::Loaded => true,
        TenantCa::Unusable => false,
        TenantCa::Absent | TenantCa::Waived => !is_required || mutated(ControlMutant::RequiredCaIgnored),
    }
}

/// A step that aligns the replicated requirement with a replica's files.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CaAction {
    /// Record in the log that the keyspace has its own CA.
    Record,
    /// Drop the requirement if [`is_waived_by_all`].
    DropIfWaivedByAll,
    /// Remove the keyspace from the local list, which the replicated requirement supersedes.
    Unlist,
}

/// Returns the next step of a replica that is up to date. `is_listed` tells whether its local list has the keyspace.
#[must_use]
pub fn next_action(replicated: ClientCaRequirement, local: TenantCa, is_listed: bool) -> Option<CaAction> {
    match (replicated, local) {
        (Installed, TenantCa::Loaded) => None,
        (_, TenantCa::Loaded) => Some(CaAction::Record),
        (Unset, _) => is_listed.then_some(CaAction::Record),
        // A waiver must replace a CA. One that an earlier keyspace of this name has left must not open a restored copy.
        (Installed, TenantCa::Waived) => Some(CaAction::DropIfWaivedByAll),
        _ => is_listed.then_some(CaAction::Unlist),
    }
}

/// Returns the requirement that [`CaAction::Record`] stores. A waiver that exists already is older than the CA, and must
/// not open the keyspace if the CA is lost.
#[must_use]
pub fn requirement_to_record(has_waiver: bool) -> ClientCaRequirement {
    if has_waiver { Pending } else { Installed }
}

/// Returns whether every member has a waiver. `None` stands for a member that has not responded.
#[must_use]
pub fn is_waived_by_all(members: &[Option<TenantCa>]) -> bool {
    !members.is_empty() && members.iter().all(|member| *member == Some(TenantCa::Waived))
}

#[cfg(test)]
mod tests {
    use storage::machine::ClientCaRequirement::Dropped;

    use super::CaAction::{DropIfWaivedByAll, Record, Unlist};
    use super::TenantCa::{Absent, Loaded, Unusable, Waived};
    use super::*;

    #[test]
    fn only_a_loaded_ca_meets_the_requirement() {
        let served = |is_required| [Loaded, Unusable, Absent, Waived].map(|local| serves_clients(is_required, local));
        assert_eq!(served(true), [true, false, false, false]);
        assert_eq!(served(false), [true, false, true, true]);
    }

    #[test]
    fn files_set_the_requirement_and_their_loss_never_drops_it() {
        for (local, is_listed, expected) in [
            (Loaded, true, [Some(Record), Some(Record), None, Some(Record)]),
            (Unusable, true, [Some(Record), Some(Unlist), Some(Unlist), Some(Unlist)]),
            (Unusable, false, [None; 4]),
            (Absent, false, [None; 4]),
            (Waived, false, [None, None, Some(DropIfWaivedByAll), None]),
        ] {
            let actions = [Unset, Pending, Installed, Dropped].map(|known| next_action(known, local, is_listed));
            assert_eq!(actions, expected, "{local:?}, {is_listed}");
        }
    }

    #[test]
    fn a_waiver_that_is_older_than_the_ca_drops_nothing() {
        assert_eq!(next_action(requirement_to_record(true), Waived, false), None);
    }

    #[test]
    fn a_waiver_needs_every_member() {
        assert!(is_waived_by_all(&[Some(Waived); 2]) && !is_waived_by_all(&[]));
        for other in [None, Some(Absent), Some(Loaded), Some(Unusable)] {
            assert!(!is_waived_by_all(&[Some(Waived), other]), "{other:?}");
        }
    }

    #[test]
    fn the_mutant_serves_without_the_ca() {
        crate::mutant::set(Some(ControlMutant::RequiredCaIgnored));
        assert!(serves_clients(true, Absent));
        crate::mutant::set(None);
    }
}
