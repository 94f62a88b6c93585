//! R19: decides which disks a recovery may merge, and which of them prove that a write was not acknowledged.
//!
//! "No acknowledged write is lost" follows from the absence of a vote. That is evidence only on a disk that has every
//! vote of its member, in the history that the cluster has continued. Online and offline recoveries share these rules.

use std::fmt;

use paxos::{Ballot, Configurations, DiskWatermark, MemberId, Slot};
use quorum::NodeId;

use super::record::{RecoveryPhase, RecoveryRecord};
use crate::mutant::{ControlMutant, mutated};

/// A remaining disk of a log. Its node must not vote any more.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The owner of the disk.
    pub member: MemberId,
    /// The end of its chosen prefix.
    pub chosen: Slot,
    /// The last slot that its journal has trimmed. After a snapshot, that can be beyond the recorded chosen prefix.
    pub trimmed: Slot,
    /// The configurations that it has recorded, if there was a change.
    pub configurations: Option<Configurations>,
    /// A10: how far its journal has advanced.
    pub watermark: DiskWatermark,
    /// A10: the watermarks that it remembers of the other members.
    pub peer_watermarks: Vec<(MemberId, DiskWatermark)>,
    /// Whether the journal may have lost votes above the chosen prefix.
    pub is_damaged: bool,
}

/// Why a missing vote on a disk proves nothing. The entries that it has are still used.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum DiskDefect {
    /// The cluster has gone on without the disk.
    Excluded,
    /// The journal is corrupt.
    Damaged,
    /// The disk has never taken part in the log, so it may have replaced one that has.
    Empty,
    /// The disk is behind the watermark that a peer remembers.
    Outdated,
    /// An unfinished attempt has found one of these defects, which its writes may hide.
    FoundEarlier,
}

/// What a disk has stored about recoveries.
#[derive(Copy, Clone, Debug)]
pub struct DiskRecord<'r> {
    /// The node that the disk belongs to.
    pub node: NodeId,
    /// The last recovery in whose generation it has run.
    pub record: Option<&'r RecoveryRecord>,
    /// The recovery that has fenced it.
    pub fenced_by: Option<&'r RecoveryRecord>,
}

/// The history that some disks have in common.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Lineage<'r> {
    /// They have taken part in every known recovery. This is the last one.
    Current(Option<&'r RecoveryRecord>),
    /// A recovery has continued the cluster without them.
    Excluded,
}

/// Two disks, given by their positions, may have different values in the same slots.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("only one of two disks has taken part in a recovery")]
pub struct MixedLineageError {
    /// A disk that has taken part in a recovery.
    pub included: usize,
    /// A disk that has not.
    pub excluded: usize,
}

impl<'r> Lineage<'r> {
    /// Returns the common history of `disks`.
    ///
    /// # Errors
    /// Fails if a recovery has separated two of them.
    pub fn of(disks: &[DiskRecord<'r>]) -> Result<Lineage<'r>, MixedLineageError> {
        let records = disks.iter().filter_map(|disk| disk.record);
        let latest = records.max_by_key(|record| (record.generation.len(), record.phase));
        // R19: disks from both sides of a recovery may have different chosen values in the same slot.
        check_same_side(disks, |disk| disk.has_taken_part(latest))?;

        let mut lineage = Lineage::Current(latest);
        for fence in disks.iter().filter_map(|disk| disk.fenced_by) {
            // Release 0.5 does not keep the own record of a disk that it fences.
            check_same_side(disks, |disk| fence.survivors.contains(&disk.node))?;
            lineage = Lineage::Excluded;
        }
        Ok(lineage)
    }

    /// Returns the last recovery in which the disks have taken part.
    #[must_use]
    pub fn latest(self) -> Option<&'r RecoveryRecord> {
        match self {
            Lineage::Current(latest) => latest,
            Lineage::Excluded => None,
        }
    }
}

/// Fails if only some of `disks` are included.
fn check_same_side(disks: &[DiskRecord], is_included: impl Fn(&DiskRecord) -> bool) -> Result<(), MixedLineageError> {
    match [true, false].map(|wanted| disks.iter().position(|disk| is_included(disk) == wanted)) {
        [Some(included), Some(excluded)] if !mutated(ControlMutant::RecoveryMixesHistories) => {
            Err(MixedLineageError { included, excluded })
        }
        _ => Ok(()),
    }
}

impl DiskRecord<'_> {
    fn has_taken_part(&self, latest: Option<&RecoveryRecord>) -> bool {
        // R14: the survivors store the record one after another.
        let is_awaited = latest.is_some_and(|latest| {
            latest.phase == RecoveryPhase::Installing
                && latest.descends_from(self.record)
                && latest.survivors.contains(&self.node)
        });
        is_awaited || self.record.map(RecoveryRecord::id) == latest.map(RecoveryRecord::id)
    }
}

impl Survivor {
    /// Returns why this disk, one of `all` that remain of `log`, is no evidence.
    pub(super) fn find_defect(&self, all: &[Survivor], log: u64, lineage: Lineage) -> Option<DiskDefect> {
        // A10: a node promises, and records slots as chosen, only after a peer has confirmed its disk. A restore also
        // records slots, but trims them.
        let is_empty = self.watermark.promised == Ballot::ZERO && self.watermark.chosen <= self.trimmed;
        let mut remembered = all.iter().flat_map(|peer| &peer.peer_watermarks);
        let is_outdated = remembered.any(|(member, known)| *member == self.member && !self.watermark.covers(*known));
        let unfinished = lineage.latest().and_then(|latest| latest.unfinished(log));

        if lineage == Lineage::Excluded && !mutated(ControlMutant::RecoveryTrustsExcluded) {
            Some(DiskDefect::Excluded)
        } else if self.is_damaged && !mutated(ControlMutant::RecoveryTrustsDamage) {
            Some(DiskDefect::Damaged)
        } else if is_empty && !mutated(ControlMutant::RecoveryTrustsEmpty) {
            Some(DiskDefect::Empty)
        } else if is_outdated {
            Some(DiskDefect::Outdated)
        } else if unfinished.is_some_and(|log| log.defective.contains(&self.member.node)) {
            Some(DiskDefect::FoundEarlier)
        } else {
            None
        }
    }
}

impl fmt::Display for DiskDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskDefect::Excluded => "a recovery has continued the cluster without it",
            DiskDefect::Damaged => "its journal is damaged",
            DiskDefect::Empty => "it has never taken part in this log",
            DiskDefect::Outdated => "it is older than another disk remembers",
            DiskDefect::FoundEarlier => "an unfinished recovery has found it empty or outdated",
        })
    }
}
