//! The fault tolerance of each phase, and the risks to durability.
//!
//! A *unit* is a group of members that fail together: a node, a zone or a region. A set of units is *fatal* to a phase
//! if its loss leaves no quorum. To find the minimal fatal sets, take the dual of the phase's rule, replace every
//! member by its unit, and list the minimal quorums of the result. So the same exact computation works for nodes, zones
//! and regions.

use crate::minimal::{TooManySetsError, minimal_quorums, smallest_quorum};
use crate::{Configuration, Member, NodeSet, Phase, QuorumSystem, Rule};
use alloc::borrow::Cow;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

/// A kind of group whose members fail together.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub enum FailureDomain {
    /// One node with its disk.
    Node,
    /// All nodes of a zone.
    Zone,
    /// All nodes of a region.
    Region,
}

impl FailureDomain {
    /// From the smallest to the largest.
    pub const ALL: [FailureDomain; 3] = [FailureDomain::Node, FailureDomain::Zone, FailureDomain::Region];
}

impl fmt::Display for FailureDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureDomain::Node => "node",
            FailureDomain::Zone => "zone",
            FailureDomain::Region => "region",
        })
    }
}

/// A set of voters that fail together.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct FailureUnit {
    /// The name of the node or region. A zone is named `region/zone`, unless it has the same name as its region.
    pub name: String,
    /// The voters in it.
    pub members: NodeSet,
}

/// The losses that one phase survives.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct FaultTolerance {
    /// The number of arbitrary units that may fail while a quorum remains.
    pub survives: u32,
    /// All minimal sets of units whose loss leaves no quorum, as indices in the list of units; smallest first.
    pub fatal: Result<Vec<Vec<usize>>, TooManySetsError>,
}

/// Maximum number of listed fatal sets.
pub const MAX_FATAL_SETS: u64 = 4096;

/// Returns the fault tolerance of a rule, where each of `units` is a set of members that fail together.
///
/// # Errors
/// [`TooManySetsError`] if there are more combinations of quorums and units than the limit (2^20).
///
/// # Panics
/// If there are more than 64 units, or they overlap, or a member of the rule is in none of them.
pub fn tolerance(rule: &Rule, units: &[NodeSet]) -> Result<FaultTolerance, TooManySetsError> {
    let fatal = fatal_losses(rule, units);
    let listed = minimal_quorums(&fatal, MAX_FATAL_SETS).map(|mut sets| {
        sets.sort_by_key(|set| set.len());
        sets.into_iter()
            .map(|set| set.iter().map(usize::from).collect())
            .collect()
    });
    Ok(FaultTolerance {
        survives: smallest_fatal_size(&fatal, units)? - 1,
        fatal: listed,
    })
}

/// Returns the number of arbitrary `units` that may fail while the rule can still be satisfied. The fatal sets are not
/// listed, so this is cheap for rules in which no member repeats.
pub(crate) fn survives(rule: &Rule, units: &[NodeSet]) -> Result<u32, TooManySetsError> {
    Ok(smallest_fatal_size(&fatal_losses(rule, units), units)? - 1)
}

/// Returns a rule over the indices of `units` that is satisfied by exactly those sets of units whose loss leaves no
/// quorum.
fn fatal_losses(rule: &Rule, units: &[NodeSet]) -> Rule {
    assert!(
        units.len() <= NodeSet::CAPACITY,
        "{} units do not fit in a set",
        units.len()
    );
    let mut unit_of = [None; NodeSet::CAPACITY];
    for (position, unit) in units.iter().enumerate() {
        for member in *unit {
            let before = unit_of[usize::from(member)].replace(position as u8);
            assert_eq!(
                before, None,
                "member #{member} is in unit {before:?} and in unit {position}"
            );
        }
    }
    let name = |member: u8| unit_of[usize::from(member)].expect("every member of the rule is in a unit");
    rule.dual().renamed(&name).simplified()
}

/// Returns the size of a smallest fatal set.
fn smallest_fatal_size(fatal: &Rule, units: &[NodeSet]) -> Result<u32, TooManySetsError> {
    let smallest = smallest_quorum(fatal, NodeSet::first(units.len() as u8))?;
    Ok(smallest.expect("the loss of every unit is fatal").len() as u32)
}

/// A risk for acknowledged writes (R7): one unit contains a phase 2 quorum, so its loss can lose every copy of a chosen value.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct DurabilityHazard {
    /// Whether the unit is a disk, a zone or a region.
    pub domain: FailureDomain,
    /// The unit whose loss can lose acknowledged writes.
    pub unit: FailureUnit,
    /// The names of the members of a phase 2 quorum within it.
    pub quorum: Vec<String>,
}

impl fmt::Display for DurabilityHazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "phase 2 quorum {{{}}} lies within one {}: losing {} can lose acknowledged data",
            self.quorum.join(", "),
            self.domain,
            self.unit.name
        )
    }
}

impl Configuration {
    /// Returns the units of a kind that have voters, in the order of their first voter.
    #[must_use]
    pub fn units(&self, domain: FailureDomain) -> Vec<FailureUnit> {
        let mut units: Vec<((&str, &str), FailureUnit)> = Vec::new();
        for index in self.universe() {
            let member = &self.members()[usize::from(index)];
            let key = match domain {
                FailureDomain::Node => (member.name.as_str(), ""),
                FailureDomain::Zone => (member.region.as_str(), member.zone.as_str()),
                FailureDomain::Region => (member.region.as_str(), ""),
            };
            match units.iter_mut().find(|(known, _)| *known == key) {
                Some((_, unit)) => unit.members |= NodeSet::single(index),
                None => units.push((
                    key,
                    FailureUnit {
                        name: unit_name(domain, member),
                        members: NodeSet::single(index),
                    },
                )),
            }
        }
        units.into_iter().map(|(_, unit)| unit).collect()
    }

    /// Returns the failures that a phase tolerates, meaning that a quorum and a possible leader remain. Indices in the
    /// result refer to [`Configuration::units`].
    ///
    /// # Errors
    /// [`TooManySetsError`] if there are too many combinations of quorums and units.
    pub fn tolerance(&self, phase: Phase, domain: FailureDomain) -> Result<FaultTolerance, TooManySetsError> {
        let units: Vec<NodeSet> = self.units(domain).into_iter().map(|unit| unit.members).collect();
        tolerance(&self.availability(phase), &units)
    }

    /// Returns the rule for a phase to be available: a quorum and a possible leader.
    pub(crate) fn availability(&self, phase: Phase) -> Cow<'_, Rule> {
        let (rule, leaders) = (self.rule(phase), self.leaders());
        if leaders == self.universe() {
            return rule;
        }
        let leader = Rule::any(leaders.iter().map(Rule::Node));
        Cow::Owned(Rule::all([rule.into_owned(), leader]))
    }

    /// Returns the number of members of the smallest quorum of a phase.
    ///
    /// # Errors
    /// [`TooManySetsError`] if they cannot be listed.
    pub fn smallest_quorum(&self, phase: Phase) -> Result<u32, TooManySetsError> {
        let smallest = smallest_quorum(&self.rule(phase), self.universe())?;
        Ok(smallest.expect("a configuration has a quorum in each phase").len() as u32)
    }

    /// R7: returns every disk that alone contains a phase 2 quorum or, if there is none, every zone that does. The
    /// result is empty if there is no such risk. A cluster of one node, or in one zone, always has this risk.
    #[must_use]
    pub fn hazards(&self) -> Vec<DurabilityHazard> {
        let disks = self.hazards_of(FailureDomain::Node);
        if disks.is_empty() {
            self.hazards_of(FailureDomain::Zone)
        } else {
            disks
        }
    }

    /// Returns every unit of `domain` that alone contains a phase 2 quorum.
    #[must_use]
    pub fn hazards_of(&self, domain: FailureDomain) -> Vec<DurabilityHazard> {
        let units = self.units(domain).into_iter();
        units.filter_map(|unit| self.hazard(domain, unit)).collect()
    }

    /// Returns the hazards of disks and zones or, if there are none, every region that alone contains a phase 2 quorum.
    /// Nodes do not reject a configuration because of a region hazard, but commands warn about it. Region hazards are
    /// omitted for a cluster in a single region, which cannot avoid them.
    #[must_use]
    pub fn hazards_with_regions(&self) -> Vec<DurabilityHazard> {
        let hazards = self.hazards();
        if hazards.is_empty() && self.units(FailureDomain::Region).len() > 1 {
            self.hazards_of(FailureDomain::Region)
        } else {
            hazards
        }
    }

    fn hazard(&self, domain: FailureDomain, unit: FailureUnit) -> Option<DurabilityHazard> {
        let mut cost = [u64::MAX; NodeSet::CAPACITY];
        for member in unit.members {
            cost[usize::from(member)] = 0;
        }
        let quorum = self.pick(Phase::Two, &cost)?;
        let name = |index: u8| self.members()[usize::from(index)].name.to_string();
        Some(DurabilityHazard {
            domain,
            unit,
            quorum: quorum.iter().map(name).collect(),
        })
    }
}

fn unit_name(domain: FailureDomain, member: &Member) -> String {
    match domain {
        FailureDomain::Node => member.name.clone(),
        FailureDomain::Zone if member.zone != member.region => format!("{}/{}", member.region, member.zone),
        FailureDomain::Zone | FailureDomain::Region => member.region.clone(),
    }
}
