//! A full disk, and a stalled one: the restrictions of this node (rule E5, because of A3).
//!
//! Promises and votes need records. Without space for records an acceptor does not promise, vote or stand, and a leader
//! gives way. Tasks without new records continue: it follows, serves its log to peers, and serves reads of its applied state.
//! A leader whose own disk stalls gives way as well, if the others can elect another: it could lead, but everything that
//! needs its own copy, its state machine first of all, would wait for that disk.
//!
//! A leader without space tells its followers, which stop waiting for it, and the clients that it refuses.

use core::time::Duration;

use crate::context::Context;
use crate::effect::{DiskSpace, Refusal, WriteId};
use crate::election::Role;
use crate::event::Event;
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// How many election timeouts a write of a leader may take.
const STALL_TIMEOUTS: u32 = 2;

/// The state of this node's own disk.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Space {
    level: DiskSpace,
    /// A write that is not durable yet, and when it was made, or was next in turn.
    oldest: Option<(WriteId, Time)>,
}

impl Space {
    pub(crate) fn is_exhausted(&self) -> bool {
        self.level == DiskSpace::Exhausted
    }

    /// A write is made.
    pub(crate) fn note_write(&mut self, id: WriteId, now: Time) {
        self.oldest.get_or_insert((id, now));
    }

    /// Every write up to `id` is durable. Of those after it, up to `last`, it is only known that they were made before now.
    pub(crate) fn note_persisted(&mut self, id: WriteId, last: WriteId, now: Time) {
        if self.oldest.is_some_and(|(oldest, _)| oldest <= id) {
            let next = WriteId(id.0 + 1);
            self.oldest = (next <= last).then_some((next, now));
        }
    }
}

impl Context {
    /// Whether records can be written.
    pub(crate) fn has_space(&self) -> bool {
        !self.space.is_exhausted() || mutated(Mutant::SpaceIgnored)
    }

    /// Whether there is room for what is kept as a favour to peers.
    pub(crate) fn has_ample_space(&self) -> bool {
        self.space.level == DiskSpace::Ample
    }

    /// How long the oldest write that is not durable has taken.
    fn write_age(&self) -> Duration {
        self.space
            .oldest
            .map_or(Duration::ZERO, |(_, since)| self.now.since(since))
    }

    /// Whether this node's disk takes so long that another should lead.
    pub(crate) fn is_stalled(&self) -> bool {
        self.write_age() > self.silence() * STALL_TIMEOUTS
    }
}

impl Replica {
    /// The driver says how much room there is.
    pub(crate) fn on_space(&mut self, level: DiskSpace) {
        let before = self.cx.space.is_exhausted();
        self.cx.space.level = level;
        if level != DiskSpace::Ample {
            // C4, at once: the room is needed.
            self.trimming.trim(&mut self.cx, &self.reconfiguration);
        }
        if before == self.cx.space.is_exhausted() {
            return;
        }
        if before {
            self.cx.event(Event::SpaceRegained);
            self.election.await_leader(&mut self.cx);
        } else {
            self.cx.event(Event::SpaceExhausted);
            if self.cx.has_space() {
                return;
            }
            self.proposals.refuse_own(&mut self.cx, Refusal::NoSpace);
            self.make_room();
            self.hand_in();
        }
    }

    /// E5: a leader whose disk stalls gives way, if another can be elected without it.
    pub(crate) fn check_stall(&mut self) {
        if let Some(leading) = self.role.leading()
            && self.cx.is_stalled()
            && leading.best_successor(&self.cx, u32::MAX).is_some()
        {
            self.cx.event(Event::Stalled {
                since: self.cx.write_age(),
            });
            self.hand_in();
        }
    }

    /// Leads and stands no more. The followers of a leader are told not to wait for it (E3).
    pub(crate) fn hand_in(&mut self) {
        if let Some(mut reign) = self.reign() {
            reign.resign();
        }
        if !matches!(self.role, Role::Follower) {
            self.give_way();
        }
    }
}
