//! R14, R22: decides whether a peer's recovery applies to this node.
//!
//! A recovery on a copy of a disk has the same record as one on the disk itself, and its nodes have valid certificates.
//! Only the address tells them apart: the node that responds at a member's recorded address has that member's place.
//! A record from any other source needs a [proof](super::proof).
//!
//! A side abandons a recovery by removing or replacing its survivors. The configurations show that: a change gives
//! a new disk its own epoch as the incarnation (R9), and the disks of the survivors are older than the configuration
//! that the recovery has appended to `default`. Several attempts raise that epoch, so the incarnations of the sealed
//! disks count too, if the record has them.

use paxos::MemberId;
use quorum::{Configuration, Incarnation, Member, NodeId};

use super::record::RecoveryRecord;
use crate::mutant::{ControlMutant, mutated};

/// Where a node has got a record from.
#[derive(Copy, Clone, Debug)]
pub struct RecordSource<'a> {
    /// The node in the sender's certificate.
    pub node: NodeId,
    /// The address that the recipient has dialled, or `None` if the call may have taken another route.
    pub address: Option<&'a str>,
}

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
    /// Returns whether this node acts on the record from `source`, which may be any node with a valid certificate.
    #[must_use]
    pub fn accepts(&self, peer: &RecoveryRecord, source: RecordSource) -> bool {
        if self.record.is_some_and(|own| own.descends_from(Some(peer))) {
            return true;
        }

        // R22: this also holds for an empty disk, which would confirm the recovery to all others once it has joined it.
        if !self.is_recorded(source) && !mutated(ControlMutant::CopiedDiskFences) {
            return false;
        }

        // A cluster outlives the survivors of its own recoveries, so their absence tells a new disk nothing.
        let is_abandoned = if self.is_new_disk(peer) {
            self.was_admitted_by_lost_side(peer)
        } else {
            self.has_abandoned(peer, source.node)
        };
        !is_abandoned || mutated(ControlMutant::AbandonedRecoveryApplies)
    }

    /// Returns whether this disk would join the peer's recovery, instead of being fenced by it.
    pub(super) fn is_new_disk(&self, peer: &RecoveryRecord) -> bool {
        self.is_empty && !peer.excludes(self.disk.node, self.disk.incarnation)
    }

    /// Returns whether `source` is a member at the address in this node's configuration.
    fn is_recorded(&self, source: RecordSource) -> bool {
        let member = self.cluster.member(source.node);
        member.is_some_and(|member| source.address == Some(member.address.as_str()))
    }

    /// A recovery of `default` demotes the disks that it excludes, so they vote only on their own side.
    fn was_admitted_by_lost_side(&self, peer: &RecoveryRecord) -> bool {
        let is_excluded_voter = |member: &Member| member.role.votes() && peer.excludes(member.node, member.incarnation);
        let is_sealed = peer.logs.get(&peer.cluster_id).is_some_and(|log| log.is_sealed);
        is_sealed && self.cluster.members().iter().any(is_excluded_voter)
    }

    /// Returns whether this side has removed or replaced the sender, or every survivor of the missed recoveries.
    fn has_abandoned(&self, peer: &RecoveryRecord, sender: NodeId) -> bool {
        let Some(default) = peer.logs.get(&peer.cluster_id) else {
            return false;
        };

        // If those recoveries have left `default` alone, its quorums are on their side.
        let own = self.record.and_then(|own| own.logs.get(&own.cluster_id));
        let has_forked = default.epoch > own.filter(|_| !default.is_sealed).map_or(0, |own| own.epoch);

        let has_dropped = |node: &NodeId| self.has_dropped(peer, *node);
        has_forked && (has_dropped(&sender) || self.missed_survivors(peer).all(has_dropped))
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

    pub(super) fn has_missed(&self, recovery: u64) -> bool {
        self.record.is_none_or(|own| !own.generation.contains(&recovery))
    }

    /// Returns the survivors of the peer's recoveries that this node has missed.
    fn missed_survivors<'r>(&self, peer: &'r RecoveryRecord) -> impl Iterator<Item = &'r NodeId> {
        let earlier = peer.earlier_survivors.iter();
        let missed = earlier.filter(move |(id, _)| self.has_missed(**id));
        missed.flat_map(|(_, survivors)| survivors).chain(&peer.survivors)
    }
}
