//! Writes whose client has gone, because it has cancelled the call or timed out (rules X6, X7).
//!
//! The client may since have written a newer value through another node, so its node never sends the request again
//! (X6). A copy may still be in the leader's queue, or in a connection that delivers it when a partition heals. So the
//! node also withdraws a forwarded request, in the control stream, which overtakes the request (X7).
//!
//! The outcome of a request that was sent stays unknown, so a withdrawal may be lost or ignored.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorum::NodeId;

use crate::context::Context;
use crate::effect::RequestId;
use crate::message::Withdraw;
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::value::CommandId;
use crate::wire::Message;

/// The number of withdrawals that a node remembers.
const MAX_WITHDRAWALS: usize = 1024;

/// X7: the requests that peers have recently withdrawn.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Withdrawals {
    /// The first request of each range, with the sequence number of its last one.
    ranges: BTreeMap<CommandId, u64>,
    /// The keys of `ranges`, oldest first.
    order: VecDeque<CommandId>,
    has_new: bool,
}

impl Withdrawals {
    pub(crate) fn record(&mut self, origin: NodeId, withdraw: Withdraw) {
        let first = CommandId {
            origin,
            boot: withdraw.boot,
            sequence: withdraw.first,
        };
        if self.ranges.insert(first, withdraw.last).is_none() {
            self.order.push_back(first);
        }

        if self.order.len() > MAX_WITHDRAWALS
            && let Some(oldest) = self.order.pop_front()
        {
            self.ranges.remove(&oldest);
        }
        assert!(
            self.order.len() == self.ranges.len(),
            "{} of {} withdrawals can be evicted",
            self.order.len(),
            self.ranges.len()
        );

        self.has_new = true;
    }

    pub(crate) fn contains(&self, id: CommandId) -> bool {
        let mut of_process = self.ranges.range(CommandId { sequence: 0, ..id }..=id);
        of_process.next_back().is_some_and(|(_, last)| id.sequence <= *last) && !mutated(Mutant::WithdrawalIgnored)
    }

    /// Returns whether a withdrawal has arrived since the last call.
    pub(crate) fn take_has_new(&mut self) -> bool {
        core::mem::take(&mut self.has_new)
    }
}

impl Context {
    /// X7: withdraws requests, given as ascending sequence numbers with the nodes to which they were forwarded.
    pub(crate) fn send_withdrawals(&mut self, requests: &[(u64, NodeId)]) {
        for run in requests.chunk_by(|(sequence, leader), next| (sequence + 1, *leader) == *next) {
            let (first, leader) = run[0];
            let (last, _) = run[run.len() - 1];
            let boot = self.options.boot;
            for peer in self.peers().into_iter().filter(|peer| peer.node == leader) {
                self.send(peer, Message::Withdraw(Withdraw { boot, first, last }));
            }
        }
    }
}

impl Replica {
    /// X6: stops proposing and forwarding these requests, whose clients have gone.
    pub(crate) fn on_cancel(&mut self, requests: &[RequestId]) {
        let sequences: BTreeSet<u64> = requests.iter().map(|id| id.0).collect();
        let forwarded: Vec<_> = sequences
            .iter()
            .filter_map(|sequence| Some((*sequence, self.proposals.outstanding.cancel(*sequence)?)))
            .collect();
        self.cx.send_withdrawals(&forwarded);

        let me = self.cx.me().node;
        self.drop_queued(|id, _| id.origin == me && sequences.contains(&id.sequence));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_withdrawal_covers_one_range_of_one_process_until_newer_ones_replace_it() {
        let range = |first, last| Withdraw { boot: 1, first, last };
        let id = |node, boot, sequence| CommandId {
            origin: NodeId(node),
            boot,
            sequence,
        };
        let mut withdrawals = Withdrawals::default();
        withdrawals.record(NodeId(1), range(3, 4));
        let covered = [2, 3, 4, 5].map(|sequence| withdrawals.contains(id(1, 1, sequence)));
        assert_eq!(covered, [false, true, true, false]);
        assert!(!withdrawals.contains(id(2, 1, 3)) && !withdrawals.contains(id(1, 2, 3)));
        for sequence in (10..).take(MAX_WITHDRAWALS) {
            withdrawals.record(NodeId(1), range(sequence, sequence));
        }
        assert!(!withdrawals.contains(id(1, 1, 3)) && withdrawals.contains(id(1, 1, 10)));
    }
}
