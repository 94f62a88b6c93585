//! Maintenance permits: the list of nodes that may stop, which is part of the replicated state of `default` (V1).
//!
//! Stopping a process takes the node out of all keyspaces at once, so there is one list for all logs. With one list per
//! log, two nodes could each get half of the permits that they need. The list contains no timestamps. Each node
//! measures the time since it learned of a permit, and the leader ends the permit with a command. After a restart or an
//! election, a permit may therefore last longer, but never shorter (V5).
//!
//! * `check`: whether every log keeps its quorums without a node (V2, V3)
//! * `random_tests`: tests with random crashes, partitions and upgrades

mod check;
#[cfg(test)]
mod random_tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use paxos::Slot;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

pub use check::{LogAvailability, PermitRejection};

use super::apply::StateMachine;
use super::format::StateFormat;
use super::keys;
use super::mutant::{StorageMutant, mutated};
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use super::reply::Reply;
use crate::encoding;
use crate::tables::{TableBatch, Tables, TablesError};

/// The list of maintenance permits.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MaintenancePermits {
    /// The slot of the last change, or 0 if no permit was ever granted.
    pub version: u64,
    /// The nodes that may stop, or have stopped and not yet returned.
    pub nodes: BTreeMap<NodeId, MaintenancePermit>,
}

/// The permission for one node to stop for maintenance.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MaintenancePermit {
    /// The slot in which the permit was granted or last renewed.
    pub granted: u64,
    /// The duration of the permit from that slot on, in seconds.
    pub seconds: u64,
    /// How binding the permit is.
    pub kind: PermitKind,
}

/// How binding a permit is, in ascending order. A renewal never lowers the kind.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PermitKind {
    /// A provisional permit. The node must request it again right before it stops, and loses it if that request is
    /// rejected.
    Granted,
    /// The node has committed to stopping, and will not ask again.
    Taken,
    /// The node stops even if a log needs it.
    Forced,
}

impl PermitKind {
    /// All kinds.
    pub const ALL: [PermitKind; 3] = [PermitKind::Granted, PermitKind::Taken, PermitKind::Forced];

    /// Returns the name that is used in JSON, metrics and tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            PermitKind::Granted => "granted",
            PermitKind::Taken => "taken",
            PermitKind::Forced => "forced",
        }
    }
}

/// A change of the list of maintenance permits.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PermitChange {
    /// Grants or renews a permit.
    Grant {
        /// The node that gets the permit.
        node: NodeId,
        /// The duration of the permit, in seconds.
        seconds: u64,
        /// How binding the permit is.
        kind: PermitKind,
        /// The version of the list that was checked. The command has no effect if the version has changed (V4).
        judged: u64,
    },
    /// Ends a permit, unless it has been renewed.
    End {
        /// The node that holds the permit.
        node: NodeId,
        /// The [`MaintenancePermit::granted`] slot of the permit to end.
        granted: u64,
    },
}

impl MaintenancePermits {
    /// Returns the command that grants `node` a permit, conditional on this version of the list.
    #[must_use]
    pub fn grant(&self, node: NodeId, seconds: u64, kind: PermitKind) -> PermitChange {
        PermitChange::Grant {
            node,
            seconds,
            kind: self.nodes.get(&node).map_or(kind, |permit| permit.kind.max(kind)),
            judged: self.version,
        }
    }

    /// Returns the command that ends the current permit of `node`, if it has one.
    #[must_use]
    pub fn end(&self, node: NodeId) -> Option<PermitChange> {
        let granted = self.nodes.get(&node)?.granted;
        Some(PermitChange::End { node, granted })
    }

    /// V5: returns the command with which a node ends its permit after it has restarted and caught up. `begun` is the
    /// slot of the first linearizable read after the restart. A permit granted after that slot is meant for a future
    /// stop, and is not ended.
    #[must_use]
    pub fn end_after_restart(&self, node: NodeId, begun: Slot) -> Option<PermitChange> {
        let is_used = self.nodes.get(&node)?.granted <= begun.0 || mutated(StorageMutant::BackBeforeGone);
        self.end(node).filter(|_| is_used)
    }
}

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;

/// The permits, and whether they have changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct PermitState {
    pub(super) permits: Arc<MaintenancePermits>,
    dirty: bool,
}

impl StatePart for PermitState {
    fn load(tables: &impl Tables) -> Result<PermitState, TablesError> {
        let Some(row) = tables.get(keys::PERMITS)? else {
            return Ok(PermitState::default());
        };
        let permits = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of maintenance permits is invalid".to_owned(),
        })?;
        Ok(PermitState {
            permits: Arc::new(permits),
            dirty: false,
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::PERMITS, &encode(&self.permits));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Imports.required_if(self.permits.version > 0)
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_permits(&self.permits);
    }
}

fn encode(permits: &MaintenancePermits) -> Vec<u8> {
    encoding::append(vec![FORMAT], permits)
}

pub(super) fn decode(row: &[u8]) -> Option<MaintenancePermits> {
    postcard::from_bytes(row.strip_prefix(&[FORMAT])?).ok()
}

/// Returns whether a row is the list of permits, which has no meaning in another cluster.
pub(super) fn is_permits_row(table_key: &[u8]) -> bool {
    table_key == keys::PERMITS
}

impl<T: Tables> StateMachine<T> {
    /// Applies a change of the permits. The reply states whether anything changed.
    pub(super) fn change_permits(&mut self, change: PermitChange) -> Reply {
        let (slot, present) = (self.applied.next().0, &self.permit_state.permits);
        let changed = match change {
            PermitChange::Grant { judged, .. } => judged == present.version || mutated(StorageMutant::VersionIgnored),
            PermitChange::End { node, .. } => present.end(node) == Some(change),
        };
        if changed {
            let permits = Arc::make_mut(&mut self.permit_state.permits);
            match change {
                PermitChange::Grant {
                    node, seconds, kind, ..
                } => {
                    let granted = slot;
                    permits.nodes.insert(node, MaintenancePermit { granted, seconds, kind })
                }
                PermitChange::End { node, .. } => permits.nodes.remove(&node),
            };
            permits.version = slot;
            self.digest.bytes(&encode(permits));
            self.permit_state.dirty = true;
        }
        Reply::Permit { changed }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the maintenance permits as of the applied slot or a later one.
    #[must_use]
    pub fn maintenance_permits(&self) -> Arc<MaintenancePermits> {
        self.shared().permits()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{apply, reopened};
    use super::super::{BootstrapOptions, Command};
    use super::*;
    use crate::tables::MemoryTables;

    #[test]
    fn a_permit_survives_a_restart_and_a_late_end_but_not_a_restore() {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
        let node = NodeId(2);
        for kind in [PermitKind::Taken, PermitKind::Granted] {
            let before = machine.reader().maintenance_permits();
            let grant = Command::Leave(before.grant(node, 60, kind));
            assert_eq!(grant.encode()[0], 5, "older builds must stop at it");
            assert_eq!(apply(&mut machine, &grant).result, Ok(Reply::Permit { changed: true }));
            if let Some(late) = before.end(node) {
                let ended = apply(&mut machine, &Command::Leave(late));
                assert_eq!(ended.result, Ok(Reply::Permit { changed: false }));
            }
        }
        let kept = reopened(&machine).reader().maintenance_permits();
        assert_eq!(
            (kept.nodes[&node].granted, kept.nodes[&node].kind),
            (2, PermitKind::Taken)
        );
        let row = |key| machine.tables().get(key).expect("memory").expect("a row");
        assert_eq!(row(keys::META)[0], 7, "older builds must refuse it");
        let founding = BootstrapOptions {
            bump: 0,
            seal: |_| [0; 32],
        };
        assert_eq!(founding.row(keys::PERMITS, &row(keys::PERMITS)), Ok(None));
    }
}
