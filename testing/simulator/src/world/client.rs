//! Simulated clients. Each runs one operation at a time through a random node, and knows only what the replies tell it.

use paxos::Slot;
use test_common::linearizable::CallId;

use crate::node_index::NodeIndex;
use crate::world::workload::{OpId, Request};

/// Whether an operation writes or reads.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(crate) enum OpKind {
    Write,
    Read,
}

/// An operation in progress.
#[derive(Clone, Debug)]
pub(crate) struct InFlightOperation {
    pub(crate) id: OpId,
    pub(crate) request: Request,
    pub(crate) host: NodeIndex,
    /// The last slot that any client had seen when the operation began. The operation must be ordered after it (I16).
    pub(crate) begun: Slot,
    /// The operation's entry in the linearizability history, if this run records one.
    pub(crate) call: Option<CallId>,
}

impl InFlightOperation {
    pub(crate) fn kind(&self) -> OpKind {
        match self.request {
            Request::Command(_) => OpKind::Write,
            Request::Query(_) => OpKind::Read,
        }
    }
}

/// The outcome of an operation, as its client sees it.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(crate) enum OpOutcome {
    Done,
    Refused,
    Unknown,
}

/// One client.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    /// The node that the client sends its requests to.
    pub(crate) host: NodeIndex,
    pub(crate) open: Option<InFlightOperation>,
    /// A failed request that the client will retry as a new operation.
    pub(crate) retry: Option<Request>,
    /// The remaining operations of a fixed script, in reverse order. A client without a script runs random operations
    /// until the recovery phase.
    pub(crate) script: Option<Vec<OpKind>>,
}

impl Client {
    pub(crate) fn random(host: NodeIndex) -> Client {
        Client {
            host,
            open: None,
            retry: None,
            script: None,
        }
    }

    /// Creates a client that writes once and reads once through one node, retrying until both succeed.
    pub(crate) fn probe(host: NodeIndex) -> Client {
        Client {
            host,
            open: None,
            retry: None,
            script: Some(vec![OpKind::Read, OpKind::Write]),
        }
    }

    /// Returns whether the client has no open operation and no script left.
    pub(crate) fn is_done(&self) -> bool {
        self.open.is_none() && self.script.as_ref().is_none_or(Vec::is_empty)
    }
}
