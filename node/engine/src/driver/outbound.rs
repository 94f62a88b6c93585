//! Sends messages to peers, from the driver and from the journal's thread.

use paxos::effect::Input;
use paxos::wire::Envelope;
use paxos::{EncodedChunks, MemberId, MessagePriority};
use transport::frames::{Frame, FrameScope};
use transport::{TrafficClass, Transport};

use super::CoreSender;

/// Encodes messages and hands them to the transport; cheap to clone, usable from any thread.
#[derive(Clone)]
pub struct MessageSender {
    transport: Transport,
}

impl MessageSender {
    /// Creates a sender that uses `transport`.
    #[must_use]
    pub fn new(transport: Transport) -> MessageSender {
        MessageSender { transport }
    }

    /// Sends one message. If the transport's queue is full, the message is dropped and counted, and the core learns
    /// of the loss (N1).
    pub fn send(&self, envelope: &Envelope) {
        let class = match envelope.message.priority() {
            MessagePriority::Control => TrafficClass::Control,
            MessagePriority::Replication => TrafficClass::Replication,
            MessagePriority::Bulk => TrafficClass::Bulk,
        };

        let EncodedChunks { before, last } = envelope.pieces();
        let scope = FrameScope::Log(envelope.cluster.0);
        self.transport
            .send(envelope.to.node, class, Frame { before, last, scope });
    }

    /// A3: sends messages that had to wait until their journal writes were durable. Messages addressed to this node
    /// go directly to its core.
    pub fn release(&self, me: MemberId, envelopes: Vec<Envelope>, core: &CoreSender) {
        for envelope in envelopes {
            if envelope.to == me {
                core.send(Input::Receive(envelope));
            } else {
                self.send(&envelope);
            }
        }
    }
}
