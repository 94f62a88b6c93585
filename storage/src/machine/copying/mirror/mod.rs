//! A mirror: an import that keeps following a live source store (rules B6 to B11).
//!
//! The store applies the source's revisions one after the other (`changes`). In between, *rounds* go through all keys
//! in pages, each of which is read at exactly the mirror's revision (`rounds`). The first round copies the keys. Later
//! rounds compare them, and repair anything that was missed.
//!
//! Only one migration process at a time may send steps: the process with the current *turn* number, which acts as a
//! fencing token. A process takes over by sending a *claim*, which begins the next turn and so invalidates every step
//! still in flight. At cutover, the process fences the source and opens the mirror to clients (`switch`).

mod change;
mod changes;
mod rounds;
mod switch;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use change::{
    Fingerprint, MirrorChange, MirrorOrigin, MirrorRange, MirrorRejection, MirrorStep, SourceObservation,
};
pub use rounds::MirrorPage;
pub use switch::{SwitchOutcome, SwitchStep};

use super::super::apply::StateMachine;
use super::super::mutant::{StorageMutant, mutated};
use super::super::reply::{Reply, Revision};
use super::{CopyProgress, CopyTotals};
use crate::tables::{RowFinder, Tables, TablesError};

/// The progress of a mirror, in addition to the [progress that every import has](CopyProgress).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mirror {
    /// The description of the source, from the first claim.
    pub origin: MirrorOrigin,
    /// The current turn. The upper 32 bits are the origin's mark, and the lower 32 bits count the claims.
    pub turn: u64,
    /// Whether the mirror was abandoned, so that it never opens.
    pub abandoned: bool,
    /// The observation of the source in the last step.
    pub sighting: SourceObservation,
    /// The number of changes of the next revision that the mirror already has.
    pub part: u64,
    /// The number of keys in the mirror.
    pub keys: u64,
    /// The first key that the first round has not copied yet, or `None` after the first round.
    pub unfilled: Option<Bytes>,
    /// The current round.
    pub round: SyncRound,
    /// The revision at which the last complete round began. No change up to this revision is missing.
    pub verified: i64,
    /// The time of the last round that found all keys equal to the source's. `None` if there was no such round, or if a
    /// change may have been missed since.
    pub equal: Option<u64>,
}

/// One pass over all keys that copies or compares them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SyncRound {
    /// The revision of the round's first page.
    pub began: i64,
    /// The first key of the next page; empty before the first page.
    pub next: Bytes,
    /// The number of keys before `next`.
    pub keys: u64,
    /// Whether the round has copied or repaired a key, or a change was missed during the round. Such a round does not
    /// prove that the mirror equals its source.
    pub is_spoiled: bool,
}

/// The result of a step: the outer error is a storage failure, and the inner one a rejection of the step.
type MirrorStepResult = Result<Result<(), MirrorRejection>, TablesError>;

impl Mirror {
    /// Returns whether the first round has reached this key.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.unfilled.as_ref().is_none_or(|unfilled| key < &unfilled[..])
    }
}

/// The working state while one step is applied to a mirror.
struct MirrorUpdate<'m, 't, T: Tables> {
    machine: &'m mut StateMachine<T>,
    finder: &'m mut RowFinder<'t>,
    copied: CopyProgress,
    mirror: Mirror,
}

impl<T: Tables> StateMachine<T> {
    pub(super) fn apply_mirror_step(
        &mut self,
        source: u64,
        change: MirrorChange,
        finder: &mut RowFinder<'_>,
    ) -> Result<Reply, TablesError> {
        let (copied, mut mirror) = match self.admit(source, &change) {
            Ok(admitted) => admitted,
            Err(objection) => return Ok(Reply::MirrorRejected(objection)),
        };
        mirror.sighting = change.sighting;
        let mut update = MirrorUpdate {
            machine: self,
            finder,
            copied,
            mirror,
        };
        if let Err(objection) = update.step(change.step)? {
            return Ok(Reply::MirrorRejected(objection));
        }
        let MirrorUpdate { copied, mirror, .. } = update;
        let (revision, mirror) = (self.revision, Some(mirror));
        Ok(self.record_copy_progress(CopyProgress {
            revision,
            mirror,
            ..copied
        }))
    }

    /// B6: checks that a step belongs to this mirror and to the current turn. Returns a clone of the progress for the
    /// step to modify.
    fn admit(&self, source: u64, change: &MirrorChange) -> Result<(CopyProgress, Mirror), MirrorRejection> {
        let (mut copied, mirror) = match (self.copying.progress.as_deref(), &change.step) {
            (Some(copied), _) => (
                copied.clone(),
                copied.mirror.clone().ok_or(MirrorRejection::OtherSource)?,
            ),
            (None, MirrorStep::Claim(origin)) => {
                let first = Revision::FIRST.0;
                let copied = self.begin_copy(source, first, self.compacted);
                let mirror = Mirror {
                    origin: origin.clone(),
                    unfilled: Some(Bytes::new()),
                    ..Mirror::default()
                };
                (copied.map_err(|_| MirrorRejection::NotEmpty)?, mirror)
            }
            (None, _) => return Err(MirrorRejection::OtherSource),
        };
        copied.mirror = None;
        if copied.source != source && !mutated(StorageMutant::StrangerFollowed) {
            Err(MirrorRejection::OtherSource)
        } else if copied.open && !mutated(StorageMutant::OpenReclaimed) {
            Err(MirrorRejection::Open)
        } else if mirror.abandoned && !mutated(StorageMutant::AbandonForgotten) {
            Err(MirrorRejection::Abandoned)
        } else if mirror.turn != change.turn && !mutated(StorageMutant::TurnIgnored) {
            Err(MirrorRejection::OtherTurn)
        } else {
            Ok((copied, mirror))
        }
    }
}

impl<T: Tables> MirrorUpdate<'_, '_, T> {
    /// Applies a step. All checks precede the first change, so a rejected step has no effect.
    fn step(&mut self, step: MirrorStep) -> MirrorStepResult {
        match step {
            MirrorStep::Claim(_) => {
                let first = u64::from(self.mirror.origin.mark) << u32::BITS;
                self.mirror.turn = self.mirror.turn.max(first).wrapping_add(1);
                self.machine.drop_users();
                self.machine.leases.drop_all();
            }
            MirrorStep::Report => {}
            MirrorStep::Changes {
                after,
                part,
                versions,
                more,
            } => return self.apply_changes(after, part, &versions, more),
            MirrorStep::Skip { after, revision } => return Ok(self.skip(after, revision)),
            MirrorStep::Page(extent, versions) => return self.apply_page(&extent, &versions),
            MirrorStep::Compare(extent, fingerprint) => return self.compare(&extent, fingerprint),
            MirrorStep::Compact(revision) => return Ok(self.compact(revision)),
            MirrorStep::Users { users, roles } => self.machine.import_users(users, roles),
            MirrorStep::Leases(leases) => {
                return Ok(self
                    .machine
                    .import_leases(&leases)
                    .map_err(|_| MirrorRejection::Malformed));
            }
            MirrorStep::Open { at, inventory } => return self.open(at, inventory),
            MirrorStep::Abandon => self.mirror.abandoned = true,
        }
        Ok(Ok(()))
    }

    /// Returns whether the store is exactly at `revision`, without any of the changes of the following revision.
    fn is_at(&self, revision: i64) -> bool {
        (self.machine.revision, self.mirror.part) == (revision, 0)
    }

    /// Records that the mirror differs, or may differ, from its source.
    fn mark_unequal(&mut self) {
        self.mirror.equal = None;
        self.mirror.round.is_spoiled = true;
    }

    /// B10: opens the mirror to clients, if it is complete and equal to its source.
    fn open(&mut self, at: i64, inventory: CopyTotals) -> MirrorStepResult {
        if !self.is_at(at) && !mutated(StorageMutant::OpenedBehind) {
            return Ok(Err(MirrorRejection::Misplaced));
        }
        if self.mirror.equal.is_none() && !mutated(StorageMutant::OpenedUncompared) {
            return Ok(Err(MirrorRejection::Uncompared));
        }
        if self.machine.leases.has_orphans(self.machine.tables())? && !mutated(StorageMutant::OrphanOpened) {
            return Ok(Err(MirrorRejection::Incomplete));
        }
        self.copied.versions = self.mirror.keys;
        self.copied.revision = self.machine.revision;
        let opened = self.machine.open_copy(&mut self.copied, inventory);
        Ok(opened.map_err(|_| MirrorRejection::Incomplete))
    }
}
