//! Compares the `is_quorum` of a quorum system with its rules.

use super::error::{CheckError, node_numbers};
use crate::compiled::CompiledRule;
use crate::{NodeId, NodeSet, Phase, QuorumSystem, Rule};
use alloc::vec::Vec;
use core::fmt;

/// The number of member orders from which a sample is built, for each phase.
const SAMPLED_ORDERS: usize = 1024;

/// The sets of members on which `is_quorum` was found to agree with the rules.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Coverage {
    /// Every subset of the universe.
    Exhaustive,
    /// A sample around minimal quorums and maximal non-quorums. The two may still differ on other sets.
    Sampled,
}

impl Coverage {
    /// The size of the largest universe whose subsets are all compared.
    pub const MAX_EXHAUSTIVE_MEMBERS: usize = 20;
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Coverage::Exhaustive => "every set of members",
            Coverage::Sampled => "a sample of the sets of members",
        })
    }
}

/// Compares both phases. The rules must be valid for `universe`.
pub(super) fn compare(
    system: &(impl QuorumSystem + ?Sized),
    universe: NodeSet,
    rules: &[Rule; 2],
    nodes: &[NodeId],
) -> Result<Coverage, CheckError> {
    let coverage = if universe.len() <= Coverage::MAX_EXHAUSTIVE_MEMBERS {
        Coverage::Exhaustive
    } else {
        Coverage::Sampled
    };

    for phase in Phase::BOTH {
        let rule = CompiledRule::new(&rules[phase.position()]);
        let agreed = |members: NodeSet| {
            let is_quorum = system.is_quorum(phase, members);
            if is_quorum != rule.is_satisfied(members) {
                return Err(CheckError::Mismatch {
                    phase,
                    nodes: node_numbers(members, nodes),
                    is_quorum,
                });
            }
            Ok(is_quorum)
        };
        match coverage {
            Coverage::Exhaustive => visit_subsets(universe, agreed)?,
            Coverage::Sampled => visit_sample(universe, agreed)?,
        }
    }
    Ok(coverage)
}

/// Visits every subset, each after its own subsets, so that the first difference is a minimal one.
fn visit_subsets(universe: NodeSet, agreed: impl Fn(NodeSet) -> Result<bool, CheckError>) -> Result<(), CheckError> {
    let mut bits = 0;
    loop {
        agreed(NodeSet::from_bits(bits))?;
        if bits == universe.bits() {
            return Ok(());
        }
        // Counts up in the bits of the universe.
        bits = bits.wrapping_sub(universe.bits()) & universe.bits();
    }
}

/// For each of many orders of the members, shrinks the universe to a minimal quorum, and grows the empty set to a
/// maximal non-quorum. If two monotone functions differ at all, they differ on such a set, whereas uniformly random
/// sets would nearly all have half of the members.
fn visit_sample(universe: NodeSet, agreed: impl Fn(NodeSet) -> Result<bool, CheckError>) -> Result<(), CheckError> {
    agreed(NodeSet::EMPTY)?;
    agreed(universe)?;

    let mut order = Vec::from_iter(universe.iter().map(NodeSet::single));
    let mut state = 0;
    for _ in 0..SAMPLED_ORDERS {
        shuffle(&mut order, &mut state);
        let (mut quorum, mut non_quorum) = (universe, NodeSet::EMPTY);
        for member in &order {
            if agreed(quorum.minus(*member))? {
                quorum = quorum.minus(*member);
            }
            if !agreed(non_quorum | *member)? {
                non_quorum |= *member;
            }
        }
    }
    Ok(())
}

/// A Fisher-Yates shuffle with a linear congruential generator, so that every run compares the same sets.
fn shuffle(order: &mut [NodeSet], state: &mut u64) {
    for last in (1..order.len()).rev() {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        order.swap(last, (*state >> 33) as usize % (last + 1));
    }
}
