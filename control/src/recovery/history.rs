//! Determines which configuration governs each slot, as far as the remaining disks show it (R1, R2).

use std::collections::BTreeMap;

use paxos::{ConfigChange, Configurations, Slot};
use quorum::{Configuration, Epoch};

/// The configurations found on any disk, each with the first slot that it governs.
///
/// A disk stores only its two newest configurations, so configurations between the initial one and those two may be
/// unknown.
pub struct ConfigurationHistory {
    known: BTreeMap<Epoch, (Slot, Configuration)>,
    /// Whether any disk has recorded a reconfiguration. If so, the configuration in the settings does not apply to
    /// later slots.
    pub changed: bool,
}

impl ConfigurationHistory {
    /// Creates a history with only the initial configuration.
    pub(super) fn new(genesis: &Configuration) -> ConfigurationHistory {
        ConfigurationHistory {
            known: BTreeMap::from([(genesis.epoch(), (Slot(1), genesis.clone()))]),
            changed: false,
        }
    }

    /// Adds a configuration from a disk, or from a decided slot.
    pub(super) fn learn(&mut self, configurations: &Configurations) {
        self.changed = true;
        for (from, configuration) in configurations.entries() {
            // The disks override the settings, which may have been edited since the bootstrap.
            self.known.insert(configuration.epoch(), (*from, configuration.clone()));
        }
    }

    /// Returns the configuration that governs `slot`, if it is known.
    pub(super) fn for_slot(&self, slot: Slot) -> Option<&Configuration> {
        let (epoch, (_, configuration)) = self.known.iter().rfind(|(_, (from, _))| *from <= slot)?;
        let next = self.known.range(Epoch(epoch.0 + 1)..).next();
        // If the next epoch is missing, it may have begun before `slot`.
        let is_certain = next.is_none_or(|(later, _)| later.0 == epoch.0 + 1);
        is_certain.then_some(configuration)
    }

    /// Returns the configurations that govern `slot` or later slots, oldest first, each with the first slot that it
    /// governs.
    pub fn since(&self, slot: Slot) -> impl Iterator<Item = &(Slot, Configuration)> {
        let first = self.known.values().rev().find(|(from, _)| *from <= slot);
        let first = first.map_or(Slot::ZERO, |(from, _)| *from);
        self.known.values().filter(move |(from, _)| *from >= first)
    }

    /// Returns the newest configuration.
    #[must_use]
    pub fn newest(&self) -> &Configuration {
        let newest = self.known.values().next_back();
        &newest.expect("the initial configuration is always present").1
    }

    /// R2: adds the configuration of a change in `slot`, unless it is known already or has no effect.
    pub(super) fn apply_change(&mut self, slot: Slot, change: &ConfigChange) {
        let newest = Vec::from_iter(self.known.values().next_back().cloned());
        if let Some(mut configurations) = Configurations::from_entries(newest)
            && configurations.apply_change(slot, change).is_ok()
        {
            self.learn(&configurations);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Incarnation, Member, NodeId, Proposal, Role};

    use super::*;

    fn configuration(epoch: u64) -> Configuration {
        let member = Member {
            node: NodeId(1),
            incarnation: Incarnation(1),
            name: "n1".to_owned(),
            region: "r".to_owned(),
            zone: "z".to_owned(),
            address: "127.0.0.1:7001".to_owned(),
            client_url: String::new(),
            role: Role::Voter,
        };
        let proposal = Proposal {
            epoch: Epoch(epoch),
            alpha: 16,
            system: "majority".parse().expect("a system"),
            members: vec![member],
        };
        Configuration::new(proposal).expect("a valid configuration")
    }

    fn configurations(entries: &[(u64, u64)]) -> Configurations {
        let entries = entries.iter().map(|(slot, epoch)| (Slot(*slot), configuration(*epoch)));
        Configurations::from_entries(entries.collect()).expect("they follow each other")
    }

    fn epoch_of(governing: &ConfigurationHistory, slot: u64) -> Option<u64> {
        governing
            .for_slot(Slot(slot))
            .map(|configuration| configuration.epoch().0)
    }

    #[test]
    fn configurations_from_several_disks_are_combined() {
        let mut governing = ConfigurationHistory::new(&configuration(1));
        assert_eq!(
            (epoch_of(&governing, 1), epoch_of(&governing, 1 << 40)),
            (Some(1), Some(1))
        );
        // One disk is ahead of another.
        governing.learn(&configurations(&[(100, 2), (200, 3)]));
        governing.learn(&configurations(&[(1, 1), (100, 2)]));
        let found: Vec<_> = [1, 99, 100, 199, 200, 999]
            .map(|slot| epoch_of(&governing, slot))
            .into();
        assert_eq!(found, [1, 1, 2, 2, 3, 3].map(Some));
        let later = |slot| -> Vec<u64> { governing.since(Slot(slot)).map(|(_, of)| of.epoch().0).collect() };
        assert_eq!((later(5), later(199), later(200)), (vec![1, 2, 3], vec![2, 3], vec![3]));
        assert_eq!(governing.newest().epoch(), Epoch(3));
    }

    #[test]
    fn a_forgotten_configuration_is_not_guessed() {
        let mut governing = ConfigurationHistory::new(&configuration(1));
        governing.learn(&configurations(&[(400, 5), (500, 6)]));
        assert_eq!(epoch_of(&governing, 399), None, "epochs 2 to 4 began before");
        assert_eq!(
            (epoch_of(&governing, 400), epoch_of(&governing, 500)),
            (Some(5), Some(6))
        );
    }
}
