//! Placement: the regions whose nodes may hold a keyspace.
//!
//! The catalogue stores each placement with a version. The keyspace's leader then changes the members by ordinary
//! reconfigurations, and the nodes that have left erase their replicas.
//!
//! | rule | what could happen without it |
//! |---|---|
//! | S5: the leader commits the version in the keyspace's log before it changes members, and the log rejects an older one. The placement is met only under a later configuration | a leader with an outdated catalogue, or a delayed change, brings the data back to another region |
//! | S6: no change adds a member outside the placement | an administrator copies the data to another region by mistake |
//! | S7: a replica runs until every configuration with it is retired | the log cannot elect a leader |
//! | S8: a node erases its replica only after the catalogue has that retirement | promises and writes are lost that the log still needs |

mod command;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use paxos::{MemberId, RiskWaivers};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, SystemSpec};
use serde::{Deserialize, Serialize};

pub use command::PlacementCommand;

use super::{Keyspace, KeyspaceChange};
use crate::machine::command::Command;
use crate::machine::mutant::{StorageMutant, mutated};
use crate::machine::reader::Reader;
use crate::tables::Tables;

/// What an administrator has asked for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PlacementRule {
    /// The regions whose nodes are the keyspace's members. An empty set means all nodes.
    pub regions: BTreeSet<String>,
    /// The region that becomes the home when the keyspace's log adopts the rule; `None` keeps the current one.
    pub home: Option<String>,
    /// The quorum system for the change of voters, as text. It is ignored if it does not fit them.
    pub system: Option<String>,
    /// Whether the loss of one disk may lose acknowledged writes (R7).
    pub accepts_one_disk: bool,
    /// Whether the loss of one zone may lose acknowledged writes (R7).
    pub accepts_one_zone: bool,
    /// Where the keyspace is archived.
    pub backup: PlacementBackup,
}

/// The destination of a placed keyspace's continuous backup.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlacementBackup {
    /// The backup URL in the nodes' settings, if they have one.
    #[default]
    Cluster,
    /// The keyspace is not archived.
    None,
    /// A URL of the keyspace's own.
    Url(String),
}

/// A keyspace's placement, as the catalogue stores it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    /// The number of rules that the keyspace has had, including this one.
    pub version: u64,
    /// The current rule.
    pub rule: PlacementRule,
    /// Whether the keyspace's members have come to meet this version.
    pub met: bool,
    /// The newest epoch whose predecessors are all known to be retired, or 0.
    settled: u64,
    /// The nodes that no configuration needs any more, by number.
    departed: BTreeMap<u64, Departure>,
}

/// A member that has left a keyspace, and whose configurations are all retired.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Departure {
    /// The node's last incarnation in the keyspace's log.
    incarnation: Incarnation,
    /// Whether the node has reported that its replica is erased.
    is_erased: bool,
}

/// A placement, as the keyspace's own log stores it (S5).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AdoptedPlacement {
    /// The version in the catalogue.
    pub version: u64,
    /// The rule of that version.
    pub rule: PlacementRule,
    /// The epoch of the log's newest configuration when it adopted this version.
    pub epoch: Epoch,
}

/// What a leader still has to do for the placement once the members are the right ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PlacementStep {
    /// S5: change to the same members under the next epoch. A change that was prepared under an older rule then has no
    /// effect (R2).
    Fence,
    /// Propose this command in the log of `default`.
    Settle(Box<PlacementCommand>),
    /// Nothing.
    Done,
}

/// S8: the permission for a node to erase its replica.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Erasure {
    /// The node's last incarnation in the keyspace's log.
    pub incarnation: Incarnation,
    /// Whether the catalogue already has the node's report that the replica is erased.
    pub is_reported: bool,
}

impl PlacementRule {
    /// Returns whether the nodes of this region may hold the keyspace.
    #[must_use]
    pub fn allows(&self, region: &str) -> bool {
        self.regions.is_empty() || self.regions.contains(region)
    }

    /// S6: returns a node outside the regions that the change from `present` to `next` adds, or gives a new disk.
    #[must_use]
    pub fn outsider(&self, present: &Configuration, next: &Configuration) -> Option<NodeId> {
        let is_new = |member: &&Member| present.index_of(member.node, member.incarnation).is_none();
        let mut added = next.members().iter().filter(is_new);
        let outsider = added.find(|member| !self.allows(&member.region))?;
        (!mutated(StorageMutant::OutsiderAdded)).then_some(outsider.node)
    }
}

/// S7: returns whether a replica may stop. `is_left_out` tells whether the newest configuration in the catalogue lacks
/// the node, and `is_retired` whether the keyspace's log has reported that no configuration needs it.
#[must_use]
pub fn replica_may_stop(is_left_out: bool, is_retired: bool) -> bool {
    is_left_out && (is_retired || mutated(StorageMutant::StoppedUnretired))
}

impl Keyspace {
    /// Returns whether the nodes of this region may hold the keyspace.
    #[must_use]
    pub fn allows(&self, region: &str) -> bool {
        self.placement.as_ref().is_none_or(|placed| placed.rule.allows(region))
    }

    /// S4, S5: returns the command that the leader must commit in the keyspace's log before it changes the members.
    /// `cluster` is the epoch of the configuration of `default` that it follows.
    #[must_use]
    pub fn follow_command(&self, cluster: Epoch) -> Bytes {
        let Some(placed) = &self.placement else {
            return Command::Keyspace(KeyspaceChange::Follow { cluster }).encode();
        };
        let (version, rule) = (placed.version, placed.rule.clone());
        PlacementCommand::Follow { cluster, version, rule }.encode()
    }

    /// Returns the risks that the leader accepts when it changes the members: those that the cluster has, and those
    /// that were accepted with the placement.
    #[must_use]
    pub fn waivers(&self, cluster: &Configuration) -> RiskWaivers {
        let mut waivers = RiskWaivers::required_by(cluster);
        if let Some(placed) = &self.placement {
            waivers.one_disk |= placed.rule.accepts_one_disk;
            waivers.one_zone |= placed.rule.accepts_one_disk || placed.rule.accepts_one_zone;
        }
        waivers
    }

    /// Returns whether the catalogue has a newer placement than the keyspace's own log.
    #[must_use]
    pub fn needs_adoption(&self, adopted: Option<&AdoptedPlacement>) -> bool {
        self.placement.as_ref().map(|placed| placed.version) > adopted.map(|adopted| adopted.version)
    }

    /// Returns the leader's next step. `own` must be the log's only configuration that is not retired, and the newest
    /// one in the catalogue.
    #[must_use]
    pub fn placement_step(&self, adopted: Option<&AdoptedPlacement>, own: &Configuration) -> PlacementStep {
        let Some((placed, adopted)) = self.placement.as_ref().zip(adopted) else {
            return PlacementStep::Done;
        };
        let is_inside = own.members().iter().all(|member| placed.rule.allows(&member.region));
        if placed.version != adopted.version || !is_inside || (placed.met && placed.settled >= own.epoch().0) {
            PlacementStep::Done
        } else if own.epoch() <= adopted.epoch && !mutated(StorageMutant::PlacementUnfenced) {
            PlacementStep::Fence
        } else {
            PlacementStep::Settle(Box::new(PlacementCommand::Settle {
                number: self.number,
                version: placed.version,
                epoch: own.epoch(),
            }))
        }
    }

    /// S8: returns whether `node` must erase its replica. `begun` is the newest identity under which it has started in
    /// this keyspace, which may be newer than the catalogue.
    #[must_use]
    pub fn erasure(&self, node: NodeId, begun: Option<MemberId>) -> Option<Erasure> {
        let departed = self.placement.as_ref()?.departed.get(&node.0).copied();
        let left = self
            .disks
            .get(&node.0)
            .map(|(incarnation, _)| Incarnation(*incarnation))?;
        if self.newest()?.member(node).is_some() || begun.is_some_and(|begun| begun.incarnation > left) {
            return None;
        }
        // The node may have been a member again since its recorded departure.
        let departed = departed.filter(|departed| departed.incarnation == left);
        (departed.is_some() || mutated(StorageMutant::ErasedUnretired)).then(|| Erasure {
            incarnation: left,
            is_reported: departed.is_some_and(|departed| departed.is_erased),
        })
    }

    /// S8: returns whether the catalogue knows that all configurations before `epoch` are retired.
    #[must_use]
    pub fn is_settled_at(&self, epoch: Epoch) -> bool {
        self.placement.as_ref().is_some_and(|placed| placed.settled >= epoch.0)
    }

    /// Returns the nodes that have left the keyspace, and have not reported that their replicas are erased.
    #[must_use]
    pub fn unerased(&self) -> Vec<NodeId> {
        let departed = self.placement.iter().flat_map(|placed| placed.departed.keys());
        let is_pending = |node: &NodeId| self.erasure(*node, None).is_some_and(|erasure| !erasure.is_reported);
        departed.copied().map(NodeId).filter(is_pending).collect()
    }

    /// Returns the current and former members that have not reported that their replicas are erased.
    pub fn copies(&self) -> impl Iterator<Item = NodeId> {
        self.disks.iter().filter_map(|(node, (incarnation, _))| {
            let departed = self.placement.as_ref().and_then(|placed| placed.departed.get(node));
            let is_erased = departed.is_some_and(|left| left.is_erased && left.incarnation.0 == *incarnation);
            (!is_erased).then_some(NodeId(*node))
        })
    }

    /// Returns the quorum system that was requested with the placement, if the change from `own` to `members` is the
    /// change of voters that it was meant for.
    pub(super) fn requested_system(&self, own: &Configuration, members: &[Member]) -> Option<SystemSpec> {
        let placed = self.placement.as_ref().filter(|placed| !placed.met)?;
        let voters = |members: &[Member]| -> BTreeSet<NodeId> {
            let voters = members.iter().filter(|member| member.role.votes());
            voters.map(|member| member.node).collect()
        };
        let system = placed.rule.system.as_ref()?.parse().ok()?;
        (voters(own.members()) != voters(members)).then_some(system)
    }

    /// Gives the keyspace a new rule, under the next version. Repeating the current rule has no effect.
    pub fn set_placement(&mut self, rule: PlacementRule) {
        if self.placement.as_ref().is_none_or(|placed| placed.rule != rule) {
            let placed = self.placement.get_or_insert_default();
            (placed.version, placed.rule, placed.met) = (placed.version + 1, rule, false);
        }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the placement that this keyspace's log has adopted, as of the applied slot or a later one.
    #[must_use]
    pub fn placement(&self) -> Option<Arc<AdoptedPlacement>> {
        self.shared().placement()
    }
}
