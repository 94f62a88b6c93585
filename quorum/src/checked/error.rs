//! The reasons why a cluster cannot run an implementation of a quorum system.

use crate::clause_text::{MAX_CLAUSES, MAX_LEVELS};
use crate::{NodeId, Phase, RuleError};
use alloc::vec::Vec;
use core::fmt;

/// Why [`CheckedSystem::new`](crate::CheckedSystem::new) rejects a quorum system. Members are named by the node
/// numbers that were passed to it.
#[derive(Clone, Eq, PartialEq, Debug)]
#[non_exhaustive]
pub enum CheckError {
    /// A member has no node number, or the number 0.
    MissingNode {
        /// The member's index.
        member: u8,
    },
    /// Two members have the same node number.
    DuplicateNode {
        /// The number.
        node: NodeId,
    },
    /// A rule names a member that is not in the universe.
    ForeignNode {
        /// The phase of the rule.
        phase: Phase,
        /// The member's node number.
        node: NodeId,
    },
    /// A rule is malformed.
    InvalidRule {
        /// The phase of the rule.
        phase: Phase,
        /// What is wrong with it.
        error: RuleError,
    },
    /// The expression has more terms or levels than a node accepts.
    TooLarge,
    /// `is_quorum` and `rule` disagree.
    Mismatch {
        /// The phase in which they disagree.
        phase: Phase,
        /// A set on which they disagree.
        nodes: Vec<NodeId>,
        /// The result of `is_quorum` for that set. The rule has the opposite result.
        is_quorum: bool,
    },
    /// Members of the universe occur in neither rule, which a configuration does not allow for voters.
    UnusedNodes {
        /// Their node numbers.
        nodes: Vec<NodeId>,
    },
    /// The system is unsafe: these two quorums share no member.
    Disjoint {
        /// A phase 1 quorum.
        phase1: Vec<NodeId>,
        /// A phase 2 quorum.
        phase2: Vec<NodeId>,
    },
    /// The search reached its limit with neither a proof nor a counterexample.
    Unproven {
        /// The number of partial assignments in the search.
        examined: u64,
    },
}

impl fmt::Display for CheckError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckError::MissingNode { member } => write!(
                f,
                "the member with the index {member} needs a node number of at least 1"
            ),
            CheckError::DuplicateNode { node } => write!(f, "two members have the node number {node}"),
            CheckError::ForeignNode { phase, node } => {
                write!(f, "the rule of {phase} names node {node}, which is not in the universe")
            }
            CheckError::InvalidRule { phase, error } => write!(f, "the rule of {phase} is invalid: {error}"),
            CheckError::TooLarge => write!(
                f,
                "the expression has more than {MAX_CLAUSES} terms or more than {MAX_LEVELS} levels"
            ),
            CheckError::Mismatch {
                phase,
                nodes,
                is_quorum,
            } => {
                let (accepts, rejects) = if *is_quorum {
                    ("is_quorum", "the rule")
                } else {
                    ("the rule", "is_quorum")
                };
                let nodes = Nodes(nodes);
                write!(
                    f,
                    "in {phase}, {accepts} accepts the nodes {nodes}, but {rejects} does not"
                )
            }
            CheckError::UnusedNodes { nodes } => {
                write!(f, "the nodes {} occur in neither rule", Nodes(nodes))
            }
            CheckError::Disjoint { phase1, phase2 } => write!(
                f,
                "phase 1 quorum {} and phase 2 quorum {} are disjoint",
                Nodes(phase1),
                Nodes(phase2)
            ),
            CheckError::Unproven { examined } => write!(
                f,
                "the intersection of the quorums was not proved in {examined} steps; repeat fewer members, or use \
                 the dual of phase 2 for phase 1"
            ),
        }
    }
}

impl core::error::Error for CheckError {}

/// Returns the node numbers of `members` in ascending order.
pub(super) fn node_numbers(members: impl IntoIterator<Item = u8>, nodes: &[NodeId]) -> Vec<NodeId> {
    let mut numbers = Vec::from_iter(members.into_iter().map(|member| nodes[usize::from(member)]));
    numbers.sort();
    numbers
}

/// Displays a set as `{1, 3}`.
struct Nodes<'a>(&'a [NodeId]);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.iter().map(|node| node.0)).finish()
    }
}
