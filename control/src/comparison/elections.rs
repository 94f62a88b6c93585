//! Tracks the slots in which a new leader may have proposed an earlier vote again (C18).
//!
//! Phase 1 takes a value from a single vote. If that vote is corrupted, a majority can choose the wrong value in a slot
//! whose right value another replica has already applied. Such a majority says nothing against that replica.

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{Comparator, Standing};
use crate::mutant::{ControlMutant, mutated};

/// What a replica knows about the slots that elections have decided. All of them only grow.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ElectionSlots {
    /// The last slot for which any replica is known to have reported a vote in a promise.
    reported: u64,
    /// The end of the last new leader's first window. It is used while a member that may know of later votes is down.
    window_end: u64,
    /// The slot up to which this replica's digest has matched that of a majority. It ends at the later of the above.
    matched: u64,
}

impl ElectionSlots {
    fn last(self) -> u64 {
        self.reported.max(self.window_end)
    }
}

impl Comparator {
    /// Records a promise that this replica sends or receives. `last_vote` is its last vote that is not a no-op, and
    /// `window_end` the last slot that the new leader may propose at once. Returns whether the record must be stored
    /// before the journal's next write.
    pub fn on_promise(&mut self, last_vote: Option<u64>, window_end: u64) -> bool {
        let slots = &mut self.record.elections;
        slots.window_end = slots.window_end.max(window_end);

        if let Some(slot) = last_vote
            && slot > slots.reported
        {
            slots.reported = slot;
            return true;
        }
        false
    }

    /// Adopts what the peers know about elections.
    pub(super) fn merge_election_slots(&mut self) {
        let own = &mut self.record.elections;
        for report in self.reports.values() {
            own.reported = own.reported.max(report.elections.reported);
            own.window_end = own.window_end.max(report.elections.window_end);
        }
    }

    /// Records that this replica's digest at `slot` is that of a majority.
    pub(super) fn record_match(&mut self, slot: u64) {
        let slots = &mut self.record.elections;
        // Without this limit, every round would change the stored record.
        slots.matched = slots.matched.max(slot.min(slots.last()));
    }

    /// Returns the slots of elections at which some replica has yet to match.
    pub(super) fn list_unmatched_slots(&self) -> impl Iterator<Item = u64> {
        let own = self.record.elections;
        let of_peers = self.reports.values().map(|report| report.elections.matched);
        let matched = of_peers.fold(own.matched, u64::min);
        [own.reported, own.window_end]
            .into_iter()
            .filter(move |slot| *slot > matched)
    }

    /// C18: returns whether a re-proposed vote may be the reason why `replica` differs from a majority.
    pub(super) fn may_differ_by_election(&self, replica: NodeId) -> bool {
        let own = self.record.elections;
        let (matched, standing) = match self.reports.get(&replica) {
            Some(report) => (report.elections.matched, report.standing),
            None => (own.matched, self.standing()),
        };

        // A member that is silent may know of later votes, so the whole first window is then in doubt.
        let do_all_report = self.peers.iter().all(|peer| self.reports.contains_key(peer));
        let last = if do_all_report { own.reported } else { own.last() };
        // A later election does not reopen a decided mismatch.
        matched < last && standing != Standing::Outvoted && !mutated(ControlMutant::ReproposedVoteOutvotes)
    }
}
