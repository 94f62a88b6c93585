//! Finds the best weights for a goal.
//!
//! The number of candidates does not grow with the cluster. The voters that are up form at most three classes: the home
//! region, its nearest region (the *partner*), and all other regions. Each class gets one of a few weights. Two failure
//! domains are enough for a commit, so no further region affects the latency.

use super::weights::{LOST_WEIGHT, WeightedSystem, weight_of};
use crate::latency::RoundTrips;
use crate::planner::{distance, is_noticeably_longer};
use crate::resilience::{FailureDomain, FailureUnit};
use crate::{Configuration, NodeSet, QuorumSystem, SystemSpec};
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::RangeInclusive;

/// The weights of a class while no voter is lost.
const WEIGHTS: RangeInclusive<u64> = 1..=4;
/// The weights of a class while the lost voters have [`LOST_WEIGHT`].
const ADAPTED_WEIGHTS: RangeInclusive<u64> = 2..=8;
const MAX_CLASSES: usize = 3;
/// The maximum number of about equally near regions that are tried as the partner of the present system.
const MAX_PARTNERS: usize = 4;

/// A property that systems are compared by. A higher score is better.
#[derive(Copy, Clone)]
enum Criterion {
    /// Commits within the home region or, failing that, within the home region and its partner.
    NearCommit,
    /// The number of single nodes, zones or regions whose loss is survived.
    Survives(FailureDomain),
    /// The number of zones after whose loss the home region still commits alone.
    HomeCommitWithoutZone,
    /// The number of pairs of nodes whose loss is survived.
    SurvivesNodePairs,
    /// The number of pairs of nodes, zones and regions whose loss is survived.
    SurvivesPairs,
    /// The number of zones after whose loss the home region and its partner still commit.
    NearCommitWithoutZone,
}

/// In order of importance.
const CRITERIA: [Criterion; 8] = [
    Criterion::NearCommit,
    Criterion::Survives(FailureDomain::Node),
    Criterion::Survives(FailureDomain::Zone),
    Criterion::Survives(FailureDomain::Region),
    Criterion::HomeCommitWithoutZone,
    Criterion::SurvivesNodePairs,
    Criterion::SurvivesPairs,
    Criterion::NearCommitWithoutZone,
];

/// The inputs of a search that do not depend on which nodes are lost.
pub(super) struct Search<'a> {
    members: &'a Configuration,
    /// The kind of failure to survive.
    domain: FailureDomain,
    /// The voters in each unit of that kind.
    domains: Vec<NodeSet>,
    /// The voters of the home region; empty without a home.
    home: NodeSet,
    /// The voters of each other region, and its round trip from the home, if that is known.
    others: Vec<(NodeSet, Option<u64>)>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        domain: FailureDomain,
        home: Option<&str>,
        members: &'a Configuration,
        round_trips: &RoundTrips,
    ) -> Search<'a> {
        let is_home = |region: &FailureUnit| home == Some(region.name.as_str());
        let (at_home, others): (Vec<_>, Vec<_>) = members.units(FailureDomain::Region).into_iter().partition(is_home);
        let measured = |region: &FailureUnit| distance(members, home?, &region.name, round_trips).ok();
        Search {
            members,
            domain,
            domains: units(members, domain, members.universe()),
            home: at_home.first().map_or(NodeSet::EMPTY, |home| home.members),
            others: others.iter().map(|region| (region.members, measured(region))).collect(),
        }
    }

    /// Returns the best system while `lost` are down, or `None` if the others can have no quorum.
    pub(super) fn best(&self, lost: NodeSet) -> Option<WeightedSystem> {
        let partner = self.partners(lost).first().copied().unwrap_or_default();
        let scenario = self.scenario(lost, partner);
        let mut best = scenario.best_of(self.candidates(&scenario));
        if !lost.is_empty() {
            // If the usual system is as good, the return of the lost nodes needs no second change.
            if let Some(usual) = self
                .best(NodeSet::EMPTY)
                .filter(|usual| scenario.is_as_good(usual, &best))
            {
                return Some(usual);
            }
            best = self.scenario(NodeSet::EMPTY, partner).best_of(best);
        }
        best.into_iter().min_by_key(|system| system.elect + system.commit)
    }

    /// Returns whether `present` meets the goal, and no system is better while `lost` are down.
    pub(super) fn is_best(&self, present: &SystemSpec, lost: NodeSet) -> bool {
        let Some(present) = WeightedSystem::from_spec(present, self.members) else {
            return false;
        };
        let total = present.weight(self.members.universe());
        if total - self.heaviest_domain(&present.weights) < present.needed() {
            return false;
        }
        // Regions of the same size and weight are interchangeable, so one of them is enough.
        let mut partners: Vec<NodeSet> = Vec::new();
        for region in self.partners(lost) {
            let kind = |region: NodeSet| (region.len(), present.weight(region));
            if partners.iter().all(|known| kind(*known) != kind(region)) {
                partners.push(region);
            }
        }
        if partners.is_empty() {
            partners.push(NodeSet::EMPTY);
        }
        partners.into_iter().take(MAX_PARTNERS).any(|partner| {
            let scenario = self.scenario(lost, partner);
            scenario.is_as_good(&present, &scenario.best_of(self.candidates(&scenario)))
        })
    }

    /// Returns the voters that are up in the region nearest to the home, followed by those of each region that is not
    /// known to be noticeably farther.
    fn partners(&self, lost: NodeSet) -> Vec<NodeSet> {
        let up = self.others.iter().map(|(region, trip)| (region.minus(lost), *trip));
        let mut up: Vec<_> = up.filter(|(region, _)| !region.is_empty()).collect();
        up.sort_by_key(|(region, trip)| (trip.unwrap_or(u64::MAX), Reverse(region.len())));
        let nearest = up.first().and_then(|(_, trip)| *trip);
        up.retain(|(_, trip)| {
            trip.zip(nearest)
                .is_none_or(|(trip, nearest)| !is_noticeably_longer(trip, nearest))
        });
        up.into_iter().map(|(region, _)| region).collect()
    }

    fn scenario(&self, lost: NodeSet, partner: NodeSet) -> Scenario {
        let up = self.members.universe().minus(lost);
        let leaders = self.members.leaders() & up;
        let (home, near) = if self.home.is_disjoint(leaders) {
            (NodeSet::EMPTY, NodeSet::EMPTY)
        } else {
            (self.home & up, (self.home | partner) & up)
        };
        Scenario {
            up,
            leaders,
            home,
            near,
            zones: units(self.members, self.domain.min(FailureDomain::Zone), up),
            units: FailureDomain::ALL.map(|domain| units(self.members, domain, up)),
        }
    }

    fn heaviest_domain(&self, weights: &[u64]) -> u64 {
        let each = self.domains.iter().map(|domain| weight_of(weights, *domain));
        each.max().unwrap_or(0)
    }

    /// Returns systems that meet the goal, and in which the voters that are up have both quorums.
    fn candidates(&self, scenario: &Scenario) -> Vec<WeightedSystem> {
        let mut candidates = Vec::new();
        for weights in self.weightings(scenario) {
            let total = weight_of(&weights, self.members.universe());
            // G1: no domain reaches `commit`, so the others reach `elect`, which is at least `commit`.
            let least = self.heaviest_domain(&weights) + 1;
            // Equal thresholds survive the most. A lower one is useful only if it makes a commit nearer.
            let balanced = total.div_ceil(2);
            let mut commits = vec![balanced];
            for near in [scenario.home, scenario.near] {
                let whole = weight_of(&weights, near);
                let zones = scenario.zones.iter();
                commits.push(whole);
                commits.extend(zones.map(|zone| whole - weight_of(&weights, near & *zone)));
            }
            commits.retain(|commit| (least..=balanced).contains(commit));
            commits.sort_unstable();
            commits.dedup();
            candidates.extend(commits.into_iter().map(|commit| WeightedSystem {
                weights: weights.clone(),
                elect: total + 1 - commit,
                commit,
            }));
        }
        candidates.retain(|system| scenario.has_quorums(system));
        candidates
    }

    /// Returns the weights to try. A class's weight applies either to each of its voters, or to each of its domains.
    /// The latter meets the goal even if one domain has most of the voters.
    fn weightings(&self, scenario: &Scenario) -> Vec<Vec<u64>> {
        let voters = self.members.universe();
        let range = if scenario.up == voters {
            WEIGHTS
        } else {
            ADAPTED_WEIGHTS
        };
        let mut base = vec![0; self.members.members().len()];
        voters.iter().for_each(|index| base[usize::from(index)] = LOST_WEIGHT);
        let largest = self.domains.iter().map(|domain| domain.len()).max().unwrap_or(0) as u64;
        let mut weightings = Vec::new();
        for by_domain in [false, true] {
            let mut partial = vec![base.clone()];
            for class in scenario.classes() {
                let assign = |mut weights: Vec<u64>, weight: u64| {
                    for domain in &self.domains {
                        let (up, lost) = (*domain & class, domain.minus(scenario.up).len() as u64);
                        let sum = if by_domain {
                            weight * largest - lost * LOST_WEIGHT
                        } else {
                            weight * up.len() as u64
                        };
                        distribute(sum, up, &mut weights);
                    }
                    weights
                };
                let each = |weights: &Vec<u64>| -> Vec<Vec<u64>> {
                    range.clone().map(|weight| assign(weights.clone(), weight)).collect()
                };
                partial = partial.iter().flat_map(each).collect();
            }
            weightings.extend(partial);
        }
        weightings.sort_unstable_by(|a, b| b.cmp(a));
        weightings.dedup();
        weightings
    }
}

/// Divides `sum` among the members of `set`, as evenly as possible.
fn distribute(sum: u64, set: NodeSet, weights: &mut [u64]) {
    let count = set.len() as u64;
    for (position, index) in (0..).zip(set) {
        weights[usize::from(index)] = sum / count + u64::from(position < sum % count);
    }
}

/// Returns the members of `within` in each unit of `domain` that has any.
fn units(members: &Configuration, domain: FailureDomain, within: NodeSet) -> Vec<NodeSet> {
    let units = members.units(domain).into_iter().map(|unit| unit.members & within);
    units.filter(|unit| !unit.is_empty()).collect()
}

/// The voters that are up, and the further losses that could occur. Every set is a subset of `up`.
struct Scenario {
    up: NodeSet,
    leaders: NodeSet,
    /// The home region. Empty if no node there can lead.
    home: NodeSet,
    /// The home region and its partner. Empty if `home` is.
    near: NodeSet,
    /// The zones. If only the loss of a node must be survived, each node counts as a zone.
    zones: Vec<NodeSet>,
    /// The nodes, zones and regions.
    units: [Vec<NodeSet>; 3],
}

impl Scenario {
    fn units(&self, domain: FailureDomain) -> &[NodeSet] {
        &self.units[domain as usize]
    }

    /// Partitions the voters that are up: the home, the partner, the largest other regions, and the rest.
    fn classes(&self) -> Vec<NodeSet> {
        let mut classes = self.units(FailureDomain::Region).to_vec();
        classes.sort_by_key(|region| {
            (
                *region != self.home,
                !region.is_subset(self.near),
                Reverse(region.len()),
            )
        });
        if classes.len() > MAX_CLASSES {
            let rest = classes.split_off(MAX_CLASSES - 1);
            classes.push(rest.into_iter().flatten().collect());
        }
        classes
    }

    fn has_quorums(&self, system: &WeightedSystem) -> bool {
        !self.leaders.is_empty() && system.weight(self.up) >= system.needed()
    }

    /// Returns the systems that tie for the first place.
    fn best_of(&self, mut systems: Vec<WeightedSystem>) -> Vec<WeightedSystem> {
        for criterion in CRITERIA {
            let scores: Vec<usize> = systems.iter().map(|system| self.score(criterion, system)).collect();
            let highest = scores.iter().copied().max();
            let mut scores = scores.into_iter();
            systems.retain(|_| scores.next() == highest);
        }
        systems
    }

    /// Returns whether `system` has quorums, and is no worse than the systems in `best`, which tie.
    fn is_as_good(&self, system: &WeightedSystem, best: &[WeightedSystem]) -> bool {
        let scores = |system: &WeightedSystem| CRITERIA.map(|criterion| self.score(criterion, system));
        self.has_quorums(system) && best.first().is_none_or(|best| scores(system) >= scores(best))
    }

    fn score(&self, criterion: Criterion, system: &WeightedSystem) -> usize {
        let spare = system.weight(self.up).saturating_sub(system.needed());
        let survives = |lost: NodeSet, weight: u64| weight <= spare && !self.leaders.is_subset(lost);
        let commits = |set: &NodeSet| system.weight(*set) >= system.commit;
        let commits_without_zone = |near: NodeSet| {
            let zones = self.zones.iter();
            zones.map(|zone| near.minus(*zone)).filter(commits).count()
        };
        let survived_pairs = |units: &[NodeSet]| {
            let weighed: Vec<(NodeSet, u64)> = units.iter().map(|unit| (*unit, system.weight(*unit))).collect();
            let with_later = |(position, (one, first)): (usize, &(NodeSet, u64))| {
                let later = weighed[position + 1..].iter();
                later
                    .filter(|(other, second)| one.is_disjoint(*other) && survives(*one | *other, first + second))
                    .count()
            };
            weighed.iter().enumerate().map(with_later).sum::<usize>()
        };
        match criterion {
            Criterion::NearCommit => [self.home, self.near].into_iter().filter(commits).count(),
            Criterion::Survives(domain) => {
                let units = self.units(domain).iter();
                units.filter(|unit| survives(**unit, system.weight(**unit))).count()
            }
            Criterion::HomeCommitWithoutZone => commits_without_zone(self.home),
            Criterion::SurvivesNodePairs => survived_pairs(self.units(FailureDomain::Node)),
            Criterion::SurvivesPairs => {
                let mut units = self.units.concat();
                units.sort_unstable_by_key(|unit| unit.bits());
                units.dedup();
                survived_pairs(&units)
            }
            Criterion::NearCommitWithoutZone => commits_without_zone(self.near),
        }
    }
}
