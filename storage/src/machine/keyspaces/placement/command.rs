//! The commands that change placements, and their effect on the state.

use std::sync::Arc;

use quorum::{Configuration, Epoch, Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use super::{AdoptedPlacement, Departure, PlacementRule};
use crate::machine::apply::StateMachine;
use crate::machine::error::KvError;
use crate::machine::keyspaces::{Keyspace, KeyspaceChange, Keyspaces};
use crate::machine::mutant::{StorageMutant, mutated};
use crate::machine::reply::Reply;
use crate::tables::Tables;

/// A command that changes a placement. Since format 6. It changes no key, and applies even if the store rejects writes.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlacementCommand {
    /// Adds a keyspace with a placement to the catalogue. Repeating the command has no further effect.
    Create {
        /// The catalogue entry.
        keyspace: Keyspace,
        /// Its first rule.
        rule: PlacementRule,
    },
    /// Sets the rule of a keyspace in the catalogue.
    Place {
        /// The number of the keyspace.
        number: u64,
        /// The rule.
        rule: PlacementRule,
    },
    /// Records in the catalogue that a configuration meets a version of the placement, and that all earlier ones are
    /// retired. Has no effect unless both are the newest that the catalogue has.
    Settle {
        /// The number of the keyspace.
        number: u64,
        /// The version of the placement.
        version: u64,
        /// The epoch of the configuration.
        epoch: Epoch,
    },
    /// Records in the catalogue that a node has erased its replica.
    Erased {
        /// The number of the keyspace.
        number: u64,
        /// The node.
        node: NodeId,
        /// The incarnation with which the node has left.
        incarnation: Incarnation,
    },
    /// In a keyspace's own log: like [`KeyspaceChange::Follow`], and adopts this version of the placement (S5).
    Follow {
        /// The epoch of the configuration of `default`.
        cluster: Epoch,
        /// The version of the placement.
        version: u64,
        /// The rule of that version.
        rule: PlacementRule,
    },
}

impl<T: Tables> StateMachine<T> {
    /// Applies a change of a placement. If it concerns a catalogue entry, the reply contains that entry afterwards.
    pub(in crate::machine) fn change_placement(&mut self, command: PlacementCommand) -> Result<Reply, KvError> {
        match command {
            PlacementCommand::Create { mut keyspace, rule } => {
                keyspace.set_placement(rule);
                self.change_keyspaces(KeyspaceChange::Create(keyspace))
            }
            PlacementCommand::Place { number, rule } => {
                self.change_entry(number, |keyspace, _| keyspace.set_placement(rule))
            }
            PlacementCommand::Settle { number, version, epoch } => {
                self.change_entry(number, |keyspace, cluster| keyspace.settle(version, epoch, cluster))
            }
            PlacementCommand::Erased {
                number,
                node,
                incarnation,
            } => self.change_entry(number, |keyspace, _| keyspace.mark_erased(node, incarnation)),
            PlacementCommand::Follow { cluster, version, rule } => self.adopt(cluster, version, rule),
        }
    }

    /// Changes one catalogue entry. `change` also gets the newest configuration of `default`.
    fn change_entry(
        &mut self,
        number: u64,
        change: impl FnOnce(&mut Keyspace, Option<&Configuration>),
    ) -> Result<Reply, KvError> {
        let mut after = Keyspaces::clone(&self.keyspace_state.keyspaces);
        let keyspace = after.find(number)?;
        change(keyspace, self.configs.newest());
        let reply = Reply::Keyspace(Some(Box::new(keyspace.clone())));
        self.store_keyspaces(after, self.keyspace_state.adopted.clone());
        Ok(reply)
    }

    fn adopt(&mut self, cluster: Epoch, version: u64, rule: PlacementRule) -> Result<Reply, KvError> {
        let mut after = Keyspaces::clone(&self.keyspace_state.keyspaces);
        after.follow(cluster)?;
        self.check_placement_version(version)?;
        let mut adopted = self.keyspace_state.adopted.clone();
        if adopted.as_ref().is_none_or(|adopted| adopted.version < version) {
            if let Some(home) = &rule.home {
                after.home.clone_from(home);
            }
            let epoch = self.configs.newest().ok_or(KvError::Malformed)?.epoch();
            adopted = Some(Arc::new(AdoptedPlacement { version, rule, epoch }));
        }
        self.store_keyspaces(after, adopted);
        Ok(Reply::Keyspace(None))
    }

    /// S5: rejects a leader that follows an older placement than the adopted one. Version 0 means no placement.
    pub(in crate::machine::keyspaces) fn check_placement_version(&self, version: u64) -> Result<(), KvError> {
        let adopted = self.keyspace_state.adopted.as_ref();
        if adopted.is_some_and(|adopted| version < adopted.version) && !mutated(StorageMutant::PlacementOutdated) {
            return Err(KvError::KeyspaceAhead);
        }
        Ok(())
    }
}

impl Keyspace {
    fn settle(&mut self, version: u64, epoch: Epoch, cluster: Option<&Configuration>) {
        let newest = self.newest().filter(|newest| newest.epoch() == epoch);
        let placed = self.placement.as_mut().filter(|placed| placed.version == version);
        let (Some(newest), Some(placed), Some(cluster)) = (newest, placed, cluster) else {
            return;
        };
        (placed.met, placed.settled) = (true, epoch.0);
        for (&node, &(incarnation, _)) in &self.disks {
            // A node that was removed from the cluster keeps all its data, as it does without a placement.
            let has_left = newest.member(NodeId(node)).is_none() && cluster.member(NodeId(node)).is_some();
            let (incarnation, is_erased) = (Incarnation(incarnation), false);
            if has_left && (placed.departed.get(&node)).is_none_or(|known| known.incarnation < incarnation) {
                placed.departed.insert(node, Departure { incarnation, is_erased });
            }
        }
    }

    fn mark_erased(&mut self, node: NodeId, incarnation: Incarnation) {
        let departed = self
            .placement
            .as_mut()
            .and_then(|placed| placed.departed.get_mut(&node.0));
        if let Some(departed) = departed.filter(|departed| departed.incarnation == incarnation) {
            departed.is_erased = true;
        }
    }
}
