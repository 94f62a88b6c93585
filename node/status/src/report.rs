//! The part of a replica's status from which any node judges the log.

use std::collections::BTreeSet;

use control::verdict::{Consistency, LeaderFault, Reason, ReplicaReport};
use quorum::NodeId;

use super::{Abstention, CORRUPT, NO_SPACE, NodeStatus};

impl NodeStatus {
    /// Returns this node, and the members that it is connected to.
    #[must_use]
    pub fn connected_nodes(&self) -> BTreeSet<NodeId> {
        let connected = self.members.iter().filter(|member| member.connected);
        connected.map(|member| member.node).chain([self.node]).collect()
    }

    /// Returns the replica's report, or `None` if it is starting, far behind or removed. `cluster` is this node's status
    /// in `default`, which also covers the members of the log's older configuration.
    #[must_use]
    pub fn replica_report(&self, cluster: &NodeStatus) -> Option<ReplicaReport> {
        let is_behind = self.state_incomplete || self.abstention(self.node) == Some(Abstention::CatchingUp);
        if is_behind || self.configurations.is_empty() || self.may_stop.is_some() {
            return None;
        }
        let mut connected = cluster.connected_nodes();
        connected.retain(|node| self.member(*node).is_none());
        connected.extend(self.connected_nodes());
        Some(self.report_with(connected))
    }

    /// Returns the report of a replica that reaches the `connected` nodes.
    #[must_use]
    pub fn report_with(&self, connected: BTreeSet<NodeId>) -> ReplicaReport {
        let commits = self.can_commit() || self.commits_only_deletions();
        let fault = if self.healthy {
            LeaderFault::ShortOfVotes
        } else {
            LeaderFault::Isolated
        };
        let reserves = self.members.iter().filter(|member| member.can_use_reserve);
        let abstaining = connected
            .iter()
            .filter_map(|node| Some((*node, self.abstention(*node)?)));
        let rejections = [
            // During a migration, etcd serves the clients, and the log commits their writes.
            (self.restoring && self.take_over.is_none(), Reason::Restoring),
            (self.handed_back, Reason::RolledBack),
            (self.has_alarm(CORRUPT), Reason::Corrupt),
            (self.has_alarm(NO_SPACE), Reason::NoSpace),
        ];
        ReplicaReport {
            configurations: self
                .configurations
                .iter()
                .map(|known| known.configuration.clone())
                .collect(),
            abstaining: abstaining.collect(),
            connected,
            usable_reserves: reserves.map(|member| member.node).collect(),
            leader: self.leader.filter(|_| commits),
            home: self.home.clone(),
            leader_fault: (self.leader.is_some() && !commits).then_some(fault),
            has_quota: self.quota_bytes() > 0,
            rejects: rejections
                .into_iter()
                .find_map(|(holds, reason)| holds.then_some(reason)),
            is_sealed: self.sealed,
            survive: self.goal.as_ref().map(|goal| goal.survive),
            consistency: Some(Consistency::of(self.node, &self.comparison)),
        }
    }
}
