//! Decides when the rows are hashed, and when a replica replaces its state (C15).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Comparator, ComparisonView, Standing};
use crate::mutant::{ControlMutant, mutated};

const HASH_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The minimum time between automatic hashes. It doubles while they do not give this replica a result.
const HASH_RETRY_DELAY: Duration = Duration::from_secs(10);
const MAX_DOUBLINGS: u32 = 9;
/// A follower waits this much longer, so that usually only the leader requests a hash.
const FOLLOWER_DELAY: Duration = Duration::from_secs(15);
/// The time for an outvoted replica to end its clients' streams, and for a leader to transfer leadership too.
const REPAIR_DELAY: Duration = Duration::from_secs(3);
const LEADER_REPAIR_DELAY: Duration = Duration::from_secs(15);

/// What the executor must do.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ComparisonAction {
    /// Propose the command that hashes the rows, if [`Comparator::claim_hash`] still allows it then.
    Hash,
    /// Set this state aside, and continue with an empty one.
    Repair(super::StateId),
}

/// Why an outvoted replica does not replace its state.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum RepairBlocker {
    /// The replica was repaired before.
    #[error("state.diverged from an earlier repair is still in its data directory: move it away")]
    EvidenceExists,
    /// The disk has no space for a second state.
    #[error("its disk has no space for a second state")]
    NoSpace,
    /// An upgrade is in progress.
    #[error("the replicas run different releases: finish the upgrade")]
    ReleasesDiffer,
    /// No majority with equal rows responds.
    #[error("it waits for a majority of replicas with equal rows")]
    NoMajority,
    /// Another replica goes first, or does not know yet that it is outvoted.
    #[error("it waits for another diverged replica")]
    OtherReplica,
}

impl Comparator {
    /// Evaluates the reports, and returns what to do.
    pub fn step(&mut self, view: &ComparisonView) -> Option<ComparisonAction> {
        self.evaluate(view);
        if self.record.state.is_outvoted {
            let waited = view.now.saturating_sub(*self.outvoted_since.get_or_insert(view.now));
            let delay = if view.is_leader {
                LEADER_REPAIR_DELAY
            } else {
                REPAIR_DELAY
            };
            self.blocker = self.find_blocker(view);
            if self.blocker.is_none() && waited >= delay {
                return Some(ComparisonAction::Repair(self.record.state.id));
            }
        } else {
            (self.outvoted_since, self.blocker) = (None, None);
        }
        if !self.is_hash_due(view) {
            self.attempts = 0;
        }
        self.should_hash(view).then_some(ComparisonAction::Hash)
    }

    /// Returns whether a hash is to be requested now, and counts the attempt.
    pub fn claim_hash(&mut self, view: &ComparisonView) -> bool {
        let should_hash = self.should_hash(view);
        if should_hash {
            (self.attempts, self.idle_since) = (self.attempts.saturating_add(1), view.now);
        }
        should_hash
    }

    /// Returns the slot of the newest hash, if a replica is still computing it. Another hash would cancel it.
    pub(super) fn running_hash(&self) -> Option<u64> {
        let running = self.reports.values().filter_map(|report| report.hashing);
        running
            .chain(self.hashing)
            .max()
            .filter(|slot| *slot >= self.hashed_slot())
    }

    fn should_hash(&self, view: &ComparisonView) -> bool {
        let delay = HASH_RETRY_DELAY * (1 << self.attempts.min(MAX_DOUBLINGS)) + role_delay(view);
        view.can_propose
            && view.now >= self.idle_since + delay
            && self.running_hash().is_none()
            && self.is_hash_due(view)
    }

    fn is_hash_due(&self, view: &ComparisonView) -> bool {
        let (own, hashed) = (&self.record.state, self.hashed_slot());
        // A clock that was set back must not postpone the next hash.
        let age = Duration::from_secs(view.unix_seconds.abs_diff(own.hashed_at));
        let is_old = own.hashed_at > 0 && age >= HASH_INTERVAL + role_delay(view);
        let mut of_peers = self.reports.values().filter_map(|report| report.rows);
        let is_missing = own.rows.is_none() || of_peers.any(|rows| hashed < rows.slot && rows.slot <= self.applied());
        let is_unconfirmed = hashed < self.record.mismatch_slot.max(self.record.trusted_slot);
        !view.peers.is_empty() && (is_old || is_unconfirmed || (is_missing && !self.do_releases_differ(view)))
    }

    fn find_blocker(&self, view: &ComparisonView) -> Option<RepairBlocker> {
        if view.disk_blocker.is_some() {
            return view.disk_blocker;
        }
        if self.do_releases_differ(view) {
            return Some(RepairBlocker::ReleasesDiffer);
        }
        let Some(rows) = self.tally_rows().filter(|rows| rows.is_lost()) else {
            return Some(RepairBlocker::NoMajority);
        };
        let must_wait = self.reports.iter().any(|(peer, report)| match report.standing {
            Standing::Repairing => true,
            Standing::Outvoted => *peer < self.node && !report.is_blocked,
            // Until it knows the result, a peer that is wrong too could send its snapshot.
            _ => report.hashing.is_some() || rows.peers.get(peer).is_some_and(|value| Some(*value) != rows.majority),
        });
        (must_wait && !mutated(ControlMutant::RepairsOverlap)).then_some(RepairBlocker::OtherReplica)
    }
}

fn role_delay(view: &ComparisonView) -> Duration {
    if view.is_leader { Duration::ZERO } else { FOLLOWER_DELAY }
}
