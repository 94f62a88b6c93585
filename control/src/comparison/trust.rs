//! An administrator's decision that one replica is right (C17).
//!
//! The decision is stored with each mismatch, and travels in the reports, so it needs no quorum. It ends with the
//! mismatch, and so says nothing about later ones.

use std::collections::BTreeMap;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::evaluation::Tally;
use super::{Comparator, Mismatch, StateId};
use crate::mutant::{ControlMutant, mutated};

/// A decision against one state of a peer.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TrustDecision {
    state: StateId,
    slot: u64,
    /// Of two opposite decisions, the higher generation holds. With equal ones, neither does.
    generation: u32,
}

/// Why a replica cannot be trusted.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// A majority has decided against it.
    #[error("a majority of replicas contradicts this one: trust one of that majority")]
    Outvoted,
    /// It has given up its state.
    #[error("this replica is being repaired, and has no complete state: trust another one")]
    Repairing,
}

impl Mismatch {
    /// Returns whether an administrator has decided for this replica.
    pub(super) fn is_trusted(&self) -> bool {
        self.own_generation > self.peer_generation
    }

    /// Returns whether an administrator has decided for the peer, and no majority for this replica.
    pub(super) fn is_overruled(&self) -> bool {
        self.peer_generation > self.own_generation && !self.is_decided
    }
}

impl Comparator {
    /// Decides all known mismatches for this replica. A repetition changes nothing.
    ///
    /// # Errors
    /// Fails if the state is known to be wrong or incomplete.
    pub fn trust(&mut self) -> Result<(), TrustError> {
        // C17: a majority prevails over an administrator's decision.
        if self.record.state.is_outvoted {
            return Err(TrustError::Outvoted);
        }
        if self.record.repair_slot > 0 {
            return Err(TrustError::Repairing);
        }

        let before = self.standing();
        // The generation exceeds that of the opposite decision, so the decision that knew of the other holds.
        for mismatch in self.record.state.mismatches.values_mut() {
            mismatch.own_generation = mismatch.own_generation.max(mismatch.peer_generation.saturating_add(1));
        }

        assert!(
            !self.record.state.is_rejected(),
            "C17: a trusted replica is still rejected: {:?}",
            self.record.state.mismatches
        );

        self.distrust_backups_if_decided(before);
        Ok(())
    }

    /// Returns the decisions for this replica. A majority against it voids them.
    pub(super) fn list_decisions(&self) -> BTreeMap<NodeId, TrustDecision> {
        let own = &self.record.state;
        let mut decisions = BTreeMap::new();
        if own.is_outvoted {
            return decisions;
        }

        for (peer, mismatch) in &own.mismatches {
            if mismatch.own_generation > 0 {
                let decision = TrustDecision {
                    state: mismatch.state,
                    slot: mismatch.slot,
                    generation: mismatch.own_generation,
                };
                decisions.insert(*peer, decision);
            }
        }
        decisions
    }

    /// Records the peers' decisions against this state, and shares those of peers that have the same rows.
    pub(super) fn adopt_decisions(&mut self, rows: Option<&Tally>) {
        let own = &mut self.record.state;
        for (peer, report) in &self.reports {
            // C17: a decision names one state. Otherwise it would also reject the state that repairs that one.
            let against = report.decisions.get(&self.node);
            let against =
                against.filter(|against| against.state == own.id || mutated(ControlMutant::TrustOutlivesState));
            if let Some(decision) = against {
                let found = Mismatch::new(report.state, decision.slot);
                let mismatch = own.mismatches.entry(*peer).or_insert(found);
                if mismatch.state != report.state {
                    *mismatch = found;
                }
            }

            if let Some(mismatch) = own.mismatches.get_mut(peer) {
                if mismatch.state == report.state {
                    mismatch.peer_generation = against.map_or(0, |decision| decision.generation);
                }
                continue;
            }

            for (other, decision) in &report.decisions {
                if let Some(mismatch) = own.mismatches.get_mut(other)
                    && mismatch.state == decision.state
                    && rows.is_some_and(|rows| rows.matches(*peer) && rows.slot() >= mismatch.slot)
                {
                    mismatch.own_generation = mismatch.own_generation.max(decision.generation);
                }
            }
        }
    }
}
