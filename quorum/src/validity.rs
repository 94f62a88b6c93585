//! Checks whether every quorum of one rule intersects every quorum of another. The check is exact, and yields a
//! counterexample if it fails.
//!
//! The safety of Flexible Paxos depends only on this property of phase 1 and phase 2 quorums. Three methods, cheapest first:
//!
//! 1. *Structure*: a proof from the two trees, in microseconds: one is the dual of the other, counts add up to more than the
//!    total, a row and a column share a cell, zones must overlap. Sound, not complete: without a proof the result is open.
//! 2. *Enumeration*: list the minimal quorums of the side with fewer, and check whether the other side has a quorum among
//!    the remaining members. Complete.
//! 3. *Search*: give each member to one side or the other, depth first, dropping branches in which a side can no longer
//!    have a quorum. Complete, but may give up.
//!
//! Effort is limited in steps, never in time, so every node gets the same result (R2). If the limits are reached, the
//! system is rejected, because it is not proved safe.

use crate::compiled::CompiledRule;
use crate::minimal::{count_minimal_quorums, minimal_quorums, shrink, smallest_quorum};
use crate::rule::total_weight;
use crate::{NodeSet, Rule};
use alloc::vec::Vec;

/// Whether the quorums of two rules intersect.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Intersection {
    /// Every quorum of the first rule intersects every quorum of the second.
    Always(ProofMethod),
    /// These two minimal quorums share no member.
    Disjoint {
        /// A quorum of the first rule.
        first: NodeSet,
        /// A quorum of the second rule.
        second: NodeSet,
    },
    /// The limits were reached without a result.
    Unproven {
        /// Number of partial assignments in the search.
        examined: u64,
    },
}

/// The method that proved an [`Intersection::Always`].
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum ProofMethod {
    /// The shape of the two rules.
    Structure,
    /// All minimal quorums of one side were tested against the other.
    Enumeration {
        /// Number of tested minimal quorums.
        quorums: u64,
    },
    /// The search has excluded all assignments of members to both sides.
    Search {
        /// Number of partial assignments.
        examined: u64,
    },
}

/// Limits of the effort. The defaults are enough for every built-in system, and take well under a second for any other.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct ProofLimits {
    /// Pairs of subtrees that the structural proof may compare.
    pub structure: u32,
    /// Minimal quorums that may be listed for one side.
    pub enumeration: u64,
    /// Maximum number of partial assignments in the search.
    pub search: u64,
}

impl Default for ProofLimits {
    fn default() -> ProofLimits {
        ProofLimits {
            structure: 100_000,
            enumeration: 1 << 17,
            search: 1 << 20,
        }
    }
}

/// Returns whether every quorum of `first` intersects every quorum of `second`, with the default [`ProofLimits`].
///
/// Both rules must pass [`Rule::check`] for `universe`. The two quorums of a counterexample are always minimal. Their
/// total size is also the smallest possible if enumeration found them, and the rule that was not enumerated either can
/// be listed too or has no repeated member.
#[must_use]
pub fn intersection(universe: NodeSet, first: &Rule, second: &Rule) -> Intersection {
    intersection_within(universe, first, second, ProofLimits::default())
}

/// Returns whether every quorum of `first` intersects every quorum of `second`, within these limits.
#[must_use]
pub fn intersection_within(universe: NodeSet, first: &Rule, second: &Rule, limits: ProofLimits) -> Intersection {
    let is_shaped = || is_dual(first, second) || always_intersect(first, second, &mut { limits.structure });
    if limits.structure > 0 && is_shaped() {
        return Intersection::Always(ProofMethod::Structure);
    }
    let ours = || enumerate(universe, first, second, limits.enumeration);
    let theirs = || {
        enumerate(universe, second, first, limits.enumeration).map(|answer| match answer {
            Intersection::Disjoint { first, second } => Intersection::Disjoint {
                first: second,
                second: first,
            },
            other => other,
        })
    };
    // Enumerate the rule with fewer quorums first. If members repeat, the counts are only upper bounds, so try the
    // other rule if that fails.
    let answer = if count_minimal_quorums(first) <= count_minimal_quorums(second) {
        ours().or_else(theirs)
    } else {
        theirs().or_else(ours)
    };
    answer.unwrap_or_else(|| search(universe, first, second, limits.search))
}

/// Returns whether one rule is literally the dual of the other: then each is satisfied by exactly the sets that
/// intersect all quorums of the other.
fn is_dual(first: &Rule, second: &Rule) -> bool {
    match (first, second) {
        (Rule::Node(a), Rule::Node(b)) => a == b,
        (Rule::Threshold { k: one, of: a }, Rule::Threshold { k: other, of: b }) => {
            u64::from(*one) + u64::from(*other) == total_weight(a) + 1
                && a.len() == b.len()
                && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && is_dual(&a.1, &b.1))
        }
        _ => false,
    }
}

/// Tries to prove from the structure of the rules that every quorum of `a` intersects every quorum of `b`. `false` only
/// means that no proof was found. `budget` bounds the number of comparisons.
fn always_intersect(a: &Rule, b: &Rule, budget: &mut u32) -> bool {
    if *budget == 0 {
        return false;
    }
    *budget -= 1;
    if let (Rule::Node(a), Rule::Node(b)) = (a, b) {
        return a == b;
    }
    // The quorums of a rule with alternatives are those of its alternatives, so all of them must be checked.
    if let Some(alternatives) = alternatives(a) {
        return alternatives.iter().all(|(_, child)| always_intersect(child, b, budget));
    }
    if let Some(alternatives) = alternatives(b) {
        return alternatives.iter().all(|(_, child)| always_intersect(a, child, budget));
    }
    overlap(a, b, budget)
        || indispensable(a).any(|child| always_intersect(child, b, budget))
        || indispensable(b).any(|child| always_intersect(a, child, budget))
}

/// Returns the children, if any one of them alone reaches the threshold.
fn alternatives(rule: &Rule) -> Option<&[(u32, Rule)]> {
    match rule {
        Rule::Threshold { k, of } if of.iter().all(|(weight, _)| weight >= k) => Some(of),
        _ => None,
    }
}

/// Returns the children that every quorum must satisfy, because the others cannot reach the threshold.
fn indispensable(rule: &Rule) -> impl Iterator<Item = &Rule> {
    let (k, of) = match rule {
        Rule::Threshold { k, of } => (u64::from(*k), of.as_slice()),
        Rule::Node(_) => (0, [].as_slice()),
    };
    let total = total_weight(of);
    of.iter()
        .filter(move |(weight, _)| total - u64::from(*weight) < k)
        .map(|(_, child)| child)
}

/// Tries to prove that two threshold rules intersect by the pigeonhole principle: both must satisfy the same pair of
/// corresponding children, and the quorums of those children always intersect.
///
/// Children correspond if they have the same members and the same weight. Let `C` be the total weight of the
/// corresponding children. From these, each rule needs at least its threshold minus the weight of its other children.
/// If the two needs add up to more than `C`, both rules must satisfy the same child.
fn overlap(a: &Rule, b: &Rule, budget: &mut u32) -> bool {
    let (Rule::Threshold { k: ka, of: a }, Rule::Threshold { k: kb, of: b }) = (a, b) else {
        return false;
    };
    let mut unmatched: Vec<(u32, NodeSet, &Rule)> = b
        .iter()
        .map(|(weight, child)| (*weight, child.leaves(), child))
        .collect();
    let mut common = 0;
    for (weight, child) in a {
        let leaves = child.leaves();
        let twin = unmatched
            .iter()
            .position(|(twin_weight, twin, _)| twin_weight == weight && *twin == leaves);
        let Some(twin) = twin else { continue };
        let (_, _, twin) = unmatched.swap_remove(twin);
        if always_intersect(child, twin, budget) {
            common += u64::from(*weight);
        }
    }
    let needed = |k: &u32, of: &[(u32, Rule)]| u64::from(*k).saturating_sub(total_weight(of) - common);
    needed(ka, a) + needed(kb, b) > common
}

/// Tests every minimal quorum of `listed` against `other`. `None` if there are more than `cap`.
fn enumerate(universe: NodeSet, listed: &Rule, other: &Rule, cap: u64) -> Option<Intersection> {
    let quorums = minimal_quorums(listed, cap).ok()?;
    let compiled = CompiledRule::new(other);
    let partners = QuorumFinder::new(other, cap);
    let least_partner = partners.smallest_in(universe)?.len();
    let least = quorums.iter().map(|quorum| quorum.len()).min()? + least_partner;
    let mut best: Option<(NodeSet, NodeSet)> = None;
    let mut best_size = usize::MAX;
    for quorum in &quorums {
        let rest = universe.minus(*quorum);
        if quorum.len() + least_partner >= best_size || !compiled.is_satisfied(rest) {
            continue;
        }
        let partner = partners.smallest_in(rest)?;
        if quorum.len() + partner.len() < best_size {
            best = Some((*quorum, partner));
            best_size = quorum.len() + partner.len();
        }
        if best_size == least {
            break;
        }
    }
    Some(match best {
        Some((first, second)) => Intersection::Disjoint { first, second },
        None => Intersection::Always(ProofMethod::Enumeration {
            quorums: quorums.len() as u64,
        }),
    })
}

/// Finds a smallest quorum of a rule within a given set of members.
enum QuorumFinder<'a> {
    /// No member repeats in the rule, so a smallest quorum is computed directly.
    ReadOnce(&'a Rule),
    /// All minimal quorums of the rule, smallest first.
    Listed(Vec<NodeSet>),
    /// A rule with too many quorums to list, for which any minimal quorum is used.
    Shrunk(&'a Rule),
}

impl QuorumFinder<'_> {
    fn new(rule: &Rule, cap: u64) -> QuorumFinder<'_> {
        if rule.is_read_once() {
            return QuorumFinder::ReadOnce(rule);
        }
        match minimal_quorums(rule, cap) {
            Ok(quorums) => QuorumFinder::Listed(quorums),
            Err(_) => QuorumFinder::Shrunk(rule),
        }
    }

    /// `None` if `within` holds no quorum.
    fn smallest_in(&self, within: NodeSet) -> Option<NodeSet> {
        match self {
            QuorumFinder::ReadOnce(rule) => smallest_quorum(rule, within).ok().flatten(),
            QuorumFinder::Listed(quorums) => quorums.iter().copied().find(|quorum| quorum.is_subset(within)),
            QuorumFinder::Shrunk(rule) => rule.is_satisfied(within).then(|| shrink(rule, within)),
        }
    }
}

/// Searches depth first for two disjoint quorums, by assigning each member to one rule or the other.
fn search(universe: NodeSet, first: &Rule, second: &Rule, cap: u64) -> Intersection {
    let mut search = DisjointSearch {
        first: CompiledRule::new(first),
        second: CompiledRule::new(second),
        examined: 0,
        cap,
    };
    match search.assign(NodeSet::EMPTY, NodeSet::EMPTY, universe) {
        Ok(None) => Intersection::Always(ProofMethod::Search {
            examined: search.examined,
        }),
        Ok(Some((_, theirs))) => {
            let smallest = |rule: &Rule, within: NodeSet| match smallest_quorum(rule, within) {
                Ok(Some(quorum)) => quorum,
                _ => shrink(rule, within),
            };
            // Shrink the counterexample: each rule in turn takes its smallest quorum from the members that the other
            // does not use.
            let ours = smallest(first, universe.minus(smallest(second, theirs)));
            let theirs = smallest(second, universe.minus(ours));
            Intersection::Disjoint {
                first: ours,
                second: theirs,
            }
        }
        Err(BudgetExhausted) => Intersection::Unproven {
            examined: search.examined,
        },
    }
}

struct DisjointSearch {
    first: CompiledRule,
    second: CompiledRule,
    examined: u64,
    cap: u64,
}

struct BudgetExhausted;

impl DisjointSearch {
    /// Tries to distribute the members in `free` so that `ours` satisfies the first rule and `theirs` the second.
    /// Returns the two disjoint sets if that is possible.
    fn assign(
        &mut self,
        ours: NodeSet,
        theirs: NodeSet,
        free: NodeSet,
    ) -> Result<Option<(NodeSet, NodeSet)>, BudgetExhausted> {
        if self.examined == self.cap {
            return Err(BudgetExhausted);
        }
        self.examined += 1;
        if !self.first.is_satisfied(ours | free) || !self.second.is_satisfied(theirs | free) {
            return Ok(None);
        }
        if self.first.is_satisfied(ours) {
            return Ok(Some((ours, theirs | free)));
        }
        if self.second.is_satisfied(theirs) {
            return Ok(Some((ours | free, theirs)));
        }
        let Some(next) = free.iter().next().map(NodeSet::single) else {
            return Ok(None);
        };
        let free = free.minus(next);
        match self.assign(ours | next, theirs, free)? {
            None => self.assign(ours, theirs | next, free),
            found => Ok(found),
        }
    }
}
