//! The catalogue of mutants. Each entry describes the code change, its consequence and the expected test result. The
//! chapters are ordered for a reader who is learning the protocol: the two phases, durability, a log of many slots,
//! reads, and clients.

mod changes;
mod client_leases;
mod clients;
mod control_plane;
mod disaster_recovery;
mod durability;
mod goals;
mod keyspaces;
mod leadership;
mod learning;
mod leases;
mod local_reads;
mod log;
mod maintenance;
mod missing;
mod phases;
mod placement;
mod quorums;
mod reads;
mod repetition;
mod restores;
mod snapshots;
mod store;
mod transitions;

pub use missing::{BUGS_WITHOUT_MUTANTS, BugWithoutMutant};

use super::Mutant;
use crate::verification::checker::Property;

/// The expected result of testing a mutant.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ExpectedResult {
    /// A checker kills the mutant, and its scenario violates this property.
    Killed(Property),
    /// The mutant violates no safety property, but the cluster makes no progress even after all faults have stopped.
    Stuck,
    /// The mutant is harmless. It may violate only the listed properties, whose checkers test the broken rule itself
    /// and not its consequences.
    Survives(&'static [Property]),
    /// The mutant violates this property, but only in a situation that ordinary runs do not reach. The tests of the
    /// crate that contains the mutant kill it instead.
    Elsewhere(Property),
}

/// The description of one mutant.
#[derive(Debug)]
pub struct CatalogueEntry {
    /// The name used on the command line.
    pub name: &'static str,
    /// The title of its section in the generated page.
    pub title: &'static str,
    /// The wrong behaviour of the mutated code.
    pub change: &'static str,
    /// The consequence of that behaviour, with an explanation.
    pub outcome: &'static str,
    /// The expected result.
    pub expected: ExpectedResult,
}

/// A group of mutants on one topic.
#[derive(Debug)]
pub struct Chapter {
    /// The chapter's heading.
    pub title: &'static str,
    /// The text before the first mutant.
    pub introduction: &'static str,
    /// The mutants.
    pub entries: &'static [CatalogueEntry],
}

/// All mutants.
pub const CATALOGUE: &[Chapter] = &[
    phases::VOTES,
    phases::VALUES,
    quorums::COUNTING,
    durability::DISKS,
    log::RECOVERY,
    learning::LEARNING,
    learning::TRIMMING,
    snapshots::SNAPSHOTS,
    reads::READS,
    leases::LEASES,
    local_reads::LOCAL_READS,
    client_leases::CLIENT_LEASES,
    store::WATCHES,
    clients::CLIENTS,
    store::PERMISSIONS,
    leadership::LEADERSHIP,
    repetition::RETRANSMISSION,
    changes::CHANGES,
    transitions::TRANSITIONS,
    keyspaces::KEYSPACES,
    placement::PLACEMENT,
    restores::RESTORES,
    restores::MIGRATION,
    maintenance::MAINTENANCE,
    goals::GOALS,
    control_plane::CONTROL_PLANE,
    disaster_recovery::DISASTER_RECOVERY,
];

/// Returns all entries, in the order of the chapters.
pub fn entries() -> impl Iterator<Item = &'static CatalogueEntry> {
    CATALOGUE.iter().flat_map(|chapter| chapter.entries)
}

/// Returns the entries of the mutants that the search over transitions must find.
#[must_use]
pub fn transition_entries() -> &'static [CatalogueEntry] {
    transitions::TRANSITIONS.entries
}

impl CatalogueEntry {
    /// Returns the entry with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static CatalogueEntry> {
        entries().find(|entry| entry.name == name)
    }

    /// Returns the mutant, if this build includes it.
    #[must_use]
    pub fn mutant(&self) -> Option<Mutant> {
        Mutant::named(self.name)
    }

    /// Returns the property that the mutant is expected to violate in the simulator.
    #[must_use]
    pub fn violated_property(&self) -> Option<Property> {
        match self.expected {
            ExpectedResult::Killed(property) => Some(property),
            ExpectedResult::Stuck => Some(Property::Liveness),
            ExpectedResult::Survives(_) | ExpectedResult::Elsewhere(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_has_one_entry() {
        for mutant in Mutant::all() {
            let known = entries().filter(|entry| entry.name == mutant.name()).count();
            assert_eq!(known, 1, "{}", mutant.name());
        }
        if paxos::MUTANTS_ENABLED {
            for entry in entries() {
                assert!(entry.mutant().is_some(), "there is no mutant {}", entry.name);
            }
        }
    }
}
