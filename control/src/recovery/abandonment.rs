//! R14: decides whether a peer's recovery applies to this node, or was abandoned by the side that it belongs to.
//!
//! A side abandons a recovery by removing or replacing all its survivors. The configurations show that: a change gives
//! a new disk its own epoch as the incarnation (R9), and the disks of the survivors are older than the configuration
//! that the recovery has appended to `default`. Several attempts raise that epoch, so the incarnations of the sealed
//! disks count too, if the record has them.
//!
//! The configurations show nothing if the recovery ran on a copy of a disk. So before a node outside the configuration
//! can fence this one, the members are asked too.
//!
//! A member that is down cannot respond, but its watermark (A10) is remembered. A survivor sends nothing to the lost
//! nodes after its seal, so if they remember more of its disk than it has sealed, the recovery ran on an older copy.
//! That is either an exercise, or a real recovery from a volume snapshot. Only the address tells them apart: a node
//! that responds at a member's address has taken that member's place, and its record applies.

use std::collections::BTreeSet;
use std::slice;

use paxos::{DiskWatermark, MemberId};
use quorum::{Configuration, Incarnation, Member, NodeId, Voters};

use super::record::RecoveryRecord;
use crate::mutant::{ControlMutant, mutated};

/// What a node that gets a peer's record knows about itself.
#[derive(Copy, Clone, Debug)]
pub struct RecordRecipient<'a> {
    /// Its identity in `default`.
    pub disk: MemberId,
    /// Whether that disk has never taken part in a log.
    pub is_empty: bool,
    /// The newest configuration of `default` that it knows.
    pub cluster: &'a Configuration,
    /// The last recovery that it knows.
    pub record: Option<&'a RecoveryRecord>,
}

impl RecordRecipient<'_> {
    /// Returns whether this node acts on the record of `sender`, which may be any node with a valid certificate.
    #[must_use]
    pub fn accepts(&self, peer: &RecoveryRecord, sender: NodeId) -> bool {
        let is_known = self.record.is_some_and(|own| own.descends_from(Some(peer)));
        if is_known || mutated(ControlMutant::AbandonedRecoveryApplies) {
            return true;
        }

        // A cluster outlives the survivors of its own recoveries, so their absence tells a new disk nothing.
        if self.is_empty && !peer.excludes(self.disk.node, self.disk.incarnation) {
            return self.cluster.member(sender).is_some() && !self.was_admitted_by_lost_side(peer);
        }
        !self.has_dropped_survivors(peer)
    }

    /// Returns whether this side works without the recovery. The `responders` are the members that have just responded
    /// from this node's generation. They must form both quorums, and include each survivor that is a member.
    ///
    /// A lost side cannot reach a survivor in its own generation. If it does not know the survivors yet, its quorums
    /// let it learn of them, so the result holds only for the present configuration.
    #[must_use]
    pub fn is_refuted_by(&self, peer: &RecoveryRecord, responders: &BTreeSet<NodeId>) -> bool {
        let is_present = |node: NodeId| node == self.disk.node || responders.contains(&node);
        let voters = Voters::new(slice::from_ref(self.cluster), is_present);
        let mut survivors = self.missed_survivors(peer);
        voters.missing_quorum().is_none()
            && survivors.all(|node| is_present(*node) || self.cluster.member(*node).is_none())
            && !mutated(ControlMutant::AbandonedRecoveryApplies)
    }

    /// Returns whether the first recovery that this node has missed ran only on copies of disks, whose originals have
    /// stayed on this side. At least one survivor must be [`outdated`](RecoveryRecord::find_outdated_survivors). Each
    /// other one must be among the `responders`, or this side must have removed or replaced it.
    ///
    /// This needs no quorum, so that it also protects a cluster whose nodes are starting.
    #[must_use]
    pub fn ran_on_copies(
        &self,
        peer: &RecoveryRecord,
        outdated: &BTreeSet<NodeId>,
        responders: &BTreeSet<NodeId>,
    ) -> bool {
        let Some(first) = peer.first_missed_by(self.record) else {
            return false;
        };

        let survivors = peer.earlier_survivors.get(&first).unwrap_or(&peer.survivors);
        let has_stayed =
            |node: &NodeId| *node == self.disk.node || responders.contains(node) || outdated.contains(node);
        !outdated.is_empty()
            && survivors
                .iter()
                .all(|node| has_stayed(node) || self.has_dropped(peer, *node))
            && !mutated(ControlMutant::CopiedDiskFences)
    }

    /// A recovery of `default` demotes the disks that it excludes, so they vote only on their own side.
    fn was_admitted_by_lost_side(&self, peer: &RecoveryRecord) -> bool {
        let is_excluded_voter = |member: &Member| member.role.votes() && peer.excludes(member.node, member.incarnation);
        let is_sealed = peer.logs.get(&peer.cluster_id).is_some_and(|log| log.is_sealed);
        is_sealed && self.cluster.members().iter().any(is_excluded_voter)
    }

    /// Returns whether this side has removed or replaced every survivor of the recoveries that it has missed.
    fn has_dropped_survivors(&self, peer: &RecoveryRecord) -> bool {
        let Some(default) = peer.logs.get(&peer.cluster_id) else {
            return false;
        };

        // If those recoveries have left `default` alone, its quorums are on their side.
        let own = self.record.and_then(|own| own.logs.get(&own.cluster_id));
        let has_forked = default.epoch > own.filter(|_| !default.is_sealed).map_or(0, |own| own.epoch);

        has_forked && self.missed_survivors(peer).all(|node| self.has_dropped(peer, *node))
    }

    /// Returns whether this side has removed or replaced a survivor since the peer's recoveries have changed `default`.
    fn has_dropped(&self, peer: &RecoveryRecord, survivor: NodeId) -> bool {
        let Some(default) = peer.logs.get(&peer.cluster_id) else {
            return false;
        };

        // Without such epochs, this node may merely be behind, and not know the survivor yet.
        let later_epochs = default.epoch..=self.cluster.epoch().0;
        // R9: a disk's incarnation is at least the epoch that has admitted it, and that of its successor is higher.
        let sealed = self.find_sealed_incarnation(peer, survivor);
        let is_after_sealed = |epoch: u64| sealed.is_some_and(|sealed| epoch > sealed.0);
        match self.cluster.member(survivor) {
            Some(member) => later_epochs.contains(&member.incarnation.0) || is_after_sealed(member.incarnation.0),
            None => !later_epochs.is_empty() || is_after_sealed(self.cluster.epoch().0),
        }
    }

    /// Returns the newest disk of a survivor that has sealed `default` in the recoveries that this node has missed.
    fn find_sealed_incarnation(&self, peer: &RecoveryRecord, survivor: NodeId) -> Option<Incarnation> {
        let missed = peer.sealed_watermarks.iter().filter(|(id, _)| self.has_missed(**id));
        let disks = missed.flat_map(|(_, disks)| disks).map(|(disk, _)| disk);
        disks
            .filter(|disk| disk.node == survivor)
            .map(|disk| disk.incarnation)
            .max()
    }

    fn has_missed(&self, recovery: u64) -> bool {
        self.record.is_none_or(|own| !own.generation.contains(&recovery))
    }

    /// Returns the survivors of the peer's recoveries that this node has missed.
    fn missed_survivors<'r>(&self, peer: &'r RecoveryRecord) -> impl Iterator<Item = &'r NodeId> {
        let earlier = peer.earlier_survivors.iter();
        let missed = earlier.filter(move |(id, _)| self.has_missed(**id));
        missed.flat_map(|(_, survivors)| survivors).chain(&peer.survivors)
    }
}

impl RecoveryRecord {
    /// Returns the survivors that have sealed `default` behind the watermarks that a node has `remembered` of their
    /// disks. `own` is that node's record. Only the first recovery that it has missed counts, because the disks have
    /// advanced in another history since.
    #[must_use]
    pub fn find_outdated_survivors(
        &self,
        own: Option<&RecoveryRecord>,
        remembered: &[(MemberId, DiskWatermark)],
    ) -> BTreeSet<NodeId> {
        let sealed = self.first_missed_by(own).and_then(|id| self.sealed_watermarks.get(&id));
        let is_outdated = |(disk, sealed): &&(MemberId, DiskWatermark)| {
            remembered
                .iter()
                .any(|(member, known)| member == disk && !sealed.covers(*known))
        };
        sealed
            .into_iter()
            .flatten()
            .filter(is_outdated)
            .map(|(disk, _)| disk.node)
            .collect()
    }

    /// Returns the ID of the first of these recoveries that a node with the record `own` does not know.
    fn first_missed_by(&self, own: Option<&RecoveryRecord>) -> Option<u64> {
        let mut ids = self.generation.iter().copied();
        ids.find(|id| own.is_none_or(|own| !own.generation.contains(id)))
    }

    /// U8: returns the record that a node keeps when `sender` fences it. `cluster` is that node's configuration. A
    /// sender that has joined after the recovery counts as a survivor, because no other may be left to readmit it.
    #[must_use]
    pub fn received_from(mut self, sender: NodeId, cluster: &Configuration) -> RecoveryRecord {
        if cluster.member(sender).is_none() && self.lost.iter().all(|lost| lost.node != sender) {
            self.survivors.insert(sender);
        }
        self
    }
}
