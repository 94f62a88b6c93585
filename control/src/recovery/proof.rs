//! R23, R24: decides whether a record fences this node although no member has sent it from its recorded address.
//!
//! A [confirmation](super::confirmation) stands in for the survivor's own response. It does not tell the two apart if a
//! copy of the disk has the survivor's address in another network, such as a second Kubernetes cluster. So the node
//! first calls the survivors in its own network, where the originals respond without the recovery.

use std::collections::{BTreeMap, VecDeque};

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

use super::abandonment::{RecordRecipient, RecordSource};
use super::record::RecoveryRecord;
use crate::mutant::{ControlMutant, mutated};

/// How many refuted recoveries a node remembers.
const MAX_REFUTED: usize = 64;

/// The evidence that a missed recovery has run at an address in this node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryProof {
    /// The ID of the recovery.
    pub recovery: u64,
    /// Its survivors, as this node knows them. The node must call each of them, after it has got the record.
    pub survivors: Vec<Member>,
    /// Whether the sender is a survivor that has not moved. That one would respond at its address, unless it is a copy.
    sender_may_be_copy: bool,
}

/// The result of a call to a survivor's recorded address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SurvivorResponse {
    /// The survivor does not run there, or is fenced.
    Absent,
    /// The survivor runs, but has not sent its record, for example because it is starting.
    Unclear,
    /// The survivor has taken part in the recoveries with these IDs.
    Generation(Vec<u64>),
}

/// What the survivors' responses mean for a proof.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ProofVerdict {
    /// The node acts on the record.
    Holds,
    /// The node calls the survivors again when it next gets the record.
    Pending,
    /// The recovery has run on copies. The node adds it to its [`RefutedRecoveries`].
    Refuted,
}

/// The last recoveries that a survivor has refuted, which fence by no proof even while that survivor is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefutedRecoveries(VecDeque<u64>);

impl RefutedRecoveries {
    /// The name of the file in a data directory.
    pub const FILE_NAME: &str = "refuted-recoveries.json";

    /// Adds a recovery, and forgets the oldest one if there are too many.
    pub fn insert(&mut self, recovery: u64) {
        if !self.0.contains(&recovery) {
            self.0.push_front(recovery);
            self.0.truncate(MAX_REFUTED);
        }
    }
}

impl RecoveryProof {
    /// R24: returns what the responses of the survivors mean.
    #[must_use]
    pub fn judge(&self, responses: &BTreeMap<NodeId, SurvivorResponse>) -> ProofVerdict {
        if mutated(ControlMutant::RefutedProofFences) {
            return ProofVerdict::Holds;
        }

        let mut is_pending = self.sender_may_be_copy;
        for survivor in &self.survivors {
            match responses.get(&survivor.node) {
                Some(SurvivorResponse::Generation(ids)) if !ids.contains(&self.recovery) => {
                    return ProofVerdict::Refuted;
                }
                Some(SurvivorResponse::Generation(_) | SurvivorResponse::Absent) => {}
                Some(SurvivorResponse::Unclear) | None => is_pending = true,
            }
        }
        if is_pending {
            ProofVerdict::Pending
        } else {
            ProofVerdict::Holds
        }
    }
}

impl RecordRecipient<'_> {
    /// R23: returns the proof in the record of `sender`. If that holds, this node acts on the record although it does
    /// not [accept](Self::accepts) the source.
    #[must_use]
    pub fn find_proof(
        &self,
        peer: &RecoveryRecord,
        sender: NodeId,
        refuted: &RefutedRecoveries,
    ) -> Option<RecoveryProof> {
        // A new disk knows the present members, and joins only under R22.
        if self.is_new_disk(peer) || mutated(ControlMutant::ProofIgnored) {
            return None;
        }

        // The first one has separated the sides. The survivors of later ones may be new disks with this side's numbers.
        let mut missed = peer.generation.iter().copied().filter(|id| self.has_missed(*id));
        let recovery = missed.find(|id| self.knows_confirmed_address(peer, *id))?;

        // R24: a survivor that lacks the recovery is itself the refutation.
        let survivors = peer.survivors_of(recovery)?;
        if survivors.contains(&self.disk.node) || refuted.0.contains(&recovery) {
            return None;
        }

        let known = survivors.iter().filter_map(|node| self.cluster.member(*node));
        Some(RecoveryProof {
            recovery,
            survivors: known.cloned().collect(),
            sender_may_be_copy: survivors.contains(&sender) && !self.has_moved(peer, recovery, sender),
        })
    }

    /// Returns whether this node would have accepted the record from a survivor at its confirmed address.
    fn knows_confirmed_address(&self, peer: &RecoveryRecord, recovery: u64) -> bool {
        self.cluster.members().iter().any(|member| {
            let mut addresses = peer.confirmations.addresses(recovery, member.node);
            addresses.any(|address| self.accepts_at(peer, member.node, address))
        })
    }

    /// Returns whether a survivor that is still a member on this side has another address on its own.
    fn has_moved(&self, peer: &RecoveryRecord, recovery: u64, survivor: NodeId) -> bool {
        let Some(member) = self.cluster.member(survivor) else {
            return false;
        };
        let mut addresses = peer.confirmations.addresses(recovery, survivor);
        addresses.any(|address| address != member.address) && self.accepts_at(peer, survivor, &member.address)
    }

    fn accepts_at(&self, peer: &RecoveryRecord, node: NodeId, address: &str) -> bool {
        let address = Some(address);
        self.accepts(peer, RecordSource { node, address })
    }
}
