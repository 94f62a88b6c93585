//! A quorum system of weighted votes, in the form that the search evaluates.

use crate::{Clause, Configuration, Count, NodeSet, QuorumSystem, SystemSpec};
use alloc::vec;
use alloc::vec::Vec;

/// The weight of a lost voter in an adapted system. All other voters are heavier.
pub(super) const LOST_WEIGHT: u64 = 1;

/// A weight for each member, and the weight that each phase needs.
#[derive(Clone, Eq, PartialEq, Debug)]
pub(super) struct WeightedSystem {
    /// By member index; 0 for learners.
    pub(super) weights: Vec<u64>,
    pub(super) elect: u64,
    pub(super) commit: u64,
}

/// Returns the sum of the weights of the members in `set`.
pub(super) fn weight_of(weights: &[u64], set: NodeSet) -> u64 {
    set.iter().map(|index| weights[usize::from(index)]).sum()
}

impl WeightedSystem {
    /// Returns `None` unless `spec` is a safe system that gives exactly the voters of `members` one weight each.
    pub(super) fn from_spec(spec: &SystemSpec, members: &Configuration) -> Option<WeightedSystem> {
        let voters = members.universe();
        let equal = || members.members().iter().map(|member| u64::from(member.role.votes()));
        let (weights, elect, commit): (Vec<u64>, _, _) = match spec {
            SystemSpec::Majority => (equal().collect(), Some(Count::Majority), Count::Majority),
            SystemSpec::Counts { phase1, phase2 } => (
                equal().collect(),
                Some(Count::AtLeast(*phase1)),
                Count::AtLeast(*phase2),
            ),
            SystemSpec::Weighted { phase1, phase2, of } => {
                let mut weights = vec![0; members.members().len()];
                let mut listed = NodeSet::EMPTY;
                for (weight, clause) in of {
                    let Clause::Node(node) = clause else { return None };
                    let index = members.index_of(*node, members.member(*node)?.incarnation)?;
                    if *weight == 0 || !listed.insert(index) {
                        return None;
                    }
                    weights[usize::from(index)] = u64::from(*weight);
                }
                (listed == voters).then_some((weights, *phase1, *phase2))?
            }
            _ => return None,
        };
        let total = weight_of(&weights, voters);
        let commit = commit.of(total);
        let least = (total + 1).checked_sub(commit)?;
        let elect = elect.map_or(least, |elect| elect.of(total));
        (elect >= least).then_some(WeightedSystem { weights, elect, commit })
    }

    /// Returns the system in its simplest notation.
    pub(super) fn to_spec(&self, members: &Configuration) -> SystemSpec {
        let (phase1, phase2) = (self.elect as u32, self.commit as u32);
        if self.weights.iter().all(|weight| *weight <= 1) {
            return if phase1 == phase2 {
                SystemSpec::Majority
            } else {
                SystemSpec::Counts { phase1, phase2 }
            };
        }
        let votes = self.weights.iter().zip(members.members());
        let votes = votes.filter(|(weight, _)| **weight > 0);
        SystemSpec::Weighted {
            phase1: Some(Count::AtLeast(phase1)),
            phase2: Count::AtLeast(phase2),
            of: votes
                .map(|(weight, member)| (*weight as u32, Clause::Node(member.node)))
                .collect(),
        }
    }

    pub(super) fn weight(&self, set: NodeSet) -> u64 {
        weight_of(&self.weights, set)
    }

    /// Returns the weight that can both elect a leader and commit.
    pub(super) fn needed(&self) -> u64 {
        self.elect.max(self.commit)
    }
}
