//! What replicas tell each other about their states. Nodes of different releases exchange it as JSON.

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{Comparator, RepairBlocker, Standing};

/// The number of powers of four whose last multiples have their digests kept.
const DIGEST_LEVELS: usize = 10;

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
pub(super) struct RecentDigests([Checksum; DIGEST_LEVELS]);

impl RecentDigests {
    pub(super) fn push(&mut self, digest: Checksum) {
        let levels = digest.slot.trailing_zeros() as usize / 2 + 1;
        self.0[..levels.min(DIGEST_LEVELS)].fill(digest);
    }

    pub(super) fn newest(&self) -> Checksum {
        self.0[0]
    }

    /// Returns the digests, newest first.
    pub(super) fn list(&self) -> Vec<Checksum> {
        let mut digests = Vec::from_iter(self.0.into_iter().filter(|digest| digest.slot > 0));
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
}

impl Comparator {
    /// Returns the report for the peers.
    #[must_use]
    pub fn report(&self) -> StateReport {
        let own = &self.record.state;
        StateReport {
            state: own.id,
            release: own.release.clone(),
            digests: self.digests.list(),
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
        }
    }

    /// Returns whether a comparison of rows or a mismatch is waiting for a new report of `peer`.
    #[must_use]
    pub fn awaits_report(&self, peer: NodeId) -> bool {
        let (own, report) = (&self.record.state, self.reports.get(&peer));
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
