//! Maintenance permits: the list of nodes that may stop, which is part of the replicated state of `default` (V1).
//!
//! A process stops in all its logs at once, so there is one list for all logs. With one list per log, two nodes could
//! each get half of the permits that they need. The list contains no timestamps. Each node measures the time since it
//! learned of a permit, and the leader ends the permit with a command. After a restart or an election, a permit may
//! therefore last longer, but never shorter (V5).
//!
//! * `check`: whether every log keeps its quorums without a node (V2, V3)
//! * `random_tests`: tests with random crashes, partitions and upgrades

mod judge;
#[cfg(test)]
mod worlds;

use std::collections::BTreeMap;
use std::sync::Arc;

use paxos::Slot;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

pub use judge::{Hearing, Indispensable};

use super::apply::Machine;
use super::keys;
use super::mutant::{StorageMutant, mutated};
use super::reader::Reader;
use super::reply::Reply;
use crate::tables::{TableBatch, Tables, TablesError};

/// The list of maintenance permits.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Leaves {
    /// The slot of the last change, or 0 if no permit was ever granted.
    pub version: u64,
    /// The nodes that may stop, or have stopped and not yet returned.
    pub nodes: BTreeMap<NodeId, Leave>,
}

/// The permission for one node to stop for maintenance.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leave {
    /// The slot in which the permit was granted or last renewed.
    pub granted: u64,
    /// The duration of the permit from that slot on, in seconds.
    pub seconds: u64,
    /// How binding the permit is.
    pub kind: LeaveKind,
}

/// How binding a permit is, in ascending order. A renewal never lowers the kind.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeaveKind {
    /// The node requests the permit again before it stops, and a rejection revokes it.
    Granted,
    /// The node stops without another request.
    Taken,
    /// The node stops even if a log needs it.
    Forced,
}

impl LeaveKind {
    /// All kinds.
    pub const ALL: [LeaveKind; 3] = [LeaveKind::Granted, LeaveKind::Taken, LeaveKind::Forced];

    /// Returns the name that is used in JSON, metrics and tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            LeaveKind::Granted => "granted",
            LeaveKind::Taken => "taken",
            LeaveKind::Forced => "forced",
        }
    }
}

/// A change of the list of maintenance permits.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaveChange {
    /// Grants or renews a permit.
    Grant {
        /// The node that gets the permit.
        node: NodeId,
        /// The duration of the permit, in seconds.
        seconds: u64,
        /// How binding the permit is.
        kind: LeaveKind,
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

impl Leaves {
    /// Returns the command that grants `node` a permit, conditional on this version of the list.
    #[must_use]
    pub fn grant(&self, node: NodeId, seconds: u64, kind: LeaveKind) -> LeaveChange {
        LeaveChange::Grant {
            node,
            seconds,
            kind: self.nodes.get(&node).map_or(kind, |leave| leave.kind.max(kind)),
            judged: self.version,
        }
    }

    /// Returns the command that ends the current permit of `node`, if it has one.
    #[must_use]
    pub fn end(&self, node: NodeId) -> Option<LeaveChange> {
        let granted = self.nodes.get(&node)?.granted;
        Some(LeaveChange::End { node, granted })
    }

    /// V5: returns the command with which a node ends its permit after it has restarted and caught up. `begun` is the
    /// slot of the first linearizable read of its process. A permit granted after that slot is for a future stop, and
    /// is not ended.
    #[must_use]
    pub fn come_back(&self, node: NodeId, begun: Slot) -> Option<LeaveChange> {
        let is_used = self.nodes.get(&node)?.granted <= begun.0 || mutated(StorageMutant::BackBeforeGone);
        self.end(node).filter(|_| is_used)
    }
}

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;

/// The permits, and whether they have changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct Absent {
    pub(super) leaves: Arc<Leaves>,
    unwritten: bool,
}

impl Absent {
    /// Loads the permits from the tables.
    pub(super) fn load(tables: &impl Tables) -> Result<Absent, TablesError> {
        let Some(row) = tables.get(keys::LEAVES)? else {
            return Ok(Absent::default());
        };
        let leaves = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of maintenance permits is invalid".to_owned(),
        })?;
        Ok(Absent {
            leaves: Arc::new(leaves),
            unwritten: false,
        })
    }

    /// Returns whether a permit was ever granted. The state then has a row that older builds do not understand.
    pub(super) fn ever(&self) -> bool {
        self.leaves.version > 0
    }

    /// Adds changes that are not in the tables yet to a batch.
    pub(super) fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.unwritten) {
            batch.put(keys::LEAVES, &encode(&self.leaves));
        }
    }
}

fn encode(leaves: &Leaves) -> Vec<u8> {
    postcard::to_extend(leaves, vec![FORMAT]).expect("writing to a vector does not fail")
}

pub(super) fn decode(row: &[u8]) -> Option<Leaves> {
    postcard::from_bytes(row.strip_prefix(&[FORMAT])?).ok()
}

/// Returns whether a row is the list of permits, which has no meaning in another cluster.
pub(super) fn is_leaves(table_key: &[u8]) -> bool {
    table_key == keys::LEAVES
}

impl<T: Tables> Machine<T> {
    /// Applies a change of the permits. The reply states whether anything changed.
    pub(super) fn change_leaves(&mut self, change: LeaveChange) -> Reply {
        let (slot, present) = (self.applied.next().0, &self.absent.leaves);
        let changed = match change {
            LeaveChange::Grant { judged, .. } => judged == present.version || mutated(StorageMutant::VersionIgnored),
            LeaveChange::End { node, .. } => present.end(node) == Some(change),
        };
        if changed {
            let leaves = Arc::make_mut(&mut self.absent.leaves);
            match change {
                LeaveChange::Grant {
                    node, seconds, kind, ..
                } => {
                    let granted = slot;
                    leaves.nodes.insert(node, Leave { granted, seconds, kind })
                }
                LeaveChange::End { node, .. } => leaves.nodes.remove(&node),
            };
            leaves.version = slot;
            self.digest.bytes(&encode(leaves));
            self.absent.unwritten = true;
            self.leases.ever = true;
        }
        Reply::Leave { changed }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the maintenance permits as of the applied slot or a later one.
    #[must_use]
    pub fn leaves(&self) -> Arc<Leaves> {
        self.shared().leaves()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{apply, reopened};
    use super::super::{Command, Founding};
    use super::*;
    use crate::tables::MemoryTables;

    #[test]
    fn a_leave_outlasts_a_restart_and_a_late_end_but_not_a_restore() {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        let node = NodeId(2);
        for kind in [LeaveKind::Taken, LeaveKind::Granted] {
            let before = machine.reader().leaves();
            let grant = Command::Leave(before.grant(node, 60, kind));
            assert_eq!(grant.encode()[0], 5, "older builds must stop at it");
            assert_eq!(apply(&mut machine, &grant).result, Ok(Reply::Leave { changed: true }));
            if let Some(late) = before.end(node) {
                let ended = apply(&mut machine, &Command::Leave(late));
                assert_eq!(ended.result, Ok(Reply::Leave { changed: false }));
            }
        }
        let kept = reopened(&machine).reader().leaves();
        assert_eq!(
            (kept.nodes[&node].granted, kept.nodes[&node].kind),
            (2, LeaveKind::Taken)
        );
        let row = |key| machine.tables().get(key).expect("memory").expect("a row");
        assert_eq!(row(keys::META)[0], 7, "older builds must refuse it");
        let founding = Founding {
            bump: 0,
            seal: |_| [0; 32],
        };
        assert_eq!(founding.row(keys::LEAVES, &row(keys::LEAVES)), Ok(None));
    }
}
