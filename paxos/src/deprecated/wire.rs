//! The exhaustive messages of release 0.5, as adapters to [`wire`].

#![allow(missing_docs, reason = "each item names its documented replacement")]

use core::fmt;

use bytes::Bytes;
use quorum::Epoch;

use crate::{ClusterId, CodecError, EncodedChunks, MemberId, MessagePriority, message, wire};

macro_rules! released_messages {
    ($($name:ident)+) => {
        #[deprecated(note = "use `wire::Message`")]
        #[derive(Clone, PartialEq)]
        pub enum Message {
            $($name(message::$name),)+
        }

        impl From<Message> for wire::Message {
            fn from(message: Message) -> Self {
                let message = match message {
                    $(Message::$name(content) => Self::$name(content),)+
                };
                message.decode_optional().unwrap_or(message)
            }
        }

        impl From<wire::Message> for Message {
            fn from(message: wire::Message) -> Self {
                match message {
                    $(wire::Message::$name(content) => Self::$name(content),)+
                    wire::Message::Endorse(content) => Self::Told(content.to_carrier()),
                    wire::Message::Endorsement(content) => Self::Told(content.to_carrier()),
                    wire::Message::Withdraw(content) => Self::Told(content.to_carrier()),
                }
            }
        }
    };
}
released_messages! {
    Canvass CanvassReply Prepare Promise Accept Accepted Reject Decided Commit Relay Heartbeat HeartbeatAck HandOver
    Forward ForwardRefused ForwardChange Retired ReadIndex ReadIndexReply ReadLease Ask Told Fetch Chosen Trimmed
    AskSnapshot SnapshotPiece SnapshotGone
}

impl Message {
    #[must_use]
    pub fn since(&self) -> u16 {
        wire::Message::from(self.clone()).since()
    }

    #[must_use]
    pub fn urgency(&self) -> MessagePriority {
        wire::Message::from(self.clone()).priority()
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        wire::Message::from(self.clone()).fmt(f)
    }
}

impl message::Relay {
    #[deprecated(note = "use `into_inner`")]
    #[must_use]
    pub fn into_message(self) -> Message {
        self.into_inner().into()
    }
}

#[deprecated(note = "use `wire::Envelope`")]
#[derive(Clone, PartialEq, Debug)]
pub struct Envelope {
    pub cluster: ClusterId,
    pub from: MemberId,
    pub to: MemberId,
    pub epoch: Epoch,
    pub message: Message,
}

impl Envelope {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        wire::Envelope::from(self.clone()).encode()
    }

    #[must_use]
    pub fn pieces(&self) -> EncodedChunks {
        wire::Envelope::from(self.clone()).pieces()
    }

    #[must_use]
    pub fn cluster_of(bytes: &[u8]) -> Option<ClusterId> {
        wire::Envelope::cluster_of(bytes)
    }

    pub fn decode(bytes: Bytes) -> Result<Envelope, CodecError> {
        wire::Envelope::decode(bytes).map(Envelope::from)
    }
}

impl From<Envelope> for wire::Envelope {
    fn from(envelope: Envelope) -> Self {
        Self {
            cluster: envelope.cluster,
            from: envelope.from,
            to: envelope.to,
            epoch: envelope.epoch,
            message: envelope.message.into(),
        }
    }
}

impl From<wire::Envelope> for Envelope {
    fn from(envelope: wire::Envelope) -> Self {
        Self {
            cluster: envelope.cluster,
            from: envelope.from,
            to: envelope.to,
            epoch: envelope.epoch,
            message: envelope.message.into(),
        }
    }
}

#[deprecated(note = "optional messages are variants of `wire::Message`")]
pub mod extension {
    use super::{Message, wire};
    pub use crate::message::{Endorse, Endorsement, Withdraw};

    #[derive(Copy, Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Extension {
        Endorse(Endorse),
        Endorsement(Endorsement),
        Withdraw(Withdraw),
    }

    impl Extension {
        #[must_use]
        pub fn of(message: &Message) -> Option<Extension> {
            match message.clone().into() {
                wire::Message::Endorse(content) => Some(Extension::Endorse(content)),
                wire::Message::Endorsement(content) => Some(Extension::Endorsement(content)),
                wire::Message::Withdraw(content) => Some(Extension::Withdraw(content)),
                _ => None,
            }
        }

        #[must_use]
        pub fn to_message(self) -> Message {
            Message::Told(match self {
                Extension::Endorse(content) => content.to_carrier(),
                Extension::Endorsement(content) => content.to_carrier(),
                Extension::Withdraw(content) => content.to_carrier(),
            })
        }
    }
}
