//! The report by which a node tells its peers that a quiet keyspace has clients on it.
//!
//! ```text
//! report = cluster u64 | "QUIETEST" | log u64 | concurrency u64 | rate u64
//! ```
//!
//! Like a vote status report, a demand report starts with the log ID of `default`, so that log's driver receives it.
//! Safety does not depend on these reports.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use paxos::ClusterId;

use super::pace::KeyspaceDemand;

const MARKER: &[u8; 8] = b"QUIETEST";

/// The demand of a keyspace at one node.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct DemandReport {
    pub(super) log: ClusterId,
    pub(super) demand: KeyspaceDemand,
}

impl DemandReport {
    pub(super) fn encode(self, cluster: ClusterId) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_u64_le(cluster.0);
        frame.put_slice(MARKER);
        for number in [self.log.0, self.demand.concurrency, self.demand.rate as u64] {
            frame.put_u64_le(number);
        }
        frame.freeze()
    }

    /// Decodes a report. Returns `None` if the frame is something else.
    pub(super) fn decode(frame: &[u8]) -> Option<DemandReport> {
        let numbers = frame.get(size_of::<ClusterId>()..)?.strip_prefix(MARKER)?;
        let mut numbers = &numbers.first_chunk::<24>()?[..];
        Some(DemandReport {
            log: ClusterId(numbers.get_u64_le()),
            demand: KeyspaceDemand {
                concurrency: numbers.get_u64_le().min(u32::MAX.into()),
                rate: numbers.get_u64_le() as f64,
            },
        })
    }
}
