//! The frames of [`TrafficClass::Detour`](crate::TrafficClass::Detour).
//!
//! ```text
//! message = kind u8 | node u64 | body
//! report  = detours u8 | link*
//! link    = to u64 | state u8 | forwarder u64 | age in ms u64 | round trip in µs u32 | forwards u8
//! ```
//!
//! Numbers are little-endian. A receiver ignores a message that it cannot decode, so later versions can add kinds.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorum::NodeId;

use super::links::{LinkReport, LinkState, ReportedLink};
use crate::DetourMode;
use crate::frames::{Frame, FrameScope};

/// The maximum size of a message. It holds any packet, and a report of 2000 links.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DetourMessage {
    /// Asks the receiver to pass a packet on to this node.
    Forward(NodeId, Bytes),
    /// A packet that the sender has received from this node.
    Deliver(NodeId, Bytes),
    /// The links of this node.
    Report(NodeId, LinkReport),
    /// The sender has found the port of this node closed.
    PortClosed(NodeId),
}

impl DetourMessage {
    pub(crate) fn encode(self) -> Frame {
        let (kind, node, last, scope) = match self {
            Self::Forward(node, packet) => (0, node, packet, FrameScope::Direct),
            Self::Deliver(node, packet) => (1, node, packet, FrameScope::Direct),
            Self::Report(node, report) => (2, node, encode_report(&report), FrameScope::Cluster),
            Self::PortClosed(node) => (3, node, Bytes::new(), FrameScope::Direct),
        };
        let before = vec![[&[kind], &node.0.to_le_bytes()[..]].concat().into()];
        Frame { before, last, scope }
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<DetourMessage> {
        if bytes.len() > MAX_MESSAGE_BYTES {
            return None;
        }
        let (kind, node) = (bytes.try_get_u8().ok()?, NodeId(bytes.try_get_u64_le().ok()?));
        match kind {
            0 => Some(Self::Forward(node, bytes)),
            1 => Some(Self::Deliver(node, bytes)),
            2 => Some(Self::Report(node, decode_report(bytes)?)),
            3 => Some(Self::PortClosed(node)),
            _ => None,
        }
    }
}

fn encode_report(report: &LinkReport) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(match report.detours {
        DetourMode::Off => 0,
        DetourMode::On => 1,
        DetourMode::Anywhere => 2,
    });
    for (to, link) in &report.links {
        let (state, forwarder) = match link.state {
            LinkState::Down => (0, 0),
            LinkState::Direct => (1, 0),
            LinkState::Detour(forwarder) => (2, forwarder.0),
        };
        bytes.put_u64_le(to.0);
        bytes.put_u8(state);
        bytes.put_u64_le(forwarder);
        bytes.put_u64_le(u64::try_from(link.age.as_millis()).unwrap_or(u64::MAX));
        bytes.put_u32_le(u32::try_from(link.round_trip.as_micros()).unwrap_or(u32::MAX));
        bytes.put_u8(link.forwards.into());
    }
    bytes.freeze()
}

fn decode_report(mut bytes: Bytes) -> Option<LinkReport> {
    let modes = [DetourMode::Off, DetourMode::On, DetourMode::Anywhere];
    let mut report = LinkReport {
        detours: *modes.get(usize::from(bytes.try_get_u8().ok()?))?,
        links: Default::default(),
    };
    while !bytes.is_empty() {
        let to = NodeId(bytes.try_get_u64_le().ok()?);
        let link = ReportedLink {
            state: match (bytes.try_get_u8().ok()?, bytes.try_get_u64_le().ok()?) {
                (0, _) => LinkState::Down,
                (1, _) => LinkState::Direct,
                (2, forwarder) => LinkState::Detour(NodeId(forwarder)),
                _ => return None,
            },
            age: Duration::from_millis(bytes.try_get_u64_le().ok()?),
            round_trip: Duration::from_micros(bytes.try_get_u32_le().ok()?.into()),
            forwards: bytes.try_get_u8().ok()? != 0,
        };
        report.links.insert(to, link);
    }
    Some(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(message: DetourMessage) -> Bytes {
        let frame = message.encode();
        [frame.before.concat(), frame.last.to_vec()].concat().into()
    }

    fn report(state: LinkState) -> DetourMessage {
        let link = ReportedLink {
            state,
            age: Duration::from_secs(90),
            round_trip: Duration::from_micros(70_123),
            forwards: state == LinkState::Direct,
        };
        let (detours, links) = (DetourMode::Anywhere, [(NodeId(2), link)].into());
        DetourMessage::Report(NodeId(1), LinkReport { detours, links })
    }

    #[test]
    fn every_message_reads_back() {
        for message in [
            DetourMessage::Forward(NodeId(1), "packet".into()),
            DetourMessage::Deliver(NodeId(2), "packet".into()),
            DetourMessage::PortClosed(NodeId(3)),
            report(LinkState::Down),
            report(LinkState::Direct),
            report(LinkState::Detour(NodeId(3))),
        ] {
            assert_eq!(DetourMessage::decode(encode(message.clone())), Some(message));
        }
    }

    #[test]
    fn truncated_oversized_and_unknown_messages_are_ignored() {
        let bytes = encode(report(LinkState::Direct));
        let valid = (0..bytes.len()).filter(|length| DetourMessage::decode(bytes.slice(..*length)).is_some());
        assert_eq!(Vec::from_iter(valid), [10], "only the report without links is complete");
        assert_eq!(DetourMessage::decode(vec![0; MAX_MESSAGE_BYTES + 1].into()), None);
        assert_eq!(DetourMessage::decode(vec![4; 9].into()), None);
    }
}
