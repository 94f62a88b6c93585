//! The binary encoding of envelopes and journal entries.
//!
//! The encoding is hand-written, with fixed-size little-endian fields, so that a large batch of commands is copied
//! neither when it is sent ([`EncodedChunks`]) nor when it is received (it shares the frame's memory). Checksums and
//! versions belong to the enclosing frame. Invalid input is an error, never a panic, and decoding allocates no more
//! than the size of the input justifies.

mod chunks;
mod field;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorum::{Configuration, Epoch, Incarnation, NodeId};

pub use chunks::EncodedChunks;
pub(crate) use chunks::Encoder;
pub(crate) use field::Field;

use crate::ballot::{Ballot, Slot};
use crate::change::{ChangeRejection, ConfigChange, RiskWaivers};
use crate::configurations::Configurations;
use crate::effect::{JournalEntry, RejectionReason};
use crate::lease::{AckTiming, HeartbeatTiming, LeaseRelease, ProcessTime};
use crate::message::{self, ClusterId, MemberId, SnapshotId, Vote};
use crate::time::Time;
use crate::value::{Batch, Command, CommandId, Value};
use crate::watermark::DiskWatermark;
use crate::wire::{Envelope, Message};

/// Why bytes could not be decoded.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum CodecError {
    /// The input is truncated.
    Short,
    /// The input has trailing bytes.
    Long,
    /// A tag is unknown in this version.
    UnknownTag {
        /// The expected type.
        of: &'static str,
        /// The tag.
        tag: u8,
    },
    /// A batch is not a sequence of whole commands.
    Batch,
    /// A configuration does not decode, or is not valid.
    Configuration,
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CodecError::Short => f.write_str("unexpected end of input"),
            CodecError::Long => f.write_str("trailing bytes after the end of the value"),
            CodecError::UnknownTag { of, tag } => write!(f, "unknown {of} tag {tag}"),
            CodecError::Batch => f.write_str("malformed batch of commands"),
            CodecError::Configuration => f.write_str("malformed or invalid configuration"),
        }
    }
}

impl core::error::Error for CodecError {}

macro_rules! newtype {
    ($($type:ident),*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut Encoder) {
                self.0.put(out);
            }
            fn read(input: &mut Bytes) -> Result<Self, CodecError> {
                Ok($type(u64::read(input)?))
            }
        }
    )*};
}
newtype!(NodeId, Incarnation, Epoch, ClusterId, Slot, Time);

macro_rules! record {
    ($($type:ident { $($field:ident),* })*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut Encoder) {
                $(self.$field.put(out);)*
            }
            fn read(input: &mut Bytes) -> Result<Self, CodecError> {
                Ok($type { $($field: Field::read(input)?),* })
            }
        }
    )*};
}
record! {
    Ballot { round, leader }
    MemberId { node, incarnation }
    DiskWatermark { promised, chosen }
    CommandId { origin, boot, sequence }
    Command { id, payload }
    Vote { slot, ballot, value }
    SnapshotId { slot, serial }
    ConfigChange { id, configuration }
    RiskWaivers { behind, one_disk, one_zone }
    ProcessTime { boot, at }
    HeartbeatTiming { sent, lease, confirmed, heard }
    AckTiming { sent, granted, heard, fit }
    LeaseRelease { ballot, round }
}

impl<T: Field> Field for Result<T, RejectionReason> {
    fn put(&self, out: &mut Encoder) {
        self.is_ok().put(out);
        match self {
            Ok(item) => item.put(out),
            Err(reason) => reason.put(out),
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(if bool::read(input)? {
            Ok(T::read(input)?)
        } else {
            Err(RejectionReason::read(input)?)
        })
    }
}

impl Field for RejectionReason {
    fn put(&self, out: &mut Encoder) {
        let tag: u8 = match self {
            RejectionReason::NoLeader => 0,
            RejectionReason::NoQuorum => 1,
            RejectionReason::NotLeader => 2,
            RejectionReason::Overloaded => 3,
            RejectionReason::TooLarge => 4,
            RejectionReason::NoSpace => 5,
            RejectionReason::Change(_) => 6,
        };
        tag.put(out);
        if let RejectionReason::Change(rejection) = self {
            rejection.put(out);
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(match u8::read(input)? {
            0 => RejectionReason::NoLeader,
            1 => RejectionReason::NoQuorum,
            2 => RejectionReason::NotLeader,
            3 => RejectionReason::Overloaded,
            4 => RejectionReason::TooLarge,
            5 => RejectionReason::NoSpace,
            6 => RejectionReason::Change(ChangeRejection::read(input)?),
            tag => return Err(CodecError::UnknownTag { of: "refusal", tag }),
        })
    }
}

impl Field for ChangeRejection {
    fn put(&self, out: &mut Encoder) {
        let tagged = |out: &mut Encoder, tag: u8, number: u64| {
            tag.put(out);
            number.put(out);
        };
        match self {
            ChangeRejection::Epoch { newest } => tagged(out, 0, newest.0),
            ChangeRejection::Pending { from } => tagged(out, 1, from.0),
            ChangeRejection::Alpha { alpha } => tagged(out, 2, *alpha),
            ChangeRejection::EarlierLife { node } => tagged(out, 3, node.0),
            ChangeRejection::Unsettled { newest } => tagged(out, 4, newest.0),
            ChangeRejection::Behind { caught_up, voters } => {
                5_u8.put(out);
                caught_up.put(out);
                voters.put(out);
            }
            ChangeRejection::OneDisk { node } => tagged(out, 6, node.0),
            ChangeRejection::OneZone { node } => tagged(out, 7, node.0),
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(match u8::read(input)? {
            0 => ChangeRejection::Epoch {
                newest: Field::read(input)?,
            },
            1 => ChangeRejection::Pending {
                from: Field::read(input)?,
            },
            2 => ChangeRejection::Alpha {
                alpha: Field::read(input)?,
            },
            3 => ChangeRejection::EarlierLife {
                node: Field::read(input)?,
            },
            4 => ChangeRejection::Unsettled {
                newest: Field::read(input)?,
            },
            5 => ChangeRejection::Behind {
                caught_up: Field::read(input)?,
                voters: Field::read(input)?,
            },
            6 => ChangeRejection::OneDisk {
                node: Field::read(input)?,
            },
            7 => ChangeRejection::OneZone {
                node: Field::read(input)?,
            },
            tag => return Err(CodecError::UnknownTag { of: "objection", tag }),
        })
    }
}

impl Field for Configuration {
    fn put(&self, out: &mut Encoder) {
        let bytes = postcard::to_vec(self).expect("a configuration is plain data");
        Bytes::from(bytes).put(out);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        let bytes = Bytes::read(input)?;
        let (configuration, rest) =
            postcard::take_from_bytes::<Configuration>(&bytes).map_err(|_| CodecError::Configuration)?;
        if rest.is_empty() {
            Ok(configuration)
        } else {
            Err(CodecError::Long)
        }
    }
}

impl Field for Configurations {
    fn put(&self, out: &mut Encoder) {
        self.entries().to_vec().put(out);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Configurations::from_entries(Field::read(input)?).ok_or(CodecError::Configuration)
    }
}

impl Field for Value {
    fn put(&self, out: &mut Encoder) {
        match self {
            Value::Noop => out.put_u8(0),
            Value::Commands(batch) => {
                out.put_u8(1);
                batch.as_bytes().put(out);
            }
            Value::Reconfigure(change) => {
                out.put_u8(2);
                change.put(out);
            }
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(match u8::read(input)? {
            0 => Value::Noop,
            1 => Value::Commands(Batch::from_bytes(Bytes::read(input)?).map_err(|_| CodecError::Batch)?),
            2 => Value::Reconfigure(Box::new(ConfigChange::read(input)?)),
            tag => return Err(CodecError::UnknownTag { of: "value", tag }),
        })
    }
}

impl Field for JournalEntry {
    fn put(&self, out: &mut Encoder) {
        match self {
            JournalEntry::Voted(ballot, value) => {
                out.put_u8(0);
                ballot.put(out);
                value.put(out);
            }
            JournalEntry::Learned(value) => {
                out.put_u8(1);
                value.put(out);
            }
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(match u8::read(input)? {
            0 => JournalEntry::Voted(Field::read(input)?, Field::read(input)?),
            1 => JournalEntry::Learned(Field::read(input)?),
            tag => return Err(CodecError::UnknownTag { of: "log entry", tag }),
        })
    }
}

record! { Envelope { cluster, from, to, epoch, message } }

pub(crate) fn decode_exact<T: Field>(mut input: Bytes) -> Result<T, CodecError> {
    let item = T::read(&mut input)?;
    if input.has_remaining() {
        Err(CodecError::Long)
    } else {
        Ok(item)
    }
}

impl Envelope {
    /// Returns the envelope as bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Encoder::contiguous(|out| self.put_for_receiver(out))
    }

    /// Returns the bytes of [`Envelope::encode`], without a copy of large values.
    #[must_use]
    pub fn pieces(&self) -> EncodedChunks {
        let values = match &self.message {
            Message::Accept(accept) => accept.value.size(),
            Message::Relay(relay) => relay.proposal.as_ref().map_or(0, |(_, value)| value.size()),
            Message::Forward(forward) => forward.commands.iter().map(Command::encoded_len).sum(),
            _ => 0,
        };
        Encoder::chunks(values, |out| self.put_for_receiver(out))
    }

    /// Encodes the envelope. N9: the payloads of the receiver's own commands are omitted if the relay is marked as
    /// `named`.
    fn put_for_receiver(&self, out: &mut Encoder) {
        let Message::Relay(relay) = &self.message else {
            return self.put(out);
        };
        let Some((slot, value)) = &relay.proposal else {
            return self.put(out);
        };
        if relay.named.is_none() {
            return self.put(out);
        }

        let relay = message::Relay {
            proposal: Some((*slot, value.without_payloads(self.to.node))),
            ..relay.clone()
        };
        Envelope {
            message: Message::Relay(relay),
            ..self.clone()
        }
        .put(out);
    }

    /// Returns the cluster ID of an encoded envelope without decoding the rest, or `None` if `bytes` is too short.
    #[must_use]
    pub fn cluster_of(bytes: &[u8]) -> Option<ClusterId> {
        let first = bytes.first_chunk()?;
        Some(ClusterId(u64::from_le_bytes(*first)))
    }

    /// Decodes an envelope. Batches share the memory of `bytes`.
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are not exactly one envelope.
    pub fn decode(bytes: Bytes) -> Result<Envelope, CodecError> {
        decode_exact(bytes)
    }
}

impl Configurations {
    /// Encodes the configurations, to be stored in the state and in the journal.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Encoder::contiguous(|out| self.put(out))
    }

    /// Decodes the configurations from bytes.
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are not exactly one encoded value.
    pub fn decode(bytes: Bytes) -> Result<Configurations, CodecError> {
        decode_exact(bytes)
    }
}

impl DiskWatermark {
    /// Encodes the watermarks of several members for the journal.
    #[must_use]
    pub fn encode_all(watermarks: &[(MemberId, DiskWatermark)]) -> Bytes {
        Encoder::contiguous(|out| watermarks.to_vec().put(out))
    }

    /// Decodes the result of [`DiskWatermark::encode_all`].
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are not exactly one encoded list.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<(MemberId, DiskWatermark)>, CodecError> {
        decode_exact(bytes)
    }
}

impl JournalEntry {
    /// Returns the journal entry as bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Encoder::contiguous(|out| self.put(out))
    }

    /// Returns the bytes of [`JournalEntry::encode`], without a copy of a large batch. They end with the batch.
    #[must_use]
    pub fn pieces(&self) -> EncodedChunks {
        Encoder::chunks(self.value().size(), |out| self.put(out))
    }

    /// Appends the encoded journal entry to `out`.
    pub fn encode_into(&self, out: &mut BytesMut) {
        out.reserve(self.value().size() + 64);
        *out = Encoder::append_to(core::mem::take(out), |out| self.put(out));
    }

    /// Decodes a journal entry from bytes.
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are not exactly one entry.
    pub fn decode(bytes: Bytes) -> Result<JournalEntry, CodecError> {
        decode_exact(bytes)
    }
}
