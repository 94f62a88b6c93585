//! What one node knows about all logs of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use quorum::latency::RoundTrips;
use quorum::{Configuration, Incarnation, NodeId};
use storage::machine::{GoalRecord, Keyspace, MaintenancePermits};

use crate::links::FailedLink;

/// The name of the keyspace whose log has the cluster's members, the catalogue and the permits.
pub const DEFAULT_KEYSPACE: &str = "default";

/// One node's view of the cluster. It may be stale, so epochs and versions guard every action that is based on it.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The log of `default`, whose members are those of the cluster.
    pub default: LogView,
    /// Every keyspace in the catalogue, sorted by name. That includes the deleted ones that are not purged, and those
    /// of which this node has no replica.
    pub keyspaces: Vec<LogView>,
    /// The maintenance permits.
    pub permits: MaintenancePermits,
    /// The known round trips between nodes.
    pub round_trips: RoundTrips,
    /// The links that are down although both of their nodes run.
    pub failed_links: Vec<FailedLink>,
}

/// One node's view of a log.
#[derive(Clone, Debug, Default)]
pub struct LogView {
    /// The entry in the catalogue; `None` for `default`.
    pub row: Option<Keyspace>,
    /// The configurations that are not retired, oldest first. If no replica has responded, this is the newest
    /// configuration in the catalogue.
    pub configurations: Vec<Configuration>,
    /// The nodes whose votes the leader would get; `None` if no leader has responded, as for a deleted keyspace.
    pub voting: Option<BTreeSet<NodeId>>,
    /// The leader, if this node knows it.
    pub leader: Option<NodeId>,
    /// The survival goal; `None` if the log has none, or if no replica has responded.
    pub goal: Option<GoalRecord>,
    /// The home region; empty if the log has none.
    pub home: String,
    /// M13: whether a deletion has sealed the log; false if no replica has responded.
    pub is_sealed: bool,
    /// The disks that a recovery has excluded, each with its incarnation in `default`.
    pub excluded_disks: BTreeMap<NodeId, Incarnation>,
}

impl ClusterView {
    /// Returns all logs, starting with `default`.
    pub fn logs(&self) -> impl Iterator<Item = &LogView> {
        std::iter::once(&self.default).chain(&self.keyspaces)
    }

    /// Returns the log of the keyspace with this name.
    #[must_use]
    pub fn log(&self, name: &str) -> Option<&LogView> {
        self.logs().find(|log| log.name() == name)
    }
}

impl LogView {
    /// Returns the name of the log's keyspace.
    #[must_use]
    pub fn name(&self) -> &str {
        self.row.as_ref().map_or(DEFAULT_KEYSPACE, |row| &row.name)
    }

    /// Returns the newest configuration, if one is known.
    #[must_use]
    pub fn newest(&self) -> Option<&Configuration> {
        self.configurations.iter().max_by_key(|known| known.epoch())
    }

    /// Returns whether `configuration` is newer than all that this view has.
    #[must_use]
    pub fn predates(&self, configuration: &Configuration) -> bool {
        self.newest()
            .is_none_or(|newest| newest.epoch() < configuration.epoch())
    }

    /// M1: adds a configuration that was chosen after the log was polled. The votes of replaced disks no longer count.
    pub fn add_later(&mut self, later: Configuration) {
        if !self.predates(&later) {
            return;
        }

        if let (Some(polled), Some(voting)) = (self.configurations.last(), &mut self.voting) {
            voting.retain(|node| !is_new(polled, &later, *node));
        }
        self.configurations.push(later);
    }

    /// Returns whether the leader has responded, and would get the vote of this node.
    #[must_use]
    pub fn votes(&self, node: NodeId) -> bool {
        self.voting.as_ref().is_some_and(|voting| voting.contains(&node))
    }

    /// Returns whether the keyspace is deleted. Its replicas are then stopped, but it can be undeleted.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.row.as_ref().is_some_and(|row| row.deleted.is_some())
    }
}

/// Returns whether `next` adds the node, or gives it a new disk.
pub(crate) fn is_new(present: &Configuration, next: &Configuration, node: NodeId) -> bool {
    next.member(node)
        .is_some_and(|member| present.index_of(node, member.incarnation).is_none())
}
