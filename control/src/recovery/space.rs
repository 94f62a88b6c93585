//! Checks that the survivors have the disk space to finish a recovery, before it fences any node.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, NodeId, Phase};
use serde::{Deserialize, Serialize};

use super::error::RecoveryError;
use super::installation::SlotSource;
use super::merge::can_lead;
use super::report::NodeReport;
use super::survey::KeyspaceOutcome;

/// The space for the record, and for the new entries of each log.
const RECORD_BYTES: u64 = 1 << 20;
const BYTES_PER_LOG: u64 = 128 << 10;

/// A copied value is stored in the journal, and then in the state.
const COPIES: u64 = 2;

/// A survivor's disk space, in bytes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivorSpace {
    /// The free space.
    pub free: u64,
    /// What must stay free for the node to vote, if a quorum needs it (M11).
    pub voting_minimum: u64,
    /// What must stay free for the node to accept new data or a snapshot.
    pub writing_minimum: u64,
}

/// The writes of an attempt, whose sizes the executor must measure.
#[derive(Clone, Debug)]
pub struct SpaceCheck {
    /// The nodes that have reported their space.
    space: BTreeMap<NodeId, SurvivorSpace>,
    keyspaces: Vec<KeyspaceOutcome>,
    /// The size of each log's largest state.
    state_bytes: BTreeMap<u64, u64>,
}

impl SpaceCheck {
    pub(super) fn new(reports: &BTreeMap<NodeId, NodeReport>, keyspaces: &[KeyspaceOutcome]) -> SpaceCheck {
        let keyspaces = keyspaces.iter().filter(|log| !log.installations.is_empty());
        let largest = |log: &KeyspaceOutcome| {
            let replicas = reports.values().filter_map(|report| report.replicas.get(&log.log));
            Some((log.log, replicas.map(|replica| replica.state_bytes).max()?))
        };

        SpaceCheck {
            space: reports
                .iter()
                .filter_map(|(node, report)| Some((*node, report.space?)))
                .collect(),
            state_bytes: keyspaces.clone().filter_map(largest).collect(),
            keyspaces: keyspaces.cloned().collect(),
        }
    }

    /// Returns the slots that are copied, each with the ID of its log, as far as their nodes can measure them.
    #[must_use]
    pub fn sources(&self) -> BTreeSet<(u64, SlotSource)> {
        let sources = self.keyspaces.iter().flat_map(|log| {
            let sources = log.installations.iter().flat_map(|(_, writes)| &writes.sources);
            sources.map(|source| (log.log, *source))
        });
        sources
            .filter(|(_, source)| self.space.contains_key(&source.node))
            .collect()
    }

    /// Returns the survivors whose disks will be full. `sizes` has the bytes of the [`sources`](SpaceCheck::sources).
    ///
    /// # Errors
    /// Fails if a survivor cannot make its writes, or if a log then lacks a quorum of nodes with the space to vote.
    pub fn evaluate(&self, sizes: &BTreeMap<(u64, SlotSource), u64>) -> Result<Vec<NodeId>, RecoveryError> {
        let mut full = Vec::new();
        let mut cannot_vote = BTreeMap::new();
        for (&node, space) in &self.space {
            let (entries, snapshots) = self.bytes_written(node, sizes);
            let to_write = entries + snapshots.unwrap_or_default() + space.writing_minimum;
            // E5: a node with a full disk aborts a snapshot download, so it needs more than the space to vote.
            let to_vote = if snapshots.is_some() {
                to_write
            } else {
                entries + space.voting_minimum
            };

            let error = RecoveryError::NoSpace {
                node,
                missing_mebibytes: to_vote.saturating_sub(space.free).div_ceil(1 << 20),
            };
            if space.free < entries {
                return Err(error);
            }
            if space.free < to_write {
                full.push(node);
            }
            if space.free < to_vote {
                cannot_vote.insert(node, error);
            }
        }

        let lacks_quorum = |next: &&Configuration| {
            !(Phase::BOTH.into_iter()).all(|phase| can_lead(next, phase, |node| !cannot_vote.contains_key(&node)))
        };
        let stopped = self
            .keyspaces
            .iter()
            .flat_map(|log| &log.configuration)
            .filter(lacks_quorum);
        let mut voters = stopped
            .flat_map(Configuration::members)
            .filter(|member| member.role.votes());
        match voters.find_map(|member| cannot_vote.get(&member.node)) {
            Some(error) => Err(error.clone()),
            None => Ok(full),
        }
    }

    /// Returns the bytes of a node's entries, and those of its snapshots if it needs any.
    fn bytes_written(&self, node: NodeId, sizes: &BTreeMap<(u64, SlotSource), u64>) -> (u64, Option<u64>) {
        let mut entries = RECORD_BYTES;
        let mut snapshots = None;
        for keyspace in &self.keyspaces {
            for (_, writes) in keyspace.installations.iter().filter(|(writer, _)| *writer == node) {
                let copied = writes
                    .sources
                    .iter()
                    .filter_map(|source| sizes.get(&(keyspace.log, *source)));
                entries += BYTES_PER_LOG + COPIES * copied.sum::<u64>();
                if writes.trim.is_some() {
                    *snapshots.get_or_insert(0) += self.state_bytes[&keyspace.log];
                }
            }
        }
        (entries, snapshots)
    }
}
