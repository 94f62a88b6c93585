//! Compiles a rule for fast evaluation, because it is checked once per vote on the node's hot path.

use crate::{NodeSet, Rule};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// A [`Rule`] whose flat parts are compiled to bit masks. It always gives the same result as the rule.
#[derive(Clone, Debug)]
pub(crate) enum CompiledRule {
    /// Satisfied if at least `k` bits of the mask are set.
    Flat { mask: u64, k: u32 },
    /// Satisfied if the weights of the set bits add up to at least `k`. There is one mask for each distinct weight.
    WeightMasks { k: u64, of: WeightMasks },
    /// Satisfied if all bits of any one mask are set. Used for the full rows or columns of a grid.
    Lines(Box<[u64]>),
    /// Satisfied if at least `k` groups are. Each group is a mask, and the number of its bits that must be set. Used
    /// for zones, and for grid quorums that need one cell of every row.
    Groups { k: u32, of: Box<[(u64, u32)]> },
    /// Nested rules; the weights of the satisfied ones must add up to `k`.
    Nested { k: u64, of: Box<[(u64, CompiledRule)]> },
}

impl CompiledRule {
    pub(crate) fn new(rule: &Rule) -> CompiledRule {
        if let Some((mask, k)) = flat(rule) {
            return CompiledRule::Flat { mask, k };
        }
        if let Some((k, of)) = weights(rule) {
            return CompiledRule::WeightMasks { k, of };
        }
        let Rule::Threshold { k, of } = rule else {
            unreachable!("a single member is flat")
        };
        let Some(groups) = groups(of) else {
            return CompiledRule::Nested {
                k: u64::from(*k),
                of: of
                    .iter()
                    .map(|(weight, rule)| (u64::from(*weight), CompiledRule::new(rule)))
                    .collect(),
            };
        };
        if *k == 1 && groups.iter().all(|(mask, need)| mask.count_ones() == *need) {
            return CompiledRule::Lines(groups.into_iter().map(|(mask, _)| mask).collect());
        }
        CompiledRule::Groups {
            k: *k,
            of: groups.into_boxed_slice(),
        }
    }

    #[inline]
    pub(crate) fn is_satisfied(&self, acks: NodeSet) -> bool {
        let bits = acks.bits();
        match self {
            CompiledRule::Flat { mask, k } => (bits & mask).count_ones() >= *k,
            CompiledRule::WeightMasks { k, of } => {
                let weight = |(mask, weight): &(u64, u64)| u64::from((bits & mask).count_ones()) * weight;
                of.iter().map(weight).sum::<u64>() >= *k
            }
            CompiledRule::Lines(lines) => lines.iter().any(|line| bits & line == *line),
            CompiledRule::Groups { k, of } => {
                let full = of
                    .iter()
                    .filter(|(mask, need)| (bits & mask).count_ones() >= *need)
                    .count();
                full >= *k as usize
            }
            CompiledRule::Nested { k, of } => {
                let mut sum = 0;
                of.iter().any(|(weight, rule)| {
                    if rule.is_satisfied(acks) {
                        sum += weight;
                    }
                    sum >= *k
                })
            }
        }
    }
}

/// Returns the rule as a mask and a required number of bits, if its children are distinct members with weight 1.
fn flat(rule: &Rule) -> Option<(u64, u32)> {
    match rule {
        Rule::Node(index) => Some((NodeSet::single(*index).bits(), 1)),
        Rule::Threshold { k, of } => {
            let mut mask = NodeSet::EMPTY;
            for (weight, child) in of {
                let Rule::Node(index) = child else { return None };
                if *weight != 1 || !mask.insert(*index) {
                    return None;
                }
            }
            Some((mask.bits(), *k))
        }
    }
}

/// The members grouped by weight, as pairs of a mask and a weight.
type WeightMasks = Box<[(u64, u64)]>;

/// Returns the rule as masks with weights, if it is a threshold over members.
fn weights(rule: &Rule) -> Option<(u64, WeightMasks)> {
    let Rule::Threshold { k, of } = rule else { return None };
    let mut weight_of = [0; NodeSet::CAPACITY];
    for (weight, child) in of {
        let Rule::Node(index) = child else { return None };
        weight_of[usize::from(*index)] += u64::from(*weight);
    }
    let mut masks: Vec<(u64, u64)> = Vec::new();
    for (index, weight) in weight_of.into_iter().enumerate().filter(|(_, weight)| *weight > 0) {
        match masks.iter_mut().find(|(_, known)| *known == weight) {
            Some((mask, _)) => *mask |= 1 << index,
            None => masks.push((1 << index, weight)),
        }
    }
    Some((u64::from(*k), masks.into_boxed_slice()))
}

/// Returns each child as a mask and a required number of bits, if all children are flat and have weight 1.
fn groups(of: &[(u32, Rule)]) -> Option<Vec<(u64, u32)>> {
    of.iter()
        .map(|(weight, child)| if *weight == 1 { flat(child) } else { None })
        .collect()
}
