//! The messages between nodes.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use quorum::Epoch;

use crate::ballot::{Ballot, Slot};
use crate::change::{Change, Waivers};
use crate::effect::Refusal;
use crate::extent::Extent;
use crate::lease::{Echo, Moment, Pulse, Release};
pub use crate::member::{ClusterId, MemberId};
use crate::value::{Command, Value};

/// A message with its full address (A8).
#[derive(Clone, PartialEq, Debug)]
pub struct Envelope {
    /// The cluster in which it was said.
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

/// A vote that an acceptor reports in a promise.
#[derive(Clone, PartialEq, Debug)]
pub struct Vote {
    /// Where.
    pub slot: Slot,
    /// Under which ballot.
    pub ballot: Ballot,
    /// For what.
    pub value: Value,
}

/// Names a snapshot: a copy of the state machine as it was at one slot, which travels in numbered pieces (C3).
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
pub struct SnapshotId {
    /// The applied slot that it shows: the effects of every slot up to here are in it, and of none above.
    pub slot: Slot,
    /// A number that the serving process gave it, drawn so that no other snapshot of that slot has it.
    pub serial: u64,
}

/// How urgent a message is: kinds of different urgency travel on streams of their own and never wait for each other.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Debug)]
pub enum Urgency {
    /// Small and waited for: heartbeats, votes, elections, read confirmations.
    Control,
    /// The log as it grows.
    Replication,
    /// Catch-up, which may be large and can wait.
    Bulk,
}

/// Declares [`Message`], with a variant for each of these structs.
macro_rules! messages {
    ($($name:ident),+ $(,)?) => {
        /// A message between two nodes.
        #[derive(Clone, PartialEq)]
        pub enum Message {
            $(#[doc = concat!("See [`", stringify!($name), "`].")] $name($name),)+
        }

        impl fmt::Debug for Message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Message::$name(message) => message.fmt(f),)+
                }
            }
        }
    };
}
messages! {
    Canvass,
    CanvassReply,
    Prepare,
    Promise,
    Accept,
    Accepted,
    Reject,
    Decided,
    Commit,
    Relay,
    Heartbeat,
    HeartbeatAck,
    HandOver,
    Forward,
    ForwardRefused,
    ForwardChange,
    Retired,
    ReadIndex,
    ReadIndexReply,
    ReadLease,
    Ask,
    Told,
    Fetch,
    Chosen,
    Trimmed,
    AskSnapshot,
    SnapshotPiece,
    SnapshotGone,
}

/// E1: "is your leader silent too, and is my log not hopelessly behind yours?" Asked before a ballot is raised.
#[derive(Clone, PartialEq, Debug)]
pub struct Canvass {
    /// Distinguishes one canvass of a node from its next.
    pub attempt: u64,
    /// The chosen prefix of the node that asks.
    pub chosen: Slot,
    /// A10: how far the record on the receiver's disk has reached, as far as the sender knows.
    pub remembered: Extent,
}

/// Answer to [`Message::Canvass`].
#[derive(Clone, PartialEq, Debug)]
pub struct CanvassReply {
    /// The attempt that is answered.
    pub attempt: u64,
    /// Whether the sender would let the asker try.
    pub granted: bool,
    /// The highest ballot that the sender has promised.
    pub promised: Ballot,
    /// The chosen prefix of the sender.
    pub chosen: Slot,
    /// A10: how far the record on the receiver's disk has reached, as far as the sender knows.
    pub remembered: Extent,
    /// The extents of all members' disks: a candidate passes on what it was told.
    pub others: Vec<(MemberId, Extent)>,
}

/// Phase 1a, for all slots from `from` on (L2).
#[derive(Clone, PartialEq, Debug)]
pub struct Prepare {
    /// The candidate's ballot.
    pub ballot: Ballot,
    /// First slot asked about; everything above is asked about as well.
    pub from: Slot,
    /// E4: the leases that the leader gave back in favour of this candidate.
    pub release: Option<Release>,
    /// A10: how far the record on the receiver's disk has reached, as far as the sender knows.
    pub remembered: Extent,
}

/// Phase 1b: one page of a promise (L9).
#[derive(Clone, PartialEq, Debug)]
pub struct Promise {
    /// The ballot that is promised.
    pub ballot: Ballot,
    /// First slot that this page speaks of.
    pub from: Slot,
    /// Last slot that this page speaks of; `None`: it speaks of all that follow, and is the last page.
    pub to: Option<Slot>,
    /// The votes in that range, in slot order. Slots ≤ `chosen` are left out: they are decided (L7).
    pub votes: Vec<Vote>,
    /// Every slot up to here is chosen.
    pub chosen: Slot,
    /// Every slot up to here is chosen, and the sender no longer has it (L10).
    pub trimmed: Slot,
}

/// Phase 2a.
#[derive(Clone, PartialEq, Debug)]
pub struct Accept {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The slot.
    pub slot: Slot,
    /// The proposed value.
    pub value: Value,
    /// C1: every slot up to here is chosen.
    pub chosen: Slot,
}

/// Phase 2b.
#[derive(Clone, PartialEq, Debug)]
pub struct Accepted {
    /// The ballot of the vote.
    pub ballot: Ballot,
    /// The slot of the vote.
    pub slot: Slot,
}

/// A1, A2: the sender has promised a higher ballot than the one it was asked for.
#[derive(Clone, PartialEq, Debug)]
pub struct Reject {
    /// The ballot that is refused.
    pub ballot: Ballot,
    /// The sender's promise.
    pub promised: Ballot,
}

/// L10: the slot of an `Accept` was decided long ago.
#[derive(Clone, PartialEq, Debug)]
pub struct Decided {
    /// The ballot of the `Accept` that is answered.
    pub ballot: Ballot,
    /// Every slot up to here is chosen.
    pub chosen: Slot,
}

/// C1: every slot up to `chosen` is chosen.
#[derive(Clone, PartialEq, Debug)]
pub struct Commit {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The chosen prefix.
    pub chosen: Slot,
}

/// An [`Accept`], or a [`Commit`] without a proposal, that concerns others as well: members to which the receiver passes it on (N6), or which hear of
/// the vote (C5).
#[derive(Clone, PartialEq, Debug)]
pub struct Relay {
    /// The leader.
    pub from: MemberId,
    /// The newest configuration that the leader knows.
    pub epoch: Epoch,
    /// The members to which the receiver passes it on.
    pub to: Vec<MemberId>,
    /// The leader's ballot.
    pub ballot: Ballot,
    /// C1: every slot up to here is chosen.
    pub chosen: Slot,
    /// The slot, and the value proposed there.
    pub proposal: Option<(Slot, Value)>,
    /// The members that hear of each vote for it, besides the leader.
    pub witnesses: Vec<MemberId>,
    /// N9: the receiver's own commands in the value travel without their payloads; a checksum of the whole value.
    pub named: Option<u64>,
}

/// The leader is alive; also opens a round of read confirmation (D1).
#[derive(Clone, PartialEq, Debug)]
pub struct Heartbeat {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// Counts heartbeats of that ballot.
    pub round: u64,
    /// C1: every slot up to here is chosen.
    pub chosen: Slot,
    /// D2: every slot that phase 1 of this ballot showed might be chosen is at or below this one.
    pub horizon: Slot,
    /// Every member has this prefix durably applied: no member will ask for it again.
    pub everywhere: Slot,
    /// Whether the leader still hears a phase-2 quorum (E3).
    pub healthy: bool,
    /// R6: every configuration before this one is retired.
    pub oldest: Epoch,
    /// Times, for leases and the age of states (D3, D6).
    pub pulse: Pulse,
    /// A10: how far the record on the receiver's disk has reached, as far as the leader knows.
    pub remembered: Extent,
    /// The extents of all members' disks, for the receiver to remember as well; now and then.
    pub others: Vec<(MemberId, Extent)>,
}

/// D1: the sender has promised nothing above `ballot`.
#[derive(Clone, PartialEq, Debug)]
pub struct HeartbeatAck {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The round that is answered.
    pub round: u64,
    /// The chosen prefix that the sender knows.
    pub chosen: Slot,
    /// The prefix whose effects are durable at the sender.
    pub flushed: Slot,
    /// How far the record on the sender's disk reaches: what it knows without asking a peer (R6, A10).
    pub extent: Extent,
    /// Times, and whether the sender could lead (D3, D6, E4).
    pub echo: Echo,
}

/// E4: the leader asks the receiver to take its place at once. It proposes nothing more, and all that it proposed is chosen.
#[derive(Clone, PartialEq, Debug)]
pub struct HandOver {
    /// The leases that it gives back.
    pub release: Release,
    /// C1: every slot up to here is chosen.
    pub chosen: Slot,
}

/// Commands of a node that does not lead, for the leader of `ballot` and no other.
#[derive(Clone, PartialEq, Debug)]
pub struct Forward {
    /// The ballot under which the sender believes the receiver to lead.
    pub ballot: Ballot,
    /// Grows with every `Forward` of the sender's process; a leader takes none twice.
    pub number: u64,
    /// The commands.
    pub commands: Vec<Command>,
}

/// The commands with these sequence numbers were certainly not proposed.
#[derive(Clone, PartialEq, Debug)]
pub struct ForwardRefused {
    /// The ballot to which they were forwarded.
    pub ballot: Ballot,
    /// The process whose commands they are.
    pub boot: u64,
    /// Why.
    pub reason: Refusal,
    /// Sequence numbers of the refused commands.
    pub sequences: Vec<u64>,
}

/// An operator's change, for the leader of `ballot` and no other. Numbered together with [`Message::Forward`].
#[derive(Clone, PartialEq, Debug)]
pub struct ForwardChange {
    /// The ballot under which the sender believes the receiver to lead.
    pub ballot: Ballot,
    /// Grows with everything that the sender's process forwards; a leader takes nothing twice.
    pub number: u64,
    /// The change.
    pub change: Change,
    /// Risks that the operator accepts (R5, R7).
    pub waivers: Waivers,
}

/// R6: the configuration of that epoch has taken over, and the receiver is no member of it: it is not needed any more.
#[derive(Clone, PartialEq, Debug)]
pub struct Retired {
    /// The epoch.
    pub epoch: Epoch,
}

/// D6: "which prefix must I have applied to serve reads that arrived by now?"
#[derive(Clone, PartialEq, Debug)]
pub struct ReadIndex {
    /// The process that asks.
    pub boot: u64,
    /// Names the question; later questions have larger numbers.
    pub batch: u64,
}

/// Answer to [`Message::ReadIndex`].
#[derive(Clone, PartialEq, Debug)]
pub struct ReadIndexReply {
    /// The process that asked.
    pub boot: u64,
    /// The question.
    pub batch: u64,
    /// The prefix, or why it is not to be had.
    pub result: Result<Slot, Refusal>,
}

/// D10: "for so long, nothing above this slot is applied anywhere." Since wire version 10.
#[derive(Clone, PartialEq, Debug)]
pub struct ReadLease {
    /// The receiver's clock in an answer that the leader had when it said this.
    pub since: Moment,
    /// For how long from then on.
    pub span: Duration,
    /// The slot.
    pub prefix: Slot,
}

/// K2: "answer this, if you lead." Since wire version 6, as its answer.
#[derive(Clone, PartialEq, Debug)]
pub struct Ask {
    /// The process that asks.
    pub boot: u64,
    /// Names the question.
    pub number: u64,
    /// The question, which only the leader's node understands.
    pub question: Bytes,
}

/// Answer to [`Message::Ask`].
#[derive(Clone, PartialEq, Debug)]
pub struct Told {
    /// The process that asked.
    pub boot: u64,
    /// The question.
    pub number: u64,
    /// The answer, or why there is none.
    pub result: Result<Bytes, Refusal>,
}

/// C1: "send me the chosen values from here on."
#[derive(Clone, PartialEq, Debug)]
pub struct Fetch {
    /// First slot wanted.
    pub from: Slot,
    /// Last slot wanted.
    pub to: Slot,
}

/// Chosen values of consecutive slots.
#[derive(Clone, PartialEq, Debug)]
pub struct Chosen {
    /// Slot of the first value.
    pub from: Slot,
    /// The values.
    pub values: Vec<Value>,
    /// The chosen prefix of the sender.
    pub chosen: Slot,
}

/// The sender no longer has what was fetched (C3).
#[derive(Clone, PartialEq, Debug)]
pub struct Trimmed {
    /// Every slot up to here is gone.
    pub trimmed: Slot,
}

/// C3: "send me these pieces of a snapshot."
#[derive(Clone, PartialEq, Debug)]
pub struct AskSnapshot {
    /// A snapshot of an earlier slot is of no use to the asker.
    pub least: Slot,
    /// Which snapshot; `None`: a new one.
    pub snapshot: Option<SnapshotId>,
    /// The first piece wanted; pieces are numbered from 0.
    pub from: u64,
    /// How many pieces are wanted, if there are so many.
    pub count: u64,
}

/// One piece of a snapshot.
#[derive(Clone, PartialEq, Debug)]
pub struct SnapshotPiece {
    /// Which snapshot.
    pub snapshot: SnapshotId,
    /// Which piece, from 0.
    pub number: u64,
    /// Whether it is the last.
    pub last: bool,
    /// Bytes for the state machine, with checksums of their own.
    pub payload: Bytes,
}

/// The sender no longer has that snapshot, or cannot make one: ask for a new one, or another node.
#[derive(Clone, PartialEq, Debug)]
pub struct SnapshotGone {
    /// Which snapshot; `None`: it was asked for a new one.
    pub snapshot: Option<SnapshotId>,
}

impl Message {
    /// The ballot in whose name this is said, if only that ballot's leader may say it.
    pub(crate) fn reign(&self) -> Option<Ballot> {
        match self {
            Message::Prepare(Prepare { ballot, .. })
            | Message::Accept(Accept { ballot, .. })
            | Message::Commit(Commit { ballot, .. })
            | Message::Heartbeat(Heartbeat { ballot, .. }) => Some(*ballot),
            Message::HandOver(HandOver { release, .. }) => Some(release.ballot),
            _ => None,
        }
    }

    /// The first wire version that has it: an older peer must not be sent it.
    #[must_use]
    pub fn since(&self) -> u16 {
        match self {
            Message::ReadLease(_) => 10,
            Message::Relay(_) => 7,
            Message::Ask(_) | Message::Told(_) => 6,
            _ => 5,
        }
    }

    /// Which stream carries it.
    #[must_use]
    pub fn urgency(&self) -> Urgency {
        match self {
            Message::Accept(_)
            | Message::Commit(_)
            | Message::Relay(_)
            | Message::Forward(_)
            | Message::ForwardChange(_) => Urgency::Replication,
            Message::Fetch(_)
            | Message::Chosen(_)
            | Message::Trimmed(_)
            | Message::AskSnapshot(_)
            | Message::SnapshotPiece(_)
            | Message::SnapshotGone(_) => Urgency::Bulk,
            _ => Urgency::Control,
        }
    }
}
