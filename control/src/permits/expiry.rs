//! V5: a permit ends when it expires, or when its node is back or has left the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use paxos::{Slot, Time};
use quorum::NodeId;
use storage::machine::{MaintenancePermit, MaintenancePermits, PermitChange};

use crate::assessment::{Change, assess};
use crate::view::{ClusterView, LogView};

/// The reason why a permit ends.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// Its time is over.
    Expired,
    /// Its node has left the cluster.
    NotMember,
    /// Its node has restarted, and votes again.
    Returned,
    /// Its node has restarted, and requests another one.
    Superseded,
    /// Its renewal was rejected.
    Withdrawn,
    /// An administrator has ended it.
    Cancelled,
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EndReason::Expired => "the permit expired",
            EndReason::NotMember => "the node is no longer a member",
            EndReason::Returned => "the node is back",
            EndReason::Superseded => "the node has restarted and requests a new permit",
            EndReason::Withdrawn => "its renewal was rejected",
            EndReason::Cancelled => "ended by an administrator",
        })
    }
}

/// Measures each permit's age from when this process learned of it. After a restart or an election, a permit may
/// therefore last longer, but never shorter.
#[derive(Clone, Debug, Default)]
pub struct PermitTimers {
    /// For each permit, the slot in which it was granted and the time at which it was first observed.
    learned: BTreeMap<NodeId, (u64, Time)>,
}

impl PermitTimers {
    /// Starts the timers of new and renewed permits, and drops those of permits that have ended.
    pub fn observe(&mut self, now: Time, permits: &MaintenancePermits) {
        self.learned.retain(|node, _| permits.nodes.contains_key(node));

        // V5: a renewal has a later slot, and so gets its full time again.
        for (node, permit) in &permits.nodes {
            if self.learned_at(*node, permit).is_none() {
                self.learned.insert(*node, (permit.granted, now));
            }
        }
    }

    /// Returns the remaining time of a permit. One that was not observed yet has its full time.
    #[must_use]
    pub fn remaining(&self, now: Time, node: NodeId, permit: &MaintenancePermit) -> Duration {
        let age = now.since(self.learned_at(node, permit).unwrap_or(now));
        Duration::from_secs(permit.seconds).saturating_sub(age)
    }

    /// Returns the permits that the leader of `default` ends now.
    #[must_use]
    pub fn expired(
        &self,
        now: Time,
        permits: &MaintenancePermits,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Vec<(PermitChange, EndReason)> {
        let mut ends = Vec::new();
        for (node, permit) in &permits.nodes {
            let reason = if !is_member(*node) {
                EndReason::NotMember
            } else if self.remaining(now, *node, permit).is_zero() {
                EndReason::Expired
            } else {
                continue;
            };
            ends.extend(permits.end(*node).map(|end| (end, reason)));
        }
        ends
    }

    fn learned_at(&self, node: NodeId, permit: &MaintenancePermit) -> Option<Time> {
        let (granted, time) = self.learned.get(&node)?;
        (*granted >= permit.granted).then_some(*time)
    }
}

/// What a node does about the permit with which it has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReturnDecision {
    /// Keep the permit, because the node does not vote in this log yet.
    Wait(String),
    /// Propose this end of the permit.
    End(PermitChange),
}

/// Decides whether a node is back. `start_slot` is the slot of its process's first linearizable read. Returns `None` if
/// the node has no permit from before that slot.
#[must_use]
pub fn decide_return(view: &ClusterView, node: NodeId, start_slot: Slot) -> Option<ReturnDecision> {
    let end = view.permits.end_after_restart(node, start_slot)?;
    Some(match awaited_log(view, node) {
        Some(log) => ReturnDecision::Wait(log.name().to_owned()),
        None => ReturnDecision::End(end),
    })
}

/// Returns a log in which the node has yet to catch up. A log without a leader counts only if it may need the node (M2).
pub(crate) fn awaited_log(view: &ClusterView, node: NodeId) -> Option<&LogView> {
    let findings = assess(view, &Change::Stop(node)).findings;
    view.logs().find(|log| match &log.voting {
        Some(voting) => !voting.contains(&node) && log.configurations.iter().any(|known| known.member(node).is_some()),
        None => findings.iter().any(|finding| finding.log == log.name()),
    })
}
