//! Which quorums a leader can reach over the remaining links and detours.

use std::collections::{BTreeMap, BTreeSet};

use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem, Voters};

use super::FailedLink;
use crate::mutant::{ControlMutant, mutated};

/// The number of combinations of failures after which a search returns the tolerance that it has proven so far.
const MAX_COMBINATIONS: usize = 20_000;

/// What a log can do, ordered from worst to best.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Capability {
    Nothing,
    Commit,
    ElectAndCommit,
}

/// The failed links between the members of one log, each with the nodes that may forward that log's messages. The
/// default is a network without failed links.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reachability(BTreeMap<[NodeId; 2], BTreeSet<NodeId>>);

impl Reachability {
    pub(crate) fn new(links: &[FailedLink], configurations: &[Configuration]) -> Reachability {
        let is_member = |node: &NodeId| configurations.iter().any(|known| known.member(*node).is_some());
        let newest = configurations.iter().max_by_key(|known| known.epoch());

        let links = links.iter().filter(|_| !mutated(ControlMutant::FailedLinksIgnored));
        let links = links.filter(|link| link.nodes.iter().all(is_member)).map(|link| {
            let forwarders = link.forwarders.iter().copied();
            let is_permitted =
                |node: &NodeId| link.allows_any_forwarder || newest.is_some_and(|known| known.member(*node).is_some());
            (link.nodes, forwarders.filter(is_permitted).collect())
        });
        Reachability(links.collect())
    }

    /// Returns whether all links between the members work.
    pub(crate) fn is_complete(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the pairs of remaining nodes that have no path without the `lost` nodes.
    pub(crate) fn separated(&self, lost: &BTreeSet<NodeId>) -> Vec<[NodeId; 2]> {
        let remaining = self
            .0
            .keys()
            .filter(|nodes| !nodes.iter().any(|node| lost.contains(node)));
        remaining
            .copied()
            .filter(|[one, other]| !self.reaches(*one, *other, lost))
            .collect()
    }

    fn reaches(&self, from: NodeId, to: NodeId, lost: &BTreeSet<NodeId>) -> bool {
        let forwarders = self.0.get(&[from.min(to), from.max(to)]);
        !lost.contains(&to) && forwarders.is_none_or(|forwarders| !forwarders.is_subset(lost))
    }

    /// Returns what the log can do under this leader, without the `lost` nodes.
    pub(crate) fn capability_of(&self, leader: NodeId, voters: &Voters, lost: &BTreeSet<NodeId>) -> Capability {
        let capabilities = voters.iter().map(|(known, voting)| {
            let is_reached = |index: &u8| self.reaches(leader, known.members()[usize::from(*index)].node, lost);
            let reached: NodeSet = voting.iter().filter(is_reached).collect();
            match [Phase::One, Phase::Two].map(|phase| known.is_quorum(phase, reached)) {
                [_, false] => Capability::Nothing,
                [false, true] => Capability::Commit,
                [true, true] => Capability::ElectAndCommit,
            }
        });
        // The leader needs its quorums in every configuration that is not retired (R10), so the worst one decides.
        capabilities.min().unwrap_or(Capability::Nothing)
    }

    /// Returns what the log can do under the best connected leader, without the `lost` nodes.
    pub(crate) fn capability(&self, voters: &Voters, lost: &BTreeSet<NodeId>) -> Capability {
        let leaders = voters.iter().flat_map(|(known, voting)| {
            let leaders = (voting & known.leaders()).into_iter();
            leaders.map(move |index| known.members()[usize::from(index)].node)
        });
        let remaining = leaders.filter(|leader| !lost.contains(leader));
        let best = remaining.map(|leader| self.capability_of(leader, voters, lost)).max();
        best.unwrap_or(Capability::Nothing)
    }

    /// Returns how many arbitrary domains, up to `limit`, may fail besides the `lost` nodes while the log elects and
    /// commits. The labels in `cluster` take precedence over the log's own.
    pub(crate) fn tolerance(
        &self,
        voters: &Voters,
        lost: &BTreeSet<NodeId>,
        cluster: &[Member],
        domain: FailureDomain,
        limit: u32,
    ) -> u32 {
        let members = voters.iter().flat_map(|(known, _)| known.members()).chain(cluster);
        let units = units(members, domain);

        // Each combination is extended only by later units, so that it occurs once.
        let mut survived = vec![(lost.clone(), 0)];
        for count in 0..limit {
            let mut extended = Vec::new();
            for (lost, first) in &survived {
                for (index, unit) in units.iter().enumerate().skip(*first) {
                    let lost = lost | unit;
                    if extended.len() >= MAX_COMBINATIONS || self.capability(voters, &lost) < Capability::ElectAndCommit
                    {
                        return count;
                    }
                    extended.push((lost, index + 1));
                }
            }
            survived = extended;
        }

        limit
    }
}

/// Returns the sets of nodes that fail together. The last entry of each node has its labels.
fn units<'a>(members: impl Iterator<Item = &'a Member>, domain: FailureDomain) -> Vec<BTreeSet<NodeId>> {
    let members: BTreeMap<NodeId, &Member> = members.map(|member| (member.node, member)).collect();
    let mut units: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, member) in members {
        let zone = (domain != FailureDomain::Region).then_some(&member.zone);
        let key = (&member.region, zone, (domain == FailureDomain::Node).then_some(node));
        units.entry(key).or_default().insert(node);
    }
    units.into_values().collect()
}
