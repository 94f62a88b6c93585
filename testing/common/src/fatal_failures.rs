//! M17: the single nodes, zones and regions whose loss would stop a log or lose its writes, found by brute force.
//!
//! Each unit is removed in turn, and the configuration is asked whether the rest is a quorum. Nothing here uses the
//! analysis with which the product assesses a change, so the two check each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorum::{Configuration, Member, NodeSet, Phase, QuorumSystem};

/// A kind of failure domain. Each lies within one of the next kind.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain {
    /// One node, with its disk.
    Node,
    /// One zone of a region.
    Zone,
    /// One region.
    Region,
}

/// What a failure does to a log.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The failed nodes are a phase-2 quorum, so they may have the only copies of a write. That also stops elections.
    LosesWrites,
    /// The other nodes lack a quorum of one phase, or a possible leader.
    Stops,
}

/// The loss of one node, zone or region that a log does not survive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FatalFailure {
    /// The kind of the unit.
    pub domain: Domain,
    /// What its loss does.
    pub effect: Effect,
    /// The node's number, `region/zone`, or the region.
    pub unit: String,
}

/// The risks by the names under which commands report them.
const RISKS: [(&str, Domain, Effect); 7] = [
    ("no-quorum", Domain::Node, Effect::LosesWrites),
    ("one-disk", Domain::Node, Effect::LosesWrites),
    ("one-zone", Domain::Zone, Effect::LosesWrites),
    ("one-region", Domain::Region, Effect::LosesWrites),
    ("one-node-stops", Domain::Node, Effect::Stops),
    ("one-zone-stops", Domain::Zone, Effect::Stops),
    ("one-region-stops", Domain::Region, Effect::Stops),
];

/// Follows the configurations of one log, and finds the fatal failures of which nobody was told.
#[derive(Clone, Debug)]
pub struct RiskOracle {
    /// The configurations since the log was last settled, oldest first. There is at least one.
    configurations: Vec<Configuration>,
    /// The risks that commands have named since then.
    announced: BTreeSet<(Domain, Effect)>,
}

/// A configuration has new fatal failures that no command has named.
#[derive(Clone, Debug)]
pub struct UnannouncedRisk {
    /// Those failures.
    pub failures: Vec<FatalFailure>,
    before: String,
    after: String,
}

impl RiskOracle {
    /// Starts with a log's first configuration, whose risks count as known.
    #[must_use]
    pub fn new(first: Configuration) -> RiskOracle {
        RiskOracle {
            configurations: vec![first],
            announced: BTreeSet::new(),
        }
    }

    /// Returns the last configuration that has passed.
    #[must_use]
    pub fn newest(&self) -> &Configuration {
        &self.configurations[self.configurations.len() - 1]
    }

    /// Records that a command has named this risk for the log, and has gone on. A risk implies the same for larger
    /// domains, and a loss of writes implies an outage. Names that concern no failure domain have no effect.
    pub fn announce(&mut self, risk: &str) {
        let named = RISKS.iter().filter(|(name, ..)| *name == risk);
        self.announced
            .extend(named.map(|(_, domain, effect)| (*domain, *effect)));
    }

    /// Checks the log's next configuration. A keyspace may skip or repeat members of the cluster while it follows
    /// several changes, so a failure is new only if it is new for every configuration since the log was settled.
    ///
    /// # Errors
    /// Returns the new failures that no announcement covers.
    pub fn check(&mut self, next: &Configuration) -> Result<(), UnannouncedRisk> {
        if next == self.newest() {
            return Ok(());
        }

        let mut failures = fatal_failures(next);
        failures.retain(|failure| {
            let covers = |(domain, effect): &(Domain, Effect)| *domain <= failure.domain && *effect <= failure.effect;
            !self.announced.iter().any(covers)
        });
        // A single voter can grow only through two, which need each other. Its log survived no failure before either.
        if self.newest().universe().len() == 1 && next.universe().len() == 2 {
            failures.retain(|failure| failure.effect == Effect::LosesWrites);
        }
        for known in &self.configurations {
            failures = &failures & &added_failures(known, next);
        }

        let before = describe(self.newest());
        self.configurations.push(next.clone());
        if failures.is_empty() {
            return Ok(());
        }
        Err(UnannouncedRisk {
            failures: Vec::from_iter(failures),
            before,
            after: describe(next),
        })
    }

    /// Returns whether [`RiskOracle::settle`] would change nothing.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.configurations.len() == 1 && self.announced.is_empty()
    }

    /// Records that all commands so far have taken effect in the log, so that they excuse no later change.
    pub fn settle(&mut self) {
        *self = RiskOracle::new(self.newest().clone());
    }
}

/// Returns all single failures that a configuration does not survive.
#[must_use]
pub fn fatal_failures(configuration: &Configuration) -> BTreeSet<FatalFailure> {
    let mut failures = BTreeSet::new();
    for domain in [Domain::Node, Domain::Zone, Domain::Region] {
        for (unit, nodes) in units(configuration, domain, |_| true) {
            for effect in [Effect::LosesWrites, Effect::Stops] {
                if is_fatal(configuration, nodes, effect) {
                    let unit = unit.clone();
                    failures.insert(FatalFailure { domain, effect, unit });
                }
            }
        }
    }
    failures
}

/// Returns the failures that are fatal only `after` a change, except those that replacements inherit.
///
/// A unit inherits a risk if its new voters replace voters of one unit whose loss alone had that effect. Each voter
/// that leaves passes its risk on once, and a unit that keeps voters must get as many as it replaces.
#[must_use]
pub fn added_failures(before: &Configuration, after: &Configuration) -> BTreeSet<FatalFailure> {
    let mut added = &fatal_failures(after) - &fatal_failures(before);
    let mut replaced: BTreeMap<(Domain, Effect), NodeSet> = BTreeMap::new();
    added.retain(|FatalFailure { domain, effect, unit }| {
        let joining = units(after, *domain, |voter| !votes_in(before, voter, *domain));
        let joining = joining.get(unit).copied().unwrap_or(NodeSet::EMPTY);
        let is_new_unit = units(after, *domain, |_| true)[unit] == joining;
        let replaced = replaced.entry((*domain, *effect)).or_insert(NodeSet::EMPTY);

        let leaving = units(before, *domain, |voter| !votes_in(after, voter, *domain));
        let predecessors = (leaving.into_values())
            .flat_map(|nodes| subsets(nodes.minus(*replaced)))
            .filter(|nodes| (is_new_unit || nodes.len() <= joining.len()) && is_fatal(before, *nodes, *effect))
            .min_by_key(|nodes| nodes.len());
        *replaced |= predecessors.unwrap_or(NodeSet::EMPTY);
        predecessors.is_none()
    });
    added
}

fn is_fatal(configuration: &Configuration, lost: NodeSet, effect: Effect) -> bool {
    let members = || (0_u8..).zip(configuration.members());
    let others = members().filter(|(index, member)| member.role.votes() && !lost.contains(*index));
    let others: NodeSet = others.map(|(index, _)| index).collect();
    match effect {
        Effect::LosesWrites => configuration.is_quorum(Phase::Two, lost),
        Effect::Stops => {
            !configuration.is_quorum(Phase::One, others)
                || !configuration.is_quorum(Phase::Two, others)
                || !members().any(|(index, member)| member.role.leads() && others.contains(index))
        }
    }
}

/// Groups the selected voters by their units.
fn units(
    configuration: &Configuration,
    domain: Domain,
    is_selected: impl Fn(&Member) -> bool,
) -> BTreeMap<String, NodeSet> {
    let mut units = BTreeMap::new();
    for (index, member) in (0..).zip(configuration.members()) {
        if member.role.votes() && is_selected(member) {
            *units.entry(unit_of(member, domain)).or_insert(NodeSet::EMPTY) |= NodeSet::single(index);
        }
    }
    units
}

fn unit_of(member: &Member, domain: Domain) -> String {
    match domain {
        Domain::Node => member.node.to_string(),
        Domain::Zone => format!("{}/{}", member.region, member.zone),
        Domain::Region => member.region.clone(),
    }
}

/// Returns whether the voter's node votes in this configuration too, and in the same unit.
fn votes_in(configuration: &Configuration, voter: &Member, domain: Domain) -> bool {
    let member = configuration.member(voter.node);
    member.is_some_and(|member| member.role.votes() && unit_of(member, domain) == unit_of(voter, domain))
}

fn subsets(nodes: NodeSet) -> Vec<NodeSet> {
    let mut subsets = vec![NodeSet::EMPTY];
    for index in nodes {
        let larger = Vec::from_iter(subsets.iter().map(|subset| *subset | NodeSet::single(index)));
        subsets.extend(larger);
    }
    subsets
}

fn describe(configuration: &Configuration) -> String {
    let voters = configuration.members().iter().filter(|member| member.role.votes());
    let voters = Vec::from_iter(voters.map(|it| format!("{} {} in {}/{}", it.role, it.node, it.region, it.zone)));
    let (epoch, system) = (configuration.epoch(), configuration.spec());
    format!("epoch {epoch} ({system} of {})", voters.join(", "))
}

impl fmt::Display for FatalFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let domain = match self.domain {
            Domain::Node => "node",
            Domain::Zone => "zone",
            Domain::Region => "region",
        };
        let effect = match self.effect {
            Effect::LosesWrites => "loses writes",
            Effect::Stops => "stops it",
        };
        write!(f, "the loss of {domain} {} {effect}", self.unit)
    }
}

impl fmt::Display for UnannouncedRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failures = Vec::from_iter(self.failures.iter().map(ToString::to_string)).join(", ");
        let UnannouncedRisk { before, after, .. } = self;
        write!(f, "{before} became {after}, and no output has said that now {failures}")
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, Incarnation, NodeId, Proposal, Role};

    use super::*;

    /// Returns a configuration with one voter for each letter, which is its region. Each has its own zone. A dash
    /// skips a node number.
    fn configuration(system: &str, regions: &str) -> Configuration {
        let letters = (1..).zip(regions.chars()).filter(|(_, region)| *region != '-');
        let members = letters.map(|(node, region)| Member {
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: format!("n{node}"),
            region: region.to_string(),
            zone: format!("z{node}"),
            address: format!("h:{node}"),
            client_url: String::new(),
            role: Role::Voter,
        });
        let proposal = Proposal {
            epoch: Epoch(1),
            alpha: 16,
            system: system.parse().expect("a quorum system"),
            members: members.collect(),
        };
        Configuration::new(proposal).expect("safe")
    }

    #[test]
    fn a_unit_is_added_unless_it_was_fatal_or_replaces_a_fatal_one() {
        for (before, after, expected) in [
            ("aaabb", "aaabbb", "b"),
            ("aaa", "aaabb", ""),
            ("abc", "-bcb", "b b"),
            ("aab", "-abb", "b b"),
            ("ab", "-bc", ""),
            ("ab", "cb", ""),
            ("aaa", "---bbb", ""),
            ("a", "-bc", "3 c/z3 c"),
            ("abc", "ab", "1 2 a/z1 b/z2 a b"),
        ] {
            let added = added_failures(&configuration("majority", before), &configuration("majority", after));
            let units = Vec::from_iter(added.into_iter().map(|failure| failure.unit));
            assert_eq!(units.join(" "), expected, "{before} to {after}");
        }
    }

    #[test]
    fn an_announcement_covers_larger_domains_until_the_log_is_settled() {
        let before = configuration("counts 2/3", "abca");
        let after = configuration("counts 1/3", "abc");
        for (risk, is_covered) in [
            ("one-disk", true),
            ("one-node-stops", true),
            ("one-zone", false),
            ("keyspace-stuck", false),
        ] {
            let mut oracle = RiskOracle::new(before.clone());
            oracle.announce(risk);
            assert_eq!(oracle.clone().check(&after).is_ok(), is_covered, "{risk}");
            oracle.settle();
            assert!(oracle.check(&after).is_err(), "{risk}");
        }
    }
}
