//! The calls of a recovery from a lost quorum. Nodes of different builds exchange them as JSON.

use std::collections::{BTreeMap, BTreeSet};

use control::recovery::{NodeReport, RecoveryRecord, Request, SlotSource};
use quorum::{NodeId, Proposal};
use serde::{Deserialize, Serialize};

/// A call that nodes of any generation may make to each other.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecoveryCall {
    /// Asks for the last recovery that the responder knows.
    Record,
    /// Asks a fenced node for the ID of the recovery that has fenced it. Release 0.5 rejects this call.
    FencedBy,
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
    FencedBy(u64),
    Report(Box<NodeReport>),
    /// Encoded journal entries, in Base64.
    Values(Vec<String>),
    /// The keyspaces for which the call has not succeeded yet, each with the reason.
    Pending(BTreeMap<String, String>),
}
