//! The mutants that need more than one line. No build but a test's contains it.

use alloc::vec::Vec;

use quorum::{Configuration, NodeSet, Phase};

use crate::ballot::Slot;
use crate::context::Context;
use crate::message::MemberId;

impl Context {
    /// So few of these that they are a phase-2 quorum with this node.
    pub(crate) fn thrifty(&self, mut peers: Vec<MemberId>) -> Vec<MemberId> {
        let enough = |count: &usize| {
            let some = peers[..*count].iter().copied().chain([self.me()]);
            self.have_quorum(Phase::Two, &some.collect::<Vec<_>>())
        };
        peers.truncate((0..peers.len()).find(enough).unwrap_or(peers.len()));
        peers
    }

    /// How far the log goes on without gaps, chosen or not.
    pub(crate) fn voted_up_to(&self, mut slot: Slot, last: Slot) -> Slot {
        while slot < last && self.log.value(slot.next()).is_some() {
            slot = slot.next();
        }
        slot
    }
}

/// Counts a vote of a member that gave none.
pub(crate) fn invent_vote(configuration: &Configuration, votes: &mut NodeSet) {
    let absent = (0..configuration.members().len() as u8).find(|index| !votes.contains(*index));
    votes.extend(absent);
}

/// These, and one of the others.
pub(crate) fn and_one_of(counted: NodeSet, others: NodeSet) -> NodeSet {
    let one = others.iter().take(1);
    one.fold(counted, |all, index| all | NodeSet::single(index))
}
