//! Finds the peers whose states differ from this replica's, and the side that a majority is on (C13).

use std::collections::BTreeMap;

use quorum::NodeId;

use super::{Checksum, Comparator, ComparisonView, Mismatch, Standing, StateReport};
use crate::mutant::{ControlMutant, mutated};

/// The checksums that replicas have reported for one slot.
pub(super) struct Tally {
    own: Checksum,
    pub(super) peers: BTreeMap<NodeId, u64>,
    /// The value of a majority of all replicas, among which no unconfirmed snapshot counts.
    pub(super) majority: Option<u64>,
    /// Whether that is still a majority if replicas that may share a fetched entry count only once (C16), and no
    /// election can explain why the others differ (C18).
    is_decisive: bool,
    is_unanimous: bool,
}

impl Tally {
    pub(super) fn slot(&self) -> u64 {
        self.own.slot
    }

    pub(super) fn is_in_minority(&self) -> bool {
        self.majority.is_some_and(|value| value != self.own.value)
    }

    fn is_lost(&self) -> bool {
        self.is_decisive && self.is_in_minority()
    }

    fn is_won(&self) -> bool {
        self.is_decisive && self.majority == Some(self.own.value)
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
        self.merge_election_slots();

        let known_mismatch = self.record.mismatch_slot;
        let before = self.standing();
        let digests = self.list_digests();

        // Matches are recorded first, because they decide whether a majority at a later slot counts (C16, C18).
        for own in digests.iter().rev() {
            let tally = self.tally(*own, |report| &report.digests);
            if tally.is_unanimous || tally.majority == Some(own.value) {
                self.record_match(own.slot);
            }
            if tally.is_unanimous || tally.is_won() {
                self.confirm_fetched(own.slot, |peer| tally.matches(peer));
            }
        }

        let rows = self.tally_rows();
        self.adopt_decisions(rows.as_ref());
        self.end_resolved_mismatches(rows.as_ref());

        for own in digests {
            let tally = self.tally(own, |report| &report.digests);
            self.record_mismatches(&tally);
            // A peer that has stopped applying keeps matching at an old slot.
            let is_current = own.slot > self.digests_agreed_slot || own.slot == self.applied();
            if tally.is_unanimous && is_current && self.record.state.mismatches.is_empty() {
                self.digests_agreed_slot = own.slot;
                self.digests_agreed_at = view.unix_seconds;
            }
        }

        if let Some(rows) = &rows {
            self.record_mismatches(rows);
            let record = &mut self.record;
            record.state.is_independent |= rows.is_won() || rows.is_unanimous;

            // The peer that differed may have failed since.
            for mismatch in record.state.mismatches.values_mut() {
                mismatch.is_decided |= rows.is_won() && mismatch.slot <= rows.own.slot;
            }

            if rows.is_unanimous && rows.own.slot > record.agreed_slot {
                record.agreed_slot = rows.own.slot;
                record.agreed_at = record.state.hashed_at;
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

        self.distrust_backups_if_decided(before);

        assert!(
            !self.record.state.is_outvoted || !self.record.state.mismatches.is_empty(),
            "C13: node {} is outvoted at slot {}, but differs from no peer",
            self.node,
            self.applied()
        );
    }

    /// C14: the archive needs a new base as soon as the right state is known. The wrong one may never be repaired.
    pub(super) fn distrust_backups_if_decided(&mut self, before: Standing) {
        if before != Standing::Majority && self.standing() == Standing::Majority {
            self.distrust_backups();
        }
    }

    fn distrust_backups(&mut self) {
        let first = self.applied().max(self.record.mismatch_slot + 1);
        self.record.trusted_slot = self.record.trusted_slot.max(first);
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
        let own_vote = self.record.state.is_independent.then_some(self.node);
        let mut votes = BTreeMap::from([(own.value, Vec::from_iter(own_vote))]);
        for (peer, report) in self.reports.iter().filter(|(peer, _)| self.peers.contains(peer)) {
            if let Some(checksum) = checksums(report).iter().find(|checksum| checksum.slot == own.slot) {
                peers.insert(*peer, checksum.value);
                // C13: a copied state has every error of its source, so it has no vote until it is confirmed.
                let counts = report.is_independent || mutated(ControlMutant::CopyOutvotes);
                let voters = votes.entry(checksum.value).or_default();
                if counts {
                    voters.push(*peer);
                }
            }
        }

        // C13: silent members count too. Otherwise a wrong minority could outvote a right replica in a partition.
        let replicas = 1 + if mutated(ControlMutant::RespondersOutvote) {
            peers.len()
        } else {
            self.peers.len() - self.empty_learners
        };
        let majority = votes.iter().find(|(_, voters)| 2 * voters.len() > replicas);

        let is_decisive = majority.is_some_and(|(value, voters)| {
            let all = peers.iter().chain([(&self.node, &own.value)]);
            let mut differing = all.filter(|(_, other)| *other != value);
            2 * self.count_independent(voters, own.slot) > replicas
                && !differing.any(|(replica, _)| self.may_differ_by_election(*replica))
        });

        Tally {
            own,
            is_unanimous: votes.len() == 1 && peers.len() == self.peers.len(),
            majority: majority.map(|(value, _)| *value),
            is_decisive,
            peers,
        }
    }

    fn record_mismatches(&mut self, tally: &Tally) {
        // During an upgrade, the majority only shows which release is more common.
        let is_one_release = !self.do_releases_differ();
        self.record.state.is_outvoted |= tally.is_lost() && is_one_release;
        self.record.state.is_in_minority |= tally.is_in_minority() && is_one_release;

        for peer in tally.peers.keys().filter(|peer| !tally.matches(**peer)) {
            let found = Mismatch::new(self.reports[peer].state, tally.own.slot);
            let mismatch = self.record.state.mismatches.entry(*peer).or_insert(found);
            mismatch.is_decided = (mismatch.is_decided || tally.is_won()) && !tally.is_lost();
            self.record.mismatch_slot = self.record.mismatch_slot.max(mismatch.slot);
        }
    }

    fn end_resolved_mismatches(&mut self, rows: Option<&Tally>) {
        let own = &mut self.record.state;
        let before = own.mismatches.len();
        own.mismatches.retain(|peer, mismatch| {
            let is_replaced = self
                .reports
                .get(peer)
                .is_some_and(|report| report.state != mismatch.state);
            let is_refuted = rows.is_some_and(|rows| rows.own.slot >= mismatch.slot && rows.matches(*peer));
            // An outvoted state does not become right when the replicas that outvoted it are gone.
            !is_refuted && (own.is_outvoted || mismatch.is_overruled() || (self.peers.contains(peer) && !is_replaced))
        });

        if rows.is_some_and(|rows| rows.is_unanimous && rows.own.slot > self.record.mismatch_slot) {
            own.mismatches.clear();
        }

        own.is_outvoted &= !own.mismatches.is_empty();
        own.is_in_minority &= !own.mismatches.is_empty();
        if own.mismatches.len() < before {
            self.distrust_backups();
        }
    }
}
