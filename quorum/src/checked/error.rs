//! The reasons why a cluster cannot run an implementation of a quorum system.

use crate::clause_text::{MAX_CLAUSES, MAX_LEVELS};
use crate::{NodeId, NodeSet, Phase, RuleError};
use core::fmt;

/// Why [`CheckedSystem::new`](crate::CheckedSystem::new) rejects a quorum system. Members have the indexes that the
/// implementation uses, displayed as `#0`.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
#[non_exhaustive]
pub enum CheckError {
    /// A member of the universe has no node number, or the number 0.
    MissingNode {
        /// The member.
        member: u8,
    },
    /// Two members have the same node number.
    DuplicateNode {
        /// The number.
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
        members: NodeSet,
        /// The result of `is_quorum` for that set. The rule has the opposite result.
        is_quorum: bool,
    },
    /// Members of the universe occur in neither rule, which a configuration does not allow for voters.
    UnusedMembers {
        /// The members.
        members: NodeSet,
    },
    /// The system is unsafe: these two quorums share no member.
    Disjoint {
        /// A phase 1 quorum.
        phase1: NodeSet,
        /// A phase 2 quorum.
        phase2: NodeSet,
    },
    /// The search reached its limit with neither a proof nor a counterexample.
    Unproven {
        /// The number of partial assignments in the search.
        examined: u64,
    },
}

impl fmt::Display for CheckError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            CheckError::MissingNode { member } => write!(f, "member #{member} needs a node number of at least 1"),
            CheckError::DuplicateNode { node } => write!(f, "two members have the node number {node}"),
            CheckError::InvalidRule { phase, error } => write!(f, "the rule of {phase} is invalid: {error}"),
            CheckError::TooLarge => write!(
                f,
                "the expression has more than {MAX_CLAUSES} terms or more than {MAX_LEVELS} levels"
            ),
            CheckError::Mismatch {
                phase,
                members,
                is_quorum,
            } => {
                let (accepts, rejects) = if is_quorum {
                    ("is_quorum", "the rule")
                } else {
                    ("the rule", "is_quorum")
                };
                let members = Members(members);
                write!(f, "in {phase}, {accepts} accepts {members}, but {rejects} does not")
            }
            CheckError::UnusedMembers { members } => {
                write!(f, "the members {} occur in neither rule", Members(members))
            }
            CheckError::Disjoint { phase1, phase2 } => write!(
                f,
                "phase 1 quorum {} and phase 2 quorum {} are disjoint",
                Members(phase1),
                Members(phase2)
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

/// Displays a set as `{#0, #2}`, so that its indexes are not mistaken for node numbers.
struct Members(NodeSet);

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (position, member) in self.0.iter().enumerate() {
            let comma = if position == 0 { "" } else { ", " };
            write!(f, "{comma}#{member}")?;
        }
        f.write_str("}")
    }
}
