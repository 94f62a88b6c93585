//! The inputs and outputs of a replica. This is the core's whole interface besides [`Replica`](crate::Replica).

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, Epoch, NodeId};

use crate::ballot::{Ballot, Slot};
use crate::change::{ChangeRejection, RiskWaivers};
use crate::configurations::Configurations;
use crate::event::Event;
use crate::message::{Envelope, MemberId, SnapshotId};
use crate::paths::PeerPath;
use crate::queries::{LeaderQuery, QueryOrigin};
use crate::time::Time;
use crate::transfer::TransferRejection;
use crate::value::Value;
use crate::watermark::DiskWatermark;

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

/// Something that happened to the node.
///
/// Take the input from its queue first, and read its time after that, from a clock that also runs while the machine
/// is suspended. Leases depend on this (D5).
#[derive(Clone, Debug)]
pub enum Input {
    /// A message arrived.
    Receive(Envelope),
    /// A client submits a command. It is rejected if it has not been proposed or forwarded by `deadline`.
    Propose {
        /// The request ID, which must exceed that of every earlier command of this process.
        id: RequestId,
        /// The command in the state machine's encoding.
        payload: Bytes,
        /// When the request times out.
        deadline: Time,
    },
    /// An administrator requests a configuration change, which goes to the leader. The outcome is
    /// [`Outcome::Reconfigured`], or rejected or unknown as for a command. Repeating the request is safe (R2).
    Reconfigure {
        /// The request ID, from [`RequestId::non_command`].
        id: RequestId,
        /// The new configuration, whose epoch must follow that of the newest one.
        configuration: Configuration,
        /// The risks that the administrator accepts (R5, R7).
        waivers: RiskWaivers,
        /// When the request times out.
        deadline: Time,
    },
    /// A client wants a linearizable read.
    Read {
        /// The request ID, from [`RequestId::non_command`].
        id: RequestId,
        /// When the request times out.
        deadline: Time,
    },
    /// A client submits a query that only the leader's node can answer (K2). The outcome is [`Outcome::Told`].
    Ask {
        /// The request ID, from [`RequestId::non_command`].
        id: RequestId,
        /// The query. It may be delivered more than once, so it must be idempotent.
        question: Bytes,
        /// When the request times out.
        deadline: Time,
    },
    /// The answer to [`Output::Question`].
    Told {
        /// The origin of the query.
        inquirer: QueryOrigin,
        /// The answer.
        answer: Bytes,
    },
    /// This write and all earlier ones are durable. The messages that waited for them have already been sent.
    Persisted(WriteId),
    /// Everything up to this slot has been applied to the state machine.
    Applied(Slot),
    /// The effects of all slots up to this one are durable in the state machine. This may arrive before the matching
    /// [`Input::Applied`], because the two come from different threads.
    Flushed(Slot),
    /// The answer to [`Output::Load`]: consecutive chosen values from `from` on; fewer than asked for is allowed.
    Loaded {
        /// The peer that asked for them.
        peer: MemberId,
        /// Slot of the first value.
        from: Slot,
        /// The values.
        values: Vec<Value>,
    },
    /// A chunk that [`Output::ReadSnapshot`] asked for, in the order of their numbers.
    SnapshotRead {
        /// The requesting peer.
        peer: MemberId,
        /// The snapshot that the chunk belongs to: the requested one, or a new one.
        snapshot: SnapshotId,
        /// The number of the chunk, from 0.
        number: u64,
        /// Whether this is the last chunk.
        last: bool,
        /// The chunk's bytes, which must be well below the frame size limit.
        payload: Bytes,
    },
    /// A negative response to [`Output::ReadSnapshot`]: the snapshot no longer exists, or none can be created now.
    SnapshotGone {
        /// The requesting peer.
        peer: MemberId,
        /// The requested snapshot, or `None` if a new one was requested.
        snapshot: Option<SnapshotId>,
    },
    /// The response to [`Output::StageSnapshot`]: the chunk is staged. After the last chunk, the whole snapshot is
    /// verified and durable, and will be installed at the node's next start.
    SnapshotStaged {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The number of the chunk.
        number: u64,
    },
    /// A negative response to [`Output::StageSnapshot`]: the chunk or the whole snapshot failed verification. The
    /// staged data is discarded.
    SnapshotRefused {
        /// The snapshot.
        snapshot: SnapshotId,
    },
    /// The free disk space has changed. It is [`DiskSpace::Ample`] until the first report.
    Space(DiskSpace),
    /// The path to a peer as the transport measures it.
    Path {
        /// The peer.
        node: NodeId,
        /// The path.
        path: PeerPath,
    },
    /// N1: messages between this node and the peer may have been lost, because a connection closed or a queue was full.
    /// Messages sent from now on either arrive or cause another such input.
    Broken {
        /// The peer.
        node: NodeId,
    },
    /// E4: requests a leadership transfer. The outcome is [`Outcome::HandedOver`] or [`Outcome::Stays`].
    HandOver {
        /// The request ID, from [`RequestId::non_command`].
        id: RequestId,
        /// The target node, [`PREFERRED_SUCCESSOR`](crate::PREFERRED_SUCCESSOR), or `None` for the best available one.
        to: Option<NodeId>,
    },
    /// Sets this node's reluctance, which delays its campaigns relative to other nodes. A node with 0 campaigns first.
    Reluctance(u32),
    /// Sets the nodes that are in maintenance, and so may stop at any moment (V6).
    OnLeave(Vec<NodeId>),
    /// D10, D15: enables or disables local reads. `Some` enables them, and gives the time for which a write may be
    /// delayed for coalescing. `None`, the initial state, sends reads through the leader. Before passing `Some`, the
    /// node must ensure that [`has_lent`](crate::ReadLeaseOptions::has_lent) will be set after every later restart.
    ReadEverywhere(Option<Duration>),
    /// The time given by [`Replica::deadline`](crate::Replica::deadline) was reached.
    Tick,
}

/// An action that the node must perform. Outputs must be performed in order.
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
    /// K2: answer this query with [`Input::Told`]. This node is the leader, and was already the leader when the query
    /// arrived.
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
