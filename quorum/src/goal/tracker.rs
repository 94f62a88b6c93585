//! Decides which nodes count as lost, with delays that keep an unstable node from changing the weights repeatedly.

use crate::NodeId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

/// What the leader knows about a voter at one moment.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Presence {
    /// The node responds and would vote.
    Voting,
    /// The node does not respond, or cannot vote.
    Silent,
    /// The node holds a maintenance permit, so it may stop at any moment. That does not make it lost.
    Maintenance,
}

/// The delays before a node counts as lost, and as back.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct AdaptTimings {
    /// How long a node must be silent to be lost.
    pub lost_after: Duration,
    /// How long a lost node must vote without interruption to be back. It doubles with each relapse.
    pub back_after: Duration,
    /// The limit of that doubling. A loss is a relapse if it occurs within this time of the node's return.
    pub longest_back_after: Duration,
}

impl Default for AdaptTimings {
    fn default() -> AdaptTimings {
        AdaptTimings {
            lost_after: Duration::from_secs(5),
            back_after: Duration::from_secs(30),
            longest_back_after: Duration::from_secs(600),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct NodeHistory {
    is_lost: bool,
    /// Since when every observation has contradicted `is_lost`.
    contradicted_since: Option<Duration>,
    /// How long the node must vote to be back from its latest loss.
    back_after: Duration,
    returned_at: Option<Duration>,
}

impl NodeHistory {
    fn mark_lost(&mut self, now: Duration, timings: &AdaptTimings) {
        let is_recent = |returned: Duration| now.saturating_sub(returned) < timings.longest_back_after;
        self.back_after = if self.returned_at.is_some_and(is_recent) {
            self.back_after.saturating_mul(2).min(timings.longest_back_after)
        } else {
            timings.back_after
        };
        self.is_lost = true;
        self.contradicted_since = None;
    }

    fn mark_back(&mut self, now: Duration) {
        self.is_lost = false;
        self.contradicted_since = None;
        self.returned_at = Some(now);
    }

    fn observe(&mut self, now: Duration, presence: Presence, timings: &AdaptTimings) {
        let opposite = if self.is_lost {
            Presence::Voting
        } else {
            Presence::Silent
        };
        if presence != opposite {
            self.contradicted_since = None;
            return;
        }
        let elapsed = now.saturating_sub(*self.contradicted_since.get_or_insert(now));
        if !self.is_lost && elapsed >= timings.lost_after {
            self.mark_lost(now, timings);
        } else if self.is_lost && elapsed >= self.back_after {
            self.mark_back(now);
        }
    }
}

/// The history of each voter, as one leader has observed it.
#[derive(Clone, Debug)]
pub(super) struct FailureTracker {
    timings: AdaptTimings,
    nodes: BTreeMap<NodeId, NodeHistory>,
}

impl FailureTracker {
    pub(super) fn new(timings: AdaptTimings) -> FailureTracker {
        FailureTracker {
            timings,
            nodes: BTreeMap::new(),
        }
    }

    /// Starts a period of observation, in which `lost` are lost from the beginning. Relapses are remembered.
    pub(super) fn resume(&mut self, now: Duration, lost: &[NodeId]) {
        for node in lost {
            self.nodes.entry(*node).or_default();
        }
        for (node, history) in &mut self.nodes {
            history.contradicted_since = None;
            match (history.is_lost, lost.contains(node)) {
                (false, true) => history.mark_lost(now, &self.timings),
                // Another leader has seen the node return, or its loss needed no change.
                (true, false) => history.is_lost = false,
                _ => {}
            }
        }
    }

    /// Records the presence of every voter, and forgets other nodes.
    pub(super) fn observe(&mut self, now: Duration, voters: &[(NodeId, Presence)]) {
        self.nodes
            .retain(|node, _| voters.iter().any(|(voter, _)| voter == node));
        for (node, presence) in voters {
            let history = self.nodes.entry(*node).or_default();
            history.observe(now, *presence, &self.timings);
        }
    }

    /// Returns the lost nodes, in ascending order.
    pub(super) fn lost(&self) -> Vec<NodeId> {
        let lost = self.nodes.iter().filter(|(_, history)| history.is_lost);
        lost.map(|(node, _)| *node).collect()
    }

    /// Returns the lost nodes that have been voting for as long as it takes to be lost.
    pub(super) fn returning(&self, now: Duration) -> Vec<NodeId> {
        let is_steady = |since: Duration| now.saturating_sub(since) >= self.timings.lost_after;
        let mut lost = self.lost();
        lost.retain(|node| self.nodes[node].contradicted_since.is_some_and(is_steady));
        lost
    }

    /// Counts `nodes` as back before their delay has ended.
    pub(super) fn mark_back(&mut self, now: Duration, nodes: &[NodeId]) {
        for (_, history) in self.nodes.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            history.mark_back(now);
        }
    }

    /// Returns whether a node will change between lost and back within `lost_after`, if nothing else happens.
    pub(super) fn expects_change(&self, now: Duration) -> bool {
        self.nodes.values().any(|history| {
            history.contradicted_since.is_some_and(|since| {
                let soon = now.saturating_sub(since).saturating_add(self.timings.lost_after);
                !history.is_lost || soon >= history.back_after
            })
        })
    }

    pub(super) fn lost_after(&self) -> Duration {
        self.timings.lost_after
    }
}
