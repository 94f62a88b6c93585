//! Whether this node is fit to lead, which means that it could propose now (rule E15).
//!
//! A leader that cannot propose still sends heartbeats, so no election replaces it. Therefore a node that is not fit
//! is not chosen as a successor, lets others campaign first, and as the leader gives way to one that is fit.

use core::time::Duration;

use crate::context::Context;
use crate::event::Event;
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::time::Time;

/// A leader proposes nothing while its own state machine is this many windows behind.
const MAX_UNAPPLIED_WINDOWS: u64 = 4;

/// Measures for how long this node's storage has not kept up.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct StorageWait {
    since: Option<Time>,
}

impl StorageWait {
    /// Must be called before the leader proposes, because a busy leader proposes until it has to wait again.
    pub(crate) fn update(&mut self, cx: &Context) {
        if cx.storage_keeps_up() {
            self.since = None;
        } else if self.since.is_none() {
            self.since = Some(cx.now);
        }
    }

    fn duration(&self, cx: &Context) -> Duration {
        self.since.map_or(Duration::ZERO, |since| cx.now.since(since))
    }
}

impl Context {
    /// Returns whether the journal (E6) and the state machine (L8) can take another value.
    pub(crate) fn storage_keeps_up(&self) -> bool {
        let limit = self
            .log
            .applied()
            .plus(MAX_UNAPPLIED_WINDOWS * self.configurations.alpha());
        !self.is_backlogged() && (self.log.chosen() <= limit || mutated(Mutant::MachineOutrun))
    }
}

impl Replica {
    /// Returns whether this node could campaign, and then propose without waiting for its storage.
    pub(crate) fn is_fit_to_lead(&self) -> bool {
        self.is_possible_successor() && (self.cx.storage_keeps_up() || mutated(Mutant::BackloggedSuccessor))
    }

    /// Returns whether this node is fit, except for a backlog that has only just begun. A burst of writes must not
    /// abort a transfer, whose pause lets the successor catch up.
    pub(crate) fn is_possible_successor(&self) -> bool {
        let has_lasted = self.storage_wait.duration(&self.cx) > self.cx.effective_timeout();
        self.can_campaign() && !self.cx.is_stalled() && (!has_lasted || mutated(Mutant::BackloggedSuccessor))
    }

    /// Transfers leadership if this leader's storage has stalled. A leader that could not finish the transfer steps
    /// down as soon as its successor has won the pre-vote (E11).
    pub(crate) fn check_stall(&mut self) {
        let mut since = self.storage_wait.duration(&self.cx).max(self.cx.write_age());
        wrong!(BackloggedLeaderStays => since = self.cx.write_age());
        if since > self.cx.stall_timeout()
            && let Some(mut leader_cx) = self.leader_context()
            && leader_cx.transfer_for_stall()
            && (leader_cx.cx.is_stalled() || leader_cx.leading.is_recovering())
        {
            self.cx.event(Event::Stalled { since });
            self.resign();
        }
    }
}
