//! Which links between running nodes have failed, and which quorums can still form (M1, M7).
//!
//! A node cannot tell a failed link from a failed peer. So a link counts as failed only if it was down while each of
//! its ends had a working link to another node. That excludes nodes that are down, paused or starting.

mod reachability;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorum::NodeId;

pub(crate) use reachability::{Capability, Reachability};

/// How long a link must be down while both ends run. A node that starts connects to all its peers within this time.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);

/// What a node has reported about its path to a peer.
#[derive(Copy, Clone, Debug)]
pub struct LinkReport {
    /// The reporting node.
    pub from: NodeId,
    /// Its peer.
    pub to: NodeId,
    /// Whether the peer acknowledges packets on the direct path.
    pub is_direct: bool,
    /// The forwarder, if a detour is in use.
    pub via: Option<NodeId>,
    /// The time since `is_direct` has changed.
    pub age: Duration,
    /// The time since the report was made.
    pub report_age: Duration,
    /// Whether `from` forwards for other nodes.
    pub forwards: bool,
    /// Whether `from` lets a keyspace's traffic pass nodes that are not its members.
    pub allows_any_forwarder: bool,
}

/// A link that does not work although both of its nodes run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedLink {
    /// The two nodes, in ascending order.
    pub nodes: [NodeId; 2],
    /// How long the link has been down.
    pub age: Duration,
    /// The forwarders in use; empty unless both directions have a detour.
    pub via: BTreeSet<NodeId>,
    /// The nodes that could forward; empty if `via` is.
    forwarders: BTreeSet<NodeId>,
    allows_any_forwarder: bool,
}

impl FailedLink {
    /// Returns whether `node` may forward even for the keyspaces of which it is not a member.
    pub(crate) fn may_forward_all_logs(&self, node: NodeId) -> bool {
        self.allows_any_forwarder && self.forwarders.contains(&node)
    }
}

impl LinkReport {
    /// Returns for how long both reports are known to have held at the same time.
    fn overlap(&self, other: &LinkReport) -> Duration {
        (self.age.min(other.age)).saturating_sub(self.report_age.max(other.report_age))
    }
}

/// Returns the failed links, sorted by their nodes.
#[must_use]
pub fn find_failed(reports: &[LinkReport]) -> Vec<FailedLink> {
    find(reports, |link, age| link.via.is_some() && age >= CONFIRMATION_TIME)
}

/// Like [`find_failed`], for assessments. It adds new detours, and the links that a node has not established since
/// it has returned, because a rolling restart asks for the next permit at that very moment.
#[must_use]
pub fn find_unusable(reports: &[LinkReport]) -> Vec<FailedLink> {
    let is_reached = |node| reports.iter().any(|link| link.to == node && link.is_direct);
    find(reports, |link, age| {
        link.via.is_some() || (!link.is_direct && is_reached(link.from) && age >= CONFIRMATION_TIME)
    })
}

/// A restart or a pause resets the ages of a node's links. So a link also counts if the report of each end
/// `confirms` its failure, given the age that either end reports.
fn find(reports: &[LinkReport], confirms: impl Fn(&LinkReport, Duration) -> bool) -> Vec<FailedLink> {
    let was_running = |node, down: &LinkReport| {
        let mut working = reports.iter().filter(|link| link.is_direct);
        working.any(|link| [link.from, link.to].contains(&node) && link.overlap(down) >= CONFIRMATION_TIME)
    };
    let table = LinkTable(reports.iter().map(|link| ((link.from, link.to), link)).collect());

    let mut ages = BTreeMap::new();
    for link in reports.iter().filter(|link| !link.is_direct) {
        let ends = [link.from, link.to];
        let is_confirmed = table.both(ends, |end| confirms(end, link.age));
        if is_confirmed || ends.iter().all(|end| was_running(*end, link)) {
            // A node that has restarted reports the shorter time.
            let age = ages.entry([link.from.min(link.to), link.from.max(link.to)]);
            let age = age.or_insert(link.age);
            *age = link.age.max(*age);
        }
    }

    ages.into_iter()
        .map(|(nodes, age)| table.describe(nodes, age))
        .collect()
}

/// The reports by their direction.
struct LinkTable<'a>(BTreeMap<(NodeId, NodeId), &'a LinkReport>);

impl LinkTable<'_> {
    /// Returns whether both nodes have reported on their link, and both reports meet the condition.
    fn both(&self, [one, other]: [NodeId; 2], holds: impl Fn(&LinkReport) -> bool) -> bool {
        let directions = [(one, other), (other, one)];
        directions
            .iter()
            .all(|key| self.0.get(key).is_some_and(|link| holds(link)))
    }

    fn describe(&self, nodes: [NodeId; 2], age: Duration) -> FailedLink {
        let has_detour = self.both(nodes, |link| link.is_direct || link.via.is_some());
        let own = self.0.values().filter(|link| has_detour && nodes.contains(&link.from));
        let can_forward = |via: &NodeId| {
            let is_usable = |link: &LinkReport| link.is_direct && link.forwards;
            nodes.iter().all(|end| self.both([*end, *via], is_usable))
        };

        FailedLink {
            nodes,
            age,
            forwarders: own.clone().map(|link| link.to).filter(can_forward).collect(),
            via: own
                .filter(|link| nodes.contains(&link.to))
                .filter_map(|link| link.via)
                .collect(),
            allows_any_forwarder: self.both(nodes, |link| link.allows_any_forwarder),
        }
    }
}
