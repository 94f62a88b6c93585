//! The report by which a node tells its peers that a quiet keyspace has clients on it.
//!
//! ```text
//! report = cluster u64 | "QUIETEST" | log u64 | concurrency u64 | rate u64
//! ```
//!
//! Like a vote status report, it starts like a message for the log of `default`. Safety does not depend on it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use paxos::ClusterId;

use super::pace::Demand;

/// The first wire version with reports.
pub(super) const REPORTS_SINCE: u16 = 10;

const MARK: &[u8; 8] = b"QUIETEST";

/// The demand of a keyspace at one node.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct Report {
    pub(super) log: ClusterId,
    pub(super) demand: Demand,
}

impl Report {
    pub(super) fn encode(self, cluster: ClusterId) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_u64_le(cluster.0);
        frame.put_slice(MARK);
        for number in [self.log.0, self.demand.crowd, self.demand.rate as u64] {
            frame.put_u64_le(number);
        }
        frame.freeze()
    }

    /// Decodes a report. Returns `None` if the frame is something else.
    pub(super) fn decode(frame: &[u8]) -> Option<Report> {
        let numbers = frame.get(size_of::<ClusterId>()..)?.strip_prefix(MARK)?;
        let mut numbers = &numbers.first_chunk::<24>()?[..];
        Some(Report {
            log: ClusterId(numbers.get_u64_le()),
            demand: Demand {
                crowd: numbers.get_u64_le().min(u32::MAX.into()),
                rate: numbers.get_u64_le() as f64,
            },
        })
    }
}
