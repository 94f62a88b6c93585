//! A set of key ranges with a fast search for those that contain a key.
//!
//! The set is an interval tree, sorted by the start of each range. Each node stores the largest end in its subtree, so
//! that subtrees that end before the key are skipped. The tree is balanced as a treap, with priorities derived from the
//! ranges' numbers.

use std::cmp::Ordering;

use bytes::Bytes;

/// A set of numbered key ranges.
#[derive(Default)]
pub(super) struct IntervalTree {
    root: Subtree,
}

type Subtree = Option<Box<IntervalNode>>;

struct IntervalNode {
    from: Bytes,
    end: RangeEnd,
    number: u64,
    priority: u64,
    /// The largest end of the ranges in this subtree.
    max_end: RangeEnd,
    left: Subtree,
    right: Subtree,
}

/// The end of a range; ranges without an end are the largest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd {
    Before(Bytes),
    Never,
}

impl RangeEnd {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            RangeEnd::Before(end) => key < &end[..],
            RangeEnd::Never => true,
        }
    }
}

impl IntervalTree {
    /// Adds the range that begins at `from` and ends before `end`, or is unbounded if `end` is `None`. `number` must be
    /// unique.
    pub(super) fn insert(&mut self, from: Bytes, end: Option<Bytes>, number: u64) {
        let end = end.map_or(RangeEnd::Never, RangeEnd::Before);
        let (left, right) = split(self.root.take(), &from, number);
        let node = IntervalNode {
            from,
            max_end: end.clone(),
            end,
            number,
            priority: priority_of(number),
            left: None,
            right: None,
        };
        self.root = merge(merge(left, Some(Box::new(node))), right);
    }

    /// Removes the range that begins at `from` and has this number.
    pub(super) fn remove(&mut self, from: &[u8], number: u64) {
        let (left, rest) = split(self.root.take(), from, number);
        let (_removed, right) = split(rest, from, number + 1);
        self.root = merge(left, right);
    }

    /// Adds the numbers of the ranges that contain `key`.
    pub(super) fn find_containing(&self, key: &[u8], numbers: &mut Vec<u64>) {
        visit(&self.root, key, numbers);
    }
}

fn visit(tree: &Subtree, key: &[u8], numbers: &mut Vec<u64>) {
    let Some(node) = tree.as_ref().filter(|node| node.max_end.is_after(key)) else {
        return;
    };
    visit(&node.left, key, numbers);
    if node.from <= key {
        if node.end.is_after(key) {
            numbers.push(node.number);
        }
        visit(&node.right, key, numbers);
    }
}

impl IntervalNode {
    fn with_max_end(mut self: Box<Self>) -> Subtree {
        let below = [&self.left, &self.right];
        let furthest = below.into_iter().flatten().map(|node| &node.max_end).max();
        self.max_end = furthest.max(Some(&self.end)).unwrap_or(&self.end).clone();
        Some(self)
    }
}

/// Splits a tree into the nodes before `(from, number)` and the rest.
fn split(tree: Subtree, from: &[u8], number: u64) -> (Subtree, Subtree) {
    let Some(mut node) = tree else {
        return (None, None);
    };
    if node.from[..].cmp(from).then(node.number.cmp(&number)) == Ordering::Less {
        let (left, right) = split(node.right.take(), from, number);
        node.right = left;
        (node.with_max_end(), right)
    } else {
        let (left, right) = split(node.left.take(), from, number);
        node.left = right;
        (left, node.with_max_end())
    }
}

/// Joins two trees. All nodes of `left` must sort before those of `right`.
fn merge(left: Subtree, right: Subtree) -> Subtree {
    match (left, right) {
        (None, tree) | (tree, None) => tree,
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = merge(left.right.take(), Some(right));
            left.with_max_end()
        }
        (Some(left), Some(mut right)) => {
            right.left = merge(Some(left), right.left.take());
            right.with_max_end()
        }
    }
}

/// Hashes a number into a pseudo-random priority.
fn priority_of(number: u64) -> u64 {
    let mixed = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ranges_that_hold_a_key_are_found(
            steps in prop::collection::vec((0..12u8, 0..14u8, any::<bool>()), 1..80),
            probes in prop::collection::vec(0..14u8, 4),
        ) {
            let mut ranges = IntervalTree::default();
            let mut all: Vec<(u8, u8, u64)> = Vec::new();
            for (number, (from, end, removes)) in (1..).zip(steps) {
                if removes && !all.is_empty() {
                    let (from, _, number) = all.swap_remove(usize::from(end) % all.len());
                    ranges.remove(&[from], number);
                } else {
                    // An end of 13 stands for an unbounded range.
                    ranges.insert(vec![from].into(), (end < 13).then(|| vec![end].into()), number);
                    all.push((from, end, number));
                }
                for probe in &probes {
                    let mut found = Vec::new();
                    ranges.find_containing(&[*probe], &mut found);
                    found.sort_unstable();
                    let holds = |(from, end, _): &&(u8, u8, u64)| from <= probe && (probe < end || *end == 13);
                    let mut expected: Vec<u64> = all.iter().filter(holds).map(|(.., number)| *number).collect();
                    expected.sort_unstable();
                    prop_assert_eq!(found, expected);
                }
            }
        }
    }
}
