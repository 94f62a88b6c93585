//! The events that a replica reports. They are informational and require no action.

use alloc::vec::Vec;
use core::time::Duration;

use quorum::{Epoch, NodeId, NodeSet};

use crate::ballot::{Ballot, Slot};
use crate::change::ChangeRejection;
use crate::message::{MemberId, SnapshotId};
use crate::time::Time;
use crate::transfer::TransferRejection;

/// An event for logs and metrics. The core logs nothing itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The leader timed out, and this node started a pre-vote (E1).
    Canvassing,
    /// This node started phase 1.
    Preparing(Ballot),
    /// E4: this ballot results from a leadership transfer, not from an election. Reported before its candidate becomes
    /// leader.
    Called(Ballot),
    /// This node became the leader.
    Leading(Ballot),
    /// This node follows the leader of this ballot.
    Following(Ballot),
    /// This node stepped down because it saw a higher ballot (L6).
    SteppedDown {
        /// This node's ballot.
        from: Ballot,
        /// The higher ballot.
        to: Ballot,
    },
    /// This node stepped down because a value other than its own was chosen, which shows that it had been deposed (L6).
    Overtaken {
        /// This node's ballot.
        from: Ballot,
        /// The slot.
        slot: Slot,
    },
    /// The leader can no longer reach a phase-2 quorum, and stops accepting proposals (E3).
    QuorumLost,
    /// The leader can reach a phase-2 quorum again.
    QuorumRegained,
    /// This leader started a leadership transfer (E4).
    HandingOver {
        /// The target node.
        to: NodeId,
    },
    /// A leadership transfer completed.
    HandedOver {
        /// The new leader.
        to: NodeId,
        /// The time from the request until this node heard from the new leader.
        took: Duration,
    },
    /// A leadership transfer failed, or a node other than the target became leader. If this node is still the leader,
    /// it continues.
    HandOverFailed {
        /// The target node, if there was one.
        to: Option<NodeId>,
        /// Why the transfer failed.
        reason: TransferRejection,
    },
    /// This acceptor delays its promise of a higher ballot, because it has granted a lease, or may have done so before
    /// a restart (D3, D4).
    PrepareWithheld {
        /// The ballot.
        ballot: Ballot,
        /// The remaining delay, unless the lease is renewed.
        wait: Duration,
    },
    /// D14: reads arrived while local reads are enabled.
    ReadsTaken {
        /// The number of reads.
        reads: usize,
        /// How the reads are served.
        by: ReadSource,
    },
    /// D8: this node's clock drifts from that of a follower, or of its leader, by more than leases tolerate. The two
    /// nodes stop using leases with each other.
    ClockBeyond {
        /// The member.
        node: NodeId,
        /// The proven drift in parts per million: positive if the member's clock is faster, negative if it is slower.
        parts: i64,
    },
    /// The drift between the two clocks is within the tolerance again.
    ClockWithin {
        /// The member.
        node: NodeId,
    },
    /// A message from this sender was ignored, because it was not addressed to this cluster, node and incarnation, or
    /// the sender is not a current member (A8).
    Misaddressed(MemberId),
    /// N7: this leader sends directly to a member for a while, because the relay does not seem to forward its messages.
    RelayBypassed {
        /// The member.
        member: MemberId,
        /// The relay. It equals `member` if the relay itself is unresponsive.
        relay: MemberId,
    },
    /// An acceptor rejected a ballot of this node.
    Rejected {
        /// The rejected ballot.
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
        /// The size of its value.
        bytes: usize,
        /// The member whose vote completed the quorum.
        last: NodeId,
        /// The members that had voted by then, as indexes in the slot's configuration.
        voters: NodeSet,
    },
    /// A phase-1 quorum promised, and the slots that it reported as chosen are learned.
    PhaseOne {
        /// How long it took.
        took: Duration,
    },
    /// Every responding peer has trimmed the slots that this node needs, so it requests a snapshot (C3).
    OutOfReach {
        /// The lowest trimmed prefix among those peers.
        trimmed: Slot,
    },
    /// This node's disk is full, so the node neither votes nor leads (E5).
    SpaceExhausted,
    /// This node's disk has free space again.
    SpaceRegained,
    /// This node stepped down because its disk or its state machine has stalled (E5, E15).
    Stalled {
        /// How long it has waited for them so far.
        since: Duration,
    },
    /// The first chunk of a snapshot has arrived.
    SnapshotBegun {
        /// The sender.
        peer: NodeId,
        /// The snapshot.
        snapshot: SnapshotId,
    },
    /// The log after a snapshot is no longer retained for a peer that has not caught up. The peer may need another
    /// snapshot (C4).
    ReaderLetGo {
        /// The peer.
        peer: NodeId,
        /// Why the retention ended.
        reason: RetentionEndReason,
    },
    /// A change of configuration is chosen and takes effect (R2): this node's peers may have changed
    /// ([`Replica::contacts`](crate::Replica::contacts)).
    ChangeChosen {
        /// The epoch of the new configuration.
        epoch: Epoch,
        /// The slot in which it was chosen.
        slot: Slot,
        /// The first slot that it governs.
        from: Slot,
    },
    /// A configuration change was chosen but has no effect (R2).
    ChangeVoid {
        /// The slot.
        slot: Slot,
        /// Why the change has no effect.
        objection: ChangeRejection,
    },
    /// R3: a phase-1 quorum of a new configuration has promised, so this leader may propose in the slots that the
    /// configuration governs.
    ConfigurationOpened {
        /// The epoch of the new configuration.
        epoch: Epoch,
    },
    /// All slots of the previous configuration are chosen, so the newest one governs every open slot.
    InForce {
        /// The epoch of the newest configuration.
        epoch: Epoch,
    },
    /// R6: the configurations before `epoch` are no longer needed. The leader decides this, and then notifies the other
    /// members.
    ConfigurationRetired {
        /// The epoch of the remaining configuration.
        epoch: Epoch,
        /// The removed members, which may now be shut down.
        left: Vec<MemberId>,
    },
    /// R6: this node is no longer a member and may be shut down.
    MayStop {
        /// The epoch of the configuration that excludes this node.
        epoch: Epoch,
    },
    /// R8: this node stepped down because it may not lead in the configuration in force.
    LeftOut {
        /// The epoch of that configuration.
        epoch: Epoch,
    },
    /// A snapshot transfer failed or was cancelled. Another attempt follows if one is needed.
    SnapshotAbandoned {
        /// The peer that was asked.
        peer: NodeId,
        /// Why the transfer ended.
        reason: SnapshotAbortReason,
    },
}

/// Why a snapshot transfer was aborted.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum SnapshotAbortReason {
    /// The peer did not respond, or stopped responding.
    Silent,
    /// The peer has no such snapshot, or cannot make one.
    Gone,
    /// The snapshot is too old: this node has already applied its slot, or its slot precedes the start of this node's
    /// journal.
    Old,
    /// The snapshot failed verification.
    Refused,
    /// This node caught up from the log in the meantime.
    Overtaken,
    /// The disk has no space for the snapshot.
    NoRoom,
}

/// Why the log is no longer retained for a peer that is receiving, or has received, a snapshot from this node (C4).
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum RetentionEndReason {
    /// The peer has requested neither chunks nor slots for too long.
    Silent,
    /// Retaining the log would cost more than sending another snapshot.
    TooMuch,
    /// The disk is low on space.
    NoRoom,
}

/// How a read is served while local reads are enabled.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ReadSource {
    /// Locally, without waiting for another node.
    Itself,
    /// Locally, once the node has applied the prefix that its read lease specifies.
    ItselfLater,
    /// Through a request to the leader, or the leader's own confirmation round, because there is no lease.
    Leader,
}
