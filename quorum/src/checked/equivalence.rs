//! Proves that two rules have the same quorums, although they are written differently.
//!
//! The members are decided one at a time, as present and as absent, and each decision leaves a smaller pair of rules.
//! Equal pairs are followed only once, so a system whose rows or groups are independent stays small at any size.

use super::flatten::flatten;
use crate::Rule;
use crate::rule::total_weight;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// The number of different pairs at which the proof gives up.
const MAX_PAIRS: usize = 256;

/// What remains of a rule after some of its members are decided.
#[derive(Eq, PartialEq)]
enum Remainder {
    /// Whether the rule is satisfied, whatever the other members do.
    Decided(bool),
    /// A valid rule, which some sets satisfy and others do not.
    Open(Rule),
}

/// Returns whether two valid rules are proved to have the same quorums. `false` can also mean that the proof gave up.
pub(super) fn are_equivalent(first: &Rule, second: &Rule) -> bool {
    let mut order = Vec::new();
    append_members(first, &mut order);
    append_members(second, &mut order);

    let mut pairs = BTreeSet::from([(first.clone(), second.clone())]);
    for member in order {
        for (first, second) in core::mem::take(&mut pairs) {
            for is_present in [false, true] {
                match (decide(&first, member, is_present), decide(&second, member, is_present)) {
                    (first, second) if first == second => {}
                    (Remainder::Open(first), Remainder::Open(second)) => {
                        pairs.insert((flatten(&first), flatten(&second)));
                    }
                    _ => return false,
                }
            }
        }
        if pairs.len() > MAX_PAIRS {
            return false;
        }
    }
    true
}

/// Appends the members in the order of their first mention, which keeps those of one group together.
fn append_members(rule: &Rule, order: &mut Vec<u8>) {
    match rule {
        Rule::Node(member) if order.contains(member) => {}
        Rule::Node(member) => order.push(*member),
        Rule::Threshold { of, .. } => of.iter().for_each(|(_, child)| append_members(child, order)),
    }
}

fn decide(rule: &Rule, member: u8, is_present: bool) -> Remainder {
    let (mut k, children) = match rule {
        Rule::Node(node) if *node == member => return Remainder::Decided(is_present),
        Rule::Node(_) => return Remainder::Open(rule.clone()),
        Rule::Threshold { k, of } => (*k, of),
    };

    let mut of = Vec::new();
    for (weight, child) in children {
        match decide(child, member, is_present) {
            Remainder::Decided(true) => k = k.saturating_sub(*weight),
            Remainder::Decided(false) => {}
            Remainder::Open(child) => of.push((*weight, child)),
        }
    }

    if k == 0 || u64::from(k) > total_weight(&of) {
        Remainder::Decided(k == 0)
    } else {
        Remainder::Open(Rule::Threshold { k, of })
    }
}
