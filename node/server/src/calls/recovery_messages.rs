//! The calls of a recovery from a lost quorum. Nodes of different builds exchange them as JSON.

use std::collections::{BTreeMap, BTreeSet};

use control::recovery::{NodeReport, RecoveryRecord, RejoinProgress, Request, SlotSource};
use control::verdict::FencedData;
use quorum::{NodeId, Proposal};
use serde::{Deserialize, Serialize};

/// A call that nodes of any generation may make to each other.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecoveryCall {
    /// Asks for the last recovery that the responder knows.
    Record,
    /// A request of the coordinator.
    Step(Box<Request>),
    /// Asks for the first values of these slots.
    Values { attempt: u64, log: u64, slots: SlotSource },
    /// Waits until these keyspaces commit. Those with `true` first demote the lost nodes by an ordinary change.
    Confirm(BTreeMap<String, bool>),
    /// Gives a fenced node its new identity.
    Readmit(Box<Readmission>),
    /// Restores the roles of the returned nodes, and the quorum systems, in the logs with these IDs.
    Restore { logs: Vec<u64>, returned: BTreeSet<NodeId> },

    /// Asks a fenced node for its [`FenceStatus`].
    FenceStatus,
    /// Asks for the size of the values in each of these slots, in the logs with these IDs.
    Sizes(Vec<(u64, SlotSource)>),
    /// Passes a readmission on to a fenced node that trusts the responder, but not the caller.
    ForwardReadmission(NodeId, Box<Readmission>),
    /// R21: records the progress of the rejoin after the recovery with this ID.
    Progress(u64, RejoinProgress),
    /// Asks what keeps the responder from catching up in this keyspace.
    CatchUpProblem(String),
    /// Asks for the responder's fenced data.
    FencedData,
    /// Deletes these of the responder's fenced directories.
    DeleteFenced(BTreeSet<String>),
}

/// What a fenced node tells about itself.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FenceStatus {
    /// The ID of the recovery that has fenced it.
    pub(crate) recovery: u64,
    /// U8: the nodes from which it accepts its readmission.
    pub(crate) trusted: BTreeSet<NodeId>,
    /// The newest command format that it can apply.
    pub(crate) command_format: u8,
}

/// The content of a join document, and the generation that the node joins.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Readmission {
    pub(crate) genesis: Proposal,
    pub(crate) introduced: Proposal,
    pub(crate) record: RecoveryRecord,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecoveryReply {
    Done,
    Record(Option<Box<RecoveryRecord>>),
    /// The responder is fenced, and waits for its readmission.
    Fenced,
    FenceStatus(FenceStatus),
    FencedData(FencedData),
    Sizes(Vec<u64>),
    CatchUpProblem(Option<String>),
    Report(Box<NodeReport>),
    /// Encoded journal entries, in Base64.
    Values(Vec<String>),
    /// The keyspaces for which the call has not succeeded yet, each with the reason.
    Pending(BTreeMap<String, String>),
}
