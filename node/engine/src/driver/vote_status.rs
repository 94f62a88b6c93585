//! Vote status reports: each node tells its peers which logs it takes part in, and whether it votes in each.
//!
//! The core does not need these reports, because it just waits for the votes that arrive. Health checks do: a node with
//! a full disk still answers every heartbeat, and a node that has lost a keyspace keeps its connections. A report is
//! sent when it changes, and repeated every second. A large report collects the changes of a short time. Safety does
//! not depend on reports.
//!
//! ```text
//! report = cluster u64 | "ROLLCALL" | entry …
//! entry  = log u64 | incarnation u64 | abstention u8
//! ```
//!
//! A leader whose log is stalled sets the highest bit of the `abstention` byte. A build treats an unknown abstention
//! number as a generic abstention. No log has the ID 0, so the entry with that ID is used to carry the node's disk
//! headroom, in MiB, in the `incarnation` field. Each [`NodeFlag`] that is set adds an entry with one of the highest
//! IDs.
//!
//! A report starts with the log ID of `default`, like a consensus message for that log, so the driver of `default`
//! receives it. The marker `ROLLCALL` takes the place of the sender's node ID, which distinguishes a report from a
//! consensus message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use paxos::ClusterId;
use quorum::{Incarnation, NodeId};
use status::Abstention;
use tokio::sync::Notify;
use transport::{TrafficClass, Transport};

const MARKER: &[u8; 8] = b"ROLLCALL";
const ENTRY_BYTES: usize = 17;

/// The log ID of the entry that carries the node's disk headroom.
const HEADROOM_ENTRY: ClusterId = ClusterId(0);

/// A state of a whole node, which it reports by adding an entry with this log ID.
#[derive(Copy, Clone)]
#[repr(u64)]
pub(super) enum NodeFlag {
    /// The node no longer accepts clients.
    Draining = u64::MAX,
    /// The node's disk is full, but it can vote on its reserve.
    CanUseReserve = u64::MAX - 1,
    /// Always set. Without it, a peer of 0.8.0 needs two round trips for a write with a lease (U15).
    ComparesLeasesByIndex = u64::MAX - 2,
}

/// How often an unchanged report is resent, because frames may be lost and peers may restart.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);

/// A report with more entries than this is sent at most once per [`LARGE_REPORT_INTERVAL`]. Each starting keyspace changes
/// the report, so sending every change would take quadratic time. The driver of `default` sends delayed changes, when
/// it next publishes its status.
const LARGE_REPORT_ENTRIES: usize = 32;
const LARGE_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The reasons for not voting that a node can report about itself. A reason's index is its number on the wire.
const REASONS: [Option<Abstention>; 6] = [
    None,
    Some(Abstention::DiskFull),
    Some(Abstention::DiskHangs),
    Some(Abstention::Untrusted),
    Some(Abstention::CatchingUp),
    Some(Abstention::NoState),
];

/// The bit for [`VoteStatus::stalled`].
const STALLED_BIT: u8 = 0x80;

/// A node's vote status in one log.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct VoteStatus {
    pub(super) incarnation: Incarnation,
    pub(super) abstention: Option<Abstention>,
    /// Whether the node leads the log but cannot commit.
    pub(super) stalled: bool,
}

/// A node's vote status in every log that it takes part in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VoteReport(BTreeMap<ClusterId, VoteStatus>);

impl VoteReport {
    fn encode(&self, cluster: ClusterId) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_u64_le(cluster.0);
        frame.put_slice(MARKER);
        for (log, attendance) in &self.0 {
            frame.put_u64_le(log.0);
            frame.put_u64_le(attendance.incarnation.0);
            let mut reasons = (0..).zip(REASONS);
            let reason = reasons.find(|(_, reason)| *reason == attendance.abstention);
            let stalled = if attendance.stalled { STALLED_BIT } else { 0 };
            frame.put_u8(reason.map_or(!STALLED_BIT, |(number, _)| number) | stalled);
        }
        frame.freeze()
    }

    /// Decodes a report. Returns `None` if the frame is something else.
    pub(super) fn decode(frame: &[u8]) -> Option<VoteReport> {
        let entries = frame.get(size_of::<ClusterId>()..)?.strip_prefix(MARKER)?;
        let (entries, []) = entries.as_chunks::<ENTRY_BYTES>() else {
            return None;
        };
        let entries = entries.iter().map(|entry| {
            let mut entry = &entry[..];
            let (log, incarnation) = (ClusterId(entry.get_u64_le()), Incarnation(entry.get_u64_le()));
            let flags = entry.get_u8();
            let known = REASONS.get(usize::from(flags & !STALLED_BIT));
            let abstention = known.copied().unwrap_or(Some(Abstention::Other));
            (
                log,
                VoteStatus {
                    incarnation,
                    abstention,
                    stalled: flags & STALLED_BIT != 0,
                },
            )
        });
        Some(VoteReport(entries.collect()))
    }
}

/// The last report that was sent to a peer.
#[derive(Copy, Clone)]
struct SentReport {
    at: Instant,
    /// Whether the report has changed since.
    is_outdated: bool,
}

impl SentReport {
    /// Returns whether the peer must get the current report, which has this many entries.
    fn is_due(self, entries: usize, now: Instant) -> bool {
        let interval = match (self.is_outdated, entries > LARGE_REPORT_ENTRIES) {
            (false, _) => RESEND_INTERVAL,
            (true, true) => LARGE_REPORT_INTERVAL,
            (true, false) => Duration::ZERO,
        };
        now - self.at >= interval
    }
}

/// This node's vote report and the latest report of each peer. Clones share the same data.
#[derive(Clone, Default)]
pub(super) struct VoteReports(Arc<Mutex<VoteReportsState>>);

#[derive(Default)]
struct VoteReportsState {
    /// The ID of the log that started first, which is always `default`.
    cluster: Option<ClusterId>,
    own: VoteReport,
    /// The peers, and the last report that was sent to each.
    sent: BTreeMap<NodeId, Option<SentReport>>,
    received: BTreeMap<NodeId, VoteReport>,
    /// Wakes the driver of a log when a peer's vote status in that log changes.
    wakers: BTreeMap<ClusterId, Arc<Notify>>,
}

impl VoteReports {
    /// Registers a log. The returned handle is notified when a peer's vote status in that log changes.
    pub(super) fn add_log(&self, log: ClusterId) -> Arc<Notify> {
        let mut lock = self.0.lock();
        lock.cluster.get_or_insert(log);
        lock.wakers.entry(log).or_default().clone()
    }

    /// Removes a log that has stopped.
    pub(super) fn remove_log(&self, log: ClusterId, transport: &Transport) {
        self.0.lock().wakers.remove(&log);
        self.set_own_status(log, None, transport);
    }

    /// Sets the peers that receive this node's report, and drops the reports of former peers.
    pub(super) fn set_peers(&self, peers: impl Iterator<Item = NodeId>, transport: &Transport) {
        let VoteReportsState { sent, received, .. } = &mut *self.0.lock();
        *sent = peers.map(|peer| (peer, sent.get(&peer).copied().flatten())).collect();
        // A connected node may be a member that this node has yet to learn of.
        received.retain(|node, _| sent.contains_key(node) || transport.is_connected(*node));
    }

    /// Records this node's vote status in a log. Sends the report to the peers for which it is due.
    pub(super) fn set_own_status(&self, log: ClusterId, attendance: Option<VoteStatus>, transport: &Transport) {
        // The lock is held while sending, so that reports are sent in order.
        let mut lock = self.0.lock();
        let VoteReportsState { cluster, own, sent, .. } = &mut *lock;

        let before = match attendance {
            Some(attendance) => own.0.insert(log, attendance),
            None => own.0.remove(&log),
        };
        if before != attendance {
            sent.values_mut().flatten().for_each(|last| last.is_outdated = true);
        }

        let cluster = cluster.unwrap_or(log);
        let now = Instant::now();
        for (peer, last) in sent {
            let is_due = last.is_none_or(|last| last.is_due(own.0.len(), now));
            if is_due
                && transport.is_connected(*peer)
                && transport.send(*peer, TrafficClass::Control, own.encode(cluster))
            {
                *last = Some(SentReport {
                    at: now,
                    is_outdated: false,
                });
            }
        }
    }

    /// Reports to the peers how many bytes bulk writes may still use on this node's disk.
    pub(super) fn announce_headroom(&self, bytes: u64, transport: &Transport) {
        let entry = VoteStatus {
            incarnation: Incarnation(bytes >> 20),
            abstention: None,
            stalled: false,
        };
        self.set_own_status(HEADROOM_ENTRY, Some(entry), transport);
    }

    /// Returns the disk headroom from a peer's latest report, in bytes.
    pub(super) fn headroom(&self, peer: NodeId) -> Option<u64> {
        let entry = self.peer_status(peer, HEADROOM_ENTRY)??;
        Some(entry.incarnation.0.saturating_mul(1 << 20))
    }

    /// Reports to the peers whether this node has the flag.
    pub(super) fn announce_flag(&self, flag: NodeFlag, is_set: bool, transport: &Transport) {
        let entry = VoteStatus {
            incarnation: Incarnation(0),
            abstention: None,
            stalled: false,
        };
        self.set_own_status(ClusterId(flag as u64), is_set.then_some(entry), transport);
    }

    /// Returns whether a peer's latest report has the flag.
    pub(super) fn has_flag(&self, peer: NodeId, flag: NodeFlag) -> bool {
        self.peer_status(peer, ClusterId(flag as u64)).flatten().is_some()
    }

    /// Stores a peer's report, and wakes the drivers of the logs whose entries changed.
    pub(super) fn receive(&self, from: NodeId, roll: VoteReport) {
        let mut lock = self.0.lock();
        let before = lock.received.get(&from);
        for (log, news) in &lock.wakers {
            if before.is_none_or(|before| before.0.get(log) != roll.0.get(log)) {
                news.notify_one();
            }
        }
        lock.received.insert(from, roll);
    }

    /// Returns a peer's vote status in a log. The result is `Some(None)` if the peer does not take part in the log, and
    /// `None` if it has sent no report.
    pub(super) fn peer_status(&self, peer: NodeId, log: ClusterId) -> Option<Option<VoteStatus>> {
        Some(self.0.lock().received.get(&peer)?.0.get(&log).copied())
    }
}

#[cfg(test)]
mod tests {
    use paxos::wire::Envelope;

    use super::*;

    fn roll(reasons: &[Option<Abstention>]) -> VoteReport {
        let entries = (1..).zip(reasons).map(|(log, abstention)| {
            let attendance = VoteStatus {
                incarnation: Incarnation(log + 4),
                abstention: *abstention,
                stalled: log % 2 == 0,
            };
            (ClusterId(log), attendance)
        });
        VoteReport(entries.collect())
    }

    #[test]
    fn a_report_is_routed_to_default_and_round_trips() {
        let frame = roll(&REASONS).encode(ClusterId(7));
        assert_eq!(VoteReport::decode(&frame), Some(roll(&REASONS)));
        assert_eq!(Envelope::cluster_of(&frame), Some(ClusterId(7)));
        assert_eq!(VoteReport::decode(&frame[..frame.len() - 1]), None);
        assert_eq!(VoteReport::decode(&[0; 16 + ENTRY_BYTES]), None);
    }

    #[test]
    fn only_a_large_report_collects_changes() {
        let at = Instant::now();
        for (is_outdated, entries, millis, expected) in [
            (true, 3, 0, true),
            (true, 300, 99, false),
            (true, 300, 100, true),
            (false, 3, 999, false),
            (false, 300, 1000, true),
        ] {
            let is_due = SentReport { at, is_outdated }.is_due(entries, at + Duration::from_millis(millis));
            assert_eq!(is_due, expected, "{entries} entries after {millis} ms");
        }
    }

    #[test]
    fn a_reason_of_a_newer_build_is_an_abstention() {
        let mut frame = roll(&[None]).encode(ClusterId(7)).to_vec();
        frame[16 + ENTRY_BYTES - 1] = 100;
        assert_eq!(VoteReport::decode(&frame), Some(roll(&[Some(Abstention::Other)])));
    }
}
