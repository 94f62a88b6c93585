//! Handles a full or stalled disk (rule E5, which follows from A3).
//!
//! Promises and votes need journal records. So with a full disk, a node does not promise, vote or campaign, and a
//! leader steps down. Work that needs no new records continues: the node follows the leader, serves its log to peers,
//! and serves reads from its applied state. A read that needs a slot which the node lacks is rejected at once.
//!
//! A leader whose disk stalls also steps down, if the other nodes can elect a new leader. It could still lead, but
//! everything that depends on its own journal, above all its state machine, would wait for the disk.
//!
//! A leader with a full disk notifies its followers, so that they stop waiting for it, and rejects its clients'
//! requests.

use core::time::Duration;

use crate::context::Context;
use crate::effect::{DiskSpace, RejectionReason, WriteId};
use crate::election::Role;
use crate::event::Event;
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// A disk counts as stalled when a write takes more than this many election timeouts.
const STALL_TIMEOUTS: u32 = 2;

/// The state of this node's own disk.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct DiskStatus {
    level: DiskSpace,
    /// The oldest write that is not durable, and when it was submitted or became the oldest.
    oldest: Option<(WriteId, Time)>,
}

impl DiskStatus {
    pub(crate) fn is_exhausted(&self) -> bool {
        self.level == DiskSpace::Exhausted
    }

    /// Records a newly submitted write.
    pub(crate) fn on_write(&mut self, id: WriteId, now: Time) {
        self.oldest.get_or_insert((id, now));
    }

    /// Records that the writes up to `id` are durable. The submission time of the later writes, up to `last`, is not
    /// tracked, so their age restarts at `now`.
    pub(crate) fn on_persisted(&mut self, id: WriteId, last: WriteId, now: Time) {
        if self.oldest.is_some_and(|(oldest, _)| oldest <= id) {
            let next = WriteId(id.0 + 1);
            self.oldest = (next <= last).then_some((next, now));
        }
    }
}

impl Context {
    /// Returns whether records can be written.
    pub(crate) fn has_space(&self) -> bool {
        !self.space.is_exhausted() || mutated(Mutant::SpaceIgnored)
    }

    /// Returns whether there is enough space to retain the log for peers that receive a snapshot.
    pub(crate) fn has_ample_space(&self) -> bool {
        self.space.level == DiskSpace::Ample
    }

    /// Returns how long the oldest write that is not durable has taken.
    pub(crate) fn write_age(&self) -> Duration {
        self.space
            .oldest
            .map_or(Duration::ZERO, |(_, since)| self.now.since(since))
    }

    /// Returns whether this node's disk is so slow that another node should lead.
    pub(crate) fn is_stalled(&self) -> bool {
        self.write_age() > self.stall_timeout()
    }

    /// Returns how long storage may make no progress before it counts as stalled.
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.effective_timeout() * STALL_TIMEOUTS
    }
}

impl Replica {
    /// Handles the driver's report of the free disk space.
    pub(crate) fn on_space(&mut self, level: DiskSpace) {
        let was_exhausted = self.cx.space.is_exhausted();
        self.cx.space.level = level;

        if level != DiskSpace::Ample {
            // C4: trim immediately to free space.
            self.trimming.trim(&mut self.cx, &self.reconfiguration);
        }

        if was_exhausted == self.cx.space.is_exhausted() {
            return;
        }
        if was_exhausted {
            self.cx.event(Event::SpaceRegained);
            self.election.reset_timeout(&mut self.cx);
        } else {
            self.cx.event(Event::SpaceExhausted);
            if self.cx.has_space() {
                return;
            }

            self.proposals.reject_own(&mut self.cx, RejectionReason::NoSpace);
            self.abort_snapshot_for_space();
            self.resign();
        }
    }

    /// Stops leading or campaigning. A leader first notifies its followers, so that they do not wait for it (E3).
    pub(crate) fn resign(&mut self) {
        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.resign();
        }
        if !matches!(self.role, Role::Follower) {
            self.become_follower();
        }
    }
}
