//! A copy that follows a live original: a mirror (rules B6 to B11).
//!
//! The store has the original's revisions, one after the other (`changes`). Between them, *rounds* go through all keys in pages, each read
//! at exactly the mirror's revision (`rounds`). The first round copies, later ones compare, and repair what was missed.
//!
//! One command at a time sends the steps: it has the *turn*. A claim begins the next turn, and so voids every step that is still under way.
//! In the end it stops the original, and opens the mirror (`switch`).

mod change;
mod changes;
mod rounds;
mod switch;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use change::{Extent, Fingerprint, MirrorChange, MirrorStep, Objection, Origin, Sighting};
pub use rounds::MirrorPage;
pub use switch::{Outcome, Switch};

use super::super::apply::Machine;
use super::super::reply::{Reply, Revision};
use super::super::slip::{Slip, slips};
use super::{Copied, Inventory};
use crate::tables::{Finder, Tables, TablesError};

/// The progress of a mirror, beyond that of every [copy](Copied).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mirror {
    /// What the first claim said.
    pub origin: Origin,
    /// Its upper half is the origin's mark, and its lower half the number of claims.
    pub turn: u64,
    /// It never opens.
    pub abandoned: bool,
    /// From the last step.
    pub sighting: Sighting,
    /// The number of changes that it has of the next revision.
    pub part: u64,
    /// The number of its keys.
    pub keys: u64,
    /// No key from this one on was copied yet; `None` after the first round.
    pub unfilled: Option<Bytes>,
    /// The present round.
    pub round: Round,
    /// The revision at which the last complete round began: no change up to there is missing.
    pub verified: i64,
    /// The time of the last round that found all keys equal; `None` if anything was missed since.
    pub equal: Option<u64>,
}

/// A pass through all keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Round {
    /// The revision of its first page.
    pub began: i64,
    /// The beginning of its next page; empty before the first.
    pub next: Bytes,
    /// The number of keys before that.
    pub keys: u64,
    /// Whether it has copied or repaired a key, or a change was missed during it.
    pub is_spoiled: bool,
}

/// An objection inside an error of the tables.
type Verdict = Result<Result<(), Objection>, TablesError>;

impl Mirror {
    /// Whether the first round has reached this key.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.unfilled.as_ref().is_none_or(|unfilled| key < &unfilled[..])
    }
}

/// A mirror during a step.
struct Mirroring<'m, 't, T: Tables> {
    machine: &'m mut Machine<T>,
    finder: &'m mut Finder<'t>,
    copied: Copied,
    mirror: Mirror,
}

impl<T: Tables> Machine<T> {
    pub(super) fn mirror(
        &mut self,
        source: u64,
        change: MirrorChange,
        finder: &mut Finder<'_>,
    ) -> Result<Reply, TablesError> {
        let (copied, mut mirror) = match self.admit(source, &change) {
            Ok(admitted) => admitted,
            Err(objection) => return Ok(Reply::Objection(objection)),
        };
        mirror.sighting = change.sighting;
        let mut mirroring = Mirroring {
            machine: self,
            finder,
            copied,
            mirror,
        };
        if let Err(objection) = mirroring.step(change.step)? {
            return Ok(Reply::Objection(objection));
        }
        let Mirroring { copied, mirror, .. } = mirroring;
        let (revision, mirror) = (self.revision, Some(mirror));
        Ok(self.note_copy(Copied {
            revision,
            mirror,
            ..copied
        }))
    }

    /// B6: the progress that a step may change.
    fn admit(&self, source: u64, change: &MirrorChange) -> Result<(Copied, Mirror), Objection> {
        let (mut copied, mirror) = match (self.copying.copied.as_deref(), &change.step) {
            (Some(copied), _) => (copied.clone(), copied.mirror.clone().ok_or(Objection::OtherSource)?),
            (None, MirrorStep::Claim(origin)) => {
                let first = Revision::FIRST.0;
                let copied = self.begin_copy(source, first, self.compacted);
                let mirror = Mirror {
                    origin: origin.clone(),
                    unfilled: Some(Bytes::new()),
                    ..Mirror::default()
                };
                (copied.map_err(|_| Objection::NotEmpty)?, mirror)
            }
            (None, _) => return Err(Objection::OtherSource),
        };
        copied.mirror = None;
        if copied.source != source && !slips(Slip::StrangerFollowed) {
            Err(Objection::OtherSource)
        } else if copied.open && !slips(Slip::OpenReclaimed) {
            Err(Objection::Open)
        } else if mirror.abandoned && !slips(Slip::AbandonForgotten) {
            Err(Objection::Abandoned)
        } else if mirror.turn != change.turn && !slips(Slip::TurnIgnored) {
            Err(Objection::OtherTurn)
        } else {
            Ok((copied, mirror))
        }
    }
}

impl<T: Tables> Mirroring<'_, '_, T> {
    /// All objections are found before the first change.
    fn step(&mut self, step: MirrorStep) -> Verdict {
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
            } => return self.take_changes(after, part, &versions, more),
            MirrorStep::Skip { after, revision } => return Ok(self.skip(after, revision)),
            MirrorStep::Page(extent, versions) => return self.take_page(&extent, &versions),
            MirrorStep::Compare(extent, fingerprint) => return self.compare(&extent, fingerprint),
            MirrorStep::Compact(revision) => return Ok(self.compact(revision)),
            MirrorStep::Users { users, roles } => self.machine.adopt_users(users, roles),
            MirrorStep::Leases(leases) => {
                return Ok(self.machine.adopt_leases(&leases).map_err(|_| Objection::Malformed));
            }
            MirrorStep::Open { at, inventory } => return self.open(at, inventory),
            MirrorStep::Abandon => self.mirror.abandoned = true,
        }
        Ok(Ok(()))
    }

    /// Whether the store is at this revision, and has nothing of the next.
    fn is_at(&self, revision: i64) -> bool {
        (self.machine.revision, self.mirror.part) == (revision, 0)
    }

    /// The mirror is, or may be, different from its original.
    fn spoil(&mut self) {
        self.mirror.equal = None;
        self.mirror.round.is_spoiled = true;
    }

    /// B10.
    fn open(&mut self, at: i64, inventory: Inventory) -> Verdict {
        if !self.is_at(at) && !slips(Slip::OpenedBehind) {
            return Ok(Err(Objection::Misplaced));
        }
        if self.mirror.equal.is_none() && !slips(Slip::OpenedUncompared) {
            return Ok(Err(Objection::Uncompared));
        }
        if self.machine.leases.has_orphans(self.machine.tables())? && !slips(Slip::OrphanOpened) {
            return Ok(Err(Objection::Incomplete));
        }
        self.copied.versions = self.mirror.keys;
        self.copied.revision = self.machine.revision;
        let opened = self.machine.open_copy(&mut self.copied, inventory);
        Ok(opened.map_err(|_| Objection::Incomplete))
    }
}
