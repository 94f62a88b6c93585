//! Merges the journals that remain of a log, and decides whether acknowledged writes can be lost (R11, R12).
//!
//! If the other members form no phase-2 quorum of a slot, a value that was chosen there is the survivors' vote with the
//! highest ballot. If no survivor has a vote in such a slot, nothing was chosen there. No later write was then
//! acknowledged either, because slots are applied in order (C2). The survivors need no quorum of their own for that.

use std::slice;

use paxos::{Configurations, JournalEntry, MemberId, Slot, Value};
use quorum::{Configuration, NodeId, Phase, Voters};

use super::history::ConfigurationHistory;
use super::slot::{self, ContradictionError, DiskEntry, SlotOutcome};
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
    /// Whether the journal has every vote that its node has cast above the chosen prefix.
    pub is_intact: bool,
}

/// What the merged log is known to contain.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum LossVerdict {
    /// Every acknowledged write.
    NoLoss,
    /// Every acknowledged write up to this slot. Later ones may be missing or replaced.
    PossibleLossAfter(Slot),
}

/// Decides the slots of a log in order.
pub struct LogMerge {
    survivors: Vec<Survivor>,
    history: ConfigurationHistory,
    next: Slot,
    /// The verdict, once a slot has settled it.
    verdict: Option<LossVerdict>,
}

impl LogMerge {
    /// Begins after `applied`, the last slot in the survivors' most advanced state.
    #[must_use]
    pub fn new(genesis: &Configuration, mut survivors: Vec<Survivor>, applied: Slot) -> LogMerge {
        for survivor in &mut survivors {
            // A7: only chosen slots are trimmed, so a missing vote there proves nothing.
            survivor.chosen = survivor.chosen.max(survivor.trimmed);
        }
        let mut history = ConfigurationHistory::new(genesis);
        for known in survivors.iter().filter_map(|survivor| survivor.configurations.as_ref()) {
            history.learn(known);
        }
        LogMerge {
            survivors,
            history,
            next: applied.next(),
            verdict: None,
        }
    }

    /// Returns the configurations on the disks, and those in the slots that are decided.
    #[must_use]
    pub fn history(&self) -> &ConfigurationHistory {
        &self.history
    }

    /// Returns the end of the longest chosen prefix.
    #[must_use]
    pub fn chosen(&self) -> Slot {
        self.survivors
            .iter()
            .map(|survivor| survivor.chosen)
            .max()
            .unwrap_or_default()
    }

    /// Returns whether the survivors can elect a leader and commit, so that the log needs no recovery.
    #[must_use]
    pub fn is_unaffected(&self) -> bool {
        self.history.since(self.chosen().next()).all(|(_, configuration)| {
            let voters = Voters::new(slice::from_ref(configuration), |node| {
                self.has_votes_of(configuration, node)
            });
            voters.missing_quorum().is_none()
        })
    }

    /// Returns the slot that [`LogMerge::decide_next`] decides.
    #[must_use]
    pub fn next_slot(&self) -> Slot {
        self.next
    }

    /// Decides the next slot from each survivor's entry, in the order of the survivors.
    ///
    /// # Errors
    /// Fails if the entries contradict each other.
    pub fn decide_next(&mut self, entries: &[Option<JournalEntry>]) -> Result<SlotOutcome, ContradictionError> {
        let (slot, configuration) = (self.next, self.history.for_slot(self.next));
        let entries = self.survivors.iter().zip(entries).map(|(survivor, entry)| DiskEntry {
            node: survivor.member.node,
            index: configuration.and_then(|known| known.index_of(survivor.member.node, survivor.member.incarnation)),
            knows_chosen: slot <= survivor.chosen,
            logged: entry.clone(),
        });
        let outcome = slot::decide(configuration, &Vec::from_iter(entries))?;
        self.verdict = self.verdict.or_else(|| match outcome {
            SlotOutcome::Chosen(_) => None,
            SlotOutcome::Adopted { .. } if self.sees_every_quorum() || mutated(ControlMutant::RecoveryTrustsVotes) => {
                None
            }
            _ => Some(self.verdict()),
        });
        if let Some(Value::Reconfigure(change)) = outcome.value()
            && !mutated(ControlMutant::RecoveryIgnoresChange)
        {
            self.history.apply_change(slot, change);
        }
        self.next = slot.next();
        Ok(outcome)
    }

    /// Returns the verdict, provided that no survivor has an entry in the next slot.
    #[must_use]
    pub fn verdict(&self) -> LossVerdict {
        self.verdict.unwrap_or_else(|| {
            if self.sees_every_quorum() {
                LossVerdict::NoLoss
            } else {
                LossVerdict::PossibleLossAfter(Slot(self.next.0 - 1))
            }
        })
    }

    /// R11: returns whether every phase-2 quorum of the next slot has a survivor that would still have its vote. A
    /// survivor may have trimmed the slots of its chosen prefix.
    fn sees_every_quorum(&self) -> bool {
        let phase = if mutated(ControlMutant::RecoveryCountsPhaseOne) {
            Phase::One
        } else {
            Phase::Two
        };
        let configuration = self.history.for_slot(self.next).filter(|_| self.next > self.chosen());
        configuration.is_some_and(|known| {
            !Voters::new(slice::from_ref(known), |node| !self.has_votes_of(known, node)).has_quorum(phase)
        })
    }

    /// Returns whether an intact disk remains of this member of `configuration`.
    fn has_votes_of(&self, configuration: &Configuration, node: NodeId) -> bool {
        let member = configuration.member(node).map(MemberId::of);
        self.survivors.iter().any(|survivor| {
            Some(survivor.member) == member && (survivor.is_intact || mutated(ControlMutant::RecoveryTrustsDamage))
        })
    }
}
