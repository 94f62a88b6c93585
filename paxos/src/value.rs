//! The content of a slot.
//!
//! A batch of commands stays one contiguous buffer from the leader's queue through sockets and journals to the applier.
//! It is built once, validated once when it enters a node, and iterated lazily when it is applied.

use alloc::boxed::Box;
use core::fmt;
use core::hash::{Hash, Hasher};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorum::NodeId;

use crate::change::ConfigChange;

/// The content of a chosen slot.
#[derive(Clone, PartialEq)]
pub enum Value {
    /// A no-op, which fills a gap that a deposed leader left (L3 iii).
    Noop,
    /// Client commands, in the order in which they are applied.
    Commands(Batch),
    /// A change of the members or of the quorum system. If it is valid, it takes effect `α` slots later (R2).
    Reconfigure(Box<ConfigChange>),
}

impl Value {
    /// Returns the size in bytes that counts towards limits. Values without commands have a small nominal size.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Value::Noop => 1,
            Value::Commands(batch) => batch.bytes.len(),
            Value::Reconfigure(_) => 1024,
        }
    }
}

impl Hash for Value {
    fn hash<H: Hasher>(&self, into: &mut H) {
        match self {
            Value::Noop => 0_u8.hash(into),
            Value::Commands(batch) => (1_u8, batch).hash(into),
            Value::Reconfigure(change) => (2_u8, change.id, change.configuration.fingerprint()).hash(into),
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Noop => f.write_str("noop"),
            Value::Commands(batch) => batch.fmt(f),
            Value::Reconfigure(change) => write!(
                f,
                "reconfigure({}:{} epoch {})",
                change.id.origin,
                change.id.sequence,
                change.configuration.epoch()
            ),
        }
    }
}

/// Identifies a command uniquely, by the node that received it from the client, that node's process, and a sequence
/// number.
///
/// The node named here answers the client when it applies the command.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub struct CommandId {
    /// The node whose client sent the command.
    pub origin: NodeId,
    /// The number of that node's process. It differs for each start (X4), so that a later process does not mistake the
    /// command for its own.
    pub boot: u64,
    /// Counts the commands of that process, from 1.
    pub sequence: u64,
}

/// One command of a batch.
#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Command {
    /// Its ID.
    pub id: CommandId,
    /// The command, in the state machine's own encoding.
    pub payload: Bytes,
}

const COMMAND_HEADER: usize = 8 + 8 + 8 + 4;

impl Command {
    /// Bytes this command takes in a batch.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        COMMAND_HEADER + self.payload.len()
    }
}

/// One or more commands in one contiguous buffer.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Batch {
    count: u32,
    bytes: Bytes,
}

impl Batch {
    /// Packs `commands`, which are applied in this order.
    #[must_use]
    pub fn pack<'a>(commands: impl IntoIterator<Item = &'a Command, IntoIter: Clone>) -> Batch {
        let commands = commands.into_iter();
        let mut bytes = BytesMut::with_capacity(commands.clone().map(Command::encoded_len).sum());
        let mut count = 0;
        for command in commands {
            bytes.put_u64_le(command.id.origin.0);
            bytes.put_u64_le(command.id.boot);
            bytes.put_u64_le(command.id.sequence);
            let len = u32::try_from(command.payload.len()).expect("a command is limited to far less than 4 GiB");
            bytes.put_u32_le(len);
            bytes.put_slice(&command.payload);
            count += 1;
        }
        Batch {
            count,
            bytes: bytes.freeze(),
        }
    }

    /// Validates and wraps bytes that came from [`Batch::as_bytes`].
    ///
    /// # Errors
    /// [`MalformedBatchError`] if the bytes are not a sequence of whole commands.
    pub fn from_bytes(bytes: Bytes) -> Result<Batch, MalformedBatchError> {
        let mut rest: &[u8] = &bytes;
        let mut count = 0;
        while !rest.is_empty() {
            if rest.len() < COMMAND_HEADER {
                return Err(MalformedBatchError);
            }

            rest.advance(COMMAND_HEADER - 4);
            let len = rest.get_u32_le() as usize;
            if rest.len() < len {
                return Err(MalformedBatchError);
            }
            rest.advance(len);
            count += 1;
        }
        Ok(Batch { count, bytes })
    }

    /// Returns the whole batch as bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns how many commands it holds.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Returns whether it holds no command.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the commands in order; payloads share the batch's memory.
    pub fn iter(&self) -> impl Iterator<Item = Command> + '_ {
        let mut at = 0;
        core::iter::from_fn(move || {
            if at == self.bytes.len() {
                return None;
            }
            let mut header = &self.bytes[at..at + COMMAND_HEADER];
            let id = CommandId {
                origin: NodeId(header.get_u64_le()),
                boot: header.get_u64_le(),
                sequence: header.get_u64_le(),
            };
            let len = header.get_u32_le() as usize;
            let start = at + COMMAND_HEADER;
            at = start + len;
            Some(Command {
                id,
                payload: self.bytes.slice(start..at),
            })
        })
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (index, command) in self.iter().enumerate() {
            let gap = if index == 0 { "" } else { " " };
            write!(f, "{gap}{}:{}", command.id.origin, command.id.sequence)?;
        }
        f.write_str("]")
    }
}

/// The error for bytes that are not a valid batch of commands.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct MalformedBatchError;

impl fmt::Display for MalformedBatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("malformed batch of commands")
    }
}

impl core::error::Error for MalformedBatchError {}
