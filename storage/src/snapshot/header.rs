//! The header of a snapshot.

use paxos::{ClusterId, Slot};
use quorum::Epoch;
use serde::{Deserialize, Serialize};

use crate::machine::digest::Digest;
use crate::machine::{ApplyProgress, Revision};

/// The cluster and configuration that a snapshot comes from. The tables do not store these.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotOrigin {
    /// The cluster's name, for use in error messages.
    pub cluster: String,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The configuration in force at the snapshot's slot.
    pub epoch: Epoch,
}

/// The metadata at the start of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotHeader {
    /// The cluster that the state belongs to.
    pub origin: SnapshotOrigin,
    /// The progress of the state: its applied slot, revision and digest.
    pub progress: ApplyProgress,
    /// The approximate number of rows, which the serving node estimates so that the receiver can show its progress.
    /// This is the only value in a snapshot that may differ between nodes.
    pub estimated_rows: u64,
}

/// The encoded form of a header. It has no format version of its own, because the enclosing chunk has one.
#[derive(Serialize, Deserialize)]
struct StoredHeader {
    cluster: String,
    cluster_id: u64,
    epoch: u64,
    slot: u64,
    revision: i64,
    digest: u64,
    compacted: i64,
    estimated_rows: u64,
}

impl SnapshotHeader {
    pub(super) fn encode(&self) -> Vec<u8> {
        let stored = StoredHeader {
            cluster: self.origin.cluster.clone(),
            cluster_id: self.origin.cluster_id.0,
            epoch: self.origin.epoch.0,
            slot: self.progress.applied.0,
            revision: self.progress.revision.0,
            digest: self.progress.digest,
            compacted: self.progress.compacted,
            estimated_rows: self.estimated_rows,
        };
        postcard::to_vec(&stored).expect("writing to a vector does not fail")
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<SnapshotHeader> {
        let (stored, rest) = postcard::take_from_bytes::<StoredHeader>(bytes).ok()?;
        rest.is_empty().then_some(SnapshotHeader {
            origin: SnapshotOrigin {
                cluster: stored.cluster,
                cluster_id: ClusterId(stored.cluster_id),
                epoch: Epoch(stored.epoch),
            },
            progress: ApplyProgress {
                applied: Slot(stored.slot),
                revision: Revision(stored.revision),
                digest: stored.digest,
                compacted: stored.compacted,
            },
            estimated_rows: stored.estimated_rows,
        })
    }
}

/// Running totals over the rows of a snapshot. The final totals are the snapshot's trailer.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotTotals {
    pub(super) rows: u64,
    /// Bytes of keys and values.
    pub(super) bytes: u64,
    /// A hash of all rows and of the header, except the estimated number of rows, which may differ between nodes.
    pub(super) checksum: u64,
}

impl SnapshotTotals {
    pub(super) fn start(header: &SnapshotHeader) -> SnapshotTotals {
        let mut digest = Digest::START;
        let hashed = SnapshotHeader {
            estimated_rows: 0,
            ..header.clone()
        };
        digest.bytes(&hashed.encode());
        SnapshotTotals {
            rows: 0,
            bytes: 0,
            checksum: digest.0,
        }
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        let mut digest = Digest(self.checksum);
        digest.bytes(key);
        digest.bytes(value);
        self.checksum = digest.0;
        self.rows += 1;
        self.bytes += (key.len() + value.len()) as u64;
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("writing to a vector does not fail")
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<SnapshotTotals> {
        let (sums, rest) = postcard::take_from_bytes(bytes).ok()?;
        rest.is_empty().then_some(sums)
    }
}

/// The summary of a completely verified snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSummary {
    /// The header.
    pub header: SnapshotHeader,
    /// The number of rows.
    pub rows: u64,
    /// The total size of the keys and values, in bytes.
    pub bytes: u64,
    /// A checksum that is equal for snapshots with equal content.
    pub checksum: u64,
}
