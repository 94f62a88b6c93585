//! The explanation of one write. All times are in microseconds, and offsets count from the start of the request.

use serde::{Deserialize, Serialize};

use super::Cause;

/// A client's write, with its explanation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExplainedWrite {
    /// When the request began, on the wall clock of its node.
    pub started_unix_us: u64,
    /// The keyspace.
    pub keyspace: String,
    /// The request's method, such as `Put`.
    pub method: String,
    /// The size of the command.
    pub request_bytes: u64,
    /// Where the time went.
    #[serde(flatten)]
    pub explanation: Explanation,
}

/// Where the time of a write went.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The node that received the request.
    pub origin: String,
    /// The leader that proposed the write, if that is known.
    pub leader: Option<String>,
    /// The write's slot, if that is known.
    pub slot: Option<u64>,
    /// The duration of the request.
    pub took_us: u64,
    /// The duration that the usual round trips predict. If the cause is a distant leader, with the earlier one.
    pub expected_us: u64,
    /// Why the write was slow; `None` if it was not.
    pub cause: Option<Cause>,
    /// The time that is attributed to the cause.
    pub cause_us: u64,
    /// The consecutive stages of the request. Their durations add up to `took_us`.
    pub stages: Vec<Stage>,
    /// The path through each voter, including the leader.
    pub voters: Vec<VoterPath>,
}

/// A part of a write's path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// What happened.
    pub kind: StageKind,
    /// The node at which it happened, or the sender of a message.
    pub node: String,
    /// The receiver of a message.
    pub to: Option<String>,
    /// When the stage began.
    pub offset_us: u64,
    /// How long it took.
    pub duration_us: u64,
}

/// What happens in a [`Stage`].
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageKind {
    /// The request waits for the rate limit, for throttling, or for the log's task.
    Queue,
    /// A message travels. The sum over a round trip is measured, and its division into legs is an estimate.
    Network,
    /// The leader holds the command until it proposes it.
    Batching,
    /// From the proposal until the votes of a quorum have arrived.
    Quorum,
    /// A voter writes and syncs its journal.
    Fsync,
    /// The slot is chosen, and waits for earlier slots or for read leases.
    Commit,
    /// The write is applied and answered.
    Apply,
    /// No node has reported on this time.
    #[serde(other)]
    Unknown,
}

impl StageKind {
    /// Returns the name of the variant, as in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            StageKind::Queue => "queue",
            StageKind::Network => "network",
            StageKind::Batching => "batching",
            StageKind::Quorum => "quorum",
            StageKind::Fsync => "fsync",
            StageKind::Commit => "commit",
            StageKind::Apply => "apply",
            StageKind::Unknown => "unknown",
        }
    }
}

/// The path from the proposal to the arrival of one voter's vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterPath {
    /// The voter.
    pub node: String,
    /// Whether it belongs to the quorum that the usual round trips predict.
    pub is_expected: bool,
    /// Whether its vote completed the quorum.
    pub completed_quorum: bool,
    /// When the leader proposed the slot.
    pub offset_us: u64,
    /// The time until the vote arrived, which may be after the response; `None` if no vote is known.
    pub duration_us: Option<u64>,
    /// The consecutive stages. Their durations add up to `duration_us`.
    pub stages: Vec<Stage>,
}

/// A cause that has slowed a keyspace's writes at one node for some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentCause {
    /// The cause.
    pub cause: Cause,
    /// The keyspace of the latest write with this cause.
    pub keyspace: String,
    /// For how long the cause has been named.
    pub seconds: u64,
    /// The duration of the latest write with this cause.
    pub took_us: u64,
    /// The duration that was expected of that write.
    pub expected_us: u64,
}
