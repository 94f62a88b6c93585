//! Optional messages, which a node may ignore without harm.
//!
//! [`Message`] cannot gain a variant, because programs match it exhaustively. So an extension travels as a
//! [`Message::Told`] for a process that cannot exist. Every older build drops such a response, so an extension needs no
//! new wire version.

use crate::ballot::Ballot;
use crate::message::{MemberId, Message, Told};

/// A process number above all that X4 assigns.
const NO_PROCESS: u64 = u64::MAX;

/// An optional message.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Extension {
    /// See [`Endorse`].
    Endorse(Endorse),
    /// See [`Endorsement`].
    Endorsement(Endorsement),
    /// See [`Withdraw`].
    Withdraw(Withdraw),
}

/// D17: asks the receiver to endorse the sender's [`Message::ReadIndex`] request.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Endorse {
    /// The node to which the request was sent.
    pub leader: MemberId,
    /// The boot ID of the requesting process.
    pub boot: u64,
    /// The number of the request.
    pub batch: u64,
}

/// D17: reports the sender's promise, at a time when the reads of a [`Message::ReadIndex`] request had arrived.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Endorsement {
    /// The node that has sent the request.
    pub reader: MemberId,
    /// The boot ID of the requesting process.
    pub boot: u64,
    /// The number of the request.
    pub batch: u64,
    /// The highest ballot that the sender has promised.
    pub promised: Ballot,
}

/// X7: asks a leader not to propose consecutive requests that the sender has forwarded.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Withdraw {
    /// The boot ID of the sending process.
    pub boot: u64,
    /// The sequence number of the first request.
    pub first: u64,
    /// The sequence number of the last request.
    pub last: u64,
}

impl Extension {
    /// Returns the extension that `message` carries, or `None` if it carries none that this build knows.
    #[must_use]
    pub fn of(message: &Message) -> Option<Extension> {
        match message {
            Message::Told(Told {
                boot: NO_PROCESS,
                number,
                result: Ok(fields),
            }) => Extension::decode(*number, fields.clone()),
            _ => None,
        }
    }

    /// Returns the message that carries this extension.
    #[must_use]
    pub fn to_message(self) -> Message {
        let (number, fields) = self.encode();
        Message::Told(Told {
            boot: NO_PROCESS,
            number,
            result: Ok(fields),
        })
    }
}
