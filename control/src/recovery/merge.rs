//! Merges the journals that remain of a log, and decides whether acknowledged writes can be lost (R11, R12).
//!
//! If the other members form no phase-2 quorum of a slot, a value that was chosen there is the survivors' vote with the
//! highest ballot. If no survivor has a vote in such a slot, nothing was chosen there. No later write was then
//! acknowledged either, because slots are applied in order (C2). The survivors need no quorum of their own for that.

use std::slice;

use paxos::{JournalEntry, MemberId, Slot, Value};
use quorum::{Configuration, NodeId, Phase, Voters};

use super::evidence::{DiskDefect, Lineage, Survivor};
use super::history::ConfigurationHistory;
use super::slot::{self, ContradictionError, DiskEntry, SlotOutcome};
use crate::mutant::{ControlMutant, mutated};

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
    /// R19: for each survivor, why it is no evidence.
    defects: Vec<Option<DiskDefect>>,
    /// R15: whether the chosen prefix may end with values that an unfinished attempt has guessed.
    follows_guesses: bool,
    history: ConfigurationHistory,
    next: Slot,
    /// The verdict, once a slot has settled it.
    verdict: Option<LossVerdict>,
}

impl LogMerge {
    /// Begins after `applied`, the last slot in the survivors' most advanced state of the log with the ID `log`.
    #[must_use]
    pub fn new(
        log: u64,
        genesis: &Configuration,
        mut survivors: Vec<Survivor>,
        lineage: Lineage,
        applied: Slot,
    ) -> LogMerge {
        for survivor in &mut survivors {
            // A7: only chosen slots are trimmed, so a missing vote there proves nothing.
            survivor.chosen = survivor.chosen.max(survivor.trimmed);
        }

        let mut history = ConfigurationHistory::new(genesis);
        for known in survivors.iter().filter_map(|survivor| survivor.configurations.as_ref()) {
            history.learn(known);
        }

        let unfinished = lineage.latest().and_then(|latest| latest.unfinished(log));
        LogMerge {
            defects: Vec::from_iter(survivors.iter().map(|disk| disk.find_defect(&survivors, log, lineage))),
            follows_guesses: unfinished.is_some_and(|log| log.verdict.possible_loss_after().is_some()),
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

    /// R19: returns for each survivor why it is no evidence.
    #[must_use]
    pub fn defects(&self) -> &[Option<DiskDefect>] {
        &self.defects
    }

    /// Returns whether the survivors can elect a leader and commit, so that the log needs no recovery. `proposed` are
    /// the configurations in their undecided entries.
    #[must_use]
    pub fn is_unaffected<'c>(&self, proposed: impl IntoIterator<Item = &'c Configuration>) -> bool {
        let can_work = |configuration: &Configuration| {
            let survives = |node| self.has_votes_of(configuration, node);
            Phase::BOTH
                .into_iter()
                .all(|phase| can_lead(configuration, phase, survives))
        };

        self.history
            .since(self.chosen().next())
            .all(|(_, known)| can_work(known))
            && pending_changes(self.history.newest(), proposed).all(can_work)
    }

    /// R20: returns whether clients may have seen another log than this one, up to the slot that was decided last.
    #[must_use]
    pub fn may_have_diverged(&self) -> bool {
        matches!(self.verdict, Some(LossVerdict::PossibleLossAfter(_)))
            || (self.follows_guesses && self.next > self.chosen().next())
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
        let slot = self.next;
        let configuration = self.history.for_slot(self.next);
        let entries = self.survivors.iter().zip(entries).map(|(survivor, entry)| DiskEntry {
            node: survivor.member.node,
            index: configuration.and_then(|known| known.index_of(survivor.member.node, survivor.member.incarnation)),
            knows_chosen: slot <= survivor.chosen,
            logged: entry.clone(),
        });
        let outcome = slot::decide(configuration, &Vec::from_iter(entries))?;

        // R11: the first slot that is empty or uncertain settles the verdict. An adopted vote is certain only if the
        // lost members cannot have chosen another value by themselves.
        if self.verdict.is_none() {
            let is_certain = match outcome {
                SlotOutcome::Chosen(_) => true,
                SlotOutcome::Adopted { .. } => self.sees_every_quorum() || mutated(ControlMutant::RecoveryTrustsVotes),
                SlotOutcome::Lost | SlotOutcome::Unknown => false,
            };
            if !is_certain {
                self.verdict = Some(self.verdict());
            }
        }

        // R1: a change determines the quorums of later slots, even if no survivor has recorded it as chosen.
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
        match self.verdict {
            Some(verdict) => verdict,
            None if self.sees_every_quorum() => LossVerdict::NoLoss,
            None => LossVerdict::PossibleLossAfter(Slot(self.next.0 - 1)),
        }
    }

    /// R11: returns whether every phase-2 quorum of the next slot has a survivor that would still have its vote. A
    /// survivor may have trimmed the slots of its chosen prefix.
    fn sees_every_quorum(&self) -> bool {
        // Phase 2 chooses a value. With flexible quorums, members that cannot elect a leader may still commit.
        let phase = if mutated(ControlMutant::RecoveryCountsPhaseOne) {
            Phase::One
        } else {
            Phase::Two
        };

        if self.next <= self.chosen() {
            return false;
        }
        let Some(known) = self.history.for_slot(self.next) else {
            return false;
        };

        let lost = Voters::new(slice::from_ref(known), |node| !self.has_votes_of(known, node));
        !lost.has_quorum(phase)
    }

    /// Returns whether a disk that is evidence remains of this member of `configuration`.
    fn has_votes_of(&self, configuration: &Configuration, node: NodeId) -> bool {
        let member = configuration.member(node).map(MemberId::of);
        let mut disks = self.survivors.iter().zip(&self.defects);
        disks.any(|(survivor, defect)| Some(survivor.member) == member && defect.is_none())
    }
}

/// Returns whether the surviving members form a quorum of `phase`, and one of them may lead.
pub(super) fn can_lead(configuration: &Configuration, phase: Phase, survives: impl Fn(NodeId) -> bool) -> bool {
    let mut members = configuration.members().iter();
    members.any(|member| member.role.leads() && survives(member.node))
        && Voters::new(slice::from_ref(configuration), survives).has_quorum(phase)
}

/// R19: returns those `proposed` configurations that may follow `newest`. The lost nodes may have chosen such a change,
/// and otherwise the next leader chooses it (L3 iii).
pub(super) fn pending_changes<'c>(
    newest: &Configuration,
    proposed: impl IntoIterator<Item = &'c Configuration>,
) -> impl Iterator<Item = &'c Configuration> {
    let is_pending = |next: &&Configuration| next.epoch() > newest.epoch();
    let pending = proposed.into_iter().filter(is_pending);
    pending.filter(|_| !mutated(ControlMutant::RecoveryIgnoresPending))
}
