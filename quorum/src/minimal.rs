//! Counts and lists minimal quorums, and finds a smallest one. A quorum is minimal if no member can be removed from it.

use crate::compiled::CompiledRule;
use crate::rule::total_weight;
use crate::{NodeSet, Rule};
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;

/// There are more sets than the caller's limit.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct TooManySetsError {
    /// The number of sets, or an upper bound if a member occurs several times in the rule. It saturates at `u64::MAX`.
    pub count: u64,
}

impl fmt::Display for TooManySetsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "there are up to {} sets, too many to list", self.count)
    }
}

impl core::error::Error for TooManySetsError {}

/// Returns the number of minimal quorums of the rule: exact if no member repeats, otherwise an upper bound.
#[must_use]
pub fn count_minimal_quorums(rule: &Rule) -> u64 {
    let Rule::Threshold { k, of } = rule else { return 1 };
    // `ways[s]` counts the selections of the children so far whose weights add up to `s < k`. The children are in
    // descending order of weight, so a selection that reaches `k` with its last child is minimal.
    let k = *k as usize;
    let mut ways = vec![0_u64; k];
    if let Some(none) = ways.first_mut() {
        *none = 1;
    }
    let mut count = 0_u64;
    for (weight, child) in by_descending_weight(of) {
        let weight = weight as usize;
        let choices = count_minimal_quorums(child);
        for sum in (0..k).rev() {
            let more = ways[sum].saturating_mul(choices);
            match ways.get_mut(sum + weight) {
                Some(way) => *way = way.saturating_add(more),
                None => count = count.saturating_add(more),
            }
        }
    }
    count
}

/// The step budget for listing the minimal quorums of a rule with repeated members. Using it up takes well under a
/// second.
const MAX_REDUCTION_STEPS: u64 = 1 << 24;

/// Returns every minimal quorum once. The order depends only on the rule. If a member occurs several times in the rule,
/// the smallest quorums come first.
///
/// # Errors
/// [`TooManySetsError`] if there are more than `cap` sets, or if members repeat so often that the computation takes too long.
pub fn minimal_quorums(rule: &Rule, cap: u64) -> Result<Vec<NodeSet>, TooManySetsError> {
    let count = count_minimal_quorums(rule);
    if rule.is_read_once() {
        return if count > cap {
            Err(TooManySetsError { count })
        } else {
            Ok(expand(rule))
        };
    }
    let mut sets = match reduced(rule, &mut { MAX_REDUCTION_STEPS }) {
        Some(sets) => sets,
        None if count <= cap => expand(rule),
        None => return Err(TooManySetsError { count }),
    };
    sets.sort_by_key(|set| (set.len(), Reverse(set.bits().reverse_bits())));
    sets.dedup();
    sets.retain(|set| is_minimal(rule, *set));
    if sets.len() as u64 > cap {
        return Err(TooManySetsError {
            count: sets.len() as u64,
        });
    }
    Ok(sets)
}

/// Returns the minimal quorums of a rule in which members repeat, or `None` if the budget is exceeded. Supersets are
/// dropped after each child rather than at the end, to keep the lists short. For example, nine children with five
/// choices each have two million combinations, of which only a few dozen may be minimal.
fn reduced(rule: &Rule, budget: &mut u64) -> Option<Vec<NodeSet>> {
    let Rule::Threshold { k, of } = rule else {
        let Rule::Node(index) = rule else { return None };
        return Some(vec![NodeSet::single(*index)]);
    };
    let k = u64::from(*k);
    let mut left = total_weight(of);
    // The sets so far, keyed by their total weight, which is capped at `k`.
    let mut reached = BTreeMap::from([(0, vec![NodeSet::EMPTY])]);
    for (weight, child) in by_descending_weight(of) {
        let choices = reduced(child, budget)?;
        left -= u64::from(weight);
        let mut next: BTreeMap<u64, Vec<NodeSet>> = BTreeMap::new();
        for (sum, so_far) in reached {
            if sum < k {
                *budget = budget.checked_sub(so_far.len() as u64 * choices.len() as u64)?;
                let unions = so_far
                    .iter()
                    .flat_map(|set| choices.iter().map(|choice| *set | *choice));
                let with = next.entry(k.min(sum + u64::from(weight))).or_default();
                with.extend(unions);
            }
            // Skip this child only if the remaining children can still reach `k`.
            if sum + left >= k {
                next.entry(sum).or_default().extend(so_far);
            }
        }
        for sets in next.values_mut() {
            drop_superfluous(sets, budget)?;
        }
        reached = next;
    }
    reached.remove(&k)
}

/// Drops every set that contains another one.
fn drop_superfluous(sets: &mut Vec<NodeSet>, budget: &mut u64) -> Option<()> {
    sets.sort_unstable_by_key(|set| (set.len(), set.bits()));
    sets.dedup();
    let mut kept: Vec<NodeSet> = Vec::with_capacity(sets.len());
    // Sets of equal size cannot contain each other.
    let (mut smaller, mut size) = (0, 0);
    for set in sets.iter() {
        if set.len() > size {
            (smaller, size) = (kept.len(), set.len());
        }
        *budget = budget.checked_sub(smaller as u64 + 1)?;
        if !kept[..smaller].iter().any(|less| less.is_subset(*set)) {
            kept.push(*set);
        }
    }
    *sets = kept;
    Some(())
}

/// Returns a smallest quorum among the members in `within`, or `None` if there is none.
///
/// # Errors
/// [`TooManySetsError`] if members repeat in the rule so often that the computation takes too long.
pub fn smallest_quorum(rule: &Rule, within: NodeSet) -> Result<Option<NodeSet>, TooManySetsError> {
    if rule.is_read_once() {
        return Ok(smallest_read_once(rule, within));
    }
    // If any one child is enough, it does not matter which members repeat in the others.
    if let Rule::Threshold { k, of } = rule
        && of.iter().all(|(weight, child)| weight >= k && child.is_read_once())
    {
        let smallest = of.iter().filter_map(|(_, child)| smallest_read_once(child, within));
        return Ok(smallest.min_by_key(|set| set.len()));
    }
    let mut descent = QuorumSearch {
        rule: CompiledRule::new(rule),
        budget: MAX_SEARCH_STEPS,
    };
    if !descent.rule.is_satisfied(within) {
        return Ok(None);
    }
    for size in 1..=within.len() {
        match descent.quorum(within, NodeSet::EMPTY, size) {
            Ok(None) => {}
            Ok(found) => return Ok(found),
            Err(BudgetExhausted) => {
                let count = count_minimal_quorums(rule);
                return Err(TooManySetsError { count });
            }
        }
    }
    Ok(None)
}

/// The maximum number of sets that the search for a smallest quorum examines. That many take well under a second.
const MAX_SEARCH_STEPS: u64 = 1 << 21;

struct BudgetExhausted;

/// Searches for a quorum of a given size in a rule with repeated members.
struct QuorumSearch {
    rule: CompiledRule,
    budget: u64,
}

impl QuorumSearch {
    fn holds(&mut self, set: NodeSet) -> Result<bool, BudgetExhausted> {
        self.budget = self.budget.checked_sub(1).ok_or(BudgetExhausted)?;
        Ok(self.rule.is_satisfied(set))
    }

    /// Searches for a quorum that consists of `chosen` and at most `more` other members of `within`.
    fn quorum(
        &mut self,
        mut within: NodeSet,
        chosen: NodeSet,
        more: usize,
    ) -> Result<Option<NodeSet>, BudgetExhausted> {
        if self.holds(chosen)? {
            return Ok(Some(chosen));
        }
        if more == 0 || !self.holds(within)? {
            return Ok(None);
        }
        // Build a maximal set that is not a quorum. Every quorum has a member outside of that set.
        let mut without = chosen;
        for member in within.minus(chosen).iter().map(NodeSet::single) {
            if !self.holds(without | member)? {
                without |= member;
            }
        }
        for member in within.minus(without).iter().map(NodeSet::single) {
            if let Some(found) = self.quorum(within, chosen | member, more - 1)? {
                return Ok(Some(found));
            }
            within = within.minus(member);
        }
        Ok(None)
    }
}

/// Removes members from `set`, highest index first, until it is a minimal quorum. `set` must satisfy the rule.
#[must_use]
pub fn shrink(rule: &Rule, set: NodeSet) -> NodeSet {
    let mut members = [0; NodeSet::CAPACITY];
    for (slot, member) in members.iter_mut().zip(set) {
        *slot = member;
    }
    members[..set.len()].iter().rev().fold(set, |kept, member| {
        let less = kept.minus(NodeSet::single(*member));
        if rule.is_satisfied(less) { less } else { kept }
    })
}

fn is_minimal(rule: &Rule, set: NodeSet) -> bool {
    set.iter()
        .all(|member| !rule.is_satisfied(set.minus(NodeSet::single(member))))
}

fn by_descending_weight(of: &[(u32, Rule)]) -> Vec<(u32, &Rule)> {
    let mut children: Vec<_> = of.iter().map(|(weight, child)| (*weight, child)).collect();
    children.sort_by_key(|(weight, _)| Reverse(*weight));
    children
}

/// Returns every set that results from picking enough children at each threshold of the rule. The sets are minimal and
/// distinct if no member repeats.
fn expand(rule: &Rule) -> Vec<NodeSet> {
    match rule {
        Rule::Node(index) => vec![NodeSet::single(*index)],
        Rule::Threshold { k, of } => {
            let children: Vec<_> = by_descending_weight(of)
                .into_iter()
                .map(|(weight, child)| (u64::from(weight), expand(child)))
                .collect();
            let mut chosen = Vec::new();
            choose(&children, u64::from(*k), NodeSet::EMPTY, &mut chosen);
            chosen
        }
    }
}

/// Adds to `chosen` every set that extends `so_far` by a selection of children with a total weight of at least
/// `missing`.
fn choose(children: &[(u64, Vec<NodeSet>)], missing: u64, so_far: NodeSet, chosen: &mut Vec<NodeSet>) {
    if missing == 0 {
        chosen.push(so_far);
        return;
    }
    // Prune branches that cannot reach the weight. Otherwise the search is exponential even where the result is short.
    let left: u64 = children.iter().map(|(weight, _)| weight).sum();
    let (true, Some(((weight, sets), rest))) = (left >= missing, children.split_first()) else {
        return;
    };
    for set in sets {
        choose(rest, missing.saturating_sub(*weight), so_far | *set, chosen);
    }
    choose(rest, missing, so_far, chosen);
}

/// Returns a smallest quorum of a rule in which no member repeats. The result is exact, because the children share no
/// member and so their sizes add up.
fn smallest_read_once(rule: &Rule, within: NodeSet) -> Option<NodeSet> {
    match rule {
        Rule::Node(index) => within.contains(*index).then(|| NodeSet::single(*index)),
        Rule::Threshold { k, of } => {
            let k = *k as usize;
            // `best[s]` is the smallest union of the children seen so far whose weights add up to `s`. The last entry
            // covers all sums of `k` or more.
            let mut best: Vec<Option<NodeSet>> = vec![None; k + 1];
            if let Some(none) = best.first_mut() {
                *none = Some(NodeSet::EMPTY);
            }
            for (weight, child) in of {
                let Some(set) = smallest_read_once(child, within) else {
                    continue;
                };
                for sum in (0..k).rev() {
                    let Some(so_far) = best[sum] else { continue };
                    let union = so_far | set;
                    let reached = &mut best[k.min(sum + *weight as usize)];
                    if reached.is_none_or(|known| union.len() < known.len()) {
                        *reached = Some(union);
                    }
                }
            }
            best.pop().flatten()
        }
    }
}
