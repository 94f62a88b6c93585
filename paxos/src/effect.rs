//! The inputs and outputs of a replica. This is the core's whole interface besides [`Replica`](crate::Replica).

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, Epoch, NodeId};

use crate::ballot::{Ballot, Slot};
use crate::change::{Objection, Waivers};
use crate::configurations::Configurations;
use crate::event::Event;
use crate::extent::Extent;
use crate::hand_over::Stays;
use crate::message::{Envelope, MemberId, SnapshotId};
use crate::paths::Path;
use crate::questions::{Inquirer, Question};
use crate::time::Time;
use crate::value::Value;

/// Names a request of this process; also the `sequence` of the [`CommandId`](crate::CommandId) it becomes.
///
/// Commands are counted from 1, in the order in which they are given to the core, so that the state machine can keep in few
/// bytes which of them are done (X1). Everything else is numbered [apart](RequestId::apart).
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub struct RequestId(pub u64);

impl RequestId {
    /// The `number`th request that is not a command.
    #[must_use]
    pub const fn apart(number: u64) -> RequestId {
        RequestId(number | 1 << 63)
    }
}

/// Names a write; writes are numbered in the order in which they must reach the disk (A4).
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
    /// A client wants a command done. If it is still unsent at `deadline`, it is refused.
    Propose {
        /// The request, larger than every earlier command of this process.
        id: RequestId,
        /// The command in the state machine's encoding.
        payload: Bytes,
        /// When waiting is pointless.
        deadline: Time,
    },
    /// An operator of this node wants another configuration. The request goes to the leader; the outcome is
    /// [`Outcome::Reconfigured`], or a refusal or doubt as for a command. Nothing is lost by asking twice (R2).
    Reconfigure {
        /// The request, numbered apart from commands.
        id: RequestId,
        /// The configuration, with the epoch after the one that it is to follow.
        configuration: Configuration,
        /// Risks that the operator accepts (R5, R7).
        waivers: Waivers,
        /// When waiting is pointless.
        deadline: Time,
    },
    /// A client wants a linearizable read.
    Read {
        /// The request, numbered apart from commands.
        id: RequestId,
        /// When waiting is pointless.
        deadline: Time,
    },
    /// A client wants to know what only the leader's node can say (K2). Answered with [`Outcome::Told`].
    Ask {
        /// The request, numbered apart from commands.
        id: RequestId,
        /// The question; a repetition must do no harm.
        question: Bytes,
        /// When waiting is pointless.
        deadline: Time,
    },
    /// The answer to [`Output::Question`].
    Told {
        /// The origin.
        inquirer: Inquirer,
        /// The answer.
        answer: Bytes,
    },
    /// This write and all earlier ones are durable. Their messages have been released already.
    Persisted(WriteId),
    /// Everything up to this slot has been applied to the state machine.
    Applied(Slot),
    /// The effects of everything up to this slot are durable in the state machine. May come before [`Input::Applied`] says that
    /// they are there, for the two come from different threads.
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
    /// A piece that [`Output::ReadSnapshot`] asked for, in the order of their numbers.
    SnapshotRead {
        /// The peer that asks for it.
        peer: MemberId,
        /// Which snapshot it is of: the one that was asked for, or a new one.
        snapshot: SnapshotId,
        /// Which piece, from 0.
        number: u64,
        /// Whether it is the last.
        last: bool,
        /// Its bytes; far shorter than a frame may be.
        payload: Bytes,
    },
    /// Another answer to [`Output::ReadSnapshot`]: there is no such snapshot any more, or none can be made now.
    SnapshotGone {
        /// The peer that asks for it.
        peer: MemberId,
        /// Which was asked for.
        snapshot: Option<SnapshotId>,
    },
    /// The answer to [`Output::StageSnapshot`]: the piece is taken. If it was the last, then the whole snapshot is verified,
    /// durable, and will be installed whenever the node starts next.
    SnapshotStaged {
        /// Which snapshot.
        snapshot: SnapshotId,
        /// Which piece.
        number: u64,
    },
    /// Another answer to [`Output::StageSnapshot`]: the piece, or the whole, did not verify. What was staged is dropped.
    SnapshotRefused {
        /// Which snapshot.
        snapshot: SnapshotId,
    },
    /// How much room the disk has. Said again whenever it changes; until then it is ample.
    Space(DiskSpace),
    /// The path to a peer as the transport measures it.
    Path {
        /// The peer.
        node: NodeId,
        /// The path.
        path: Path,
    },
    /// N1: something that this node and the peer have sent each other may be lost: a connection has ended, or a queue was full. What is
    /// sent from now on arrives, or this is said again.
    Broken {
        /// The peer.
        node: NodeId,
    },
    /// E4: another node is to lead. The outcome is [`Outcome::HandedOver`] or [`Outcome::Stays`].
    HandOver {
        /// The request, numbered apart from commands.
        id: RequestId,
        /// Which; `None`: the best one there is.
        to: Option<NodeId>,
    },
    /// From now on this node waits so much longer than others before it stands: 0 stands first.
    Reluctance(u32),
    /// From now on these nodes are on leave: they may stop at any moment (V6).
    OnLeave(Vec<NodeId>),
    /// D10, D15: from now on every node serves reads, and a write may wait so long for others; `None`: nodes ask the leader, as at first.
    /// Before it is `Some`, the node makes sure that its later processes start with [`has_lent`](crate::LendingOptions::has_lent).
    ReadEverywhere(Option<Duration>),
    /// Time passed: the deadline was reached.
    Tick,
}

/// Something that the node must do. Outputs are done in the order in which they come.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// Make records durable, then release messages.
    Write(Write),
    /// Send a message that does not depend on unfinished writes.
    Send(Envelope),
    /// Apply a chosen entry; entries come in slot order without gaps (C2).
    Apply(Entry),
    /// Answer a client's request. Commands that were done are answered by the applier instead.
    Answer(RequestId, Outcome),
    /// K2: answer this with [`Input::Told`]. This node leads, and did when it was asked.
    Question(Question),
    /// Read chosen values back from the journal for a peer that is far behind.
    Load {
        /// The peer that asks for them.
        peer: MemberId,
        /// First slot.
        from: Slot,
        /// Last slot.
        to: Slot,
        /// Most bytes of the values together; the first is returned whatever its size.
        max_bytes: usize,
    },
    /// Read pieces of a snapshot for a peer that is behind every log; each is reported with [`Input::SnapshotRead`].
    ReadSnapshot {
        /// The peer that asks for them.
        peer: MemberId,
        /// Which snapshot. `None`: one of the state as it is now; if the one made last for this peer was hardly read, that
        /// one will do, for questions are repeated.
        snapshot: Option<SnapshotId>,
        /// The first piece.
        from: u64,
        /// How many pieces, if there are so many.
        count: u64,
    },
    /// Put a piece of a peer's snapshot beside the state machine. Pieces of one snapshot come in the order of their numbers;
    /// number 0 begins a snapshot and drops whatever was staged before.
    StageSnapshot {
        /// Which snapshot.
        snapshot: SnapshotId,
        /// Which piece, from 0.
        number: u64,
        /// Whether it is the last.
        last: bool,
        /// Its bytes, not verified yet.
        payload: Bytes,
    },
    /// The staged snapshot of this slot is to take the place of the state machine: the process ends here, and starts again
    /// with what it then finds on its disk.
    InstallSnapshot {
        /// The applied slot that it shows.
        slot: Slot,
    },
    /// A10: this node's disk once had more records. The process must end, and no other one may start on this disk.
    Condemn {
        /// The peer that reports it.
        by: MemberId,
        /// How far it reached at least.
        remembered: Extent,
        /// How far it reaches.
        held: Extent,
    },
    /// The journal may forget every slot up to here.
    Trim(Slot),
    /// Something an operator may want to know.
    Event(Event),
}

/// A write of the journal with the messages that rest on it (A3).
#[derive(Clone, PartialEq, Debug)]
pub struct Write {
    /// Names it in [`Input::Persisted`].
    pub id: WriteId,
    /// The records, all or nothing. May be empty: then `then` waits for the earlier writes only.
    pub records: Vec<Record>,
    /// Released when this and every earlier write is durable. A message to this node itself comes back as
    /// [`Input::Receive`].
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
    /// R2: the configurations as of a slot that is known to be chosen. Replaces what was recorded before, and outlasts both
    /// the slots that brought them and the state.
    Configurations(Configurations),
    /// A10: how far the records on others' disks have reached. Replaces what was recorded before.
    Heard(Vec<(MemberId, Extent)>),
}

/// The journal's entry for one slot.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum Logged {
    /// A vote, which may or may not be chosen.
    Voted(Ballot, Value),
    /// A value known to be chosen.
    Learned(Value),
}

impl Logged {
    /// The value, voted for or learned.
    #[must_use]
    pub fn value(&self) -> &Value {
        match self {
            Logged::Voted(_, value) | Logged::Learned(value) => value,
        }
    }
}

/// A chosen slot to be applied.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// Where.
    pub slot: Slot,
    /// What.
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
        /// Its number.
        epoch: Epoch,
        /// The slot in which it was chosen.
        slot: Slot,
        /// The first slot that it governs.
        from: Slot,
    },
    /// The requested node leads.
    HandedOver(NodeId),
    /// It does not.
    Stays(Stays),
    /// Certainly not done.
    Refused(Refusal),
    /// May or may not be done.
    Unknown(Doubt),
}

/// Why a request was certainly not done.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// No leader was found in time.
    NoLeader,
    /// The leader has lost its phase-2 quorum (E3).
    NoQuorum,
    /// The node that was asked does not lead, or no longer under that ballot.
    NotLeader,
    /// A queue is full; try later.
    Overloaded,
    /// The command is larger than a slot may be.
    TooLarge,
    /// This node's disk has no room.
    NoSpace,
    /// The change of configuration is not made.
    Change(Objection),
}

/// Why it is not known whether a command was done.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// The leader that had it was deposed (L6).
    LeaderChanged,
    /// It was proposed, and its deadline passed.
    TimedOut,
}

/// How much room the disk of a node has.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum DiskSpace {
    /// For all that is wanted.
    #[default]
    Ample,
    /// For records, and not for what is kept as a favour to peers (C4).
    Scarce,
    /// Not for records either (E5).
    Exhausted,
}
