//! The learner: finds the chosen slots, and hands them to the applier in order (rules C1, C2).

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Entry, Logged, Output, Record};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated, wrong};
use crate::replica::Replica;
use crate::time::Time;
use crate::value::Value;

/// The leaders' announcements.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Learner {
    /// C1: the highest ballot whose leader announced a chosen prefix, and that prefix.
    commit: (Ballot, Slot),
    /// The chosen prefix that came on the way of the `Accept`s, behind all that it is about, and when something last came there.
    announced: (Slot, Time),
    /// The chosen prefix that the journal was last told.
    recorded: Slot,
}

impl Learner {
    /// The chosen prefix that the journal was last told, durable or about to be.
    pub(crate) fn recorded(&self) -> Slot {
        self.recorded
    }

    /// The record that keeps `chosen` over a restart, if the journal does not have it yet.
    pub(crate) fn chosen_record(&mut self, chosen: Slot) -> Option<Record> {
        (chosen > self.recorded).then(|| {
            self.recorded = chosen;
            Record::Chosen(chosen)
        })
    }

    /// N5: whether `Accept`s came lately, and all that was announced behind them is chosen here.
    pub(crate) fn hears_accepts(&self, cx: &Context) -> bool {
        let (announced, heard) = self.announced;
        announced <= cx.log.chosen() && cx.now.since(heard) < cx.silence()
    }
}

impl Replica {
    /// After a restart: what the disk knows to be chosen is chosen still. The journal has recorded as much as `recorded` of it.
    pub(crate) fn restore_chosen(&mut self, chosen: Slot, recorded: Slot) {
        self.learner.recorded = recorded;
        while self.cx.log.chosen() < chosen {
            let slot = self.cx.log.chosen().next();
            assert!(
                self.cx.log.at(slot).is_some(),
                "slot {slot} is chosen (up to {chosen}) but the journal does not have it"
            );
            self.cx.log.raise_chosen(slot);
            self.judge_change(slot);
        }
        self.advance();
    }

    /// C1: the leader of `ballot` announces that every slot up to `chosen` is chosen.
    pub(crate) fn on_commit(&mut self, from: MemberId, ballot: Ballot, chosen: Slot) {
        if ballot >= self.acceptor.promised() {
            self.follow(from, ballot);
        }
        self.learner.announced = (self.learner.announced.0.max(chosen), self.cx.now);
        self.note_commit(ballot, chosen);
    }

    /// C1, wherever the news comes from.
    pub(crate) fn note_commit(&mut self, ballot: Ballot, chosen: Slot) {
        let (highest, prefix) = self.learner.commit;
        if ballot > highest || (ballot == highest && chosen > prefix) {
            self.learner.commit = (ballot, chosen);
        }
        self.cx.log.raise_known(chosen);
        self.advance();
    }

    /// Extends the chosen prefix over every slot whose chosen value is at hand.
    pub(crate) fn advance(&mut self) {
        let (ballot, prefix) = self.learner.commit;
        loop {
            let slot = self.cx.log.chosen().next();
            let chosen = match self.cx.log.at(slot) {
                // C1: only a vote of exactly the announcing ballot is known to be the chosen value.
                Some(Logged::Voted(voted, _)) => {
                    let announced = slot <= prefix && (*voted == ballot || mutated(Mutant::AnyVoteBlessed));
                    announced || self.witness.is_witnessed(&self.cx, slot, *voted)
                }
                Some(Logged::Learned(_)) => true,
                None => slot <= prefix && mutated(Mutant::HoleSkipped),
            };
            if !chosen {
                break;
            }
            self.cx.log.raise_chosen(slot);
            self.judge_change(slot);
        }
        self.witness.forget_witnessed(&self.cx);
        self.feed_applier();
    }

    /// R1, R2: the chosen prefix has reached `slot`; if it holds a change of configuration, that is judged now, by all alike.
    fn judge_change(&mut self, slot: Slot) {
        if let Some(Value::Reconfigure(change)) = self.cx.log.value(slot) {
            let change = change.clone();
            self.on_change_chosen(slot, &change);
        }
    }

    /// C2: hands chosen entries to the applier, in slot order, each once.
    ///
    /// An entry waits until this node's own copy is durable. So whatever the state machine has applied, the journal
    /// holds as it was chosen, and can serve it to others after any crash.
    pub(crate) fn feed_applier(&mut self) {
        // C3: a state machine that was lost has nothing to apply entries to.
        while self.cx.log.handed() < self.cx.log.chosen() && self.cx.log.handed() >= self.cx.log.trimmed() {
            let slot = self.cx.log.handed().next();
            let write = self.cx.log.write_of(slot);
            wrong!(HoleSkipped if write.is_none() => { self.cx.log.raise_handed(slot); continue });
            let write = write.expect("a chosen slot above the applied prefix is in memory");
            if write > self.cx.persisted() && !mutated(Mutant::AppliedBeforeDurable) {
                return;
            }
            let value = self.cx.log.value(slot).expect("the cell was just read").clone();
            self.proposals.note_handed(&self.cx, &value);
            self.trimming.note_length(&self.cx, slot, value.size());
            self.cx.log.raise_handed(slot);
            self.cx.output(Output::Apply(Entry { slot, value }));
        }
    }

    pub(crate) fn on_applied(&mut self, slot: Slot) {
        self.cx.log.raise_applied(slot);
        self.cx.log.evict(self.cx.options.cache_bytes, self.cx.persisted());
        self.leases.note_applied_fresh(&self.cx);
        self.questions.pose_ready(&mut self.cx);
        self.reads.answer_ready_reads(&mut self.cx);
    }

    pub(crate) fn on_flushed(&mut self, slot: Slot) {
        // A slot that is durable in the state machine is also applied: this report may overtake the other one.
        if slot > self.cx.log.applied() {
            self.on_applied(slot);
        }
        self.cx.log.raise_flushed(slot);
        self.trimming.trim(&mut self.cx, &self.reconfiguration);
    }
}
