//! The acceptor: this node's promises and votes (rules A1, A2, A3, A8, A9, L10).

use alloc::vec;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Logged, Record, WriteId};
use crate::event::Event;
use crate::lease::Release;
use crate::message::{self, Envelope, MemberId, Message, Vote};
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::value::Value;

/// Votes are taken up to this many windows ahead of the chosen prefix; further ahead this node must catch up first.
const WINDOWS_AHEAD: u64 = 2;

/// This node's promise. Its votes are in the log.
#[derive(Clone, Debug)]
pub(crate) struct Acceptor {
    /// What was told to others of it is durable; this may run ahead of the disk.
    promised: Ballot,
    /// The page of a promise that was last reported, and the write that it leaves with (L9).
    reporting: Option<((MemberId, Ballot, Slot), WriteId)>,
}

impl Acceptor {
    /// For a process that finds this promise on its disk.
    pub(crate) fn new(promised: Ballot) -> Acceptor {
        Acceptor {
            promised,
            reporting: None,
        }
    }

    /// The promise, durable or about to be.
    pub(crate) fn promised(&self) -> Ballot {
        self.promised
    }

    /// Promises `ballot`. No other node may hear of it before the record is durable (A3).
    #[must_use]
    pub(crate) fn promise(&mut self, ballot: Ballot) -> Record {
        self.promised = ballot;
        Record::Promised(ballot)
    }

    /// For [`Replica::fingerprint`]: sent messages make no difference any more.
    pub(crate) fn fingerprint(&self, persisted: WriteId, into: &mut impl Hasher) {
        let Acceptor { promised, reporting } = self;
        let waiting = reporting.filter(|(_, write)| *write > persisted);
        (promised, waiting.map(|(page, write)| (page, write.0 - persisted.0))).hash(into);
    }

    /// A1, A2: whether a higher ballot than this one is promised.
    fn is_outbid(&self, ballot: Ballot) -> bool {
        ballot < self.promised && !(ballot.round == self.promised.round && mutated(Mutant::RoundsOnly))
    }

    /// A2: whether an `Accept` is refused.
    fn refuses(&self, cx: &Context, ballot: Ballot, slot: Slot) -> bool {
        let outvoted = || matches!(cx.log.at(slot), Some(Logged::Voted(voted, _)) if ballot < *voted);
        if self.is_outbid(ballot) {
            return !mutated(Mutant::AcceptUnchecked) && (!mutated(Mutant::VoteCompared) || outvoted());
        }
        (ballot == self.promised && mutated(Mutant::AcceptStrict)) || (outvoted() && mutated(Mutant::VoteKept))
    }
}

impl Context {
    /// The word of this node's vote, for the leader and for witnesses.
    pub(crate) fn accepted(
        &self,
        leader: MemberId,
        witnesses: &[MemberId],
        ballot: Ballot,
        slot: Slot,
    ) -> Vec<Envelope> {
        let accepted = Message::Accepted(message::Accepted { ballot, slot });
        let everybody = [leader].into_iter().chain(witnesses.iter().copied());
        everybody.map(|to| self.envelope(to, accepted.clone())).collect()
    }
}

impl Replica {
    /// A1: promises `ballot` unless a higher one was promised, and reports the votes from `first` on.
    pub(crate) fn on_prepare(&mut self, from: MemberId, ballot: Ballot, first: Slot, release: Option<Release>) {
        if self.acceptor.is_outbid(ballot) && !mutated(Mutant::PromiseLowered) {
            return self.reject(from, ballot);
        }
        if !self.may_vote() || self.cannot_serve(first) {
            return;
        }
        let mut records = Vec::new();
        if ballot != self.acceptor.promised {
            let wait = self.leases.withholds(&self.cx, ballot, release);
            if !wait.is_zero() {
                return self.withhold(ballot, wait);
            }
            self.observe(ballot);
            if release.is_some() {
                self.cx.event(Event::Called(ballot));
            }
            self.leases.forget_grant(ballot);
            records.push(self.acceptor.promise(ballot));
        }
        if from == self.cx.me() {
            self.note_begun(ballot);
        } else {
            self.grant_time();
        }
        let page = (from, ballot, first);
        if self
            .acceptor
            .reporting
            .is_some_and(|(said, write)| said == page && write > self.cx.persisted())
        {
            // L9: this very page waits for the disk already, and leaves with it (A3).
            return;
        }
        self.acceptor.reporting = Some((page, self.cx.next_write()));
        let promise = self.promise_page(ballot, first);
        let reply = self.cx.envelope(from, promise);
        // A3: the promise leaves when it is on the disk.
        self.write(records, vec![reply]);
    }

    /// L6: tells the node that acts under `ballot` of the higher promise.
    pub(crate) fn reject(&mut self, to: MemberId, ballot: Ballot) {
        let promised = self.acceptor.promised;
        self.answer(to, Message::Reject(message::Reject { ballot, promised }));
    }

    /// Whether this acceptor may promise and vote: its disk has room for records (E5), and is not an old copy (A10).
    pub(crate) fn may_vote(&self) -> bool {
        self.cx.has_space() && self.extents.is_trusted(&self.cx)
    }

    /// C3: whether this node has the slot neither in its journal nor in its state. Its promise would make the candidate wait for that slot
    /// (L7), although the votes of others may be the only copies.
    fn cannot_serve(&self, slot: Slot) -> bool {
        self.cx.lacks_state() && slot <= self.cx.log.trimmed()
    }

    /// L9: as many votes from `first` on as fit a page. Votes in ballots below a promised one are frozen, so pages taken
    /// at different times still make one promise.
    fn promise_page(&self, ballot: Ballot, first: Slot) -> Message {
        let last = self.cx.log.last();
        let mut votes = Vec::new();
        let mut bytes = 0;
        let mut to = None;
        // L7: what is decided is not reported as a vote; the candidate learns it.
        let mut slot = first.max(self.cx.log.chosen().next());
        wrong!(OnlyLastReported => slot = slot.max(last));
        while slot <= last {
            if bytes >= self.cx.options.page_bytes {
                to = Some(Slot(slot.0 - 1));
                break;
            }
            match self.cx.log.at(slot) {
                Some(Logged::Voted(ballot, value)) => {
                    bytes += value.size();
                    votes.push(Vote {
                        slot,
                        ballot: *ballot,
                        value: value.clone(),
                    });
                }
                // Chosen, but above a gap: no vote outranks it, and it is safe in every ballot up to the promised one.
                Some(Logged::Learned(value)) => {
                    bytes += value.size();
                    let outranked = mutated(Mutant::LearnedOutranked);
                    votes.push(Vote {
                        slot,
                        ballot: if outranked { Ballot::ZERO } else { ballot },
                        value: value.clone(),
                    });
                }
                None => {}
            }
            slot = slot.next();
        }
        wrong!(VotesUnreported => votes.clear());
        let (mut chosen, mut trimmed) = (self.cx.log.chosen(), self.cx.log.trimmed());
        wrong!(PrefixUnreported => (chosen, trimmed) = (Slot::ZERO, Slot::ZERO));
        Message::Promise(message::Promise {
            ballot,
            from: first,
            to,
            votes,
            chosen,
            trimmed,
        })
    }

    /// A2: votes unless a higher ballot was promised. Witnesses hear of the vote as the leader does (C5).
    pub(crate) fn on_accept(&mut self, from: MemberId, accept: message::Accept, witnesses: &[MemberId]) {
        let message::Accept {
            ballot,
            slot,
            value,
            chosen,
        } = accept;
        if self.acceptor.refuses(&self.cx, ballot, slot) {
            return self.reject(from, ballot);
        }
        self.follow(from, ballot);
        if !self.may_vote() || self.cx.is_behind() || self.withholds_vote(ballot) {
            return self.on_commit(from, ballot, chosen);
        }
        if !self.cx.has_memory(ballot, slot) {
            // E6: with what is chosen by now this may be the next slot.
            self.note_commit(ballot, chosen);
        }
        let mut records = Vec::new();
        if ballot > self.acceptor.promised && !mutated(Mutant::VoteUnpromised) && !mutated(Mutant::VoteKept) {
            // A vote promises its ballot: an older leader must not get past it .
            records.push(self.acceptor.promise(ballot));
        }
        if slot <= self.cx.log.chosen() && !mutated(Mutant::ChosenOverwritten) {
            // L10, A9: decided; what was chosen stays. A leader that proposes another value was deposed by a ballot which
            // this node was not asked to promise, and finds out when it learns the slot.
            let reply = self.cx.envelope(
                from,
                Message::Decided(message::Decided {
                    ballot,
                    chosen: self.cx.log.chosen(),
                }),
            );
            self.write(records, vec![reply]);
        } else if self.may_hold(ballot, slot) && !self.contradicts(slot, &value) {
            if let Value::Reconfigure(change) = &value
                && mutated(Mutant::InForceWhenVoted)
            {
                self.on_change_chosen(slot, change);
            }
            if self.must_record(slot, ballot, &value) {
                self.cx
                    .log
                    .put(slot, Logged::Voted(ballot, value.clone()), self.cx.next_write());
                records.push(Record::Voted { slot, ballot, value });
            }
            let replies = self.cx.accepted(from, witnesses, ballot, slot);
            // A3: the vote counts when it is on the disk.
            self.write(records, replies);
        } else if !records.is_empty() {
            self.write(records, Vec::new());
        }
        self.on_commit(from, ballot, chosen);
    }

    /// Whether the vote is new to the disk; a repeated `Accept` is only answered again.
    fn must_record(&self, slot: Slot, ballot: Ballot, value: &Value) -> bool {
        match self.cx.log.at(slot) {
            Some(Logged::Voted(earlier, voted)) if *earlier == ballot => {
                // L4: one value for each ballot and slot.
                assert!(
                    voted == value,
                    "ballot {ballot} proposed {voted:?} and then {value:?} in slot {slot}"
                );
                false
            }
            // A9: it is kept as chosen, which outlasts any vote.
            Some(Logged::Learned(_)) => mutated(Mutant::ChosenOverwritten),
            _ => true,
        }
    }

    /// A9: whether another value was learned as chosen in this slot, above a gap. Its proposer was deposed unawares; it is
    /// not answered, as if the message had been lost.
    fn contradicts(&self, slot: Slot, value: &Value) -> bool {
        matches!(self.cx.log.at(slot), Some(Logged::Learned(known)) if known != value)
            && !mutated(Mutant::LearnedContradicted)
            && !mutated(Mutant::ChosenOverwritten)
    }

    /// A node far behind takes no further votes: they would only pile up in memory.
    fn may_hold(&self, ballot: Ballot, slot: Slot) -> bool {
        slot <= self
            .cx
            .log
            .chosen()
            .plus(WINDOWS_AHEAD * self.cx.configurations.alpha())
            && self.cx.has_memory(ballot, slot)
    }
}
