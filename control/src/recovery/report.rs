//! What a survivor reports. A report has no keys or values, because the coordinator may be outside a keyspace's regions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use paxos::{Batch, Command, Configurations, DiskWatermark, JournalEntry, MemberId, RecoveredState, Slot, Value};
use quorum::{Configuration, NodeId};
use serde::{Deserialize, Serialize};
use storage::machine::LogReferences;

use super::encoded;
use super::evidence::Survivor;
use super::record::{KeyspaceLabel, RecoveryRecord};
use super::space::SurvivorSpace;
use crate::mutant::{ControlMutant, mutated};

/// One survivor's report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The last recovery that it knows.
    pub record: Option<RecoveryRecord>,
    /// R18: those of the lost nodes that respond to it, and are not fenced.
    pub responding: BTreeSet<NodeId>,
    /// Those that respond as fenced nodes, with the content of [`ProbeResponse::Fenced`].
    pub fenced: BTreeMap<NodeId, Option<u64>>,
    /// The newest command format that it can apply. Release 0.5 omits it, and so is refused as a survivor (R20).
    pub command_format: u8,
    /// Its disk space, if that is known.
    pub space: Option<SurvivorSpace>,
    /// The keyspaces in its catalogue, by the ID of their log.
    pub catalogue: BTreeMap<u64, KeyspaceLabel>,
    /// All replicas on its disk, including those of deleted keyspaces, by the ID of their log.
    pub replicas: BTreeMap<u64, ReplicaSummary>,
}

/// The response of a node that was named as lost.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ProbeResponse {
    /// It runs its logs. The number is the ID of the last recovery that it knows, or 0.
    Running(u64),
    /// The recovery with this ID has fenced it, so it serves no client. Release 0.5 does not tell the ID.
    Fenced(Option<u64>),
}

impl NodeReport {
    /// Begins the report of a node with this `record`, which has got these responses from lost nodes.
    #[must_use]
    pub fn new(record: Option<RecoveryRecord>, responses: BTreeMap<NodeId, ProbeResponse>) -> NodeReport {
        let own = record.as_ref().map_or(0, RecoveryRecord::id);
        let mut report = NodeReport {
            record,
            command_format: storage::machine::FORMAT,
            ..NodeReport::default()
        };

        for (node, response) in responses {
            match response {
                ProbeResponse::Running(other) if other != own && mutated(ControlMutant::RecoveryIgnoresReturned) => {}
                // R18: a node of another generation has no link to this one, but may serve clients.
                ProbeResponse::Running(_) => _ = report.responding.insert(node),
                ProbeResponse::Fenced(id) => _ = report.fenced.insert(node, id),
            }
        }
        report
    }
}

/// A summary of one replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplicaSummary {
    /// The keyspace.
    pub keyspace: KeyspaceLabel,
    /// The revision of its state.
    pub revision: i64,
    /// The size of its state on disk.
    pub state_bytes: u64,
    /// The home region in its state.
    pub home: Option<String>,
    /// Whether its state has a survival goal.
    pub has_goal: bool,
    /// Whether it leads, reaches a phase-2 quorum, and has completed phase 1 for its newest configuration (R3).
    pub is_leading: bool,
    /// The longest time for which a leader may rely on a lease that it has granted.
    pub lease: Duration,
    #[serde(with = "encoded")]
    pub(super) member: MemberId,
    #[serde(with = "encoded")]
    pub(super) applied: Slot,
    #[serde(with = "encoded")]
    pub(super) trimmed: Slot,
    #[serde(with = "encoded")]
    pub(super) chosen: Slot,
    #[serde(with = "encoded")]
    pub(super) configurations: Configurations,
    /// A10: its own watermark, and those that it remembers of other members.
    #[serde(with = "encoded")]
    pub(super) watermarks: Vec<(MemberId, DiskWatermark)>,
    /// The entries after the chosen prefix, with a digest in place of each batch.
    #[serde(with = "encoded")]
    pub(super) entries: BTreeMap<Slot, JournalEntry>,
    pub(super) references: LogReferences,
}

impl ReplicaSummary {
    /// Summarizes a disk, whose state has these `references`. The caller sets the public fields.
    #[must_use]
    pub fn new(
        member: MemberId,
        genesis: &Configuration,
        disk: RecoveredState,
        references: LogReferences,
    ) -> ReplicaSummary {
        let own = DiskWatermark {
            promised: disk.promised,
            chosen: disk.recorded,
        };
        let mut summary = ReplicaSummary {
            keyspace: KeyspaceLabel::default(),
            revision: 0,
            state_bytes: 0,
            home: None,
            has_goal: false,
            is_leading: false,
            lease: Duration::ZERO,
            member,
            applied: disk.applied,
            trimmed: disk.trimmed,
            chosen: disk.chosen.max(disk.trimmed),
            configurations: disk
                .configurations
                .unwrap_or_else(|| Configurations::new(genesis.clone())),
            watermarks: [(member, own)].into_iter().chain(disk.heard).collect(),
            entries: BTreeMap::new(),
            references,
        };

        for (slot, entry) in &disk.log {
            summary.add_entry(*slot, entry);
        }
        summary
    }

    /// Adds the next of the entries after the applied and trimmed slots, if they were not passed to
    /// [`ReplicaSummary::new`].
    pub fn add_entry(&mut self, slot: Slot, entry: &JournalEntry) {
        let value = match entry.value() {
            Value::Commands(batch) => {
                for command in batch.iter() {
                    self.references.add_command(&command.payload);
                }
                Value::Commands(digest(batch))
            }
            other => other.clone(),
        };

        match (entry, value) {
            // R2: a change that is rejected has no effect.
            (_, Value::Reconfigure(change)) if slot <= self.chosen => {
                _ = self.configurations.apply_change(slot, &change)
            }
            _ if slot <= self.chosen => {}
            (JournalEntry::Voted(ballot, _), value) => {
                _ = self.entries.insert(slot, JournalEntry::Voted(*ballot, value))
            }
            (JournalEntry::Learned(_), value) => _ = self.entries.insert(slot, JournalEntry::Learned(value)),
        }
    }

    /// Returns whether its state can continue with its journal, without a snapshot (C3).
    pub(super) fn has_state(&self) -> bool {
        self.applied >= self.trimmed
    }

    /// Returns whether it has neither data nor a promise.
    pub(super) fn is_empty(&self) -> bool {
        self.chosen == Slot::ZERO && self.entries.is_empty() && self.watermark() == DiskWatermark::default()
    }

    /// Returns the configurations in its entries after the chosen prefix.
    pub(super) fn proposed_configurations(&self) -> impl Iterator<Item = &Configuration> {
        self.entries.values().filter_map(|entry| match entry.value() {
            Value::Reconfigure(change) => Some(&change.configuration),
            _ => None,
        })
    }

    pub(super) fn to_survivor(&self) -> Survivor {
        Survivor {
            member: self.member,
            chosen: self.chosen,
            trimmed: self.trimmed,
            configurations: Some(self.configurations.clone()),
            watermark: self.watermark(),
            peer_watermarks: self.watermarks.iter().skip(1).copied().collect(),
            // A6: a node does not open a damaged journal.
            is_damaged: false,
        }
    }

    pub(super) fn watermark(&self) -> DiskWatermark {
        self.watermarks.first().map(|(_, own)| *own).unwrap_or_default()
    }
}

/// Returns a small batch that stands for `batch`. X1: an ID names one command, so the payloads need not be hashed.
fn digest(batch: &Batch) -> Batch {
    let ids = batch
        .iter()
        .flat_map(|Command { id, .. }| [id.origin.0, id.boot, id.sequence]);
    // FNV-1a, which is the same in every build.
    let hash = ids
        .flat_map(u64::to_le_bytes)
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });

    let payload = hash.to_le_bytes().to_vec().into();
    Batch::pack(&batch.iter().next().map(|first| Command { payload, ..first }))
}
