//! A leader's knowledge of each member.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::ballot::Slot;
use crate::clock_rate::ClockRate;
use crate::context::Context;
use crate::lease::Contact;
use crate::message::{HeartbeatAck, MemberId};
use crate::relay::Sharing;
use crate::repetition::Voting;
use crate::replica::Replica;
use crate::status::MemberProgress;
use crate::time::Time;

/// A leader's knowledge of one member.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Follower {
    /// The last round of heartbeats that it answered (D1).
    round: u64,
    /// When it was last heard under this ballot.
    heard: Time,
    /// The chosen prefix that it knows.
    chosen: Slot,
    /// The prefix that its state machine holds durably.
    flushed: Slot,
    /// The times in its answers, and its own state.
    pub(crate) contact: Contact,
    /// D8: how fast its clock runs.
    pub(crate) clock_rate: ClockRate,
    /// What of its votes is awaited.
    pub(crate) voting: Voting,
    /// Whether it shares copies with others.
    pub(crate) sharing: Sharing,
}

impl Follower {
    /// A member of which nothing was heard yet, as of `now`.
    pub(crate) fn new(now: Time) -> Follower {
        Follower {
            round: 0,
            heard: now,
            chosen: Slot::ZERO,
            flushed: Slot::ZERO,
            contact: Contact::default(),
            clock_rate: ClockRate::default(),
            voting: Voting::new(now),
            sharing: Sharing::new(),
        }
    }

    /// It has voted in `slot`.
    pub(crate) fn note_vote(&mut self, slot: Slot, now: Time) {
        self.heard = now;
        self.voting.note(slot, now);
        self.sharing.note_vote(slot);
    }

    /// It says that every slot up to `chosen` is chosen.
    pub(crate) fn note_chosen(&mut self, chosen: Slot, now: Time) {
        self.heard = now;
        self.chosen = self.chosen.max(chosen);
    }

    /// It has answered a heartbeat.
    pub(crate) fn note_ack(&mut self, cx: &Context, ack: &HeartbeatAck) {
        self.note_chosen(ack.chosen, cx.now);
        self.round = self.round.max(ack.round);
        self.flushed = self.flushed.max(ack.flushed);
        self.contact.note(cx, ack.round, &ack.echo);
    }

    /// D1: whether it has answered that round of heartbeats, or a later one.
    pub(crate) fn has_answered(&self, round: u64) -> bool {
        self.round >= round
    }

    /// For how long it has not been heard.
    pub(crate) fn silent_for(&self, now: Time) -> Duration {
        now.since(self.heard)
    }

    /// The chosen prefix that it knows.
    pub(crate) fn chosen(&self) -> Slot {
        self.chosen
    }

    /// Whether it lacks a window at most, so that it would vote or lead without delay.
    pub(crate) fn is_near(&self, cx: &Context) -> bool {
        self.chosen.plus(cx.configurations.alpha()) >= cx.log.chosen()
    }
}

/// A leader's knowledge of its peers.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Followers(BTreeMap<MemberId, Follower>);

impl Followers {
    pub(crate) fn get(&self, member: MemberId) -> Option<&Follower> {
        self.0.get(&member)
    }

    pub(crate) fn get_mut(&mut self, member: MemberId) -> Option<&mut Follower> {
        self.0.get_mut(&member)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &Follower)> {
        self.0.iter().map(|(member, follower)| (*member, follower))
    }

    /// The members whose followers pass this test.
    pub(crate) fn those(&self, passes: impl Fn(&Follower) -> bool) -> impl Iterator<Item = MemberId> {
        self.iter()
            .filter_map(move |(member, follower)| passes(follower).then_some(member))
    }

    /// Keeps one follower for each peer, and no others.
    pub(crate) fn meet_peers(&mut self, cx: &Context) {
        let peers = cx.peers();
        self.0.retain(|member, _| peers.contains(member));
        for peer in peers {
            self.0.entry(peer).or_insert_with(|| Follower::new(cx.now));
        }
    }

    pub(crate) fn forget(&mut self, members: &[MemberId]) {
        self.0.retain(|member, _| !members.contains(member));
    }

    /// C4: the prefix that the state machines of all members hold durably.
    pub(crate) fn everywhere(&self, cx: &Context) -> Slot {
        let flushed = self.0.values().map(|follower| follower.flushed);
        flushed.fold(cx.spare(), Slot::min)
    }

    /// How far each member has come, for the operator.
    pub(crate) fn progress(&self, replica: &Replica) -> Vec<MemberProgress> {
        let Replica { cx, extents, .. } = replica;
        let progress = |(member, follower): (MemberId, &Follower)| MemberProgress {
            member,
            heard: cx.now.since(follower.heard),
            chosen: follower.chosen,
            kept: extents.remembered(member).chosen,
            flushed: follower.flushed,
            clock: follower.clock_rate.difference(),
            unlent: replica.unlent(member),
        };
        self.iter().map(progress).collect()
    }
}
