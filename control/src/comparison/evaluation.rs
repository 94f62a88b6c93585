//! Finds the peers whose states differ from this replica's, and the side that a majority is on (C13).

use std::collections::BTreeMap;

use quorum::NodeId;

use super::{Checksum, Comparator, ComparisonView, Mismatch, StateReport};
use crate::mutant::{ControlMutant, mutated};

/// The checksums that replicas have reported for one slot.
pub(super) struct Tally {
    own: Checksum,
    pub(super) peers: BTreeMap<NodeId, u64>,
    /// The value of a majority of all replicas, among which no unconfirmed copy counts.
    pub(super) majority: Option<u64>,
    is_unanimous: bool,
}

impl Tally {
    pub(super) fn is_lost(&self) -> bool {
        self.majority.is_some_and(|value| value != self.own.value)
    }

    fn is_won(&self) -> bool {
        self.majority == Some(self.own.value)
    }

    pub(super) fn matches(&self, peer: NodeId) -> bool {
        self.peers.get(&peer) == Some(&self.own.value)
    }
}

impl Comparator {
    /// Updates the record from the reports.
    pub(super) fn evaluate(&mut self, view: &ComparisonView) {
        self.peers.clone_from(&view.peers);
        self.reports.retain(|peer, _| view.peers.contains(peer));
        let learners = view.learners.iter().filter_map(|learner| self.reports.get(learner));
        self.empty_learners = learners.filter(|report| report.digests.is_empty()).count();
        let known_mismatch = self.record.mismatch_slot;
        let rows = self.tally_rows();
        self.end_resolved_mismatches(rows.as_ref());
        for own in self.digests.list() {
            let tally = self.tally(own, |report| &report.digests);
            self.record_mismatches(&tally, view);
            // A peer that has stopped applying keeps matching at an old slot.
            let is_current = own.slot > self.digests_agreed_slot || own.slot == self.applied();
            if tally.is_unanimous && is_current && self.record.state.mismatches.is_empty() {
                (self.digests_agreed_slot, self.digests_agreed_at) = (own.slot, view.unix_seconds);
            }
        }
        if let Some(rows) = &rows {
            self.record_mismatches(rows, view);
            let record = &mut self.record;
            record.state.is_independent |= rows.is_won() || rows.is_unanimous;
            // The peer that differed may have failed since.
            for mismatch in record.state.mismatches.values_mut() {
                mismatch.is_decided |= rows.is_won() && mismatch.slot <= rows.own.slot;
            }
            if rows.is_unanimous && rows.own.slot > record.agreed_slot {
                (record.agreed_slot, record.agreed_at) = (rows.own.slot, record.state.hashed_at);
            }
            if rows.peers.keys().any(|peer| !rows.matches(*peer)) {
                record.mismatch_slot = record.mismatch_slot.max(rows.own.slot);
            }
        }
        // A peer may have replaced its state before this replica has seen the difference.
        for report in self.reports.values() {
            self.record.mismatch_slot = self.record.mismatch_slot.max(report.mismatch_slot);
            self.record.trusted_slot = self.record.trusted_slot.max(report.trusted_slot);
        }
        if self.record.mismatch_slot > known_mismatch {
            self.record.mismatch_at = view.unix_seconds;
        }
    }

    /// Returns the tally for this replica's last hash.
    pub(super) fn tally_rows(&self) -> Option<Tally> {
        let own = &self.record.state;
        Some(self.tally(own.rows?, |report| {
            if report.release == own.release {
                report.rows.as_slice()
            } else {
                &[]
            }
        }))
    }

    fn tally(&self, own: Checksum, checksums: impl Fn(&StateReport) -> &[Checksum]) -> Tally {
        let mut peers = BTreeMap::new();
        let mut votes = BTreeMap::from([(own.value, usize::from(self.record.state.is_independent))]);
        for (peer, report) in self.reports.iter().filter(|(peer, _)| self.peers.contains(peer)) {
            if let Some(checksum) = checksums(report).iter().find(|checksum| checksum.slot == own.slot) {
                peers.insert(*peer, checksum.value);
                let counts = report.is_independent || mutated(ControlMutant::CopyOutvotes);
                *votes.entry(checksum.value).or_default() += usize::from(counts);
            }
        }
        let replicas = 1 + if mutated(ControlMutant::RespondersOutvote) {
            peers.len()
        } else {
            self.peers.len() - self.empty_learners
        };
        Tally {
            own,
            is_unanimous: votes.len() == 1 && peers.len() == self.peers.len(),
            majority: votes
                .into_iter()
                .find_map(|(value, count)| (2 * count > replicas).then_some(value)),
            peers,
        }
    }

    fn record_mismatches(&mut self, tally: &Tally, view: &ComparisonView) {
        // During an upgrade, the majority only shows which release is more common.
        self.record.state.is_outvoted |= tally.is_lost() && !self.do_releases_differ(view);
        for peer in tally.peers.keys().filter(|peer| !tally.matches(**peer)) {
            let found = Mismatch {
                state: self.reports[peer].state,
                slot: tally.own.slot,
                is_decided: false,
            };
            let mismatch = self.record.state.mismatches.entry(*peer).or_insert(found);
            mismatch.is_decided = (mismatch.is_decided || tally.is_won()) && !tally.is_lost();
            self.record.mismatch_slot = self.record.mismatch_slot.max(mismatch.slot);
        }
    }

    fn end_resolved_mismatches(&mut self, rows: Option<&Tally>) {
        let applied = self.applied();
        let own = &mut self.record.state;
        let before = own.mismatches.len();
        own.mismatches.retain(|peer, mismatch| {
            let is_replaced = self
                .reports
                .get(peer)
                .is_some_and(|report| report.state != mismatch.state);
            let is_refuted = rows.is_some_and(|rows| rows.own.slot >= mismatch.slot && rows.matches(*peer));
            // An outvoted state does not become right when the replicas that outvoted it are gone.
            !is_refuted && (own.is_outvoted || (self.peers.contains(peer) && !is_replaced))
        });
        if rows.is_some_and(|rows| rows.is_unanimous && rows.own.slot > self.record.mismatch_slot) {
            own.mismatches.clear();
        }
        own.is_outvoted &= !own.mismatches.is_empty();
        if own.mismatches.len() < before {
            self.record.trusted_slot = self.record.trusted_slot.max(applied).max(self.record.mismatch_slot + 1);
        }
    }
}
