//! What replicas tell each other about their states. Nodes of different releases exchange it as JSON.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::elections::ElectionSlots;
use super::provenance::FetchedEntries;
use super::trust::TrustDecision;
use super::{Comparator, RepairBlocker, Standing};

/// The number of powers of four whose last multiples have their digests kept.
const DIGEST_LEVELS: usize = 10;
/// The number of newest slots whose digests are all kept. It exceeds the no-ops of a new leader (L13).
const DIGEST_HISTORY: usize = 512;
/// The maximum number of digests that a report has in order to confirm fetched or re-proposed entries.
const MAX_EXTRA_DIGESTS: usize = 6;

/// Tells a node's state from those that it has replaced.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateId(pub u64);

/// A digest, or a hash of all rows.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    /// The slot after which it was taken.
    pub slot: u64,
    /// The checksum.
    pub value: u64,
}

/// The digests at the last multiples of 1, 4, 16 and so on. Two replicas have one of these slots in common, which is
/// the more recent the less they are apart.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentDigests {
    levels: [Checksum; DIGEST_LEVELS],
    /// The digests of consecutive slots, newest first.
    history: VecDeque<u64>,
}

impl RecentDigests {
    pub(super) fn push(&mut self, digest: Checksum) {
        // The history is indexed by the distance from the newest slot, so it must have no gap.
        if digest.slot != self.newest().slot + 1 {
            self.history.clear();
        }

        let levels = digest.slot.trailing_zeros() as usize / 2 + 1;
        self.levels[..levels.min(DIGEST_LEVELS)].fill(digest);
        self.history.truncate(DIGEST_HISTORY - 1);
        self.history.push_front(digest.value);
    }

    pub(super) fn newest(&self) -> Checksum {
        self.levels[0]
    }

    /// Returns the digests of the levels, and of the `wanted` slots that are still known, newest first.
    fn list(&self, wanted: &BTreeSet<u64>) -> Vec<Checksum> {
        let extra = wanted.iter().filter_map(|&slot| {
            let age = usize::try_from(self.newest().slot.checked_sub(slot)?).ok()?;
            self.history.get(age).map(|&value| Checksum { slot, value })
        });

        let all = self.levels.into_iter().chain(extra.take(MAX_EXTRA_DIGESTS));
        let mut digests = Vec::from_iter(all.filter(|digest| digest.slot > 0));
        digests.sort_by_key(|digest| std::cmp::Reverse(digest.slot));
        digests.dedup();
        digests
    }
}

/// A replica's description of its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StateReport {
    pub(super) state: StateId,
    /// Hashes of rows are comparable only within one release, and digests across all.
    pub(super) release: String,
    pub(super) digests: Vec<Checksum>,
    pub(super) rows: Option<Checksum>,
    pub(super) hashing: Option<u64>,
    /// Whether the state was built from the log, or was confirmed after it was copied from a snapshot.
    pub(super) is_independent: bool,
    pub(super) standing: Standing,
    /// Whether the replica will not replace its state before an administrator acts.
    pub(super) is_blocked: bool,
    pub(super) mismatch_slot: u64,
    pub(super) trusted_slot: u64,
    pub(super) fetched: Option<FetchedEntries>,
    pub(super) elections: ElectionSlots,
    /// The peers against which an administrator has decided for this replica.
    pub(super) decisions: BTreeMap<NodeId, TrustDecision>,
}

impl StateReport {
    pub(super) fn applied(&self) -> u64 {
        self.digests.first().map_or(0, |digest| digest.slot)
    }
}

impl Comparator {
    /// Returns the digests to compare. Those right after fetched or re-proposed entries confirm them despite a later
    /// mismatch.
    pub(super) fn list_digests(&self) -> Vec<Checksum> {
        let of_peers = self.reports.values().filter_map(|report| report.fetched.as_ref());
        let wanted = of_peers.chain(&self.record.fetched).map(|fetched| fetched.last);
        self.digests.list(&wanted.chain(self.list_unmatched_slots()).collect())
    }

    /// Returns the report for the peers.
    #[must_use]
    pub fn report(&self) -> StateReport {
        let own = &self.record.state;
        StateReport {
            state: own.id,
            release: own.release.clone(),
            digests: self.list_digests(),
            rows: own.rows,
            hashing: self.hashing,
            is_independent: own.is_independent,
            standing: self.standing(),
            is_blocked: matches!(
                self.blocker,
                Some(RepairBlocker::EvidenceExists | RepairBlocker::NoSpace)
            ),
            mismatch_slot: self.record.mismatch_slot,
            trusted_slot: self.record.trusted_slot,
            fetched: self.record.fetched.clone(),
            elections: self.record.elections,
            decisions: self.list_decisions(),
        }
    }

    /// Returns whether a comparison of rows or a mismatch is waiting for a new report of `peer`.
    #[must_use]
    pub fn awaits_report(&self, peer: NodeId) -> bool {
        let own = &self.record.state;
        let report = self.reports.get(&peer);
        !own.mismatches.is_empty()
            || report.and_then(|report| report.rows) != own.rows
            || report.is_some_and(|report| report.hashing.is_some() || report.standing != Standing::Consistent)
    }

    /// Returns whether a new report of `peer` could add anything. In an idle log it cannot.
    #[must_use]
    pub fn needs_report(&self, peer: NodeId) -> bool {
        let is_current = |report: &StateReport| {
            report.digests.first().copied().unwrap_or_default() == self.digests.newest()
                && report.release == self.record.state.release
        };
        self.awaits_report(peer) || !self.reports.get(&peer).is_some_and(is_current)
    }
}
