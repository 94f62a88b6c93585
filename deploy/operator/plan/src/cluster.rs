//! The cluster's state as the nodes of one region report it, and the check whether a node may stop.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};
use serde::Deserialize;

use crate::{DisruptionError, GoalState, RecoveryState};

/// The state of a Synod cluster. It must be read after the [`SharedState`](crate::SharedState) and from the same node,
/// so that it is at least as recent.
#[derive(Clone, Debug)]
pub struct ClusterState {
    /// The keyspace `default`, whose members are the cluster's members.
    pub default: KeyspaceState,
    /// The other keyspaces that a node of this region serves.
    pub others: Vec<KeyspaceState>,
    /// The regions of each keyspace that has a placement, whether or not this region has a replica.
    pub placements: BTreeMap<String, BTreeSet<String>>,
    /// The names of the nodes that hold a maintenance permit.
    pub permits: Vec<String>,
    /// Whether a node of this region has an admin token. Without one, a node accepts changes only from its own pod.
    pub has_admin_token: bool,
    /// The recovery that a node of this region reports, if any.
    pub recovery: Option<RecoveryState>,
}

/// The replication state of a keyspace.
#[derive(Clone, Debug)]
pub struct KeyspaceState {
    /// The keyspace's name.
    pub name: String,
    /// The newest configuration.
    pub newest: Configuration,
    /// The earlier configurations that are not retired, and therefore still need their quorums.
    pub earlier: Vec<Configuration>,
    /// The members that are connected and do not abstain.
    pub present: BTreeSet<NodeId>,
    /// The leader.
    pub leader: Option<NodeId>,
    /// Whether the leader has a phase 2 quorum.
    pub commits: bool,
    /// Whether a member abstains because its disk is full.
    pub disk_full: bool,
    /// The home region; empty if the keyspace has none.
    pub home: String,
    /// The survival goal, if any.
    pub goal: Option<GoalState>,
    /// The continuous backup, if it is enabled.
    pub backup: Option<BackupState>,
}

/// The state of a keyspace's continuous backup.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct BackupState {
    /// The age of the oldest change that cannot be restored yet.
    pub lag_seconds: f64,
    /// The Unix time of the oldest restorable point, if there is one.
    pub window_start: Option<u64>,
    /// The reason why archiving fails, if it does.
    pub error: Option<String>,
}

impl ClusterState {
    /// Returns the keyspaces that this region has a replica of.
    pub fn keyspaces(&self) -> impl Iterator<Item = &KeyspaceState> {
        std::iter::once(&self.default).chain(&self.others)
    }

    /// Returns the cluster member with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.default.newest.members().iter().find(|member| member.name == name)
    }

    /// Returns whether any member in this region is connected and voting.
    pub(crate) fn reaches_region(&self, region: &str) -> bool {
        let mut members = self.default.newest.members().iter();
        members.any(|member| member.region == region && self.default.present.contains(&member.node))
    }

    /// Checks that every keyspace keeps its quorums without this node, the nodes that are down or in maintenance, and
    /// the node that is `leaving`.
    ///
    /// Synod checks again when the node requests a maintenance permit. This check selects a node for which a request
    /// can succeed. It is the only check if the operator gets no permits, because the nodes have no admin token.
    pub(crate) fn check_may_stop(&self, name: &str, leaving: Option<&str>) -> Result<(), DisruptionError> {
        for log in self.keyspaces() {
            let is_away = |member: &Member| {
                !log.present.contains(&member.node)
                    || self.permits.contains(&member.name)
                    || leaving == Some(&member.name)
            };
            for configuration in log.configurations() {
                let voters = || configuration.members().iter().filter(|member| member.role.votes());
                if !voters().any(|member| member.name == name && log.present.contains(&member.node)) {
                    continue;
                }
                let away = voters().filter(|member| member.name != name && is_away(member));
                let away: Vec<String> = away.map(|member| member.name.clone()).collect();
                // If no other node is unavailable, waiting would not help.
                if !away.is_empty()
                    && let Some(lacking) =
                        missing_quorum(configuration, |member| member.name != name && !is_away(member))
                {
                    return Err(DisruptionError::QuorumAtRisk {
                        member: name.to_owned(),
                        keyspace: log.name.clone(),
                        missing: lacking,
                        unavailable: away,
                    });
                }
            }
        }
        Ok(())
    }
}

impl KeyspaceState {
    /// Returns the configurations that are not retired.
    pub fn configurations(&self) -> impl Iterator<Item = &Configuration> {
        self.earlier.iter().chain([&self.newest])
    }

    /// Returns the leader's name.
    #[must_use]
    pub fn leader_name(&self) -> Option<&str> {
        let leader = self
            .configurations()
            .find_map(|configuration| configuration.member(self.leader?));
        leader.map(|member| member.name.as_str())
    }
}

/// Returns the members for which `counts` is true.
pub(crate) fn select_members(configuration: &Configuration, counts: impl Fn(&Member) -> bool) -> NodeSet {
    let members = (0..).zip(configuration.members());
    members
        .filter(|(_, member)| counts(member))
        .map(|(index, _)| index)
        .collect()
}

/// Returns what the remaining members lack for elections and commits, if anything.
pub(crate) fn missing_quorum(configuration: &Configuration, stays: impl Fn(&Member) -> bool) -> Option<String> {
    let staying = select_members(configuration, stays);
    match Phase::BOTH
        .into_iter()
        .find(|phase| !configuration.is_quorum(*phase, staying))
    {
        Some(phase) => Some(format!("quorum of {phase}")),
        None => (staying & configuration.leaders())
            .is_empty()
            .then(|| "node that may lead".to_owned()),
    }
}
