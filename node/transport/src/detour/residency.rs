//! Decides which frames may pass a forwarder.
//!
//! A placed keyspace has a member on every node in its regions, and on no other. So its frames stay within the regions
//! if they pass only its own members. The check runs when a frame is written to a connection, and a connection never
//! changes its forwarder, so retransmissions cannot take another path either.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::RwLock;
use quorum::NodeId;

use crate::frames::FrameScope;
use crate::{DetourMode, Transport};

/// The members of the logs that run on this node.
#[derive(Debug)]
pub(crate) struct Residency {
    mode: DetourMode,
    /// The ID of the cluster's own log, which is never placed.
    cluster_id: u64,
    members: RwLock<BTreeMap<u64, BTreeSet<NodeId>>>,
}

impl Residency {
    pub(super) fn new(mode: DetourMode, cluster_id: u64) -> Residency {
        Residency {
            mode,
            cluster_id,
            members: RwLock::default(),
        }
    }

    /// Returns whether a frame may pass `forwarder`. The frames of an unknown log may not.
    pub(crate) fn permits(&self, scope: FrameScope, forwarder: NodeId) -> bool {
        match scope {
            FrameScope::Direct => false,
            FrameScope::Log(log) if self.is_restricted(log) => {
                let logs = self.members.read();
                logs.get(&log).is_some_and(|members| members.contains(&forwarder))
            }
            FrameScope::Log(_) | FrameScope::Cluster => true,
        }
    }

    /// Returns the number of logs that this node shares with `peer`, and whose frames may pass none of `forwarders`.
    pub(crate) fn count_blocked(&self, peer: NodeId, forwarders: &[NodeId]) -> usize {
        let logs = self.members.read();
        let is_blocked = |members: &&BTreeSet<NodeId>| {
            members.contains(&peer) && !forwarders.iter().any(|node| members.contains(node))
        };
        logs.values().filter(is_blocked).count()
    }

    fn is_restricted(&self, log: u64) -> bool {
        self.mode != DetourMode::Anywhere && log != self.cluster_id
    }

    /// Stores the members of a restricted log, and returns those that are new.
    fn set_members(&self, log: u64, members: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut logs = self.members.write();
        let before = logs.remove(&log).unwrap_or_default();
        if members.is_empty() || !self.is_restricted(log) {
            return BTreeSet::new();
        }
        let added = &members - &before;
        logs.insert(log, members);
        added
    }
}

impl Transport {
    /// Sets the nodes through which frames with the scope [`FrameScope::Log`] may take a detour. An empty set removes
    /// the log.
    pub fn set_log_members(&self, log: u64, members: BTreeSet<NodeId>) {
        let added = self.shared.detours.residency.set_members(log, members);
        if added.is_empty() {
            return;
        }
        for link in self.shared.members() {
            let is_added = |forwarder| added.contains(&forwarder);
            if link.forwarder().is_some_and(is_added) || link.find_extra_detour(FrameScope::Log(log)).is_some() {
                // The log's frames may have been dropped until now.
                link.record_reconnection();
            }
        }
    }

    /// Returns whether there is a connection to this peer that may carry the frames of `log`.
    pub fn reaches(&self, to: NodeId, log: u64) -> bool {
        let permits = |forwarder| self.shared.detours.residency.permits(FrameScope::Log(log), forwarder);
        (self.shared.link(to)).is_some_and(|link| {
            link.is_connected()
                && (link.forwarder().is_none_or(permits) || link.find_extra_detour(FrameScope::Log(log)).is_some())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_passes_only_its_members_unless_the_administrator_allows_more() {
        for (mode, outside) in [(DetourMode::On, false), (DetourMode::Anywhere, true)] {
            let residency = Residency::new(mode, 1);
            for log in [1, 7] {
                residency.set_members(log, [1, 2, 3].map(NodeId).into());
            }
            let permits = |scope, forwarder| residency.permits(scope, NodeId(forwarder));
            assert!(permits(FrameScope::Log(7), 3));
            assert_eq!(permits(FrameScope::Log(7), 4), outside);
            assert_eq!(permits(FrameScope::Log(8), 3), outside, "an unknown log");
            assert!(permits(FrameScope::Log(1), 4) && permits(FrameScope::Cluster, 4));
            assert!(!permits(FrameScope::Direct, 3), "a detour has one hop");
            assert_eq!(residency.count_blocked(NodeId(2), &[NodeId(4)]), usize::from(!outside));
            assert_eq!(residency.count_blocked(NodeId(5), &[NodeId(4)]), 0);
        }
    }
}
