//! Decides when the rows are hashed, and when a replica replaces its state (C15).

use std::collections::BTreeSet;
use std::time::Duration;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{Comparator, ComparisonView, Standing, StateId};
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
    /// Set a state aside, and replace it with a peer's snapshot.
    Repair {
        /// The diverged state.
        state: StateId,
        /// The journal must be trimmed up to this slot, because a wrong entry may be the cause. Both this replica and
        /// the right ones have applied it.
        trim_slot: u64,
    },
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
    /// Neither a majority with equal rows responds, nor a trusted replica, or they lack slots that this one trimmed.
    #[error("it waits for a majority of replicas with equal rows, or a trusted replica, to respond and catch up")]
    NoMajority,
    /// Another replica goes first, or does not know yet that it is outvoted.
    #[error("it waits for another diverged replica")]
    OtherReplica,
}

/// The comparison that justifies a repair.
struct RepairBasis {
    slot: u64,
    /// The replicas that were found to be wrong.
    wrong: BTreeSet<NodeId>,
}

impl Comparator {
    /// Evaluates the reports, and returns what to do.
    pub fn step(&mut self, view: &ComparisonView) -> Option<ComparisonAction> {
        self.evaluate(view);

        if self.record.state.is_rejected() {
            let waited = view.now.saturating_sub(*self.outvoted_since.get_or_insert(view.now));
            let delay = if view.is_leader {
                LEADER_REPAIR_DELAY
            } else {
                REPAIR_DELAY
            };

            let planned = self.plan_repair(view);
            self.blocker = planned.err();
            if let Ok(trim_slot) = planned
                && waited >= delay
            {
                assert!(
                    trim_slot <= self.applied(),
                    "C15: a repair trims the journal up to slot {trim_slot}, but only {} is applied",
                    self.applied()
                );
                let state = self.record.state.id;
                return Some(ComparisonAction::Repair { state, trim_slot });
            }
        } else {
            self.outvoted_since = None;
            self.blocker = None;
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
            self.attempts = self.attempts.saturating_add(1);
            self.idle_since = view.now;
        }
        should_hash
    }

    /// Returns the slot of the newest hash, if a replica is still computing it. Another hash would cancel it.
    pub(super) fn running_hash(&self) -> Option<u64> {
        let of_peers = self.reports.values().filter_map(|report| report.hashing);
        let newest = of_peers.chain(self.hashing).max()?;
        (newest >= self.hashed_slot()).then_some(newest)
    }

    fn should_hash(&self, view: &ComparisonView) -> bool {
        let delay = HASH_RETRY_DELAY * (1 << self.attempts.min(MAX_DOUBLINGS)) + role_delay(view);
        view.can_propose
            && view.now >= self.idle_since + delay
            && self.running_hash().is_none()
            && self.is_hash_due(view)
    }

    fn is_hash_due(&self, view: &ComparisonView) -> bool {
        let own = &self.record.state;
        let hashed = self.hashed_slot();
        // A clock that was set back must not postpone the next hash.
        let age = Duration::from_secs(view.unix_seconds.abs_diff(own.hashed_at));
        let is_old = own.hashed_at > 0 && age >= HASH_INTERVAL + role_delay(view);

        let mut of_peers = self.reports.values().filter_map(|report| report.rows);
        let is_missing = own.rows.is_none() || of_peers.any(|rows| hashed < rows.slot && rows.slot <= self.applied());
        let is_unconfirmed = hashed < self.record.mismatch_slot.max(self.record.trusted_slot);

        // Hashes are comparable only within one release, so a missing one waits for the end of an upgrade.
        !view.peers.is_empty() && (is_old || is_unconfirmed || (is_missing && !self.do_releases_differ()))
    }

    /// Returns the slot up to which the journal is trimmed, if the repair may begin.
    fn plan_repair(&self, view: &ComparisonView) -> Result<u64, RepairBlocker> {
        if let Some(blocker) = view.disk_blocker {
            return Err(blocker);
        }

        let basis = self
            .find_majority()
            .or_else(|blocker| self.find_trusted_peer().ok_or(blocker))?;

        // Otherwise this state may be the only copy of acknowledged writes, and no snapshot would reach the journal.
        let mut right = self.reports.iter().filter(|(peer, _)| !basis.wrong.contains(peer));
        if !right.any(|(_, report)| report.applied() >= view.trimmed) {
            return Err(RepairBlocker::NoMajority);
        }

        // C15: replicas are repaired one at a time, in node order. Each has no state until its snapshot arrives, so
        // overlapping repairs would leave fewer copies of the data.
        let must_wait = self.reports.iter().any(|(peer, report)| match report.standing {
            Standing::Repairing => true,
            Standing::Outvoted => *peer < self.node && !report.is_blocked,
            // Until it knows the result, a peer that is wrong too could send its snapshot.
            _ => report.hashing.is_some() || basis.wrong.contains(peer),
        });
        if must_wait && !mutated(ControlMutant::RepairsOverlap) {
            return Err(RepairBlocker::OtherReplica);
        }

        if mutated(ControlMutant::RepairReplaysLog) {
            return Ok(0);
        }
        // After a restart, the journal may not know yet that all compared slots are chosen.
        Ok(basis.slot.min(self.applied()))
    }

    /// The mismatch is already decided, so entries that the majority has fetched since do not matter.
    fn find_majority(&self) -> Result<RepairBasis, RepairBlocker> {
        if self.do_releases_differ() {
            return Err(RepairBlocker::ReleasesDiffer);
        }

        let rows = self.tally_rows().ok_or(RepairBlocker::NoMajority)?;
        if !rows.is_in_minority() || !self.record.state.is_outvoted {
            return Err(RepairBlocker::NoMajority);
        }

        let wrong = rows.peers.iter().filter(|(_, value)| Some(**value) != rows.majority);
        Ok(RepairBasis {
            slot: rows.slot(),
            wrong: wrong.map(|(peer, _)| *peer).collect(),
        })
    }

    fn find_trusted_peer(&self) -> Option<RepairBasis> {
        self.record.state.mismatches.iter().find_map(|(peer, mismatch)| {
            let report = self.reports.get(peer).filter(|report| report.state == mismatch.state)?;
            let can_supply = !report.standing.is_suspect() && report.applied() >= mismatch.slot;
            if !mismatch.is_overruled() || !can_supply {
                return None;
            }

            Some(RepairBasis {
                slot: mismatch.slot,
                wrong: report.decisions.keys().copied().collect(),
            })
        })
    }
}

fn role_delay(view: &ComparisonView) -> Duration {
    if view.is_leader { Duration::ZERO } else { FOLLOWER_DELAY }
}
