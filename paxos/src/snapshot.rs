//! Snapshots: a copy of a peer's state for a node that is behind every log, or has lost its own state (rules C3, L7, L10).
//!
//! The core chooses the peer and the pieces, and the time at which the snapshot replaces the state. The content of
//! a piece, and its validity, are the state machine's matter. Pieces are pulled, a few at a time, so nothing piles
//! up on either side, and after a loss the node asks again from the first missing piece on.
//!
//! A snapshot never changes this acceptor's promises and votes: it replaces the state machine and nothing else.
//! The replica ends with [`Output::InstallSnapshot`], and the next one starts from the new content of the disk, by the same
//! path as after a crash.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::NodeId;

use crate::ballot::Slot;
use crate::context::Context;
use crate::effect::Output;
use crate::event::{Abandoned, Event};
use crate::message::{self, MemberId, Message, SnapshotId};
use crate::mutant::{Mutant, mutated};
use crate::replica::Replica;
use crate::time::Time;

/// Most pieces that are asked for and not staged yet.
const WINDOW: u64 = 4;

/// Most pieces that a peer gets for one question.
const MAX_PIECES: u64 = 16;

/// For how many election timeouts a node waits after its disk had no room for a snapshot: an operator has to make some.
const ROOM_PAUSE: u32 = 60;

/// A peer that leaves so many questions in a row unanswered is given up.
const ATTEMPTS: u32 = 4;

/// The state of this node's getting a snapshot.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Snapshots {
    transfer: Option<Transfer>,
    /// When to look for a peer, for a node that lost its state.
    retry_at: Option<Time>,
    /// Peers that could not help since all were asked last.
    tried: Vec<NodeId>,
}

/// A snapshot on its way to this node.
#[derive(Clone, Hash, Debug)]
struct Transfer {
    peer: MemberId,
    /// Which one it is; not known before its first piece is here.
    snapshot: Option<SnapshotId>,
    /// Pieces below this one were asked for.
    asked: u64,
    /// Pieces below this one were given to the state machine.
    received: u64,
    /// Pieces that overtook others, whether they are the last, and what is in them: fewer than the window has.
    early: BTreeMap<u64, (bool, Bytes)>,
    /// Pieces below this one are staged.
    staged: u64,
    /// How many there are, once the last is here.
    length: Option<u64>,
    /// Questions in a row that were not answered.
    attempts: u32,
    /// When patience with the peer ends.
    due: Time,
}

impl Snapshots {
    /// Which one is on its way, and how many of its pieces are staged.
    pub(crate) fn progress(&self) -> Option<(SnapshotId, u64)> {
        let transfer = self.transfer.as_ref()?;
        Some((transfer.snapshot?, transfer.staged))
    }

    pub(crate) fn awaits_snapshot(&self) -> bool {
        self.transfer.is_some()
    }

    pub(crate) fn snapshot_deadline(&self, cx: &Context) -> Time {
        if !cx.has_space() {
            return Time::NEVER;
        }
        match &self.transfer {
            Some(transfer) if transfer.is_complete() => Time::NEVER,
            Some(transfer) => transfer.due,
            None => self.retry_at.unwrap_or(Time::NEVER),
        }
    }

    /// N1: pieces that this peer was asked for may have been lost.
    pub(crate) fn repeat_pieces(&mut self, cx: &mut Context, peer: NodeId) {
        if let Some(transfer) = &mut self.transfer
            && transfer.peer.node == peer
            && transfer.awaits_peer()
        {
            transfer.asked = transfer.received;
            self.ask_for_pieces(cx);
        }
    }

    /// C3: asks the nearest of `peers` that was not tried for a snapshot.
    pub(crate) fn ask_for_snapshot(&mut self, cx: &mut Context, peers: &[MemberId]) {
        let untried = |peer: &&MemberId| !self.tried.contains(&peer.node);
        let nearest =
            |peers: &mut dyn Iterator<Item = &MemberId>| peers.min_by_key(|peer| cx.round_trip(peer.node)).copied();
        let peer = nearest(&mut peers.iter().filter(untried)).or_else(|| nearest(&mut peers.iter()));
        let Some(peer) = peer.filter(|_| !mutated(Mutant::NoSnapshot)) else {
            return;
        };
        self.transfer = Some(Transfer {
            peer,
            snapshot: None,
            asked: 0,
            received: 0,
            early: BTreeMap::new(),
            staged: 0,
            length: None,
            attempts: 0,
            due: cx.now,
        });
        self.ask_for_pieces(cx);
    }

    /// Asks for what the window has room for.
    fn ask_for_pieces(&mut self, cx: &mut Context) {
        let (now, patience, least) = (cx.now, cx.snapshot_patience(), cx.least_useful());
        let Some(transfer) = &mut self.transfer else {
            return;
        };
        transfer.due = now + patience * (1 << transfer.attempts.min(ATTEMPTS));
        // Pieces may overtake each other, and only the first says of which snapshot they are.
        let window = if transfer.snapshot.is_some() { WINDOW } else { 1 };
        let to = transfer.staged + window;
        if transfer.length.is_some() || to <= transfer.asked {
            return;
        }
        let question = Message::AskSnapshot(message::AskSnapshot {
            least,
            snapshot: transfer.snapshot,
            from: transfer.asked,
            count: to - transfer.asked,
        });
        transfer.asked = to;
        let peer = transfer.peer;
        cx.send(peer, question);
    }

    /// Gives the state machine what is here without a gap.
    fn stage_pieces(&mut self, cx: &mut Context, snapshot: SnapshotId) {
        while let Some(transfer) = &mut self.transfer {
            let number = transfer.received;
            let Some((last, payload)) = transfer.early.remove(&number) else {
                return;
            };
            transfer.received += 1;
            if last {
                transfer.length = Some(transfer.received);
                transfer.early.clear();
            }
            cx.output(Output::StageSnapshot {
                snapshot,
                number,
                last,
                payload,
            });
        }
    }

    /// The state machine has taken a piece. The last one makes the snapshot whole, verified and durable.
    pub(crate) fn on_snapshot_staged(&mut self, cx: &mut Context, snapshot: SnapshotId, number: u64) {
        let Some(transfer) = &mut self.transfer else {
            return;
        };
        if transfer.snapshot != Some(snapshot) || number != transfer.staged || number >= transfer.received {
            return;
        }
        transfer.staged += 1;
        if transfer.is_complete() {
            cx.output(Output::InstallSnapshot { slot: snapshot.slot });
        } else {
            self.ask_for_pieces(cx);
        }
    }
}

impl Transfer {
    fn is_complete(&self) -> bool {
        self.length == Some(self.staged)
    }

    /// Whether the peer has something to send; else this node's own disk is waited for.
    fn awaits_peer(&self) -> bool {
        self.length.is_none() && self.received < self.asked
    }
}

impl Context {
    /// Whether the state machine lacks slots that are gone from this node's own journal: it was lost, and the journal was not.
    /// Such a node votes and learns as before, but has nothing to apply entries to, and does not stand for election.
    pub(crate) fn lacks_state(&self) -> bool {
        self.log.applied() < self.log.trimmed()
    }

    /// The oldest snapshot that is of any use to this node.
    fn least_useful(&self) -> Slot {
        if self.lacks_state() {
            self.log.trimmed()
        } else {
            self.log.chosen().next()
        }
    }

    /// Pieces are large, and wait on a slow link behind each other and behind everything that is more urgent.
    fn snapshot_patience(&self) -> Duration {
        self.silence() * 2
    }
}

impl Replica {
    /// Notices that the state was lost, and that a snapshot is no longer needed.
    pub(crate) fn settle_snapshot(&mut self) {
        let overtaken = self.snapshots.transfer.as_ref().is_some_and(|transfer| {
            let known = transfer.snapshot.map(|snapshot| snapshot.slot);
            !transfer.is_complete() && known.is_some_and(|slot| slot < self.cx.least_useful())
        });
        if overtaken {
            self.abandon_snapshot(Abandoned::Overtaken);
        }
        if self.cx.lacks_state() && !self.snapshots.awaits_snapshot() && self.snapshots.retry_at.is_none() {
            self.snapshots.retry_at = Some(self.cx.now);
        }
    }

    pub(crate) fn tick_snapshot(&mut self) {
        if self.cx.now < self.snapshots.snapshot_deadline(&self.cx) {
            return;
        }
        self.snapshots.retry_at = None;
        let Some(transfer) = &mut self.snapshots.transfer else {
            let peers = self.sources();
            return self.snapshots.ask_for_snapshot(&mut self.cx, &peers);
        };
        if transfer.awaits_peer() {
            transfer.attempts += 1;
            if transfer.attempts >= ATTEMPTS {
                return self.abandon_snapshot(Abandoned::Silent);
            }
            // On a slow link the pieces are still on their way, and asking again would only add to them. What was lost with a connection is
            // asked for at once (N1). So the node asks again once, before it gives up.
            if transfer.attempts + 1 == ATTEMPTS {
                transfer.asked = transfer.received;
            }
        }
        self.snapshots.ask_for_pieces(&mut self.cx);
    }

    /// A peer is behind every log. It gets nothing from a node that is too far behind itself.
    pub(crate) fn on_ask_snapshot(&mut self, peer: MemberId, ask: message::AskSnapshot) {
        let message::AskSnapshot {
            least,
            snapshot,
            from,
            count,
        } = ask;
        if snapshot.is_none() && (self.cx.log.applied() < least || self.cx.lacks_state()) {
            self.cx
                .send(peer, Message::SnapshotGone(message::SnapshotGone { snapshot }));
            return;
        }
        self.cx.output(Output::ReadSnapshot {
            peer,
            snapshot,
            from: if snapshot.is_some() { from } else { 0 },
            count: count.min(MAX_PIECES),
        });
    }

    /// A piece for a peer is read. The log above the snapshot is kept for that peer (C4).
    pub(crate) fn on_snapshot_read(
        &mut self,
        peer: MemberId,
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    ) {
        self.trimming.note_reader(&self.cx, peer, snapshot, payload.len());
        let piece = Message::SnapshotPiece(message::SnapshotPiece {
            snapshot,
            number,
            last,
            payload,
        });
        self.cx.send(peer, piece);
    }

    pub(crate) fn on_snapshot_piece(&mut self, from: MemberId, piece: message::SnapshotPiece) {
        let message::SnapshotPiece {
            snapshot,
            number,
            last,
            payload,
        } = piece;
        let (now, patience, least) = (self.cx.now, self.cx.snapshot_patience(), self.cx.least_useful());
        let Some(transfer) = &mut self.snapshots.transfer else {
            return;
        };
        // Of another attempt, or repeated. Which snapshot it is, only the first piece says: another may be of an earlier one.
        let known = transfer.snapshot.map_or(number == 0, |known| known == snapshot);
        let wanted = (transfer.received..transfer.asked).contains(&number) && transfer.length.is_none();
        if transfer.peer != from || !known || !wanted || self.cx.space.is_exhausted() {
            return;
        }
        let first = transfer.snapshot.is_none();
        if first && snapshot.slot < least {
            return self.abandon_snapshot(Abandoned::Old);
        }
        transfer.snapshot = Some(snapshot);
        transfer.early.insert(number, (last, payload));
        transfer.attempts = 0;
        transfer.due = now + patience;
        if first {
            self.cx.event(Event::SnapshotBegun {
                peer: from.node,
                snapshot,
            });
        }
        self.snapshots.stage_pieces(&mut self.cx, snapshot);
    }

    pub(crate) fn on_snapshot_refused(&mut self, snapshot: SnapshotId) {
        if let Some(transfer) = &self.snapshots.transfer
            && transfer.snapshot == Some(snapshot)
        {
            self.abandon_snapshot(Abandoned::Refused);
        }
    }

    pub(crate) fn on_snapshot_gone(&mut self, from: MemberId, snapshot: Option<SnapshotId>) {
        if let Some(transfer) = &self.snapshots.transfer
            && transfer.peer == from
            && transfer.snapshot == snapshot
            && transfer.length.is_none()
        {
            self.abandon_snapshot(Abandoned::Gone);
        }
    }

    /// E5: the state machine refuses `snapshot` because the disk lacks the space for it. Call this before [`Input::SnapshotRefused`](crate::Input),
    /// so that the next attempt waits as it does after a full disk.
    pub fn postpone_snapshot(&mut self, snapshot: SnapshotId) {
        if self
            .snapshots
            .progress()
            .is_some_and(|(current, _)| current == snapshot)
        {
            self.make_room();
        }
    }

    /// E5: gives up a snapshot that fills the disk. Its pieces would take the room for good, and this node would never vote again.
    pub(crate) fn make_room(&mut self) {
        let transfer = self.snapshots.transfer.as_ref();
        if transfer.is_some_and(|transfer| !transfer.is_complete()) {
            self.abandon_snapshot(Abandoned::NoRoom);
        }
    }

    /// Another peer is next; after all of them, after a while, the first again.
    fn abandon_snapshot(&mut self, reason: Abandoned) {
        let Some(transfer) = self.snapshots.transfer.take() else {
            return;
        };
        let peer = transfer.peer.node;
        self.cx.event(Event::SnapshotAbandoned { peer, reason });
        self.snapshots.tried.push(peer);
        let untried = |peer: MemberId| !self.snapshots.tried.contains(&peer.node);
        let mut pause = Duration::ZERO;
        if !self.sources().into_iter().any(untried) {
            self.snapshots.tried.clear();
            pause = self.cx.silence();
        }
        if reason == Abandoned::NoRoom {
            pause = self.cx.silence() * ROOM_PAUSE;
        }
        let at = self.cx.now + pause;
        if self.cx.lacks_state() {
            self.snapshots.retry_at = Some(at);
        } else {
            // Some peer's log may have come in reach meanwhile.
            self.catch_up.restart_catch_up(at);
        }
    }
}
