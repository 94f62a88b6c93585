//! Delays the erasure of a replica that has moved away until the archive no longer needs its journal (H12).
//!
//! There is no total time limit, because each request fails if it stalls (H11). Only the time after failures counts.

use std::time::Duration;

use paxos::Slot;
use status::NodeStatus;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::position::Position;
use super::relay::PublishedState;
use super::task::{Archiver, ArchiverRole, failure};
use crate::relay::messages::{Demand, PeerState, PreviousEnd};

/// How long attempts may fail without any progress in between.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The round after a single failure may be slow, but succeed.
const TOLERATED_FAILED_ROUNDS: u32 = 1;

impl Archiver {
    /// Uploads the last entries, or waits while the remaining replicas fetch them.
    pub(super) async fn hand_over_journal(&mut self, status: &NodeStatus) {
        let (mut furthest, mut failed_for, mut failed_at) = (self.handover_progress(), Duration::ZERO, None);
        loop {
            self.publish();
            let error = failure(self.upload_last_entries(status, true).await);
            if self.backfill.is_none() && self.archive_end() >= self.source.newest_slot() {
                return;
            }
            let demand = combined_demand(&self.source.discover_peers().await);
            let has_advanced = self.handover_progress() > furthest;
            let is_backfilling = self.backfill.is_some() && (has_advanced || error.is_some());
            if demand == Demand::None && !is_backfilling {
                return;
            }
            failed_for += failed_at.as_ref().map_or(Duration::ZERO, Instant::elapsed);
            failed_at = (demand != Demand::Pending).then(Instant::now);
            if has_advanced {
                (furthest, failed_for) = (self.handover_progress(), Duration::ZERO);
            }
            if failed_for >= FAILURE_TIMEOUT {
                return warn!(error, "failed to archive the last log entries, stopping anyway");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Counts a round that began with the given progress.
    pub(super) fn count_round(&mut self, progress_before: u64) {
        if self.error.is_none() && self.handover_progress() > progress_before {
            self.failed_rounds = 0;
        }
        self.failed_rounds = self.failed_rounds.saturating_add(self.error.is_some().into());
    }

    /// Returns a number that grows whenever further entries of this journal are uploaded or sent.
    pub(super) fn handover_progress(&self) -> u64 {
        let newest = self.source.newest_slot().unwrap_or(Slot::ZERO);
        let backfilled = self.backfill.map_or(self.archived().min(newest), |backfill| {
            backfill.after.unwrap_or(Slot::ZERO)
        });
        self.archived().min(newest).0 + backfilled.0 + self.source.relay.last_sent_slot().0
    }

    /// Returns the last archived slot, unless the archive needs a base.
    fn archive_end(&self) -> Option<Slot> {
        let is_restorable = |position: &&Position| position.window.is_some() && !position.lacks_base();
        self.current_position().filter(is_restorable).map(Position::archived)
    }

    /// Tells the other replicas whether this one needs their journals, and what they may need from it.
    pub(super) fn publish_demand(&self) {
        let (is_leader, end) = (self.role == ArchiverRole::Leader, self.archive_end());
        let lacks_entries =
            self.uploader.entry_wait.is_some() || end < Some(Slot(self.source.replica.status().trimmed));
        let is_needed = self.backfill.is_some() || (is_leader && lacks_entries);
        let is_failing = self.failed_rounds > TOLERATED_FAILED_ROUNDS
            || self.source.is_suspect()
            || self.base_problem().is_some()
            || self.role == ArchiverRole::Waiting;
        let demand = match (is_needed, is_failing) {
            (false, _) => Demand::None,
            (true, false) => Demand::Pending,
            (true, true) => Demand::Failing,
        };
        let previous_end =
            |after: Option<Slot>| after.map_or(PreviousEnd::Unknown, |end| PreviousEnd::AtOrAfter(end.0));
        self.source.relay.publish(Some(PublishedState {
            choice: self.destination.choice.clone(),
            end,
            previous_end: self.backfill.map(|backfill| previous_end(backfill.after)),
            demand,
            is_leader,
            is_next_mark_late: self.is_next_mark_late,
            clock_corrected_at: self.clock.corrected_at(),
        }));
    }
}

/// Returns what the replicas inside the placement need. A former leader may still be uploading a backfill.
fn combined_demand(peers: &[PeerState]) -> Demand {
    let inside = || peers.iter().filter(|peer| !peer.is_outside);
    match inside().find(|peer| peer.is_leader).map(|leader| leader.demand) {
        None => Demand::Failing,
        Some(Demand::None) => [Demand::Pending, Demand::Failing]
            .into_iter()
            .find(|demand| inside().any(|peer| peer.demand == *demand))
            .unwrap_or(Demand::None),
        Some(demand) => demand,
    }
}
