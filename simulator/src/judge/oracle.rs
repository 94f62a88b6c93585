//! The test oracle: observes every event of every node, records the facts, and calls the checkers that the event
//! concerns.

use paxos::{Ballot, CommandId, Entry, Envelope, MemberId, Message, Record, RequestId, Slot, Value, Write, message};
use quorum::{Configuration, Epoch, Incarnation, NodeSet};
use storage::machine::CommandResult as Reply;

use crate::judge::checker::acknowledged::Acknowledged;
use crate::judge::checker::applied::Applied;
use crate::judge::checker::pieces::Pieces;
use crate::judge::checker::promises::Promises;
use crate::judge::checker::real_time::RealTime;
use crate::judge::checker::{
    Verdict, adoption, agreement, ballots, chosen_stays, claims, configurations, ensure, evidence, floor, membership,
    one_effect, one_value, quorums_meet, same_bits, validity, window, witness,
};
use crate::judge::commands::{CommandFacts, Commands, Fate};
use crate::judge::coverage::{CoveragePoint, Tally};
use crate::judge::ledger::{Ledger, Vote, same};
use crate::judge::reference::Reference;
use crate::node_index::NodeIndex;
use crate::plan::swarm::{Judged, Plan};
use crate::world::machine::Machine;
use crate::world::store::Store;
use crate::world::workload::{Found, OpId, Query};

/// The recorded facts of a run, and the state of all checkers.
pub(crate) struct Oracle {
    judged: Judged,
    configuration: Configuration,
    ledger: Ledger,
    commands: Commands,
    promises: Promises,
    applied: Applied,
    acknowledged: Acknowledged,
    real_time: RealTime,
    reference: Reference,
    pieces: Pieces,
    /// The last slot that the reference store has applied.
    told: Slot,
    /// The durable slot of each node's state machine.
    flushed: Vec<Slot>,
    /// The size of the window.
    alpha: u64,
}

impl Oracle {
    pub(crate) fn new(plan: &Plan) -> Oracle {
        let nodes = plan.nodes();
        Oracle {
            judged: plan.judged(),
            configuration: plan.configuration.clone(),
            ledger: Ledger::new(&plan.configuration),
            commands: Commands::default(),
            promises: Promises::new(nodes),
            applied: Applied::new(nodes, &plan.configuration),
            acknowledged: Acknowledged::default(),
            real_time: RealTime::default(),
            reference: Reference::new(),
            pieces: Pieces::default(),
            told: Slot::ZERO,
            flushed: vec![Slot::ZERO; nodes],
            alpha: plan.configuration.alpha(),
        }
    }

    /// Runs the checks at the start of a run.
    pub(crate) fn on_begin_run(&self) -> Verdict {
        self.judge(quorums_meet::check(
            self.ledger.genesis(),
            self.configuration.members().len(),
        ))
    }

    /// Discards a violation if its property is not checked in this run.
    pub(crate) fn judge(&self, verdict: Verdict) -> Verdict {
        match verdict {
            Err(violation) if !self.judged.contains(violation.property) => Ok(()),
            verdict => verdict,
        }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Returns the slot in which a command takes effect.
    pub(crate) fn effect(&self, id: CommandId) -> Option<Slot> {
        self.commands.of(id)?.effect
    }

    /// Returns the leases that the log has expired since the last call.
    pub(crate) fn expired_leases(&mut self) -> Vec<i64> {
        self.reference.expired_leases()
    }

    /// Returns whether any client lease exists.
    pub(crate) fn has_leases(&self) -> bool {
        self.reference.has_leases()
    }

    // ---- processes ----

    /// Records that a node has a new disk, whose incarnation a configuration names.
    pub(crate) fn begin_life(&mut self, host: NodeIndex, life: Incarnation) {
        self.ledger.begin_life(host, life);
        self.promises.begin_life(host);
    }

    /// Checks the promise that a process recovered. Call this only if the node's incarnation is a member.
    pub(crate) fn on_found(&mut self, host: NodeIndex, promised: Ballot) -> Verdict {
        self.judge(self.promises.on_found(host, promised))
    }

    /// Checks the state machine with which a process starts, and returns the number of the process.
    pub(crate) fn on_start(
        &mut self,
        host: NodeIndex,
        machine: &Machine,
    ) -> Result<u64, crate::judge::checker::Violation> {
        self.promises.on_start(host);
        self.applied.on_start(host, machine.applied());
        self.judge(self.applied.on_state(host, machine))?;
        let kept = configurations::on_state(&self.ledger, host, machine.applied(), machine.configurations());
        self.judge(kept)?;
        Ok(self.commands.boot(host))
    }

    /// Checks a write that a process issues.
    pub(crate) fn on_write(&mut self, who: MemberId, write: &Write, tally: &mut Tally) -> Verdict {
        let host = NodeIndex::of(who.node);
        self.judge(membership::on_write(&self.ledger, who, write))?;
        for record in &write.records {
            let verdict = self.promises.on_record(host, record);
            self.judge(verdict)?;
            if let Record::Configurations(known) = record {
                self.judge(configurations::check(&self.ledger, host, known))?;
            }
            self.judge(claims::on_record(&self.ledger, host, record))?;
            if let Record::Voted { slot, ballot, value } = record {
                let new = self.on_proposal(*slot, *ballot, value, tally)?;
                let own = ballot.leader == host.node();
                self.judge(foreign_vote(host, *slot, *ballot, value, new && !own))?;
            }
        }
        Ok(())
    }

    /// Checks a record that has become durable. `store` already contains it, and `chosen` is the disk's previous chosen
    /// prefix.
    pub(crate) fn on_durable(
        &mut self,
        host: NodeIndex,
        record: &Record,
        store: &Store,
        chosen: Slot,
        tally: &mut Tally,
    ) -> Verdict {
        self.promises.on_durable(host, record);
        match record {
            Record::Voted { slot, ballot, value } => {
                let vote = self.ledger.vote(host, *slot, *ballot, value);
                let contradicted = matches!(vote, Vote::Contradicted);
                self.judge(agreement::check(&self.ledger, *slot, *ballot, value, contradicted))?;
                if matches!(vote, Vote::Chosen) {
                    self.on_chosen(*slot, value, tally)?;
                }
            }
            Record::Chosen(slot) => {
                self.judge(claims::on_durable_prefix(&self.ledger, host, store, chosen, *slot))?;
            }
            Record::Promised(_) | Record::Learned { .. } | Record::Configurations(_) | Record::Heard(_) => {}
        }
        Ok(())
    }

    fn on_chosen(&mut self, slot: Slot, value: &Value, tally: &mut Tally) -> Verdict {
        let others = self
            .ledger
            .slot(slot)
            .is_some_and(|facts| facts.proposals.iter().any(|known| !same(&known.value, value)));
        if others {
            tally.coverage.hit(CoveragePoint::Superseded);
        }
        self.judge(chosen_stays::check(&self.ledger, slot))?;
        let verdict = one_effect::on_chosen(&mut self.commands, slot, value);
        self.judge(verdict)?;
        while self.told < self.ledger.chosen_prefix() {
            self.told = self.told.next();
            if let Some(Value::Commands(batch)) = self.ledger.chosen(self.told) {
                for command in batch.iter() {
                    let Some(reply) = self.reference.apply(self.told, command.id, &command.payload) else {
                        tally.coverage.hit(CoveragePoint::ChosenAgain);
                        continue;
                    };
                    if let Some(facts) = self.commands.of_mut(command.id) {
                        (facts.effect, facts.reply) = (Some(self.told), Some(reply));
                    }
                }
            }
        }
        self.applied.follow(&self.ledger);
        let (expected, found) = (self.reference.revision(), self.applied.revision());
        self.judge(one_effect::on_prefix(self.told, expected, found))
    }

    /// Records and checks a value that is proposed or voted for. Returns true if it is new in this ballot and slot.
    fn on_proposal(
        &mut self,
        slot: Slot,
        ballot: Ballot,
        value: &Value,
        tally: &mut Tally,
    ) -> Result<bool, crate::judge::checker::Violation> {
        if !self.ledger.propose(slot, ballot, value) {
            return Ok(false);
        }
        let fresh = self.count_proposal(slot, ballot, value, tally);
        self.judge(one_value::check(&self.ledger, slot, ballot))?;
        self.judge(chosen_stays::check(&self.ledger, slot))?;
        if fresh {
            self.judge(validity::check(&self.commands, &self.ledger, slot, value))?;
            let verdict = one_effect::on_proposal(&mut self.commands, ballot, value);
            self.judge(verdict)?;
        }
        self.judge(adoption::check(&self.ledger, slot, ballot, value))?;
        Ok(true)
    }

    /// Counts the coverage points of a proposal. Returns true if no lower ballot has proposed the value in this slot.
    fn count_proposal(&self, slot: Slot, ballot: Ballot, value: &Value, tally: &mut Tally) -> bool {
        let Some(facts) = self.ledger.slot(slot) else {
            return true;
        };
        let lower = facts.proposals.iter().filter(|known| known.ballot < ballot);
        let recovered = lower.clone().any(|known| same(&known.value, value));
        let conflict = lower
            .clone()
            .any(|known| !same(&known.value, value) && !known.voters.is_empty());
        if recovered {
            tally.coverage.hit(CoveragePoint::Recovered);
        }
        if recovered && conflict {
            tally.coverage.hit(CoveragePoint::ConflictRecovered);
        }
        match value {
            Value::Noop if !recovered => tally.coverage.hit(CoveragePoint::HoleFilled),
            Value::Commands(batch) if batch.len() > 1 => tally.coverage.hit(CoveragePoint::Batched),
            _ => {}
        }
        !recovered
    }

    // ---- messages ----

    /// Checks a message sent by process `boot` of a node whose disk holds `store`.
    pub(crate) fn on_send(
        &mut self,
        host: NodeIndex,
        boot: u64,
        envelope: &Envelope,
        store: &Store,
        tally: &mut Tally,
    ) -> Verdict {
        let message = &envelope.message;
        self.judge(membership::on_send(&self.ledger, envelope.from, envelope.to, message))?;
        let (durable, asked) = (self.promises.durable(host), self.promises.asked(host));
        let verdict = ballots::check(&mut self.ledger, host, boot, durable, message);
        self.judge(verdict)?;
        let verdict = evidence::check(&mut self.ledger, host, message, store, durable, asked);
        self.judge(verdict)?;
        if let Message::Accept(message::Accept {
            ballot, slot, value, ..
        }) = message
        {
            self.on_proposal(*slot, *ballot, value, tally)?;
        }
        if let Message::ForwardRefused(message::ForwardRefused {
            ballot,
            boot,
            sequences,
            ..
        }) = message
        {
            let (origin, boot) = (envelope.to.node, *boot);
            let ids = sequences.iter().map(|sequence| CommandId {
                origin,
                boot,
                sequence: *sequence,
            });
            let verdict = one_effect::on_returned(&mut self.commands, *ballot, ids);
            self.judge(verdict)?;
        }
        self.judge(claims::on_send(&self.ledger, host, message))?;
        self.judge(window::on_send(host, message, self.alpha))?;
        self.judge(floor::on_send(host, message, &self.flushed, self.ledger.always()))
    }

    // ---- state machines ----

    /// Checks an entry that a process is told to apply.
    pub(crate) fn on_apply(&mut self, host: NodeIndex, entry: &Entry) -> Verdict {
        let verdict = self.applied.on_apply(&self.ledger, host, entry);
        self.judge(verdict)
    }

    /// Checks a state machine after it has applied entries.
    pub(crate) fn on_state(&self, host: NodeIndex, machine: &Machine) -> Verdict {
        self.judge(self.applied.on_state(host, machine))
    }

    /// Checks at the end of a run that state machines at the same slot are byte-identical.
    pub(crate) fn compare<'m>(&self, machines: impl Iterator<Item = (NodeIndex, &'m Machine)>) -> Verdict {
        let expected = self.applied.bits();
        for (host, machine) in machines {
            self.judge(same_bits::check(host, machine.applied(), machine.bits(), expected))?;
        }
        Ok(())
    }

    /// Records that a state machine is durable up to `slot`. The recorded slot never decreases: if the state is
    /// restored from a backup, the journal still has the later slots.
    pub(crate) fn on_flushed(&mut self, host: NodeIndex, slot: Slot) {
        let flushed = &mut self.flushed[host.index()];
        *flushed = slot.max(*flushed);
    }

    /// Checks a request to trim a journal.
    pub(crate) fn on_trim(&self, host: NodeIndex, slot: Slot, flushed: Slot) -> Verdict {
        self.judge(floor::on_trim(host, slot, flushed))
    }

    /// I21: checks that a snapshot piece equals the same piece of other snapshots of that slot.
    pub(crate) fn on_piece(&mut self, host: NodeIndex, slot: Slot, number: u64, payload: &[u8]) -> Verdict {
        let verdict = self.pieces.on_piece(host, slot, number, payload);
        self.judge(verdict)
    }

    // ---- clients ----

    /// Returns the slot after which an operation that begins now must be ordered.
    pub(crate) fn on_begin(&self) -> Slot {
        self.real_time.begin()
    }

    /// Registers a request at a process and returns its ID. `command` is `None` for a read.
    pub(crate) fn on_request(&mut self, boot: u64, command: Option<CommandFacts>) -> RequestId {
        self.commands.request(boot, command)
    }

    /// Records that all configurations before `epoch` are retired.
    pub(crate) fn on_retired(&mut self, epoch: Epoch) {
        self.ledger.retire(epoch);
    }

    /// Records that an administrator requested a configuration.
    pub(crate) fn on_asked(&mut self, configuration: &Configuration) {
        self.ledger.ask(configuration);
    }

    /// Checks the reply `told` to a successful write. `held` are the nodes that have the write on disk, or had it on a
    /// disk that was lost.
    pub(crate) fn on_done(&mut self, id: CommandId, told: &Reply, begun: Slot, held: NodeSet) -> Verdict {
        let Some(facts) = self.commands.of_mut(id) else {
            return Ok(());
        };
        facts.fate = Fate::Done;
        let (op, slot, reply) = (facts.op, facts.effect, facts.reply.take());
        self.judge(witness::on_done(op, told, reply.as_ref()))?;
        let verdict = self
            .acknowledged
            .on_done(&self.ledger, slot, held, &format_args!("write {}", op.0));
        self.judge(verdict)?;
        let verdict = self.real_time.on_done(op, slot.unwrap_or_default(), begun);
        self.judge(verdict)
    }

    /// Checks a command whose client is told that it was definitely not applied.
    pub(crate) fn on_refused(&mut self, id: CommandId) -> Verdict {
        let verdict = one_effect::on_refused(&mut self.commands, id);
        self.judge(verdict)
    }

    /// Records that a client does not know the outcome of its command.
    pub(crate) fn on_unknown(&mut self, id: CommandId, tally: &mut Tally) {
        if let Some(facts) = self.commands.of_mut(id) {
            facts.fate = Fate::Unknown;
            tally.coverage.hit(CoveragePoint::Unknown);
            if facts.chosen.is_some() {
                tally.coverage.hit(CoveragePoint::UnknownDone);
            }
        }
    }

    /// Checks the result of a read.
    pub(crate) fn on_read(&mut self, op: OpId, query: &Query, slot: Slot, found: &Found, begun: Slot) -> Verdict {
        let verdict = self.real_time.on_read(op, slot, begun);
        self.judge(verdict)?;
        self.judge(witness::on_read(&self.reference, op, query, slot, found))
    }

    /// Returns the reference store, which has applied the chosen log.
    pub(crate) fn reference(&self) -> &Reference {
        &self.reference
    }

    /// Checks that all acknowledged writes are still durable. Called after a disk fault and at the end of a run.
    pub(crate) fn audit(&self, holders: impl Fn(Slot) -> NodeSet) -> Verdict {
        self.judge(self.acknowledged.audit(&self.ledger, holders))
    }
}

/// I4 for votes: an acceptor votes only for a value that the ballot's leader has proposed.
fn foreign_vote(host: NodeIndex, slot: Slot, ballot: Ballot, value: &Value, unheard_of: bool) -> Verdict {
    ensure!(
        !unheard_of,
        OneValue,
        "{host} votes for {value:?} in slot {slot}, which the leader of {ballot} never proposed there"
    );
    Ok(())
}
