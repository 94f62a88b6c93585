//! The interface that the protocol uses to check whether a set of votes is a quorum.

use crate::compiled::CompiledRule;
use crate::{NodeSet, Rule, RuleError};
use alloc::borrow::Cow;
use core::fmt;

/// The two kinds of quorum of Flexible Paxos: every phase 1 quorum must intersect every phase 2 quorum. Two quorums of the same
/// phase need not intersect.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub enum Phase {
    /// Electing a leader: promises.
    One,
    /// Choosing a value: votes.
    Two,
}

impl Phase {
    /// Both phases, in order.
    pub const BOTH: [Phase; 2] = [Phase::One, Phase::Two];

    /// 0 for phase 1, 1 for phase 2.
    pub(crate) const fn position(self) -> usize {
        match self {
            Phase::One => 0,
            Phase::Two => 1,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phase::One => "phase 1",
            Phase::Two => "phase 2",
        })
    }
}

/// The current result of a vote.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub enum VoteResult {
    /// A quorum has acknowledged.
    Won,
    /// So many members have rejected that no quorum is possible any more.
    Lost,
    /// The vote is still undecided.
    Pending,
}

/// Defines which sets of members are quorums in each phase.
///
/// An implementation must be monotone (a quorum stays one with more members), must never accept the empty set, and must ignore members outside
/// its universe. All other methods follow from `is_quorum`, so do not override the provided ones.
///
/// To run an implementation in a cluster, pass it to [`CheckedSystem::new`](crate::CheckedSystem::new).
pub trait QuorumSystem: Send + Sync + fmt::Debug {
    /// Returns the members that count in quorums.
    fn universe(&self) -> NodeSet;

    /// Returns whether `acks` contains a quorum of `phase`.
    fn is_quorum(&self, phase: Phase, acks: NodeSet) -> bool;

    /// Returns the quorums of `phase` as a tree of thresholds. It must accept the same sets as `is_quorum`.
    fn rule(&self, phase: Phase) -> Cow<'_, Rule>;

    /// Returns whether `acks` contains a phase 1 quorum.
    fn is_phase1_quorum(&self, acks: NodeSet) -> bool {
        self.is_quorum(Phase::One, acks)
    }

    /// Returns whether `acks` contains a phase 2 quorum.
    fn is_phase2_quorum(&self, acks: NodeSet) -> bool {
        self.is_quorum(Phase::Two, acks)
    }

    /// Returns the current result of a vote. A member in both sets counts as acknowledged, because acknowledgements are
    /// final.
    fn verdict(&self, phase: Phase, acks: NodeSet, nacks: NodeSet) -> VoteResult {
        if self.is_quorum(phase, acks) {
            VoteResult::Won
        } else if self.is_quorum(phase, self.universe().minus(nacks) | acks) {
            VoteResult::Pending
        } else {
            VoteResult::Lost
        }
    }

    /// Returns the highest log index that a quorum has reached: the largest `v` such that the members with
    /// `indexes[i] >= v` contain a quorum. Returns 0 if there is none.
    ///
    /// `indexes[i]` is the log index of member `i`, and is 0 for members beyond the slice. Allocates nothing.
    fn committed_index(&self, phase: Phase, indexes: &[u64]) -> u64 {
        let mut order = [(0, 0); NodeSet::CAPACITY];
        let order = sorted_members(indexes, &mut order);
        let mut acks = NodeSet::EMPTY;
        for group in order.chunk_by(|a, b| a.0 == b.0).rev() {
            acks.extend(group.iter().map(|(_, member)| *member));
            if self.is_quorum(phase, acks) {
                return group[0].0;
            }
        }
        0
    }

    /// Returns a minimal quorum whose most expensive member is as cheap as possible. With equal costs the lower index
    /// is preferred, so the result is deterministic.
    ///
    /// `cost[i]` belongs to member `i`, in any unit. `u64::MAX`, or no entry, excludes a member. `None` if there is no
    /// quorum without excluded members. Allocates nothing.
    fn pick(&self, phase: Phase, cost: &[u64]) -> Option<NodeSet> {
        let mut order = [(0, 0); NodeSet::CAPACITY];
        let order = sorted_members(cost, &mut order);
        let mut chosen = NodeSet::EMPTY;
        let mut taken = 0;
        while !self.is_quorum(phase, chosen) {
            let (cost, member) = *order.get(taken)?;
            if cost == u64::MAX {
                return None;
            }
            chosen.insert(member);
            taken += 1;
        }
        for (_, member) in order[..taken].iter().rev() {
            let less = chosen.minus(NodeSet::single(*member));
            if self.is_quorum(phase, less) {
                chosen = less;
            }
        }
        Some(chosen)
    }
}

/// Returns pairs of a value and its member index, sorted by value and then by index.
fn sorted_members<'a>(values: &[u64], order: &'a mut [(u64, u8); NodeSet::CAPACITY]) -> &'a mut [(u64, u8)] {
    let count = values.len().min(NodeSet::CAPACITY);
    for (member, (slot, value)) in order.iter_mut().zip(values).enumerate() {
        *slot = (*value, member as u8);
    }
    let order = &mut order[..count];
    order.sort_unstable();
    order
}

/// A pair of rules, used for analysis and inside [`Configuration`](crate::Configuration). Each rule is well-formed, but
/// their quorums need not intersect; [`validity::intersection`](crate::validity::intersection) checks that.
#[derive(Clone, Debug)]
pub struct RuleSystem {
    universe: NodeSet,
    rules: [Rule; 2],
    compiled: [CompiledRule; 2],
}

impl RuleSystem {
    /// Returns the system with these rules over `universe`.
    ///
    /// # Errors
    /// [`RuleError`] if a rule has a member outside of the universe, cannot be satisfied, or is satisfied by the empty
    /// set.
    pub fn new(universe: NodeSet, phase1: Rule, phase2: Rule) -> Result<RuleSystem, RuleError> {
        phase1.check(universe)?;
        phase2.check(universe)?;
        let compiled = [CompiledRule::new(&phase1), CompiledRule::new(&phase2)];
        Ok(RuleSystem {
            universe,
            rules: [phase1, phase2],
            compiled,
        })
    }

    /// Returns the rule of a phase, borrowed.
    #[must_use]
    pub fn phase(&self, phase: Phase) -> &Rule {
        &self.rules[phase.position()]
    }
}

impl QuorumSystem for RuleSystem {
    fn universe(&self) -> NodeSet {
        self.universe
    }

    #[inline]
    fn is_quorum(&self, phase: Phase, acks: NodeSet) -> bool {
        self.compiled[phase.position()].is_satisfied(acks)
    }

    fn rule(&self, phase: Phase) -> Cow<'_, Rule> {
        Cow::Borrowed(self.phase(phase))
    }
}
