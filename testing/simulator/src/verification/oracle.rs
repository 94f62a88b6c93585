//! The test oracle: observes every event of every node, records the facts, and calls the checkers that the event
//! concerns.

use std::sync::Arc;

use paxos::effect::Write;
use paxos::wire::{Envelope, Message};
use paxos::{Ballot, CommandId, Entry, MemberId, Record, RequestId, Slot, Value, message};
use quorum::{Configuration, Epoch, Incarnation, NodeSet};
use storage::machine::Keyspaces;
use storage::machine::reply::CommandResult as Reply;

use crate::node_index::NodeIndex;
use crate::plan::swarm::{Plan, PropertySet};
use crate::verification::checker::acknowledged::AcknowledgedWrites;
use crate::verification::checker::applied::AppliedChecker;
use crate::verification::checker::late_writes::{self, LateWriteChecker};
use crate::verification::checker::promises::PromiseChecker;
use crate::verification::checker::real_time::RealTimeChecker;
use crate::verification::checker::snapshot_chunks::SnapshotChunks;
use crate::verification::checker::{
    CheckResult, adoption, agreement, ballots, chosen_stays, claims, configurations, ensure, evidence, exactly_once,
    identical_state, membership, one_value, quorum_intersection, replies, trimming, validity, window,
};
use crate::verification::commands::{CommandFacts, CommandOutcome, CommandRegistry};
use crate::verification::coverage::{CoveragePoint, RunCounters};
use crate::verification::ledger::{Ledger, VoteEffect, same_value};
use crate::verification::reference::ReferenceStore;
use crate::world::machine::SimulatedStateMachine;
use crate::world::store::JournalContents;
use crate::world::workload::{OpId, Query, QueryResult};

/// The recorded facts of a run, and the state of all checkers.
pub(crate) struct Oracle {
    checked: PropertySet,
    configuration: Configuration,
    ledger: Ledger,
    commands: CommandRegistry,
    promises: PromiseChecker,
    applied: AppliedChecker,
    acknowledged: AcknowledgedWrites,
    real_time: RealTimeChecker,
    /// `None` in the runs of mutants that omit L13.
    late_writes: Option<LateWriteChecker>,
    reference: ReferenceStore,
    chunks: SnapshotChunks,
    /// The last slot that the reference store has applied.
    reference_slot: Slot,
    /// The durable slot of each node's state machine.
    flushed: Vec<Slot>,
    /// The window α: the number of slots above its chosen prefix in which a leader may propose.
    alpha: u64,
    /// The nodes whose votes and messages no longer count, because a recovery has gone on without them.
    excluded: NodeSet,
}

impl Oracle {
    pub(crate) fn new(plan: &Plan) -> Oracle {
        let nodes = plan.nodes();
        Oracle {
            checked: plan.checked_properties(),
            configuration: plan.configuration.clone(),
            ledger: Ledger::new(plan.genesis(), nodes),
            commands: CommandRegistry::default(),
            promises: PromiseChecker::new(nodes),
            applied: AppliedChecker::new(nodes, plan.genesis()),
            acknowledged: AcknowledgedWrites::default(),
            real_time: RealTimeChecker::default(),
            late_writes: (!plan.omits_hiding_rules).then(LateWriteChecker::default),
            reference: ReferenceStore::new(),
            chunks: SnapshotChunks::default(),
            reference_slot: Slot::ZERO,
            flushed: vec![Slot::ZERO; nodes],
            alpha: plan.configuration.alpha(),
            excluded: NodeSet::EMPTY,
        }
    }

    /// Runs the checks at the start of a run.
    pub(crate) fn on_begin_run(&self) -> CheckResult {
        self.filter(quorum_intersection::check(
            self.ledger.genesis(),
            self.configuration.members().len(),
        ))
    }

    /// Discards a violation if its property is not checked in this run.
    pub(crate) fn filter(&self, verdict: CheckResult) -> CheckResult {
        match verdict {
            Err(violation) if !self.checked.contains(violation.property) => Ok(()),
            verdict => verdict,
        }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Returns the keyspace catalogue after the chosen prefix.
    pub(crate) fn keyspaces(&self) -> Arc<Keyspaces> {
        self.applied.keyspaces()
    }

    /// Returns the slot in which a command takes effect.
    pub(crate) fn effect(&self, id: CommandId) -> Option<Slot> {
        self.commands.get(id)?.effect
    }

    /// Returns the leases whose expiry has been chosen since the last call.
    pub(crate) fn expired_leases(&mut self) -> Vec<i64> {
        self.reference.expired_leases()
    }

    /// Returns whether any client lease exists.
    pub(crate) fn has_leases(&self) -> bool {
        self.reference.has_leases()
    }

    // ---- processes ----

    /// Records that a node starts on a new disk, as an incarnation that has been added to a configuration.
    pub(crate) fn begin_incarnation(&mut self, host: NodeIndex, life: Incarnation) {
        self.ledger.begin_incarnation(host, life);
        self.promises.begin_incarnation(host);
    }

    /// Checks the promise that a process recovered. Call this only if the node's incarnation is a member.
    pub(crate) fn on_recovered(&mut self, host: NodeIndex, promised: Ballot) -> CheckResult {
        self.filter(self.promises.on_recovered(host, promised))
    }

    /// Checks the number and the state with which a process starts. Returns its position in the order of all starts.
    pub(crate) fn on_start(
        &mut self,
        host: NodeIndex,
        number: u64,
        machine: &SimulatedStateMachine,
    ) -> Result<u64, crate::verification::checker::Violation> {
        self.promises.on_start(host);
        self.applied.on_start(host, machine.applied());
        self.filter(self.applied.on_state(host, machine))?;
        let kept = configurations::on_state(&self.ledger, host, machine.applied(), machine.configurations());
        self.filter(kept)?;
        self.filter(self.commands.check_process_number(host, number))?;
        Ok(self.register_process(host, number))
    }

    /// Registers a process whose commands carry `number`. Returns its position in the order of all starts.
    pub(crate) fn register_process(&mut self, host: NodeIndex, number: u64) -> u64 {
        self.commands.register_process(host, number)
    }

    /// Returns how many processes have started.
    pub(crate) fn processes(&self) -> u64 {
        self.commands.processes()
    }

    /// Checks a write that a process issues.
    pub(crate) fn on_write(&mut self, who: MemberId, write: &Write, tally: &mut RunCounters) -> CheckResult {
        let host = NodeIndex::of(who.node);
        if self.excluded.contains(host.0) {
            return Ok(());
        }
        self.filter(membership::on_write(&self.ledger, who, write))?;
        for record in &write.records {
            let verdict = self.promises.on_record(host, record);
            self.filter(verdict)?;
            if let Record::Configurations(known) = record {
                self.filter(configurations::check(&self.ledger, host, known))?;
            }
            self.filter(claims::on_record(&self.ledger, host, record))?;
            if let Record::Voted { slot, ballot, value } = record {
                let new = self.on_proposal(*slot, *ballot, value, tally)?;
                let own = ballot.leader == host.node();
                self.filter(check_vote_was_proposed(host, *slot, *ballot, value, new && !own))?;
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
        store: &JournalContents,
        chosen: Slot,
        tally: &mut RunCounters,
    ) -> CheckResult {
        self.promises.on_durable(host, record);
        if self.excluded.contains(host.0) {
            return Ok(());
        }
        match record {
            Record::Voted { slot, ballot, value } => {
                let vote = self.ledger.vote(host, *slot, *ballot, value);
                let contradicted = matches!(vote, VoteEffect::Contradicted);
                self.filter(agreement::check(&self.ledger, *slot, *ballot, value, contradicted))?;
                if matches!(vote, VoteEffect::Chosen) {
                    if let Some(checker) = &mut self.late_writes {
                        let starts = self.ledger.configurations().skip(1).map(|(start, _)| start);
                        checker.on_chosen(*ballot, starts.filter(|start| start <= slot).max().unwrap_or_default());
                    }
                    self.on_chosen(*slot, value, tally)?;
                }
            }
            Record::Chosen(slot) => {
                self.filter(claims::on_durable_prefix(&self.ledger, host, store, chosen, *slot))?;
            }
            Record::Promised(_) | Record::Learned { .. } | Record::Configurations(_) | Record::Heard(_) => {}
        }
        Ok(())
    }

    fn on_chosen(&mut self, slot: Slot, value: &Value, tally: &mut RunCounters) -> CheckResult {
        let others = self
            .ledger
            .slot(slot)
            .is_some_and(|facts| facts.proposals.iter().any(|known| !same_value(&known.value, value)));
        if others {
            tally.coverage.hit(CoveragePoint::Superseded);
        }
        self.filter(chosen_stays::check(&self.ledger, slot))?;
        let verdict = exactly_once::on_chosen(&mut self.commands, slot, value);
        self.filter(verdict)?;
        self.apply_chosen(tally)
    }

    /// Continues with a recovered log, which has `values` after the slot `kept`, and excludes the `lost` nodes.
    pub(crate) fn follow_recovery(
        &mut self,
        kept: Slot,
        values: Vec<Value>,
        lost: NodeSet,
        tally: &mut RunCounters,
    ) -> CheckResult {
        if kept < self.ledger.chosen_prefix() {
            self.applied = AppliedChecker::new(self.flushed.len(), &self.configuration);
            (self.reference, self.reference_slot) = (ReferenceStore::new(), Slot::ZERO);
            (self.acknowledged, self.chunks) = Default::default();
            self.real_time.forget_after(kept);
        }
        self.late_writes = self.late_writes.take().map(|_| LateWriteChecker::default());
        self.excluded = lost;
        self.ledger.replace_after(kept, values);
        self.apply_chosen(tally)
    }

    /// Records that the lost nodes run only on new disks from now on.
    pub(crate) fn readmit_lost(&mut self) {
        self.excluded = NodeSet::EMPTY;
    }

    /// Applies the chosen prefix to the reference store and to the checker's state machine.
    fn apply_chosen(&mut self, tally: &mut RunCounters) -> CheckResult {
        while self.reference_slot < self.ledger.chosen_prefix() {
            self.reference_slot = self.reference_slot.next();
            if let Some(Value::Commands(batch)) = self.ledger.chosen(self.reference_slot) {
                for command in batch.iter() {
                    let Some(reply) = self.reference.apply(self.reference_slot, command.id, &command.payload) else {
                        tally.coverage.hit(CoveragePoint::ChosenAgain);
                        continue;
                    };
                    if let Some(facts) = self.commands.get_mut(command.id) {
                        (facts.effect, facts.reply) = (Some(self.reference_slot), Some(reply));
                    }
                }
            }
        }
        self.applied.follow(&self.ledger);
        let (expected, found) = (self.reference.revision(), self.applied.revision());
        self.filter(exactly_once::on_prefix(self.reference_slot, expected, found))
    }

    /// Records and checks a value that is proposed or voted for. Returns true if it is new in this ballot and slot.
    fn on_proposal(
        &mut self,
        slot: Slot,
        ballot: Ballot,
        value: &Value,
        tally: &mut RunCounters,
    ) -> Result<bool, crate::verification::checker::Violation> {
        if !self.ledger.propose(slot, ballot, value) {
            return Ok(false);
        }
        let fresh = self.count_proposal(slot, ballot, value, tally);
        self.filter(one_value::check(&self.ledger, slot, ballot))?;
        self.filter(chosen_stays::check(&self.ledger, slot))?;
        if fresh {
            self.filter(validity::check(&self.commands, &self.ledger, slot, value))?;
            let verdict = exactly_once::on_proposal(&mut self.commands, ballot, value);
            self.filter(verdict)?;
            if let Value::Commands(batch) = value {
                let own = batch
                    .iter()
                    .map(|command| command.id)
                    .filter(|id| id.origin == ballot.leader);
                self.filter(late_writes::on_sent(&self.commands, own))?;
            }
            if let Some(checker) = self.late_writes.as_mut().filter(|_| *value != Value::Noop) {
                let verdict = checker.on_new_value(ballot, slot);
                self.filter(verdict)?;
            }
        }
        self.filter(adoption::check(&self.ledger, slot, ballot, value))?;
        Ok(true)
    }

    /// Counts the coverage points of a proposal. Returns true if no lower ballot has proposed the value in this slot.
    fn count_proposal(&self, slot: Slot, ballot: Ballot, value: &Value, tally: &mut RunCounters) -> bool {
        let Some(facts) = self.ledger.slot(slot) else {
            return true;
        };
        let lower = facts.proposals.iter().filter(|known| known.ballot < ballot);
        let recovered = lower.clone().any(|known| same_value(&known.value, value));
        let conflict = lower
            .clone()
            .any(|known| !same_value(&known.value, value) && !known.voters.is_empty());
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
        store: &JournalContents,
        tally: &mut RunCounters,
    ) -> CheckResult {
        if self.excluded.contains(host.0) {
            return Ok(());
        }
        let message = &envelope.message;
        self.filter(membership::on_send(&self.ledger, envelope.from, envelope.to, message))?;
        let (durable, asked) = (self.promises.durable(host), self.promises.issued(host));
        let verdict = ballots::check(&mut self.ledger, host, boot, durable, message);
        self.filter(verdict)?;
        let verdict = evidence::check(&mut self.ledger, host, message, store, durable, asked);
        self.filter(verdict)?;
        if let Message::Accept(message::Accept {
            ballot, slot, value, ..
        }) = message
        {
            self.on_proposal(*slot, *ballot, value, tally)?;
        }
        if let Message::ReadIndexReply(message::ReadIndexReply { result: Ok(prefix), .. }) = message
            && let Some(checker) = &mut self.late_writes
        {
            let verdict = checker.on_answer(asked, *prefix);
            self.filter(verdict)?;
        }
        if let Message::Forward(forward) = message {
            self.filter(late_writes::on_sent(
                &self.commands,
                forward.commands.iter().map(|command| command.id),
            ))?;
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
            let verdict = exactly_once::on_returned(&mut self.commands, *ballot, ids);
            self.filter(verdict)?;
        }
        self.filter(claims::on_send(&self.ledger, host, message))?;
        self.filter(window::on_send(host, message, self.alpha))?;
        self.filter(trimming::on_send(
            host,
            message,
            &self.flushed,
            self.ledger.permanent_members(),
        ))
    }

    // ---- state machines ----

    /// Checks an entry that a process is told to apply.
    pub(crate) fn on_apply(&mut self, host: NodeIndex, entry: &Entry) -> CheckResult {
        let verdict = self.applied.on_apply(&self.ledger, host, entry);
        self.filter(verdict)
    }

    /// Checks a state machine after it has applied entries.
    pub(crate) fn on_state(&self, host: NodeIndex, machine: &SimulatedStateMachine) -> CheckResult {
        self.filter(self.applied.on_state(host, machine))
    }

    /// Checks at the end of a run that state machines at the same slot are byte-identical.
    pub(crate) fn compare<'m>(
        &self,
        machines: impl Iterator<Item = (NodeIndex, &'m SimulatedStateMachine)>,
    ) -> CheckResult {
        let expected = self.applied.tables_digest();
        for (host, machine) in machines {
            self.filter(identical_state::check(
                host,
                machine.applied(),
                machine.tables_digest(),
                expected,
            ))?;
        }
        Ok(())
    }

    /// Records that a state machine is durable up to `slot`. The recorded slot does not decrease even if the state is
    /// restored from a backup, because the journal still has the later slots.
    pub(crate) fn on_flushed(&mut self, host: NodeIndex, slot: Slot) {
        let flushed = &mut self.flushed[host.index()];
        *flushed = slot.max(*flushed);
    }

    /// Checks a request to trim a journal.
    pub(crate) fn on_trim(&self, host: NodeIndex, slot: Slot, flushed: Slot) -> CheckResult {
        self.filter(trimming::on_trim(host, slot, flushed))
    }

    /// I21: checks that a snapshot chunk equals the same chunk of other snapshots of that slot.
    pub(crate) fn on_chunk(&mut self, host: NodeIndex, slot: Slot, number: u64, payload: &[u8]) -> CheckResult {
        let verdict = self.chunks.on_chunk(host, slot, number, payload);
        self.filter(verdict)
    }

    // ---- clients ----

    /// Returns the slot after which an operation that begins now must be ordered.
    pub(crate) fn on_begin(&self) -> Slot {
        self.real_time.begin()
    }

    /// Registers a request at a process and returns its ID. `command` is `None` for a read.
    pub(crate) fn on_request(&mut self, boot: u64, command: Option<CommandFacts>) -> RequestId {
        self.commands.register_request(boot, command)
    }

    /// Records that all configurations before `epoch` are retired.
    pub(crate) fn on_retired(&mut self, epoch: Epoch) {
        self.ledger.retire(epoch);
    }

    /// Records that an administrator requested a configuration.
    pub(crate) fn on_change_requested(&mut self, configuration: &Configuration) {
        self.ledger.on_requested(configuration);
    }

    /// Checks the reply that a client received for a successful write. `held` are the nodes that have the write on
    /// disk, or had it on a disk that was lost.
    pub(crate) fn on_done(&mut self, id: CommandId, reference_slot: &Reply, begun: Slot, held: NodeSet) -> CheckResult {
        let Some(facts) = self.commands.get_mut(id) else {
            return Ok(());
        };
        facts.outcome = CommandOutcome::Done;
        let (op, slot, reply) = (facts.op, facts.effect, facts.reply.take());
        self.filter(replies::on_done(op, reference_slot, reply.as_ref()))?;
        let verdict = self
            .acknowledged
            .on_done(&self.ledger, slot, held, &format_args!("write {}", op.0));
        self.filter(verdict)?;
        let verdict = self.real_time.on_done(op, slot.unwrap_or_default(), begun);
        self.filter(verdict)
    }

    /// Checks a command whose client is told that it was definitely not applied.
    pub(crate) fn on_refused(&mut self, id: CommandId) -> CheckResult {
        let verdict = exactly_once::on_refused(&mut self.commands, id);
        self.filter(verdict)
    }

    /// Records that a node has been told that the client of a command has gone.
    pub(crate) fn on_cancelled(&mut self, id: CommandId) {
        if let Some(facts) = self.commands.get_mut(id) {
            facts.is_cancelled = true;
        }
    }

    /// Records that a client does not know the outcome of its command.
    pub(crate) fn on_unknown(&mut self, id: CommandId, tally: &mut RunCounters) {
        if let Some(facts) = self.commands.get_mut(id) {
            facts.outcome = CommandOutcome::Unknown;
            tally.coverage.hit(CoveragePoint::Unknown);
            if facts.chosen.is_some() {
                tally.coverage.hit(CoveragePoint::UnknownDone);
            }
        }
    }

    /// Checks the result of a read.
    pub(crate) fn on_read(
        &mut self,
        op: OpId,
        query: &Query,
        slot: Slot,
        found: &QueryResult,
        begun: Slot,
    ) -> CheckResult {
        let verdict = self.real_time.on_read(op, slot, begun);
        self.filter(verdict)?;
        self.filter(replies::on_read(&self.reference, op, query, slot, found))
    }

    /// Returns the reference store, which has applied the chosen log.
    pub(crate) fn reference(&self) -> &ReferenceStore {
        &self.reference
    }

    /// Checks that all acknowledged writes are still durable. Called after a disk fault and at the end of a run.
    pub(crate) fn audit(&self, holders: impl Fn(Slot) -> NodeSet) -> CheckResult {
        self.filter(self.acknowledged.audit(&self.ledger, holders))
    }
}

/// I4 for votes: an acceptor votes only for a value that the ballot's leader has proposed.
fn check_vote_was_proposed(
    host: NodeIndex,
    slot: Slot,
    ballot: Ballot,
    value: &Value,
    unheard_of: bool,
) -> CheckResult {
    ensure!(
        !unheard_of,
        OneValue,
        "{host} votes for {value:?} in slot {slot}, which the leader of {ballot} never proposed there"
    );
    Ok(())
}
