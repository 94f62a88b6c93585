//! Counts the failures that a configuration survives. That can be slow, so equal configurations share their results.

use std::collections::{BTreeMap, BTreeSet};

use quorum::resilience::{FailureDomain, tolerance};
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, Proposal, QuorumSystem, Rule, Voters};
use serde::{Deserialize, Serialize};

use super::observation::relabeled;
use crate::links::Reachability;

/// A cache with this many entries is cleared.
const MAX_ENTRIES: usize = 1024;

/// How many more arbitrary nodes, or zones, or regions may fail at once, such that a log still elects and commits.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tolerance {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of zones.
    pub zones: u32,
    /// The number of regions.
    pub regions: u32,
}

impl Tolerance {
    /// Returns the number for one kind of failure.
    #[must_use]
    pub fn of(self, domain: FailureDomain) -> u32 {
        match domain {
            FailureDomain::Node => self.nodes,
            FailureDomain::Zone => self.zones,
            FailureDomain::Region => self.regions,
        }
    }

    /// Returns the failures that all of `tolerances` survive, or `None` if one is unknown.
    pub(super) fn least(tolerances: impl Iterator<Item = Option<Tolerance>>) -> Option<Tolerance> {
        tolerances.reduce(|one, other| {
            one.zip(other).map(|(one, other)| Tolerance {
                nodes: one.nodes.min(other.nodes),
                zones: one.zones.min(other.zones),
                regions: one.regions.min(other.regions),
            })
        })?
    }
}

/// Results that keyspaces and successive verdicts share. It never changes a verdict.
#[derive(Debug, Default)]
pub struct ToleranceCache {
    configurations: Vec<Configuration>,
    /// The number of units that may fail, by the rule over the voting members and by the units.
    counts: BTreeMap<(Rule, Vec<u64>), Option<u32>>,
    limited: Vec<(LinkSearch, Tolerance)>,
}

/// The input of a search for the failures that a log survives while links are down.
type LinkSearch = (Reachability, BTreeSet<NodeId>, Voters, Vec<Member>);

impl ToleranceCache {
    /// Returns the tolerance of a configuration while all its voters are up, or `None` if there are too many
    /// combinations.
    pub fn with_all_voters(&mut self, configuration: &Configuration) -> Option<Tolerance> {
        self.tolerance(configuration, configuration.universe(), configuration.members())
    }

    /// Returns a configuration with the members and quorums of `proposal`, but with any epoch.
    pub(super) fn validate(&mut self, proposal: &Proposal) -> Option<Configuration> {
        let is_equal = |known: &&Configuration| *known.spec() == proposal.system && known.members() == proposal.members;
        if let Some(known) = self.configurations.iter().find(is_equal) {
            return Some(known.clone());
        }

        if self.configurations.len() >= MAX_ENTRIES {
            self.configurations.clear();
        }
        self.configurations.push(Configuration::new(proposal.clone()).ok()?);
        self.configurations.last().cloned()
    }

    /// Returns the tolerance of the members in `voting`, under the labels in `cluster`. Returns `None` if there are too
    /// many combinations.
    pub(super) fn tolerance(
        &mut self,
        configuration: &Configuration,
        voting: NodeSet,
        cluster: &[Member],
    ) -> Option<Tolerance> {
        // Quorums of both phases are not enough: a log also needs a member that may lead.
        let leader = Rule::any(configuration.leaders().iter().map(Rule::Node)).restricted(voting);
        let [one, two] = Phase::BOTH.map(|phase| configuration.rule(phase).restricted(voting));
        let (Some(leader), Some(one), Some(two)) = (leader, one, two) else {
            return Some(Tolerance::default());
        };

        let [nodes, zones, regions] = FailureDomain::ALL.map(|domain| {
            let units = units(configuration, domain, cluster);
            let counts = [&leader, &one, &two].map(|rule| self.count(rule, &units));
            // `None` is the least value.
            counts.into_iter().min().flatten()
        });

        Some(Tolerance {
            nodes: nodes?,
            zones: zones?,
            regions: regions?,
        })
    }

    /// Reduces `full`, the tolerance of `voters` with all links working, to the failures after which a leader still
    /// reaches its quorums.
    pub(super) fn limit_by_links(
        &mut self,
        full: Tolerance,
        paths: &Reachability,
        voters: &Voters,
        lost: &BTreeSet<NodeId>,
        cluster: &[Member],
    ) -> Tolerance {
        if paths.is_complete() {
            return full;
        }

        let search = (paths.clone(), lost.clone(), voters.clone(), cluster.to_vec());
        if let Some((_, tolerance)) = self.limited.iter().find(|(known, _)| *known == search) {
            return *tolerance;
        }

        if self.limited.len() >= MAX_ENTRIES {
            self.limited.clear();
        }
        let [nodes, zones, regions] =
            FailureDomain::ALL.map(|domain| paths.tolerance(voters, lost, cluster, domain, full.of(domain)));
        let tolerance = Tolerance { nodes, zones, regions };
        assert!(
            FailureDomain::ALL
                .into_iter()
                .all(|domain| tolerance.of(domain) <= full.of(domain)),
            "M7: failed links raise the tolerance from {full:?} to {tolerance:?}"
        );

        self.limited.push((search, tolerance));
        tolerance
    }

    fn count(&mut self, rule: &Rule, units: &[NodeSet]) -> Option<u32> {
        if self.counts.len() >= MAX_ENTRIES {
            self.counts.clear();
        }

        let key = (rule.clone(), units.iter().map(|unit| unit.bits()).collect());
        let compute = || tolerance(rule, units).ok().map(|tolerance| tolerance.survives);
        *self.counts.entry(key).or_insert_with(compute)
    }

    #[cfg(test)]
    pub(super) fn entries(&self) -> usize {
        self.configurations.len() + self.counts.len()
    }
}

/// Returns the sets of voters that fail together, under the labels in `cluster`.
pub(super) fn units(configuration: &Configuration, domain: FailureDomain, cluster: &[Member]) -> Vec<NodeSet> {
    let mut units: BTreeMap<(&str, &str, u8), NodeSet> = BTreeMap::new();
    for index in configuration.universe() {
        let member = relabeled(&configuration.members()[usize::from(index)], cluster);
        let key = match domain {
            FailureDomain::Node => ("", "", index),
            FailureDomain::Zone => (member.region.as_str(), member.zone.as_str(), 0),
            FailureDomain::Region => (member.region.as_str(), "", 0),
        };
        units.entry(key).or_default().insert(index);
    }
    units.into_values().collect()
}
