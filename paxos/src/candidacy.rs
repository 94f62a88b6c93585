//! Phase 1: standing under a new ballot, and collecting promises until the node leads (rules L1, L2, L3 ii, L7, L9).
//!
//! A candidate asks for each page of a promise with a `Prepare`, and again after a loss (N1) and after growing pauses. An acceptor does not
//! write an answer again that still waits for its disk.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ballot::{Ballot, Slot};
use crate::election::Role;
use crate::event::Event;
use crate::lease::Release;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated, wrong};
use crate::phase_one::PhaseOne;
use crate::replica::Replica;
use crate::time::Time;

/// The longest pause before a candidate asks again, in units of the first.
const LONGEST_PAUSE: u32 = 8;

/// A phase 1 under way.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Candidacy {
    phase_one: PhaseOne,
    started: Time,
    /// L1: this node's own promise is durable, so the first `Prepare`s have left.
    begun: bool,
    resend_at: Time,
    /// How long to wait before asking the next time.
    pause: Duration,
    /// How long phase 1 took, once it is done.
    done: Option<Duration>,
}

impl Candidacy {
    pub(crate) fn ballot(&self) -> Ballot {
        self.phase_one.ballot()
    }

    /// L9: when it asks again for the promises that are missing.
    pub(crate) fn deadline(&self) -> Time {
        self.resend_at
    }
}

impl Replica {
    /// L1: takes a larger round than any seen, and asks for promises once its own is durable. With a release, as successor of
    /// the leader that gave its leases back (E4).
    pub(crate) fn stand(&mut self, release: Option<Release>) {
        let mut ballot = self.election.next_ballot(&self.cx, self.acceptor.promised());
        let inherited =
            self.acceptor.promised().leader == self.cx.me().node && !self.election.began(self.acceptor.promised());
        wrong!(BallotReused if inherited => ballot = self.acceptor.promised());
        let wait = self.leases.withholds(&self.cx, ballot, release);
        if !wait.is_zero() {
            // D3, D4: a candidate promises too.
            self.role = Role::Follower;
            self.election.await_leader(&mut self.cx);
            return self.withhold(ballot, wait);
        }
        self.leases.forget_grant(ballot);
        self.extents.note_unasked();
        self.election.note_stood(ballot);
        let promise = self.acceptor.promise(ballot);
        let mut from = self.cx.log.chosen().next();
        wrong!(PreparedFromLast => from = self.cx.log.last().next());
        let phase_one = PhaseOne::new(ballot, from, self.cx.log.chosen(), release);
        self.role = Role::Preparing(Candidacy {
            phase_one,
            started: self.cx.now,
            begun: false,
            resend_at: self.cx.now + self.cx.silence(),
            pause: self.cx.silence(),
            done: None,
        });
        self.election.await_promises(&self.cx);
        self.cx.event(Event::Preparing(ballot));
        if release.is_some() {
            self.cx.event(Event::Called(ballot));
        }
        // L2: one Prepare covers every slot above the chosen prefix. It goes to this node's own acceptor as well.
        let mut everybody = self.cx.peers();
        everybody.push(self.cx.me());
        let prepares = everybody
            .into_iter()
            .map(|to| self.cx.envelope(to, self.prepare(to, ballot, from, release)))
            .collect::<Vec<_>>();
        self.write(alloc::vec![promise], prepares);
    }

    fn prepare(&self, to: MemberId, ballot: Ballot, from: Slot, release: Option<Release>) -> Message {
        Message::Prepare(message::Prepare {
            ballot,
            from,
            release,
            remembered: self.extents.remembered(to),
        })
    }

    /// L2: asks `to` for its promise, or for another page of it (L9).
    pub(crate) fn send_prepare(&mut self, to: MemberId, ballot: Ballot, from: Slot, release: Option<Release>) {
        let prepare = self.prepare(to, ballot, from, release);
        self.cx.send(to, prepare);
    }

    /// L1: the write that this candidate's first `Prepare`s waited for is done.
    pub(crate) fn note_begun(&mut self, ballot: Ballot) {
        if let Role::Preparing(candidacy) = &mut self.role
            && candidacy.ballot() == ballot
        {
            candidacy.begun = true;
        }
    }

    /// L9: asks again those peers whose promise is not complete, for the page that is missing, and waits longer each time:
    /// their disks may be slow, and every answer has to wait for the disk (A3).
    pub(crate) fn resend_prepares(&mut self) {
        let (now, peers, longest) = (self.cx.now, self.cx.peers(), self.cx.silence() * LONGEST_PAUSE);
        let Role::Preparing(candidacy) = &mut self.role else {
            return;
        };
        candidacy.pause = (candidacy.pause * 2).min(longest);
        candidacy.resend_at = now + candidacy.pause;
        if !candidacy.begun {
            // L1: the first ones have not left.
            return;
        }
        let (ballot, release) = (candidacy.ballot(), candidacy.phase_one.release());
        for (to, from) in candidacy.phase_one.missing(peers) {
            self.send_prepare(to, ballot, from, release);
        }
    }

    /// L3 ii, L9: takes one page of a promise; the promise counts when its last page is here.
    pub(crate) fn on_promise(&mut self, from: MemberId, promise: message::Promise) {
        let message::Promise {
            ballot,
            from: first,
            to,
            votes,
            chosen,
            trimmed,
        } = promise;
        let members = self.cx.configurations.newest().members();
        let phase_one = match &mut self.role {
            Role::Preparing(candidacy) => &mut candidacy.phase_one,
            // R3: a leader asks the members of a new configuration.
            Role::Leading(leading) if !leading.opening.is_whole() => &mut leading.phase_one,
            _ => return,
        };
        wrong!(PromiseCountedTwice if phase_one.promised().contains(&from) => phase_one.invent_promise(members));
        let Some(missing) = phase_one.take(from, ballot, (first, to), votes, chosen.max(trimmed)) else {
            return;
        };
        let (decided, release) = (phase_one.decided(), phase_one.release());
        if let Some(next) = missing {
            // L1: this ballot has been asked for, so this node's own promise of it is durable.
            if from == self.cx.me() {
                self.on_prepare(from, ballot, next, release);
            } else {
                self.send_prepare(from, ballot, next, release);
            }
        }
        self.cx.log.raise_known(decided);
        if matches!(self.role, Role::Preparing(_)) {
            self.election.await_promises(&self.cx);
            self.settle_candidacy();
        } else if let Some(leading) = self.role.leading_mut() {
            leading.open_configurations(&mut self.cx, &mut self.election);
        }
    }

    /// Leads once a phase-1 quorum has promised and everything it reported as decided is known here (L7). What is learned
    /// meanwhile may bring a newer configuration, whose members are then to promise.
    ///
    /// L3 ii, R3: the quorum is one of the configuration of the first open slot. Those that govern later slots of the window may follow
    /// when it leads: each opens on its own.
    pub(crate) fn settle_candidacy(&mut self) {
        let (now, chosen) = (self.cx.now, self.cx.log.chosen());
        let Role::Preparing(candidacy) = &mut self.role else {
            return;
        };
        let first = chosen.next();
        if !candidacy.phase_one.has_quorum(self.cx.configurations.of(first), first) {
            return;
        }
        if candidacy.done.is_none() {
            let took = now.since(candidacy.started);
            candidacy.done = Some(took);
            self.cx.event(Event::PhaseOne { took });
        }
        if candidacy.phase_one.decided() > chosen && !mutated(Mutant::DecidedIgnored) {
            return;
        }
        let phase_one = core::mem::replace(
            &mut candidacy.phase_one,
            PhaseOne::new(Ballot::ZERO, chosen, chosen, None),
        );
        self.lead(phase_one);
    }

    /// A candidate learns of a newer configuration: its members are asked as well (L2).
    pub(crate) fn prepare_newcomers(&mut self) {
        for peer in self.cx.peers() {
            self.repeat_prepare(peer);
        }
    }

    /// N1: asks a peer for what is missing of its promise, if the first `Prepare`s have left (L1).
    pub(crate) fn repeat_prepare(&mut self, peer: MemberId) {
        let Role::Preparing(Candidacy {
            phase_one, begun: true, ..
        }) = &self.role
        else {
            return;
        };
        let (ballot, release) = (phase_one.ballot(), phase_one.release());
        for (to, from) in phase_one.missing([peer]) {
            self.send_prepare(to, ballot, from, release);
        }
    }
}
