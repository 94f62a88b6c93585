//! Reads at every node: when nodes begin and stop to lend them, and the promise of each read lease.

use paxos::{Input, LendingOptions, Message, ServedBy, Slot};

use crate::judge::checker::{Verdict, lease};
use crate::judge::coverage::Sometimes;
use crate::seat::Seat;

use super::event::Happening;
use super::{Cluster, Phase};

impl Cluster {
    pub(super) fn lending_options(&self, seat: Seat) -> LendingOptions {
        let (Some(lending), Some(lease)) = (self.plan.lending, self.plan.tenure.lease) else {
            return LendingOptions::default();
        };
        LendingOptions {
            lease,
            heartbeat_interval: self.plan.tuning.heartbeat_interval * 3 / 4,
            margin: lending.margin,
            farthest: lending.farthest,
            has_lent: self.nodes[seat.index()].has_lent,
        }
    }

    /// A new process hears from its state a little later that it reads everywhere.
    pub(super) fn begin_lending(&mut self, seat: Seat) {
        if self.plan.lending.is_some_and(|lending| !lending.old.contains(seat.0)) {
            let span = self.random.lending.exponential(self.plan.tuning.heartbeat_interval);
            self.later_at(span, seat, Happening::Reads { everywhere: true });
        }
    }

    pub(super) fn on_reads(&mut self, seat: Seat, everywhere: bool) {
        let Some(lending) = self.plan.lending else { return };
        self.nodes[seat.index()].has_lent = true;
        self.step(seat, Input::ReadEverywhere(everywhere.then_some(lending.write_within)));
        if let Some(mean) = lending.switch.filter(|_| self.phase == Phase::Storm) {
            let span = self
                .random
                .lending
                .exponential(if everywhere { mean } else { mean / 4 });
            let everywhere = !everywhere;
            self.later_at(span, seat, Happening::Reads { everywhere });
        }
    }

    /// Whether a message is not sent, because the receiver's build does not know it.
    pub(super) fn is_too_new(&self, message: &Message, to: Seat) -> bool {
        matches!(message, Message::ReadLease(_)) && self.plan.lending.is_some_and(|lending| lending.old.contains(to.0))
    }

    /// A node may apply this slot from now on.
    pub(super) fn judge_shown(&mut self, slot: Slot) -> Verdict {
        if slot <= self.shown {
            return Ok(());
        }
        self.shown = slot;
        Seat::all(self.nodes.len()).try_for_each(|seat| self.judge_read_lease(seat))
    }

    /// D10: as if a client read at this node now, even if it is frozen.
    pub(super) fn judge_read_lease(&mut self, seat: Seat) -> Verdict {
        let process = self.nodes[seat.index()].process.as_ref();
        match process.and_then(|process| process.replica.read_lease(process.clock.read(self.now))) {
            Some(prefix) => self.oracle.judge(lease::on_read_lease(seat, prefix, self.shown)),
            None => Ok(()),
        }
    }

    pub(super) fn note_served(&mut self, by: ServedBy) {
        self.tally.sometimes.hit(match by {
            ServedBy::Itself => Sometimes::ReadAlone,
            ServedBy::ItselfLater => Sometimes::ReadAloneLater,
            ServedBy::Leader => Sometimes::ReadUnlent,
        });
    }
}
