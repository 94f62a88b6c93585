//! What the nodes have recorded about a write. Times are microseconds on the clock of the recording node. The records
//! hold only numbers, and are exchanged between different builds.

use std::collections::BTreeMap;

use quorum::{Configuration, NodeId};
use serde::{Deserialize, Serialize};

use super::round_trips::UsualRoundTrips;

/// Everything that is known about one write.
#[derive(Clone, Debug)]
pub struct Evidence<'a> {
    /// The request, as its node has seen it.
    pub request: RequestRecord,
    /// The configuration of the log.
    pub configuration: &'a Configuration,
    /// The usual round trips between the members.
    pub round_trips: &'a UsualRoundTrips,
    /// The reports of the nodes that have responded, including the request's own node.
    pub reports: BTreeMap<NodeId, Report<'a>>,
    /// The latency that was expected under an earlier, nearer leader.
    pub earlier_latency: Option<u64>,
    /// For how long local reads may delay a write on purpose.
    pub read_lease_wait: u64,
}

/// A request at the node that has received it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct RequestRecord {
    /// The node.
    pub origin: NodeId,
    /// The size of the command.
    pub bytes: u64,
    /// When the request began.
    pub begun: u64,
    /// When it had passed the rate limit and throttling.
    pub admitted: u64,
    /// The leader to which it was first forwarded, and when.
    pub forwarded: Option<(NodeId, u64)>,
    /// The leader that the node followed at the end.
    pub leader: Option<NodeId>,
    /// Whether the node has learned of a new leader during the request.
    pub has_leader_changed: bool,
    /// The slot in which the command was chosen.
    pub slot: Option<u64>,
    /// When it was answered or cancelled.
    pub ended: u64,
}

/// One node's records.
#[derive(Copy, Clone, Debug)]
pub struct Report<'a> {
    /// The recent state of the node.
    pub node: &'a NodeRecord,
    /// The node's part in the write.
    pub slot: &'a SlotRecord,
    /// When the report arrived, on the clock of the request's node.
    pub arrived: u64,
}

/// The recent state of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// When the record was made.
    pub now: u64,
    /// The times in which the process did not run.
    pub pauses: Vec<Pause>,
    /// For how long its tasks have lately waited for a CPU.
    pub task_delay: u64,
    /// The measurements of its links.
    pub links: Vec<LinkSample>,
}

/// A time in which a process did not run.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// The start.
    pub start: u64,
    /// The end.
    pub end: u64,
}

/// A measurement of a link by its sender.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSample {
    /// The time of the measurement.
    pub at: u64,
    /// The other end.
    pub peer: NodeId,
    /// The shortest of the latest round trips.
    pub round_trip: u64,
    /// The packets that were sent since the previous sample.
    pub sent_packets: u64,
    /// The packets that were lost since the previous sample.
    pub lost_packets: u64,
}

/// A node's part in one write. Of a repeated message, the first one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotRecord {
    /// When the forwarded command arrived.
    pub forward_received: Option<u64>,
    /// The proposal.
    pub proposal: Option<ProposalRecord>,
    /// Whether the node has passed a vote to its journal.
    pub is_vote_written: bool,
    /// When the node's own vote was durable, and was sent.
    pub vote_sent: Option<u64>,
    /// The votes that it has received as the leader or as a witness, in their order.
    pub votes: Vec<(NodeId, u64)>,
    /// When it passed the slot on to be applied.
    pub chosen: Option<u64>,
}

/// A proposal at one node.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposalRecord {
    /// When the node made or received it.
    pub at: u64,
    /// The leader, or the relay from which it came.
    pub from: NodeId,
    /// The size of the batch.
    pub bytes: u64,
    /// The size of this batch, and of those of all logs in the [`ProposalRecord::RECENT`] microseconds before it.
    pub recent_bytes: u64,
}

impl ProposalRecord {
    /// The period that [`ProposalRecord::recent_bytes`] covers.
    pub const RECENT: u64 = 100_000;
}

impl Evidence<'_> {
    pub(super) fn name(&self, node: NodeId) -> String {
        let member = self.configuration.member(node);
        member.map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    pub(super) fn record(&self, node: NodeId) -> Option<&SlotRecord> {
        self.reports.get(&node).map(|report| report.slot)
    }

    /// Returns for how long `node` was paused in the `duration` before `end`, which is on its own clock.
    pub(super) fn paused(&self, node: NodeId, end: u64, duration: u64) -> u64 {
        let start = end.saturating_sub(duration);
        let pauses = self
            .reports
            .get(&node)
            .into_iter()
            .flat_map(|report| &report.node.pauses);
        let overlaps = pauses.map(|pause| pause.end.min(end).saturating_sub(pause.start.max(start)));
        overlaps.fold(0, u64::saturating_add).min(duration)
    }

    /// Returns the end of the request on the clock of `node`. The error is the transit time of its report, so this only
    /// selects pauses and samples, and is never part of a stage.
    pub(super) fn approximate_end(&self, node: NodeId) -> Option<u64> {
        let report = self.reports.get(&node)?;
        let age = report.arrived.saturating_sub(self.request.ended);
        let transit = self.round_trips.one_way(node, self.request.origin).unwrap_or(0);
        Some(report.node.now.saturating_sub(age.saturating_sub(transit)))
    }

    /// Returns for how long `node` was paused during the request.
    pub(super) fn paused_during_request(&self, node: NodeId) -> u64 {
        let end = self.approximate_end(node);
        end.map_or(0, |end| self.paused(node, end, self.took()))
    }

    pub(super) fn took(&self) -> u64 {
        self.request.ended.saturating_sub(self.request.begun)
    }
}
