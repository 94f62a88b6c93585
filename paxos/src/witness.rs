//! Clients far from the leader: their node hears the votes itself (rule C5).
//!
//! A command of such a client travels to the leader, from there as a proposal to the members, their votes go back, and the leader announces
//! what is chosen: four times the long way. But the proposal comes to the client's node as well, and the votes can follow it there. So the
//! node knows after half of that way that its command is chosen.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorum::{NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::context::Context;
use crate::lending::Lending;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::value::Value;

/// It pays to tell a client's node of each vote if the way there and back takes longer than so many batches wait to fill.
const FAR: u32 = 4;

/// The votes that a node has heard of without leading.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Witness {
    /// For each slot above the chosen prefix the highest ballot, and its voters.
    votes: BTreeMap<Slot, (Ballot, NodeSet)>,
}

impl Context {
    /// C5: the members that hear of votes for a value besides the leader: the far ones whose clients wait for it. Under leases there are none: this
    /// leader answers reads by itself then, and must be the first to know what is chosen (D5). So it must while read leases run (D11).
    pub(crate) fn witnesses(&self, lending: &Lending, far_origins: &[MemberId]) -> Vec<MemberId> {
        if self.lease().is_some() || (lending.lent_for(self).is_some() && !mutated(Mutant::WitnessWhileLending)) {
            return Vec::new();
        }
        far_origins.to_vec()
    }

    /// The far members whose clients wait for `value`.
    pub(crate) fn far_origins(&self, value: &Value) -> Vec<MemberId> {
        let Value::Commands(batch) = value else {
            return Vec::new();
        };
        let mut members = self.peers();
        let far = self.options.batch_interval * FAR;
        members.retain(|peer| self.paths.relays(peer.node) && self.round_trip(peer.node) > far);
        if members.is_empty() {
            return Vec::new();
        }
        let mut origins: Vec<_> = batch.iter().map(|command| command.id.origin).collect();
        origins.sort_unstable();
        origins.dedup();
        members.retain(|peer| origins.binary_search(&peer.node).is_ok());
        members
    }
}

impl Witness {
    /// C5: a member has voted under another leader than this node. Returns whether the vote counts.
    pub(crate) fn hear_vote(&mut self, cx: &Context, from: MemberId, ballot: Ballot, slot: Slot) -> bool {
        // R1: of these slots the configuration is known.
        let known = cx.log.chosen() < slot && slot <= cx.log.chosen().plus(cx.configurations.alpha());
        let Some(index) = index_of(cx.configurations.of(slot), from).filter(|_| known) else {
            return false;
        };
        let heard = self.votes.entry(slot).or_default();
        if ballot > heard.0 && !mutated(Mutant::VotesMixed) {
            *heard = (ballot, NodeSet::EMPTY);
        }
        let counts = ballot == heard.0 || mutated(Mutant::VotesMixed);
        if counts {
            heard.0 = ballot;
            heard.1.insert(index);
        }
        counts
    }

    /// C5: whether a phase-2 quorum was heard to vote in this slot and ballot. R6: the voters of a slot whose configuration is retired are
    /// unknown, because this node may hear of the retirement before it has learned that slot.
    pub(crate) fn is_witnessed(&self, cx: &Context, slot: Slot, ballot: Ballot) -> bool {
        let heard = self.votes.get(&slot).filter(|(of, _)| *of == ballot);
        let heard = heard.filter(|_| cx.configurations.reach(slot) || mutated(Mutant::RetiredCounted));
        heard.is_some_and(|(_, voters)| cx.configurations.of(slot).is_quorum(Phase::Two, *voters))
    }

    /// The chosen prefix has grown.
    pub(crate) fn forget_witnessed(&mut self, cx: &Context) {
        if !self.votes.is_empty() {
            self.votes = self.votes.split_off(&cx.log.chosen().next());
        }
    }
}
