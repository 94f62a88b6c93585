//! The report by which a node tells its peers how fast it is.
//!
//! ```text
//! report = cluster u64 | "SLOWNESS" | delay in microseconds u64 | reluctance u32 | CPU limit u32 | slow u8
//! ```
//!
//! Like a vote status report, it starts with the log ID of `default`, so that log's driver receives it. Further bytes are
//! ignored. Safety does not depend on these reports.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use paxos::ClusterId;

const MARKER: &[u8; 8] = b"SLOWNESS";

/// What a node reports about its speed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct DelayReport {
    /// An upper bound on the node's recent delay.
    pub delay: Duration,
    /// The node's `reluctance` setting.
    pub reluctance: u32,
    /// The node's CPU limit in thousandths of a CPU, or `u32::MAX` if it has none.
    pub millicpus: u32,
    /// Whether the node is marked as slow, which includes its recovery time.
    pub slow: bool,
}

impl DelayReport {
    pub(super) fn encode(self, cluster: ClusterId) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_u64_le(cluster.0);
        frame.put_slice(MARKER);
        frame.put_u64_le(u64::try_from(self.delay.as_micros()).unwrap_or(u64::MAX));
        frame.put_u32_le(self.reluctance);
        frame.put_u32_le(self.millicpus);
        frame.put_u8(self.slow.into());
        frame.freeze()
    }

    /// Decodes a report. Returns `None` if the frame is something else.
    pub(super) fn decode(frame: &[u8]) -> Option<DelayReport> {
        let fields = frame.get(size_of::<ClusterId>()..)?.strip_prefix(MARKER)?;
        let mut fields = &fields.first_chunk::<17>()?[..];
        Some(DelayReport {
            delay: Duration::from_micros(fields.get_u64_le()),
            reluctance: fields.get_u32_le(),
            millicpus: fields.get_u32_le(),
            slow: fields.get_u8() != 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use paxos::wire::Envelope;

    use super::*;

    #[test]
    fn a_report_is_routed_to_default_and_round_trips() {
        let report = DelayReport {
            delay: Duration::from_micros(1234),
            reluctance: 3,
            millicpus: 500,
            slow: true,
        };
        let frame = report.encode(ClusterId(7));
        assert_eq!(Envelope::cluster_of(&frame), Some(ClusterId(7)));
        assert_eq!(DelayReport::decode(&frame), Some(report));
        assert_eq!(DelayReport::decode(&frame[..frame.len() - 1]), None);
        assert_eq!(DelayReport::decode(&[0; 40]), None);
    }
}
