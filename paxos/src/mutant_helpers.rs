//! Helpers for the mutants that need more than one line. Only test builds contain them.

use alloc::vec::Vec;

use quorum::{Configuration, NodeSet, Phase};

use crate::ballot::Slot;
use crate::context::Context;
use crate::message::MemberId;

impl Context {
    /// Truncates `peers` to the shortest prefix that forms a phase-2 quorum with this node.
    pub(crate) fn thrifty(&self, mut peers: Vec<MemberId>) -> Vec<MemberId> {
        let enough = |count: &usize| {
            let some = peers[..*count].iter().copied().chain([self.me()]);
            self.have_quorum(Phase::Two, &some.collect::<Vec<_>>())
        };
        peers.truncate((0..peers.len()).find(enough).unwrap_or(peers.len()));
        peers
    }

    /// Returns the last of the consecutive slots after `slot`, up to `last`, that have a value, whether or not it is
    /// chosen.
    pub(crate) fn voted_up_to(&self, mut slot: Slot, last: Slot) -> Slot {
        while slot < last && self.log.value(slot.next()).is_some() {
            slot = slot.next();
        }
        slot
    }
}

/// Adds a vote for a member that has not voted.
pub(crate) fn invent_vote(configuration: &Configuration, votes: &mut NodeSet) {
    let absent = (0..configuration.members().len() as u8).find(|index| !votes.contains(*index));
    votes.extend(absent);
}

/// Returns `counted` plus one member of `others`.
pub(crate) fn and_one_of(counted: NodeSet, others: NodeSet) -> NodeSet {
    let one = others.iter().take(1);
    one.fold(counted, |all, index| all | NodeSet::single(index))
}
