//! The kinds of requests to the core, each with its response type.

use bytes::Bytes;
use paxos::{Input, Outcome, RequestId, Slot, TransferRejection, Time, RiskWaivers};
use quorum::{Configuration, NodeId};
use storage::machine::CommandResult;

use super::{Answer, Numbers, Reconfigured};

/// A request to the core.
pub(super) trait Request: Sized {
    /// The response to a successful request.
    type Answer;

    /// Returns the request's sequence number. Commands have a sequence of their own.
    const NUMBER: fn(&mut Numbers) -> RequestId = Numbers::apart;

    /// Converts the request into an input for the core.
    fn input(self, id: RequestId, deadline: Time) -> Input;

    /// Extracts the typed response. Returns a response to another kind of request unchanged in `Err`.
    fn read(answer: Answer) -> Result<Self::Answer, Answer>;
}

/// An encoded command for the log.
pub(super) struct Propose(pub(super) Bytes);

impl Request for Propose {
    type Answer = CommandResult;

    const NUMBER: fn(&mut Numbers) -> RequestId = Numbers::command;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let payload = self.0;
        Input::Propose { id, payload, deadline }
    }

    fn read(answer: Answer) -> Result<CommandResult, Answer> {
        match answer {
            Answer::Applied(applied) => Ok(applied),
            other @ Answer::Outcome(_) => Err(other),
        }
    }
}

/// A request for the slot that this node must apply before a linearizable read.
#[derive(Copy, Clone)]
pub(super) struct ReadBarrier;

impl Request for ReadBarrier {
    type Answer = Slot;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        Input::Read { id, deadline }
    }

    fn read(answer: Answer) -> Result<Slot, Answer> {
        match answer {
            Answer::Outcome(Outcome::Read(slot)) => Ok(slot),
            other => Err(other),
        }
    }
}

/// A query to the leader's node.
#[derive(Clone)]
pub(super) struct Ask(pub(super) Bytes);

impl Request for Ask {
    type Answer = Bytes;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let question = self.0;
        Input::Ask { id, question, deadline }
    }

    fn read(answer: Answer) -> Result<Bytes, Answer> {
        match answer {
            Answer::Outcome(Outcome::Told(answer)) => Ok(answer),
            other => Err(other),
        }
    }
}

/// A request to change the configuration.
pub(super) struct Reconfigure(pub(super) Configuration, pub(super) RiskWaivers);

impl Request for Reconfigure {
    type Answer = Reconfigured;

    fn input(self, id: RequestId, deadline: Time) -> Input {
        let Reconfigure(configuration, waivers) = self;
        Input::Reconfigure {
            id,
            configuration,
            waivers,
            deadline,
        }
    }

    fn read(answer: Answer) -> Result<Reconfigured, Answer> {
        match answer {
            Answer::Outcome(Outcome::Reconfigured { epoch, slot, from }) => Ok(Reconfigured { epoch, slot, from }),
            other => Err(other),
        }
    }
}

/// A request to transfer leadership to this node, or by default to the best candidate.
pub(super) struct HandOver(pub(super) Option<NodeId>);

impl Request for HandOver {
    type Answer = Result<NodeId, TransferRejection>;

    fn input(self, id: RequestId, _deadline: Time) -> Input {
        Input::HandOver { id, to: self.0 }
    }

    fn read(answer: Answer) -> Result<Self::Answer, Answer> {
        match answer {
            Answer::Outcome(Outcome::HandedOver(node)) => Ok(Ok(node)),
            Answer::Outcome(Outcome::Stays(reason)) => Ok(Err(reason)),
            other => Err(other),
        }
    }
}
