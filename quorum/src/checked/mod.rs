//! Turns any implementation of [`QuorumSystem`] into an expression that a cluster can run.
//!
//! Nodes never run the implementation. They must all agree on the quorum system, store it in the log, and prove its
//! safety themselves, so it has to be data. Only [`QuorumSystem::rule`] therefore reaches a cluster, and
//! [`QuorumSystem::is_quorum`] serves as an independent definition that the rule is tested against.

mod comparison;
mod equivalence;
mod error;
mod flatten;

use crate::rule::total_weight;
use crate::validity::{Intersection, ProofMethod, intersection};
use crate::{Clause, Count, NodeId, NodeSet, Phase, QuorumSystem, Rule, RuleError, SystemSpec};
use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;
use equivalence::are_equivalent;
use error::node_numbers;
use flatten::flatten;

pub use comparison::Coverage;
pub use error::CheckError;

/// A quorum system whose quorums are proved to intersect, and that is small enough for a node to accept.
///
/// `Display` writes the expression for `synod quorum apply --system`, without lists that have no effect.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct CheckedSystem {
    spec: SystemSpec,
    proof: ProofMethod,
    coverage: Coverage,
}

impl CheckedSystem {
    /// Checks `system` for a cluster in which its member `i` is the node `nodes[i]`. The members of its universe must
    /// be exactly the voters of that cluster.
    ///
    /// The intersection of the two rules is always proved. `is_quorum` is compared with them on every subset of the
    /// universe if that has at most [`Coverage::MAX_EXHAUSTIVE_MEMBERS`] members, and otherwise on a fixed sample. A
    /// difference that the sample misses cannot make a cluster unsafe, because nodes use only the rules.
    ///
    /// ```
    /// use quorum::{CheckedSystem, NodeId, NodeSet, Rule, RuleSystem};
    ///
    /// let any = |count| Rule::at_least(count, (0..4).map(Rule::Node));
    /// let system = RuleSystem::new(NodeSet::first(4), any(3), any(2))?;
    /// let checked = CheckedSystem::new(&system, &[1, 2, 3, 4].map(NodeId))?;
    /// assert_eq!(checked.to_string(), "2 of (1, 2, 3, 4)");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The first [`CheckError`] found.
    pub fn new(system: &(impl QuorumSystem + ?Sized), nodes: &[NodeId]) -> Result<CheckedSystem, CheckError> {
        // The universe and the rules are read once, so the proof holds even if the implementation changes its answers.
        let universe = system.universe();
        let members = sorted_by_node(universe, nodes)?;

        let rule = |phase| valid_rule(system, universe, phase, nodes);
        let rules = [rule(Phase::One)?, rule(Phase::Two)?];
        let short = shortened(&rules);
        let spec = to_spec(&short, nodes)?;
        let coverage = comparison::compare(system, universe, &rules, nodes)?;

        let unused = universe.minus(rules[0].leaves() | rules[1].leaves());
        if !unused.is_empty() {
            let nodes = node_numbers(unused, nodes);
            return Err(CheckError::UnusedNodes { nodes });
        }

        let (spec, proof) = match prove_intersection(&short, &members, nodes) {
            // The proof matches the lists of one phase with those of the other, so it may need the removed ones.
            Err(CheckError::Unproven { .. }) if short != rules => {
                let proof = prove_intersection(&rules, &members, nodes)?;
                (to_spec(&rules, nodes)?, proof)
            }
            result => (spec, result?),
        };
        Ok(CheckedSystem { spec, proof, coverage })
    }

    /// Returns the system for a [`Proposal`](crate::Proposal). It omits phase 1 if that is proved to have the
    /// quorums of the dual of phase 2.
    #[must_use]
    pub fn spec(&self) -> &SystemSpec {
        &self.spec
    }

    /// Returns how the intersection was proved.
    #[must_use]
    pub fn proof(&self) -> ProofMethod {
        self.proof
    }

    /// Returns on which sets `is_quorum` was compared with the rules.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }
}

impl fmt::Display for CheckedSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.spec.fmt(f)
    }
}

/// Returns the members in the order of their node numbers, which must be valid and distinct.
fn sorted_by_node(universe: NodeSet, nodes: &[NodeId]) -> Result<Vec<u8>, CheckError> {
    let has_no_node = |member: &u8| nodes.get(usize::from(*member)).is_none_or(|node| node.0 == 0);
    if let Some(member) = universe.iter().find(has_no_node) {
        return Err(CheckError::MissingNode { member });
    }

    let node = |member: u8| nodes[usize::from(member)];
    let mut members = Vec::from_iter(universe);
    members.sort_by_key(|member| node(*member));
    match members.windows(2).find(|pair| node(pair[0]) == node(pair[1])) {
        Some(pair) => Err(CheckError::DuplicateNode { node: node(pair[0]) }),
        None => Ok(members),
    }
}

fn valid_rule(
    system: &(impl QuorumSystem + ?Sized),
    universe: NodeSet,
    phase: Phase,
    nodes: &[NodeId],
) -> Result<Rule, CheckError> {
    let rule = system.rule(phase);
    match rule.check(universe) {
        Ok(()) => Ok(rule.into_owned()),
        // The limits of an expression are lower than those of a rule.
        Err(RuleError::TooLarge) => Err(CheckError::TooLarge),
        Err(RuleError::Foreign(member)) => Err(match nodes.get(usize::from(member)) {
            Some(node) => CheckError::ForeignNode { phase, node: *node },
            None => CheckError::MissingNode { member },
        }),
        Err(error) => Err(CheckError::InvalidRule { phase, error }),
    }
}

/// Returns flattened rules with the same quorums and members. Phase 1 is written as the dual of phase 2 if it can be.
fn shortened(rules: &[Rule; 2]) -> [Rule; 2] {
    let [phase1, phase2] = rules.each_ref().map(flatten);
    let dual = phase2.dual();
    if phase1.leaves().is_subset(dual.leaves()) && are_equivalent(&phase1, &dual) {
        [dual, phase2]
    } else {
        [phase1, phase2]
    }
}

/// Returns the rules as a node reads them from their text.
fn to_spec([phase1, phase2]: &[Rule; 2], nodes: &[NodeId]) -> Result<SystemSpec, CheckError> {
    let is_derived = *phase1 == phase2.dual();
    let spec = SystemSpec::Rules {
        phase1: (!is_derived).then(|| to_clause(phase1, nodes)),
        phase2: to_clause(phase2, nodes),
    };
    // The text of valid rules is well-formed, so the parser can reject only its size.
    spec.to_string().parse().map_err(|_| CheckError::TooLarge)
}

fn to_clause(rule: &Rule, nodes: &[NodeId]) -> Clause {
    match rule {
        Rule::Node(member) => Clause::Node(nodes[usize::from(*member)]),
        Rule::Threshold { k, of } => Clause::Of {
            count: if u64::from(*k) == total_weight(of) {
                Count::All
            } else {
                Count::AtLeast(*k)
            },
            of: Vec::from_iter(of.iter().map(|(weight, rule)| (*weight, to_clause(rule, nodes)))),
        },
    }
}

/// Runs the proof that the nodes will repeat. Whether it ends within its limits depends on the order of the members, so
/// they are renumbered as in a configuration: `members` is sorted by node number.
fn prove_intersection(rules: &[Rule; 2], members: &[u8], nodes: &[NodeId]) -> Result<ProofMethod, CheckError> {
    let mut positions = [0; NodeSet::CAPACITY];
    for (position, member) in (0..).zip(members) {
        positions[usize::from(*member)] = position;
    }
    let renumber = |rule: &Rule| rule.renamed(&|member| positions[usize::from(member)]);
    let restore = |set: NodeSet| node_numbers(set.iter().map(|position| members[usize::from(position)]), nodes);

    let universe = NodeSet::first(members.len() as u8);
    match intersection(universe, &renumber(&rules[0]), &renumber(&rules[1])) {
        Intersection::Always(proof) => Ok(proof),
        Intersection::Disjoint { first, second } => Err(CheckError::Disjoint {
            phase1: restore(first),
            phase2: restore(second),
        }),
        Intersection::Unproven { examined } => Err(CheckError::Unproven { examined }),
    }
}
