//! The kinds of requests to the core, each with its response type.

use bytes::Bytes;
use paxos::effect::Input;
use paxos::{Outcome, RequestId, RiskWaivers, Slot, Time, TransferRejection};
use quorum::{Configuration, NodeId};
use storage::machine::DeferredReads;
use storage::machine::reply::CommandResult;

use super::submission::SequenceNumbers;
use super::{ConfigChange, CoreResponse};

/// A request to the core.
pub(super) trait CoreRequest: Sized {
    /// The response to a successful request.
    type Answer;

    /// Returns the request's sequence number. Commands have a sequence of their own.
    const NUMBER: fn(&mut SequenceNumbers) -> RequestId = SequenceNumbers::next_other;

    /// Whether the caller executes the reads of its command itself.
    const DEFERS_READS: bool = false;

    /// Converts the request into an input for the core.
    fn input(self, id: RequestId, deadline: Time) -> Input;

    /// Extracts the typed response. If the response belongs to another kind of request, returns it unchanged in `Err`.
    fn read(answer: CoreResponse) -> Result<Self::Answer, CoreResponse>;
}

/// An encoded command for the log.
pub(super) struct ProposeRequest<const DEFERS_READS: bool>(pub(super) Bytes);

impl<const DEFERS_READS: bool> CoreRequest for ProposeRequest<DEFERS_READS> {
    type Answer = (CommandResult, Option<Box<DeferredReads>>);

    const DEFERS_READS: bool = DEFERS_READS;

    const NUMBER: fn(&mut SequenceNumbers) -> RequestId = SequenceNumbers::next_command;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let payload = self.0;
        Input::Propose { id, payload, deadline }
    }

    fn read(answer: CoreResponse) -> Result<Self::Answer, CoreResponse> {
        match answer {
            CoreResponse::Applied(applied, reads) => Ok((applied, reads)),
            other @ CoreResponse::Outcome(_) => Err(other),
        }
    }
}

/// A request for the slot that this node must apply before a linearizable read.
#[derive(Copy, Clone)]
pub(super) struct ReadBarrier;

impl CoreRequest for ReadBarrier {
    type Answer = Slot;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        Input::Read { id, deadline }
    }

    fn read(answer: CoreResponse) -> Result<Slot, CoreResponse> {
        match answer {
            CoreResponse::Outcome(Outcome::Read(slot)) => Ok(slot),
            other => Err(other),
        }
    }
}

/// A query to the leader's node.
#[derive(Clone)]
pub(super) struct LeaderQuery(pub(super) Bytes);

impl CoreRequest for LeaderQuery {
    type Answer = Bytes;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let question = self.0;
        Input::Query { id, question, deadline }
    }

    fn read(answer: CoreResponse) -> Result<Bytes, CoreResponse> {
        match answer {
            CoreResponse::Outcome(Outcome::Told(answer)) => Ok(answer),
            other => Err(other),
        }
    }
}

/// A request to change the configuration.
pub(super) struct ReconfigureRequest(pub(super) Configuration, pub(super) RiskWaivers);

impl CoreRequest for ReconfigureRequest {
    type Answer = ConfigChange;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let ReconfigureRequest(configuration, waivers) = self;
        Input::Reconfigure {
            id,
            configuration,
            waivers,
            deadline,
        }
    }

    fn read(answer: CoreResponse) -> Result<ConfigChange, CoreResponse> {
        match answer {
            CoreResponse::Outcome(Outcome::Reconfigured { epoch, slot, from }) => {
                Ok(ConfigChange { epoch, slot, from })
            }
            other => Err(other),
        }
    }
}

/// A request to transfer leadership to the given node, or to the best candidate if none is given.
pub(super) struct TransferRequest(pub(super) Option<NodeId>);

impl CoreRequest for TransferRequest {
    type Answer = Result<NodeId, TransferRejection>;

    fn input(self, id: RequestId, _deadline: Time) -> Input {
        Input::TransferLeadership { id, to: self.0 }
    }

    fn read(answer: CoreResponse) -> Result<Self::Answer, CoreResponse> {
        match answer {
            CoreResponse::Outcome(Outcome::HandedOver(node)) => Ok(Ok(node)),
            CoreResponse::Outcome(Outcome::Stays(reason)) => Ok(Err(reason)),
            other => Err(other),
        }
    }
}
