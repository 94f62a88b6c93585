//! Leave of absence: the nodes that may stop, as part of the replicated state of `default` (V1).
//!
//! A process stops in all its logs at once, so there is one list for all of them: with a list in each log, two nodes could each get half of what
//! they need. The list has no clock. Each node measures the time from when it learned of a leave, and the leader ends it by a command; so after a
//! restart or an election a leave may last longer, never shorter (V5).
//!
//! * `judge`: whether every log can spare a node (V2, V3)
//! * `worlds`: random deaths, partitions and upgrades, which test all of it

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
use super::reader::Reader;
use super::reply::Reply;
use super::slip::{Slip, slips};
use crate::tables::{TableBatch, Tables, TablesError};

/// The list of leaves.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Leaves {
    /// The slot of the last change; 0 if there never was a leave.
    pub version: u64,
    /// The nodes that may stop, or have stopped and are not back.
    pub nodes: BTreeMap<NodeId, Leave>,
}

/// The leave of one node.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leave {
    /// The slot in which it was granted, or last renewed.
    pub granted: u64,
    /// How long it lasts from then on.
    pub seconds: u64,
    /// How firm it is.
    pub kind: LeaveKind,
}

/// How firm a leave is. A renewal never makes it less so.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeaveKind {
    /// The node asks again before it stops, and a refusal takes the leave back.
    Granted,
    /// The node stops without asking again.
    Taken,
    /// The node stops, whatever the logs need.
    Forced,
}

impl LeaveKind {
    /// All kinds.
    pub const ALL: [LeaveKind; 3] = [LeaveKind::Granted, LeaveKind::Taken, LeaveKind::Forced];

    /// Its name in JSON, metrics and tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            LeaveKind::Granted => "granted",
            LeaveKind::Taken => "taken",
            LeaveKind::Forced => "forced",
        }
    }
}

/// Changes the list of leaves.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaveChange {
    /// Grants or renews a leave.
    Grant {
        /// Whose.
        node: NodeId,
        /// How long it lasts.
        seconds: u64,
        /// How firm it is.
        kind: LeaveKind,
        /// The version of the list that was judged: under another one the command has no effect (V4).
        judged: u64,
    },
    /// Ends a leave, unless it has been renewed.
    End {
        /// Whose.
        node: NodeId,
        /// Its [`Leave::granted`].
        granted: u64,
    },
}

impl Leaves {
    /// The command that gives `node` leave under this version of the list.
    #[must_use]
    pub fn grant(&self, node: NodeId, seconds: u64, kind: LeaveKind) -> LeaveChange {
        LeaveChange::Grant {
            node,
            seconds,
            kind: self.nodes.get(&node).map_or(kind, |leave| leave.kind.max(kind)),
            judged: self.version,
        }
    }

    /// The command that ends the present leave of `node`, if it has one.
    #[must_use]
    pub fn end(&self, node: NodeId) -> Option<LeaveChange> {
        let granted = self.nodes.get(&node)?.granted;
        Some(LeaveChange::End { node, granted })
    }

    /// V5: the command by which a node that is level ends its leave. `begun` is the slot of the first linearizable read of its
    /// process: a later leave is for a stop that is yet to come.
    #[must_use]
    pub fn come_back(&self, node: NodeId, begun: Slot) -> Option<LeaveChange> {
        let is_used = self.nodes.get(&node)?.granted <= begun.0 || slips(Slip::BackBeforeGone);
        self.end(node).filter(|_| is_used)
    }
}

/// The first byte of the row.
const FORMAT: u8 = 1;

/// The leaves, and whether they are in the tables yet.
#[derive(Default)]
pub(super) struct Absent {
    pub(super) leaves: Arc<Leaves>,
    unwritten: bool,
}

impl Absent {
    /// The content of the tables.
    pub(super) fn load(tables: &impl Tables) -> Result<Absent, TablesError> {
        let Some(row) = tables.get(keys::LEAVES)? else {
            return Ok(Absent::default());
        };
        let leaves = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of leaves holds none".to_owned(),
        })?;
        Ok(Absent {
            leaves: Arc::new(leaves),
            unwritten: false,
        })
    }

    /// Whether there is a row, which older builds do not know.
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

/// Whether a row is the list of leaves: it has no meaning in another cluster.
pub(super) fn is_leaves(table_key: &[u8]) -> bool {
    table_key == keys::LEAVES
}

impl<T: Tables> Machine<T> {
    /// The answer contains whether anything changed.
    pub(super) fn change_leaves(&mut self, change: LeaveChange) -> Reply {
        let (slot, present) = (self.applied.next().0, &self.absent.leaves);
        let changed = match change {
            LeaveChange::Grant { judged, .. } => judged == present.version || slips(Slip::VersionIgnored),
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
    /// The leaves at the applied slot, or a later one.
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
