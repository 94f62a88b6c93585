//! I21, identical snapshots: all snapshots of the same slot have the same bytes (C3). Each chunk is checked when it is
//! read.

use std::collections::BTreeMap;

use paxos::Slot;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::trace::digest;

/// The digest of each chunk read so far, by slot and chunk number, with the node that read it first.
#[derive(Default)]
pub(crate) struct SnapshotChunks {
    known: BTreeMap<(Slot, u64), (u64, NodeIndex)>,
}

impl SnapshotChunks {
    /// Checks a chunk that a node has read for a peer.
    pub(crate) fn on_chunk(&mut self, host: NodeIndex, slot: Slot, number: u64, payload: &[u8]) -> CheckResult {
        let found = digest(payload);
        let (known, first) = *self.known.entry((slot, number)).or_insert((found, host));
        ensure!(
            known == found,
            IdenticalState,
            "piece {number} of the snapshot of slot {slot} is {known:016x} at {first} and {found:016x} at {host}"
        );
        Ok(())
    }
}
