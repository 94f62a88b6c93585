//! The membership changes that one process has observed, whoever made them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use paxos::{MemberId, Time};
use quorum::{Member, NodeId};

/// How often one node may get a new identity within [`REPLACEMENT_WINDOW`].
pub(super) const MAX_REPLACEMENTS: usize = 3;
const REPLACEMENT_WINDOW: Duration = Duration::from_secs(24 * 3600);

/// Remembers which members have run, and when they got new disks.
#[derive(Clone, Debug, Default)]
pub struct MemberHistory {
    /// The members at the last update. Empty while this node is catching up, so that old changes from the log are not
    /// counted as recent.
    members: Vec<MemberId>,
    replacements: BTreeMap<NodeId, Vec<Time>>,
    /// The members that have been started at least once, under any incarnation.
    has_run: BTreeSet<NodeId>,
}

impl MemberHistory {
    /// Records the newest `members` of `default`. `is_current` is false while this node is catching up, and
    /// `has_started` tells whether a member is known to have run with its present disk.
    pub fn update(&mut self, now: Time, members: &[Member], is_current: bool, has_started: impl Fn(NodeId) -> bool) {
        let nodes = members.iter().map(|member| member.node);
        self.has_run = nodes.filter(|node| self.has_run(*node) || has_started(*node)).collect();

        let current = if is_current {
            members.iter().map(MemberId::of).collect()
        } else {
            Vec::new()
        };
        let before = std::mem::replace(&mut self.members, current);
        for member in &self.members {
            if before.iter().any(|known| known.node == member.node && known != member) {
                self.replacements.entry(member.node).or_default().push(now);
            }
        }

        self.replacements.retain(|_, times| {
            times.retain(|time| now.since(*time) < REPLACEMENT_WINDOW);
            !times.is_empty()
        });
    }

    pub(super) fn has_run(&self, node: NodeId) -> bool {
        self.has_run.contains(&node)
    }

    pub(super) fn is_replaced_too_often(&self, node: NodeId) -> bool {
        let times = self.replacements.get(&node);
        times.is_some_and(|times| times.len() >= MAX_REPLACEMENTS)
    }
}
