//! Removes the lists of a rule that have no effect, such as those that a loop generates for a group of one.

use crate::Rule;
use crate::rule::total_weight;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// A threshold whose weights do not matter.
#[derive(Copy, Clone, Eq, PartialEq)]
enum Operator {
    Any,
    All,
}

impl Operator {
    fn of(k: u32, children: &[(u32, Rule)]) -> Option<Operator> {
        let spare = total_weight(children) - u64::from(k);
        if children.iter().all(|(weight, _)| *weight >= k) {
            Some(Operator::Any)
        } else if children.iter().all(|(weight, _)| u64::from(*weight) > spare) {
            Some(Operator::All)
        } else {
            None
        }
    }
}

/// Returns a rule with the same quorums and the same order of members. A list of one is replaced by its item. Within
/// "any of" and "all of", a list of the same kind is replaced by its items, and repeated items are removed.
///
/// The rule must pass [`Rule::check`].
pub(super) fn flatten(rule: &Rule) -> Rule {
    let Rule::Threshold { k, of } = rule else {
        return rule.clone();
    };
    let children = of.iter().map(|(weight, child)| (*weight, flatten(child)));
    let Some(operator) = Operator::of(*k, of) else {
        let of = children.collect();
        return Rule::Threshold { k: *k, of };
    };

    let mut items = Vec::new();
    for (_, child) in children {
        match child {
            Rule::Threshold { k, of } if Operator::of(k, &of) == Some(operator) => {
                items.extend(of.into_iter().map(|(_, item)| item));
            }
            item => items.push(item),
        }
    }
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));

    match operator {
        _ if items.len() == 1 => items.remove(0),
        Operator::Any => Rule::any(items),
        Operator::All => Rule::all(items),
    }
}
