//! Witnesses: the node of a client far from the leader receives the votes directly (rule C5).
//!
//! Such a client's command normally crosses the wide-area network four times: to the leader, as a proposal to the
//! members, as votes back to the leader, and as the commit to the client's node. But that node receives the proposal
//! anyway, and the members can send it their votes too. So it learns that its command is chosen without waiting for the
//! leader's commit.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorum::{NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::context::Context;
use crate::leader::LeaderState;
use crate::local_reads::ReadLeaseState;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::value::Value;

/// The votes that a node has received as a witness.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Witness {
    /// For each slot above the chosen prefix: the highest ballot with a vote, and the members that voted in that
    /// ballot.
    votes: BTreeMap<Slot, (Ballot, NodeSet)>,
}

impl LeaderState {
    /// C5: returns the witnesses for a value: the distant members whose clients wait for it, and those whose next
    /// request will probably have to wait for it. The latter matter only if a commit takes long.
    ///
    /// There are none under a leader lease, because the leader then serves reads alone and must be the first to know
    /// what is chosen (D5). The same holds while read leases are valid (D11).
    ///
    /// C8: a configuration change has none either. A node that learned it first could be elected by the new members,
    /// while this leader still confirms reads with the old ones only (D1).
    pub(crate) fn witnesses(
        &self,
        cx: &Context,
        leases: &ReadLeaseState,
        value: &Value,
        far_origins: &[MemberId],
    ) -> Vec<MemberId> {
        if matches!(value, Value::Reconfigure(_)) && !mutated(Mutant::ChangeWitnessed) {
            return Vec::new();
        }
        if cx.lease().is_some() || (leases.granted_for(cx).is_some() && !mutated(Mutant::WitnessWhileLending)) {
            return Vec::new();
        }

        let mut witnesses = far_origins.to_vec();
        let add = |witnesses: &mut Vec<MemberId>, member| {
            if !witnesses.contains(&member) && self.commits_across_regions(cx) {
                witnesses.push(member);
            }
        };
        for writer in self.far_clients.frequent_writers() {
            add(&mut witnesses, writer);
        }

        // D2: reads wait for an unchosen slot only if it has witnesses.
        if !witnesses.is_empty() {
            for reader in self.far_clients.frequent_readers() {
                add(&mut witnesses, reader);
            }
        }
        witnesses
    }
}

impl Context {
    /// Returns the distant members at which clients are waiting for commands in `value`.
    pub(crate) fn far_origins(&self, value: &Value) -> Vec<MemberId> {
        let Value::Commands(batch) = value else {
            return Vec::new();
        };

        let mut members = self.peers();
        members.retain(|peer| self.is_distant(*peer));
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
    /// C5: records a member's vote in another leader's ballot. Returns whether the vote counts.
    pub(crate) fn record_vote(&mut self, cx: &Context, from: MemberId, ballot: Ballot, slot: Slot) -> bool {
        // R1: the configuration is known only for the slots within the window.
        let is_in_window = cx.log.chosen() < slot && slot <= cx.log.chosen().plus(cx.configurations.alpha());
        let Some(index) = index_of(cx.configurations.of(slot), from) else {
            return false;
        };
        if !is_in_window {
            return false;
        }

        // Votes of different ballots may be for different values, so they never add up to a quorum.
        let (highest, voters) = self.votes.entry(slot).or_default();
        if ballot > *highest && !mutated(Mutant::VotesMixed) {
            *highest = ballot;
            *voters = NodeSet::EMPTY;
        }
        if ballot != *highest && !mutated(Mutant::VotesMixed) {
            return false;
        }

        *highest = ballot;
        voters.insert(index);
        true
    }

    /// C5: returns whether a phase-2 quorum's votes for this slot and ballot were received. R6: the result is false if
    /// the slot's configuration is retired, because its voters are then unknown. This node may learn of the retirement
    /// before it has learned the slot.
    pub(crate) fn is_witnessed(&self, cx: &Context, slot: Slot, ballot: Ballot) -> bool {
        let Some((voted, voters)) = self.votes.get(&slot) else {
            return false;
        };
        *voted == ballot
            && (cx.configurations.covers(slot) || mutated(Mutant::RetiredCounted))
            && cx.configurations.of(slot).is_quorum(Phase::Two, *voters)
    }

    /// Drops the votes for slots that are now in the chosen prefix.
    pub(crate) fn forget_witnessed(&mut self, cx: &Context) {
        if !self.votes.is_empty() {
            self.votes = self.votes.split_off(&cx.log.chosen().next());
        }
    }
}
