//! R23: the addresses at which the survivors of a recovery were found with that recovery.
//!
//! A lost node knows only the members of its own configuration, and those may be gone when it returns. So the recovered
//! side makes the call of R22 while the survivors run, and keeps the result in the record, which every member has.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, Member, NodeId};
use serde::{Deserialize, Serialize};

use super::record::{RecoveryPhase, RecoveryRecord};
use crate::mutant::{ControlMutant, mutated};

/// How many addresses of a survivor are confirmed. The second one shows that it has moved, and others add nothing.
const MAX_ADDRESSES: usize = 2;

/// The survivors and their confirmed addresses, by the ID of the recovery. It only grows, so nodes merge what they know
/// in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmations(BTreeMap<u64, BTreeSet<(NodeId, String)>>);

impl Confirmations {
    /// Returns the addresses at which `survivor` has responded with this recovery.
    pub(super) fn addresses(&self, recovery: u64, survivor: NodeId) -> impl Iterator<Item = &str> {
        let confirmed = self.0.get(&recovery).into_iter().flatten();
        confirmed.filter_map(move |(node, address)| (*node == survivor).then_some(address.as_str()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl RecoveryRecord {
    /// Returns whether a survivor has responded with this recovery at its recorded address.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.confirmations.0.contains_key(&self.id())
    }

    /// Returns the survivors that this side has yet to call at their addresses in `cluster`.
    #[must_use]
    pub fn list_unconfirmed<'c>(&self, cluster: &'c Configuration) -> Vec<&'c Member> {
        // R24: only after the release has every survivor stored the record, so that one without it refutes the proof.
        if self.phase != RecoveryPhase::Finished {
            return Vec::new();
        }

        let is_unconfirmed = |member: &&Member| {
            let known = Vec::from_iter(self.confirmations.addresses(self.id(), member.node));
            known.len() < MAX_ADDRESSES && !known.contains(&member.address.as_str())
        };
        let members = cluster.members().iter();
        let survivors = members.filter(|member| self.survivors.contains(&member.node));
        survivors.filter(is_unconfirmed).collect()
    }

    /// Handles the record with which an [unconfirmed](Self::list_unconfirmed) survivor has responded at its address.
    pub(super) fn confirm(&mut self, recovery: u64, survivor: &Member, response: Option<&RecoveryRecord>) {
        // R23: the original of a copied disk responds too, but without the recovery.
        let has_recovery = response.is_some_and(|response| response.generation.contains(&recovery));
        if self.id() == recovery && (has_recovery || mutated(ControlMutant::AnyResponseConfirms)) {
            let confirmed = self.confirmations.0.entry(recovery).or_default();
            confirmed.insert((survivor.node, survivor.address.clone()));
        }
    }

    /// Adds what `other` knows about the recoveries that both records have.
    pub(super) fn merge_confirmations(&mut self, other: &RecoveryRecord) {
        for (recovery, confirmed) in &other.confirmations.0 {
            if self.generation.contains(recovery) {
                let known = self.confirmations.0.entry(*recovery).or_default();
                known.extend(confirmed.iter().cloned());
            }
        }
    }
}
