//! The inputs and outputs of a replica. This is the core's whole interface besides [`Replica`](crate::Replica).

mod input;

use alloc::vec::Vec;

use bytes::Bytes;
use quorum::{Epoch, NodeId};

pub use input::Input;

use crate::ballot::{Ballot, Slot};
use crate::change::ChangeRejection;
use crate::configurations::Configurations;
use crate::event::Event;
use crate::message::{MemberId, SnapshotId};
use crate::queries::LeaderQuery;
use crate::transfer::TransferRejection;
use crate::value::Value;
use crate::watermark::DiskWatermark;
use crate::wire::Envelope;

/// Identifies a request within this process. For a command, it is also the `sequence` of its
/// [`CommandId`](crate::CommandId).
///
/// Commands are numbered from 1 in the order in which they are given to the core, so that the state machine can track
/// the applied ones compactly (X1). All other requests use [`RequestId::non_command`].
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Returns the `number`th request that is not a command.
    #[must_use]
    pub const fn non_command(number: u64) -> RequestId {
        RequestId(number | 1 << 63)
    }
}

/// Identifies a write. Writes are numbered in the order in which they must reach the disk (A4).
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug, Default)]
pub struct WriteId(pub u64);

/// An action that the node must perform. Outputs must be performed in order, and none may be ignored.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// Make records durable, then send the messages that depend on them.
    Write(Write),
    /// Send a message that does not depend on unfinished writes.
    Send(Envelope),
    /// Apply a chosen entry; entries come in slot order without gaps (C2).
    Apply(Entry),
    /// Respond to a client's request. Commands that succeed are answered by the applier instead.
    Answer(RequestId, Outcome),
    /// K2: answer this query with [`Input::QueryResponse`]. This node is the leader, and was already the leader when
    /// the query arrived.
    Question(LeaderQuery),
    /// Read chosen values back from the journal for a peer that is far behind.
    Load {
        /// The requesting peer.
        peer: MemberId,
        /// First slot.
        from: Slot,
        /// Last slot.
        to: Slot,
        /// The maximum total size of the values. The first value is returned regardless of its size.
        max_bytes: usize,
    },
    /// Read snapshot chunks for a peer that cannot catch up from any log. Report each with [`Input::SnapshotRead`].
    ReadSnapshot {
        /// The requesting peer.
        peer: MemberId,
        /// The snapshot to read, or `None` for a new one of the current state. Requests may be retransmitted, so the
        /// last snapshot created for this peer can be reused if little of it was read.
        snapshot: Option<SnapshotId>,
        /// The first chunk.
        from: u64,
        /// The maximum number of chunks.
        count: u64,
    },
    /// Stage a chunk of a peer's snapshot, separately from the current state. The chunks of a snapshot come in order.
    /// Chunk 0 starts a snapshot and discards whatever was staged before.
    StageSnapshot {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The number of the chunk, from 0.
        number: u64,
        /// Whether this is the last chunk.
        last: bool,
        /// Its bytes, not verified yet.
        payload: Bytes,
    },
    /// Replace the state machine with the staged snapshot. This replica must be dropped, and a new one started from
    /// what is then on disk.
    InstallSnapshot {
        /// The last slot applied in the snapshot.
        slot: Slot,
    },
    /// A10: this node's disk has lost records that it once held. The process must exit, and the node must never be
    /// started from this disk again.
    Condemn {
        /// The peer that reports it.
        by: MemberId,
        /// The watermark that the peer remembers for this disk.
        remembered: DiskWatermark,
        /// The disk's actual watermark.
        held: DiskWatermark,
    },
    /// The journal may delete every slot up to this one.
    Trim(Slot),
    /// An event for logs and metrics.
    Event(Event),
}

/// A journal write, with the messages that depend on it (A3).
#[derive(Clone, PartialEq, Debug)]
pub struct Write {
    /// The ID to report in [`Input::Persisted`].
    pub id: WriteId,
    /// The records, to be written atomically. If empty, `then` waits only for the earlier writes.
    pub records: Vec<Record>,
    /// The messages to send once this and every earlier write is durable. A message to this node itself must be passed
    /// back as [`Input::Receive`].
    pub then: Vec<Envelope>,
}

/// A fact that must survive a crash.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum Record {
    /// A1: the acceptor's promise.
    Promised(Ballot),
    /// A2: the acceptor's vote in a slot; replaces an earlier one there.
    Voted {
        /// The slot.
        slot: Slot,
        /// The ballot voted in.
        ballot: Ballot,
        /// The value voted for.
        value: Value,
    },
    /// C1: the value chosen in a slot, learned from a peer; replaces a vote there.
    Learned {
        /// The slot.
        slot: Slot,
        /// The chosen value.
        value: Value,
    },
    /// Every slot up to here is chosen, and its entry in the journal is the chosen value.
    Chosen(Slot),
    /// R2: the configurations as of a chosen slot. This replaces the previous such record, and survives both the
    /// trimming of the slots that held the changes and the loss of the state.
    Configurations(Configurations),
    /// A10: the watermarks of the other members' disks. This replaces the previous such record.
    Heard(Vec<(MemberId, DiskWatermark)>),
}

/// The journal's entry for one slot.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum JournalEntry {
    /// A vote, which may or may not be chosen.
    Voted(Ballot, Value),
    /// A value known to be chosen.
    Learned(Value),
}

impl JournalEntry {
    /// Returns the value, voted for or learned.
    #[must_use]
    pub fn value(&self) -> &Value {
        match self {
            JournalEntry::Voted(_, value) | JournalEntry::Learned(value) => value,
        }
    }
}

/// A chosen slot to be applied.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The slot.
    pub slot: Slot,
    /// The chosen value.
    pub value: Value,
}

/// How a request ended, as far as the core can tell (X2).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The read may be served from this node's state, which has applied at least this slot.
    Read(Slot),
    /// The answer of the leader's node.
    Told(Bytes),
    /// The change of configuration is chosen and takes effect.
    Reconfigured {
        /// The epoch of the new configuration.
        epoch: Epoch,
        /// The slot in which it was chosen.
        slot: Slot,
        /// The first slot that it governs.
        from: Slot,
    },
    /// Leadership was transferred to this node.
    HandedOver(NodeId),
    /// The leadership transfer failed.
    Stays(TransferRejection),
    /// The request was rejected, and certainly had no effect.
    Refused(RejectionReason),
    /// The request may or may not have taken effect.
    Unknown(UnknownOutcome),
}

/// Why a request was rejected. A rejected request certainly had no effect.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum RejectionReason {
    /// No leader was found in time.
    NoLeader,
    /// The leader has lost its phase-2 quorum (E3).
    NoQuorum,
    /// The receiving node is not the leader, or no longer leads under that ballot.
    NotLeader,
    /// A queue is full; try later.
    Overloaded,
    /// The command is larger than a slot may be.
    TooLarge,
    /// This node's disk is full.
    NoSpace,
    /// The configuration change was rejected.
    Change(ChangeRejection),
}

/// Why it is unknown whether a command took effect.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum UnknownOutcome {
    /// The leader that received the command was deposed (L6).
    LeaderChanged,
    /// The command was proposed or forwarded, and then its deadline passed.
    TimedOut,
}

/// How much free space a node's disk has.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum DiskSpace {
    /// There is enough space for everything.
    #[default]
    Ample,
    /// There is space for new records, but not for retaining the log for peers that receive a snapshot (C4).
    Scarce,
    /// There is no space even for new records (E5).
    Exhausted,
}
