//! A replica's reports about itself. They need no reaction.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Epoch, NodeId, NodeSet};

use crate::ballot::{Ballot, Slot};
use crate::change::Objection;
use crate::hand_over::Stays;
use crate::message::{MemberId, SnapshotId};
use crate::time::Time;

/// Something an operator may want to know. The core logs nothing itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// This node suspects the leader and asks its peers whether they do too (E1).
    Canvassing,
    /// This node started phase 1.
    Preparing(Ballot),
    /// E4: this ballot is that of a successor which the leader asked to stand; no election. Comes before there is a leader under it.
    Called(Ballot),
    /// This node leads.
    Leading(Ballot),
    /// This node follows the leader of this ballot.
    Following(Ballot),
    /// This node gave way to a higher ballot (L6).
    SteppedDown {
        /// Its own ballot.
        from: Ballot,
        /// The ballot it saw.
        to: Ballot,
    },
    /// This node led no more without knowing it: another value than its own was chosen in a slot (L6).
    Overtaken {
        /// Its ballot.
        from: Ballot,
        /// The slot.
        slot: Slot,
    },
    /// The leader no longer hears a phase-2 quorum and stops accepting proposals (E3).
    QuorumLost,
    /// The leader hears a phase-2 quorum again.
    QuorumRegained,
    /// This leader begins to hand over to another node (E4).
    HandingOver {
        /// Which.
        to: NodeId,
    },
    /// The other node leads.
    HandedOver {
        /// Which.
        to: NodeId,
        /// How long it took, from when it was wanted until this node heard the new leader.
        took: Duration,
    },
    /// A hand-over came to nothing, or another than the intended node leads. A leader that still is one goes on.
    HandOverFailed {
        /// Which node was to lead, if a certain one was.
        to: Option<NodeId>,
        /// Why it does not.
        reason: Stays,
    },
    /// This acceptor does not answer a higher ballot yet: it has granted a lease, or may have before it was restarted (D3, D4).
    PrepareWithheld {
        /// The ballot.
        ballot: Ballot,
        /// For how long, as things are.
        wait: Duration,
    },
    /// D14: reads have arrived while the log is read everywhere.
    ReadsTaken {
        /// How many.
        reads: usize,
        /// What serves them.
        by: ServedBy,
    },
    /// D8: this node's clock and that of a follower, or of its leader, differ by more than leases allow for. The two use no leases.
    ClockBeyond {
        /// The member.
        node: NodeId,
        /// By how many parts in a million at least the member's is faster; slower, if that is negative.
        parts: i64,
    },
    /// The two clocks run alike again.
    ClockWithin {
        /// The member.
        node: NodeId,
    },
    /// A message was not for this node, cluster or life of its disk (A8).
    Misaddressed(MemberId),
    /// N7: this leader sends directly to a member for a while, because the relay does not seem to forward its messages.
    RelayBypassed {
        /// The member.
        member: MemberId,
        /// The relay; the member itself, if it is one that is not heard.
        relay: MemberId,
    },
    /// An acceptor refused a ballot of this node.
    Rejected {
        /// The ballot that was refused.
        ballot: Ballot,
        /// The acceptor's promise.
        promised: Ballot,
    },
    /// A phase-2 quorum chose a slot that this node proposed.
    ChosenAt {
        /// The slot.
        slot: Slot,
        /// When it was proposed.
        proposed: Time,
        /// The member whose vote completed the quorum.
        last: NodeId,
        /// The voters until then, as members of the slot's configuration.
        voters: NodeSet,
    },
    /// A phase-1 quorum promised.
    PhaseOne {
        /// How long it took.
        took: Duration,
    },
    /// This node needs slots that every peer it hears has trimmed: it asks for a snapshot (C3).
    OutOfReach {
        /// Every one of them has trimmed this prefix at least.
        trimmed: Slot,
    },
    /// This node's disk has no room: it neither votes nor leads (E5).
    SpaceExhausted,
    /// This node's disk has room again.
    SpaceRegained,
    /// This node leads no more, because its own disk stalls (E5).
    Stalled {
        /// How long its oldest write has taken so far.
        since: Duration,
    },
    /// The first piece of a snapshot is here.
    SnapshotBegun {
        /// The sender.
        peer: NodeId,
        /// Which.
        snapshot: SnapshotId,
    },
    /// The log above a snapshot is no longer kept for a peer that has not caught up yet: it may need another copy (C4).
    ReaderLetGo {
        /// The peer.
        peer: NodeId,
        /// Why.
        reason: LetGo,
    },
    /// A change of configuration is chosen and takes effect (R2): this node's peers may have changed
    /// ([`Replica::contacts`](crate::Replica::contacts)).
    ChangeChosen {
        /// Its number.
        epoch: Epoch,
        /// The slot in which it was chosen.
        slot: Slot,
        /// The first slot that it governs.
        from: Slot,
    },
    /// A change of configuration is chosen and takes no effect (R2).
    ChangeVoid {
        /// The slot.
        slot: Slot,
        /// Why.
        objection: Objection,
    },
    /// At the leader: a phase-1 quorum of a new configuration has promised, so it may propose in its slots (R3).
    ConfigurationOpened {
        /// Its number.
        epoch: Epoch,
    },
    /// Every slot before the first of the newest configuration is chosen: it governs all that follows.
    InForce {
        /// Its number.
        epoch: Epoch,
    },
    /// R6: the configurations before this one are not needed any more. At the leader first, which tells the others.
    ConfigurationRetired {
        /// The number of the one that took over.
        epoch: Epoch,
        /// Removed members: these nodes may be switched off.
        left: Vec<MemberId>,
    },
    /// R6: this node is no member any more and may be switched off.
    MayStop {
        /// The number of the configuration that does without it.
        epoch: Epoch,
    },
    /// R8: this leader is no voter of the configuration that is in force, and leads no more.
    LeftOut {
        /// The number of that configuration.
        epoch: Epoch,
    },
    /// A snapshot, or the attempt to get one, came to nothing. Another attempt follows if one is needed.
    SnapshotAbandoned {
        /// The peer that was asked.
        peer: NodeId,
        /// Why.
        reason: Abandoned,
    },
}

/// Why a snapshot was given up.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Abandoned {
    /// The peer did not answer, or no longer.
    Silent,
    /// The peer has no such snapshot, or cannot make one.
    Gone,
    /// The snapshot is of a slot that this node has applied already, or of one below its journal's beginning.
    Old,
    /// Its pieces do not verify.
    Refused,
    /// The log brought what was missing.
    Overtaken,
    /// The disk has no room for it.
    NoRoom,
}

/// Why the log is no longer kept for a peer that reads, or has read, a snapshot from this node (C4).
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum LetGo {
    /// It has neither read nor fetched for too long.
    Silent,
    /// More would have to be kept than another copy costs.
    TooMuch,
    /// The disk is short of room.
    NoRoom,
}

/// What serves a read in a log that is read everywhere.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ServedBy {
    /// Its node, without waiting for any other.
    Itself,
    /// Its node, once the slot of its read lease has shown.
    ItselfLater,
    /// A question to the leader, or the leader's own round: there is no lease.
    Leader,
}
