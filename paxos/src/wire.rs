//! The table of all messages between nodes, and their envelope.
//!
//! To add a message, define its content in [`message`], add a row to the table, and handle it in `Replica::on_message`.
//!
//! A *required* message needs a new wire version, because a peer rejects an unknown tag. An *optional* message is one
//! that a peer may ignore without harm, and needs none: its bytes are those of a [`Told`] for a process that cannot
//! exist, which every build drops unless it knows the message.

use core::fmt;

use bytes::{BufMut, Bytes};
use quorum::Epoch;

use crate::ballot::Ballot;
use crate::codec::{CodecError, Encoder, Field, decode_exact};
use crate::message::{self, Accept, ClusterId, Commit, HandOver, Heartbeat, MemberId, MessagePriority, Prepare, Told};

/// A process number above all that X4 assigns.
const NO_PROCESS: u64 = u64::MAX;

/// A message with its full address (A8).
#[derive(Clone, PartialEq, Debug)]
pub struct Envelope {
    /// The cluster that the message belongs to.
    pub cluster: ClusterId,
    /// The sender.
    pub from: MemberId,
    /// The receiver.
    pub to: MemberId,
    /// The newest configuration that the sender knows.
    pub epoch: Epoch,
    /// The message.
    pub message: Message,
}

/// Declares [`Message`], its properties and its encoding.
macro_rules! messages {
    (
        required { $($tag:literal $since:literal $priority:ident $name:ident $fields:tt)+ }
        optional { $($opt_tag:literal $opt_since:literal $opt_priority:ident $opt_name:ident $opt_fields:tt)+ }
    ) => {
        messages!(@all $($since $priority $name $fields)+ $($opt_since $opt_priority $opt_name $opt_fields)+);

        impl Field for Message {
            fn put(&self, out: &mut Encoder) {
                match self {
                    $(Message::$name(message) => {
                        out.put_u8($tag);
                        message.put(out);
                    })+
                    $(Message::$opt_name(message) => Message::Told(message.to_carrier()).put(out),)+
                }
            }

            fn read(input: &mut Bytes) -> Result<Self, CodecError> {
                let message = match u8::read(input)? {
                    $($tag => Message::$name(Field::read(input)?),)+
                    tag => return Err(CodecError::UnknownTag { of: "message", tag }),
                };
                Ok(message.decode_optional().unwrap_or(message))
            }
        }

        $(impl message::$opt_name {
            /// Returns the response whose bytes encode this optional message.
            pub(crate) fn to_carrier(self) -> Told {
                Told { boot: NO_PROCESS, number: $opt_tag, result: Ok(Encoder::contiguous(|out| self.put(out))) }
            }
        })+

        impl Message {
            /// Returns the optional message that has the same bytes, if this build knows one.
            pub(crate) fn decode_optional(&self) -> Option<Message> {
                let Message::Told(Told { boot: NO_PROCESS, number, result: Ok(fields) }) = self else {
                    return None;
                };
                match number {
                    $($opt_tag => decode_exact(fields.clone()).ok().map(Message::$opt_name),)+
                    _ => None,
                }
            }
        }
    };
    (@all $($since:literal $priority:ident $name:ident { $($field:ident),+ })+) => {
        /// A message between two nodes.
        #[derive(Clone, PartialEq)]
        #[non_exhaustive]
        pub enum Message {
            $(#[doc = concat!("See [`message::", stringify!($name), "`].")] $name(message::$name),)+
        }

        impl Message {
            /// Returns the first wire version that accepts this message. It must not be sent to an older peer.
            #[must_use]
            pub fn since(&self) -> u16 {
                match self {
                    $(Message::$name(_) => $since,)+
                }
            }

            /// Returns the priority, which selects the stream that carries the message.
            #[must_use]
            pub fn priority(&self) -> MessagePriority {
                match self {
                    $(Message::$name(_) => MessagePriority::$priority,)+
                }
            }
        }

        impl fmt::Debug for Message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Message::$name(message) => message.fmt(f),)+
                }
            }
        }

        $(impl Field for message::$name {
            fn put(&self, out: &mut Encoder) {
                $(self.$field.put(out);)+
            }

            fn read(input: &mut Bytes) -> Result<Self, CodecError> {
                Ok(message::$name { $($field: Field::read(input)?),+ })
            }
        })+
    };
}

// Each row has the tag, the first wire version, the priority, and the fields in their order on the wire.
messages! {
    required {
        1   5   Control      Canvass { attempt, chosen, remembered }
        2   5   Control      CanvassReply { attempt, granted, promised, chosen, remembered, others }
        3   5   Control      Prepare { ballot, from, release, remembered }
        4   5   Control      Promise { ballot, from, to, votes, chosen, trimmed }
        5   5   Replication  Accept { ballot, slot, value, chosen }
        6   5   Control      Accepted { ballot, slot }
        7   5   Control      Reject { ballot, promised }
        8   5   Control      Decided { ballot, chosen }
        9   5   Replication  Commit { ballot, chosen }
        10  5   Control      Heartbeat {
            ballot, round, chosen, horizon, everywhere, healthy, oldest, pulse, remembered, others
        }
        11  5   Control      HeartbeatAck { ballot, round, chosen, flushed, extent, echo }
        12  5   Replication  Forward { ballot, number, commands }
        13  5   Control      ForwardRefused { ballot, boot, reason, sequences }
        14  5   Control      ReadIndex { boot, batch }
        15  5   Control      ReadIndexReply { boot, batch, result }
        16  5   Bulk         Fetch { from, to }
        17  5   Bulk         Chosen { from, values, chosen }
        18  5   Bulk         Trimmed { trimmed }
        19  5   Bulk         AskSnapshot { least, snapshot, from, count }
        20  5   Bulk         SnapshotPiece { snapshot, number, last, payload }
        21  5   Bulk         SnapshotGone { snapshot }
        22  5   Control      HandOver { release, chosen }
        30  5   Replication  ForwardChange { ballot, number, change, waivers }
        31  5   Control      Retired { epoch }
        32  6   Control      Ask { boot, number, question }
        33  6   Control      Told { boot, number, result }
        34  7   Replication  Relay { from, epoch, to, ballot, chosen, proposal, witnesses, named }
        35  10  Control      ReadLease { since, span, prefix }
    }
    optional {
        1   6   Control      Endorse { leader, boot, batch }
        2   6   Control      Endorsement { reader, boot, batch, promised }
        3   6   Control      Withdraw { boot, first, last }
    }
}

impl Message {
    /// Returns the message's ballot, if only the leader of that ballot may send the message.
    pub(crate) fn leader_ballot(&self) -> Option<Ballot> {
        match self {
            Message::Prepare(Prepare { ballot, .. })
            | Message::Accept(Accept { ballot, .. })
            | Message::Commit(Commit { ballot, .. })
            | Message::Heartbeat(Heartbeat { ballot, .. }) => Some(*ballot),
            Message::HandOver(HandOver { release, .. }) => Some(release.ballot),
            _ => None,
        }
    }
}
