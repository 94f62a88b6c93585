//! M17: which single nodes, zones and regions a log cannot lose, and which of them a change adds.
//!
//! Counts are not enough. A log that cannot survive the loss of one region survives "no region" both before and after
//! a change that makes it depend on a second one.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use quorum::resilience::{FailureDomain, FailureUnit};
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};

use crate::mutant::{ControlMutant, mutated};

/// What the loss of some voters does to a log.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The other voters have no quorum of this phase, or no possible leader.
    Stops(Phase),
    /// The lost voters contain a phase 2 quorum, so they may have the only copies of acknowledged writes.
    LosesWrites,
}

impl Effect {
    /// Returns whether the loss of the members in `lost` has this effect.
    fn follows_from(self, configuration: &Configuration, lost: NodeSet) -> bool {
        let left = configuration.universe().minus(lost);
        match self {
            Effect::Stops(phase) => !configuration.is_quorum(phase, left) || left.is_disjoint(configuration.leaders()),
            Effect::LosesWrites => configuration.is_phase2_quorum(lost),
        }
    }
}

/// Returns the nodes, zones or regions whose loss alone has this effect, while all other voters are up.
#[must_use]
pub fn fatal_units(configuration: &Configuration, domain: FailureDomain, effect: Effect) -> Vec<FailureUnit> {
    let mut units = configuration.units(domain);
    units.retain(|unit| effect.follows_from(configuration, unit.members));
    units
}

/// M20: returns the nodes, zones or regions whose loss stops elections or writes while some voters are down.
#[must_use]
pub fn stopping_units(
    configuration: &Configuration,
    domain: FailureDomain,
    is_down: impl Fn(&Member) -> bool,
) -> Vec<FailureUnit> {
    let down = find_voters(configuration, is_down);
    let stops = |unit: &FailureUnit, phase| Effect::Stops(phase).follows_from(configuration, unit.members | down);

    let mut units = configuration.units(domain);
    units.retain(|unit| Phase::BOTH.into_iter().any(|phase| stops(unit, phase)));
    units
}

/// M17: returns the units of `after` whose loss has this effect, and did not have it in `before`. The nodes in `failed`
/// count as lost already in `before`. They still have their disks, so they do not matter for [`Effect::LosesWrites`].
///
/// A unit without earlier voters inherits the effect from a unit that has lost all its voters, one for one. A part of
/// an earlier unit that gets its own label is not new if the loss of the same nodes had the effect.
#[must_use]
pub fn new_fatal_units(
    [before, after]: [&Configuration; 2],
    failed: &[NodeId],
    domain: FailureDomain,
    effect: Effect,
) -> Vec<FailureUnit> {
    let failed = match effect {
        Effect::Stops(_) => find_voters(before, |member| failed.contains(&member.node)),
        Effect::LosesWrites => NodeSet::EMPTY,
    };
    let was_fatal = |lost: NodeSet| effect.follows_from(before, lost | failed);

    let earlier_units = before.units(domain);
    if mutated(ControlMutant::FatalFailuresCounted) && earlier_units.iter().any(|unit| was_fatal(unit.members)) {
        return Vec::new();
    }

    // Returns the voters that `other` has in the place where `own` has this unit.
    let counterpart = |unit: &FailureUnit, own: &Configuration, other: &Configuration| {
        let is_inside = |member: &Member| members(own, unit).any(|known| share_unit(domain, known, member));
        find_voters(other, is_inside)
    };
    let is_replaced = |unit: &&FailureUnit| {
        effect.follows_from(before, unit.members) && counterpart(unit, before, after) == NodeSet::EMPTY
    };
    let mut predecessors = earlier_units.iter().filter(is_replaced);

    let mut units = fatal_units(after, domain, effect);
    units.retain(|unit| {
        let earlier_voters = counterpart(unit, after, before);
        if was_fatal(earlier_voters) {
            return false;
        }

        let nodes = BTreeSet::from_iter(members(after, unit).map(|member| member.node));
        let same_nodes = find_voters(before, |member| nodes.contains(&member.node));
        let is_relabeled = same_nodes.len() == nodes.len()
            && (earlier_units.iter()).any(|earlier| same_nodes.minus(earlier.members) == NodeSet::EMPTY);
        if is_relabeled && was_fatal(same_nodes) {
            return false;
        }

        earlier_voters != NodeSet::EMPTY || predecessors.next().is_none()
    });
    units
}

/// Returns the smallest domain in which the change lets another unit lose acknowledged writes, and those units.
pub(crate) fn new_data_loss(change: [&Configuration; 2]) -> Option<(FailureDomain, Vec<FailureUnit>)> {
    let in_domain = |domain| (domain, new_fatal_units(change, &[], domain, Effect::LosesWrites));
    let mut domains = FailureDomain::ALL.into_iter().map(in_domain);
    domains.find(|(_, units)| !units.is_empty())
}

/// Returns whether the change lets another region lose acknowledged writes, but no other node or zone.
pub(crate) fn adds_only_regional_data_loss(before: &Configuration, after: &Configuration) -> bool {
    matches!(new_data_loss([before, after]), Some((FailureDomain::Region, _)))
}

fn share_unit(domain: FailureDomain, one: &Member, other: &Member) -> bool {
    match domain {
        FailureDomain::Node => one.node == other.node,
        FailureDomain::Zone => one.region == other.region && one.zone == other.zone,
        FailureDomain::Region => one.region == other.region,
    }
}

fn members<'c>(configuration: &'c Configuration, unit: &FailureUnit) -> impl Iterator<Item = &'c Member> + use<'c> {
    let indices = unit.members.into_iter();
    indices.map(|index| &configuration.members()[usize::from(index)])
}

fn find_voters(configuration: &Configuration, is_wanted: impl Fn(&Member) -> bool) -> NodeSet {
    let voters = configuration.universe().into_iter();
    voters
        .filter(|index| is_wanted(&configuration.members()[usize::from(*index)]))
        .collect()
}
