//! The tree quorum system of Agrawal and El Abbadi, for seven nodes. Prints its expression.
//!
//! ```text
//!       1
//!    2     5
//!   3 4   6 7
//! ```
//!
//! A quorum is a path from the root to a leaf. A node that is down is replaced by a path from each of its children.

use std::borrow::Cow;
use std::process::ExitCode;

use quorum::{CheckedSystem, NodeId, NodeSet, Phase, QuorumSystem, Rule};

/// A complete binary tree, whose members are numbered in pre-order from `root`.
#[derive(Debug)]
struct Tree {
    root: u8,
    levels: u8,
}

impl Tree {
    /// Returns the two subtrees, or `None` for a leaf.
    fn subtrees(&self) -> Option<[Tree; 2]> {
        let levels = self.levels - 1;
        let roots = [self.root + 1, self.root + (1 << levels)];
        (levels > 0).then(|| roots.map(|root| Tree { root, levels }))
    }

    /// Returns whether `nodes` contain a path from the root to a leaf, or its replacement.
    fn has_path(&self, nodes: NodeSet) -> bool {
        match self.subtrees() {
            None => nodes.contains(self.root),
            Some(subtrees) if nodes.contains(self.root) => subtrees.iter().any(|tree| tree.has_path(nodes)),
            Some(subtrees) => subtrees.iter().all(|tree| tree.has_path(nodes)),
        }
    }

    /// Returns the same condition as thresholds: two of the root, the left subtree and the right subtree.
    fn to_rule(&self) -> Rule {
        let root = Rule::Node(self.root);
        match self.subtrees() {
            None => root,
            Some([left, right]) => Rule::at_least(2, [root, left.to_rule(), right.to_rule()]),
        }
    }
}

// Any two quorums of a tree intersect, so both phases use the same ones.
impl QuorumSystem for Tree {
    fn universe(&self) -> NodeSet {
        let size = (1 << self.levels) - 1;
        (self.root..self.root + size).collect()
    }

    fn is_quorum(&self, _: Phase, acks: NodeSet) -> bool {
        self.has_path(acks)
    }

    fn rule(&self, _: Phase) -> Cow<'_, Rule> {
        Cow::Owned(self.to_rule())
    }
}

fn main() -> ExitCode {
    let tree = Tree { root: 0, levels: 3 };
    let nodes = [1, 2, 3, 4, 5, 6, 7].map(NodeId);
    match CheckedSystem::new(&tree, &nodes) {
        Ok(system) => {
            eprintln!(
                "The quorums intersect, and is_quorum agrees with the rule on {}.",
                system.coverage()
            );
            println!("{system}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
