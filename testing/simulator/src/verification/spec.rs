//! Records a run as a trace for `paxos/spec/Trace.tla`, which validates it against the model step by step.
//!
//! The trace contains only events at the replica's interface: issued writes, durable writes, and messages sent and
//! received. The chosen prefix has no event of its own. It is recorded as soon as a message or write of the node
//! reveals it.
//!
//! The model has neither new disks nor snapshots, so a trace ends when a leader proposes a new incarnation or a node
//! requests a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use paxos::effect::Write;
use paxos::wire::Message;
use paxos::{Ballot, Event as ReplicaEvent, LeaseRelease, Record, Slot, Value, Vote, WriteId, message};
use quorum::{Configuration, Incarnation, NodeSet, Phase, QuorumSystem};

use crate::node_index::NodeIndex;
use crate::verification::ledger::same_value;

/// The model represents a ballot as one number: its round times this constant, plus its leader.
const BALLOTS_PER_ROUND: u64 = 16;

/// The trace of a run for the TLA+ model.
pub(crate) struct TlaTrace {
    lines: Vec<String>,
    limit: usize,
    values: Vec<Value>,
    ballots: BTreeSet<u64>,
    last_slot: Slot,
    /// Each node's last known chosen prefix.
    chosen: Vec<Slot>,
    /// Each node's writes that are in the trace but not yet durable.
    queued: Vec<BTreeSet<WriteId>>,
    /// During a crash, the number of queued writes that reached the disk.
    dying: Option<usize>,
    change: ChangeCoverage,
}

/// The steps of configuration changes that a trace contains.
#[derive(Default)]
struct ChangeCoverage {
    /// The first slot that a new configuration governs.
    from: Option<Slot>,
    /// R3: whether a leader has opened a configuration during its term.
    opened: bool,
    /// The nodes that have issued a write with a new configuration.
    recorders: NodeSet,
    /// Whether one of those nodes has restarted afterwards.
    restarted: bool,
    /// Whether a new configuration has chosen a value after that restart.
    committed: bool,
}

impl TlaTrace {
    /// Creates an empty trace for `nodes` nodes that records at most `limit` steps.
    pub(crate) fn new(nodes: usize, limit: usize) -> TlaTrace {
        TlaTrace {
            lines: Vec::new(),
            limit,
            values: Vec::new(),
            ballots: BTreeSet::new(),
            last_slot: Slot(1),
            chosen: vec![Slot::ZERO; nodes],
            queued: vec![BTreeSet::new(); nodes],
            dying: None,
            change: ChangeCoverage::default(),
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.lines.len() >= self.limit
    }

    /// Returns whether the trace contains a change that takes effect: a leader opens the new configuration, a node that
    /// knows it restarts, and then a value is chosen under it.
    pub(crate) fn has_change(&self) -> bool {
        self.change.opened && self.change.committed
    }

    fn end(&mut self) {
        self.limit = self.lines.len();
    }

    fn record(&mut self, host: NodeIndex, kind: &str, fields: &str) {
        let line = format!("[e |-> \"{kind}\", n |-> {}{fields}]", host.node());
        // A broadcast produces the same line once per receiver, so consecutive duplicates are dropped. Writes and syncs
        // are exempt, because identical ones are separate steps of the model.
        let is_repeated = !matches!(kind, "write" | "persist") && self.lines.last() == Some(&line);
        if !self.is_full() && !is_repeated {
            self.lines.push(line);
        }
    }

    // ---- outputs of a replica ----

    /// Records a write that a process issues.
    pub(crate) fn on_write(&mut self, host: NodeIndex, write: &Write) {
        let (mut promised, mut prefix) = (0, Slot::ZERO);
        let mut log = BTreeMap::new();
        let mut newest = String::new();
        for record in &write.records {
            match record {
                Record::Promised(ballot) => promised = self.ballot(*ballot),
                Record::Voted { slot, ballot, value } => {
                    let entry = self.entry(self.number(*ballot), value);
                    log.insert(self.slot(*slot), entry);
                }
                Record::Learned { slot, value } => {
                    let entry = self.entry(0, value);
                    log.insert(self.slot(*slot), entry);
                }
                Record::Chosen(chosen) => prefix = *chosen,
                Record::Configurations(known) => {
                    self.change.recorders.insert(host.0);
                    newest = format!("{}, {}", known.newest().epoch().0, known.newest_from());
                }
                // The model's disks never lose synced data, so it needs no watermarks.
                Record::Heard(_) => {}
            }
        }
        let mut then = BTreeSet::new();
        for envelope in &write.then {
            self.observe_prefix(host, &envelope.message);
            then.extend(self.message(host, &envelope.message));
        }
        self.advance_prefix(host, prefix);
        let asks_again = matches!(write.then.first(), Some(first) if matches!(first.message, Message::Prepare(_)));
        let is_empty = write.records.iter().all(|record| matches!(record, Record::Heard(_)));
        if is_empty && (then.is_empty() || asks_again) {
            return;
        }
        self.queued[host.index()].insert(write.id);
        let then: Vec<_> = then.into_iter().collect();
        let fields = format!(
            ", promised |-> {promised}, log |-> {}, prefix |-> {prefix}, newest |-> <<{newest}>>, then |-> {{{}}}",
            tla_function(&log),
            then.join(", ")
        );
        self.record(host, "write", &fields);
    }

    /// Records a message that a node sends.
    pub(crate) fn on_send(&mut self, host: NodeIndex, message: &Message) {
        self.observe_prefix(host, message);
        if let Message::Accept(message::Accept {
            ballot, slot, value, ..
        }) = message
        {
            let (ballot, slot, value) = (self.ballot(*ballot), self.slot(*slot), self.value(value));
            self.record(
                host,
                "accept",
                &format!(", b |-> {ballot}, s |-> {slot}, v |-> {value}"),
            );
        }
        match message {
            Message::Accept(message::Accept { ballot, chosen, .. })
            | Message::Commit(message::Commit { ballot, chosen })
            | Message::Heartbeat(message::Heartbeat { ballot, chosen, .. })
            | Message::HandOver(message::HandOver {
                release: LeaseRelease { ballot, .. },
                chosen,
            }) => {
                let ballot = self.ballot(*ballot);
                self.record(host, "announce", &format!(", b |-> {ballot}, p |-> {chosen}"));
            }
            Message::Chosen(message::Chosen { from, values, .. }) => {
                let mut slot = *from;
                for value in values {
                    let (s, v) = (self.slot(slot), self.value(value));
                    self.record(host, "serve", &format!(", s |-> {s}, v |-> {v}"));
                    slot = slot.next();
                }
            }
            Message::AskSnapshot(_) => self.end(),
            _ => {}
        }
        if let Some(message) = self.message(host, message) {
            self.record(host, "send", &format!(", m |-> {message}"));
        }
    }

    /// Records a message that a process receives.
    pub(crate) fn on_receive(&mut self, host: NodeIndex, from: NodeIndex, message: &Message) {
        if matches!(message, Message::Promise(_) | Message::Accepted(_))
            && let Some(message) = self.message(from, message)
        {
            self.record(host, "hear", &format!(", m |-> {message}"));
        }
    }

    /// Records an event that a replica reports. `chosen` is the replica's current chosen prefix.
    pub(crate) fn on_event(&mut self, host: NodeIndex, record: &ReplicaEvent, chosen: Slot) {
        if self.is_full() {
            return;
        }
        match record {
            ReplicaEvent::Leading(_) => {
                self.advance_prefix(host, chosen);
                self.record(host, "lead", "");
            }
            ReplicaEvent::ChosenAt { slot, .. } => {
                self.change.committed |= self.change.restarted && self.change.from.is_some_and(|from| from <= *slot);
                self.record(host, "chosen", &format!(", s |-> {slot}"));
            }
            ReplicaEvent::ChangeChosen { slot, from, .. } => {
                self.change.from.get_or_insert(*from);
                self.advance_prefix(host, *slot);
            }
            ReplicaEvent::ConfigurationOpened { .. } => self.change.opened = true,
            ReplicaEvent::SteppedDown { .. } | ReplicaEvent::Overtaken { .. } => self.record(host, "yield", ""),
            _ => {}
        }
    }

    // ---- events of a node's disk and process ----

    /// Records that a write is durable.
    pub(crate) fn on_durable(&mut self, host: NodeIndex, write: WriteId) {
        if self.queued[host.index()].remove(&write) {
            match &mut self.dying {
                Some(kept) => *kept += 1,
                None => self.record(host, "persist", ""),
            }
        }
    }

    /// Records that a state machine is durable up to `slot`.
    pub(crate) fn on_flushed(&mut self, host: NodeIndex, slot: Slot) {
        self.advance_prefix(host, slot);
        self.record(host, "flush", &format!(", p |-> {slot}"));
    }

    /// Begins recording a crash. The writes that survive it are reported next.
    pub(crate) fn begin_crash(&mut self) {
        self.dying = Some(0);
    }

    /// Finishes recording a crash.
    pub(crate) fn end_crash(&mut self, host: NodeIndex) {
        let kept = self.dying.take().unwrap_or_default();
        self.queued[host.index()].clear();
        self.record(host, "crash", &format!(", kept |-> {kept}"));
    }

    /// Records that a process starts with this promise and chosen prefix.
    pub(crate) fn on_start(&mut self, host: NodeIndex, promised: Ballot, chosen: Slot) {
        self.chosen[host.index()] = chosen;
        self.change.restarted |= self.change.recorders.contains(host.0);
        let promised = self.ballot(promised);
        self.record(
            host,
            "start",
            &format!(", promised |-> {promised}, chosen |-> {chosen}"),
        );
    }

    // ---- conversion to TLA+ ----

    /// Records the chosen prefix that a node's message reveals.
    fn observe_prefix(&mut self, host: NodeIndex, message: &Message) {
        match message {
            Message::Promise(message::Promise { chosen, .. })
            | Message::Accept(message::Accept { chosen, .. })
            | Message::Commit(message::Commit { chosen, .. })
            | Message::Heartbeat(message::Heartbeat { chosen, .. })
            | Message::HeartbeatAck(message::HeartbeatAck { chosen, .. })
            | Message::HandOver(message::HandOver { chosen, .. })
            | Message::Decided(message::Decided { chosen, .. })
            | Message::Canvass(message::Canvass { chosen, .. })
            | Message::CanvassReply(message::CanvassReply { chosen, .. })
            | Message::Chosen(message::Chosen { chosen, .. }) => self.advance_prefix(host, *chosen),
            _ => {}
        }
    }

    fn advance_prefix(&mut self, host: NodeIndex, chosen: Slot) {
        while self.chosen[host.index()] < chosen {
            let next = self.chosen[host.index()].next();
            self.chosen[host.index()] = next;
            let slot = self.slot(next);
            self.record(host, "know", &format!(", s |-> {slot}"));
        }
    }

    /// Formats a message as TLA+ if it is a `Prepare`, `Promise` or `Accepted`, which are the kinds that are sent only
    /// after a write is durable.
    fn message(&mut self, from: NodeIndex, message: &Message) -> Option<String> {
        let from = from.node();
        Some(match message {
            Message::Prepare(message::Prepare {
                ballot, from: first, ..
            }) => {
                let ballot = self.ballot(*ballot);
                format!("[type |-> \"prepare\", ballot |-> {ballot}, first |-> {first}]")
            }
            Message::Promise(message::Promise {
                ballot,
                from: first,
                to,
                votes,
                chosen,
                ..
            }) => {
                let ballot = self.ballot(*ballot);
                let votes: BTreeMap<_, _> = votes.iter().map(|vote| self.vote(vote)).collect();
                format!(
                    "[type |-> \"promise\", from |-> {from}, ballot |-> {ballot}, first |-> {first}, last |-> {}, \
                     chosen |-> {chosen}, votes |-> {}]",
                    to.unwrap_or_default(),
                    tla_function(&votes)
                )
            }
            Message::Accepted(message::Accepted { ballot, slot }) => {
                let (ballot, slot) = (self.ballot(*ballot), self.slot(*slot));
                format!("[type |-> \"accepted\", from |-> {from}, ballot |-> {ballot}, slot |-> {slot}]")
            }
            _ => return None,
        })
    }

    fn vote(&mut self, vote: &Vote) -> (u64, String) {
        let ballot = self.ballot(vote.ballot);
        (self.slot(vote.slot), self.entry(ballot, &vote.value))
    }

    fn entry(&mut self, ballot: u64, value: &Value) -> String {
        format!("[ballot |-> {ballot}, value |-> {}]", self.value(value))
    }

    fn number(&self, ballot: Ballot) -> u64 {
        ballot.round * BALLOTS_PER_ROUND + ballot.leader.0
    }

    fn ballot(&mut self, ballot: Ballot) -> u64 {
        let number = self.number(ballot);
        // The run continues after the trace, where new incarnations use rounds beyond TLC's 32 bits (L12).
        if !self.is_full() {
            self.ballots.insert(number);
        }
        number
    }

    fn slot(&mut self, slot: Slot) -> u64 {
        self.last_slot = self.last_slot.max(slot);
        slot.0
    }

    /// Returns the number of a value in the model. A no-op is 0.
    fn value(&mut self, value: &Value) -> usize {
        if let Value::Reconfigure(change) = value
            && let members = change.configuration.members()
            && members.iter().any(|member| member.incarnation != Incarnation(1))
        {
            self.end();
        }
        if *value == Value::Noop || self.is_full() {
            return 0;
        }
        let known = self.values.iter().position(|known| same_value(known, value));
        known.unwrap_or_else(|| {
            self.values.push(value.clone());
            self.values.len() - 1
        }) + 1
    }

    /// Returns the TLA+ module with which `Trace.tla` is run.
    pub(crate) fn module(&self, configuration: &Configuration, title: &str) -> String {
        let mut text = format!("---- MODULE Run ----\n\\* {title}\nEXTENDS Trace\n\n");
        let nodes = self.chosen.len();
        let changes = (1..).zip(&self.values).filter_map(|(number, value)| match value {
            Value::Reconfigure(change) => Some((number, tla_configuration(&change.configuration))),
            _ => None,
        });
        // The commands include the no-op, 0, because a new leader also proposes it in free slots (L13).
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "RunNode == 1 .. {nodes}\nRunBallot == {{{}}} \\ {{0}}\nRunSlot == 1 .. {}\nRunCommand == 0 .. {}\nRunAlpha == {}\n\
             RunQuorum1 == {}\nRunQuorum2 == {}\nRunChange == {}\n\nRunLog == <<\n    {}\n>>\n\n====\n",
            self.ballots.iter().map(u64::to_string).collect::<Vec<_>>().join(", "),
            self.last_slot,
            self.values.len(),
            configuration.alpha(),
            quorums(configuration, Phase::One),
            quorums(configuration, Phase::Two),
            tla_function(&changes.collect()),
            self.lines.join(",\n    ")
        );
        text
    }
}

/// Formats a map from numbers as a TLA+ function.
fn tla_function(entries: &BTreeMap<u64, String>) -> String {
    if entries.is_empty() {
        return "Nothing".to_owned();
    }
    let entries: Vec<_> = entries
        .iter()
        .map(|(slot, entry)| format!("{slot} :> {entry}"))
        .collect();
    format!("({})", entries.join(" @@ "))
}

/// Formats a configuration as a TLA+ record.
fn tla_configuration(configuration: &Configuration) -> String {
    format!(
        "[epoch |-> {}, quorum1 |-> {}, quorum2 |-> {}]",
        configuration.epoch().0,
        quorums(configuration, Phase::One),
        quorums(configuration, Phase::Two)
    )
}

/// Formats the minimal quorums as TLA+ sets of node numbers.
fn quorums(configuration: &Configuration, phase: Phase) -> String {
    let nodes = configuration.members().len();
    let is_quorum = |bits: u64| configuration.is_quorum(phase, NodeSet::from_bits(bits));
    let without = |bits: u64| {
        (0..nodes)
            .map(move |node| bits & !(1 << node))
            .filter(move |less| *less != bits)
    };
    let sets: Vec<_> = (0..1u64 << nodes)
        .filter(|bits| is_quorum(*bits) && !without(*bits).any(is_quorum))
        .map(|bits| {
            let members: Vec<_> = (0..nodes)
                .filter(|node| bits >> node & 1 == 1)
                .map(|node| configuration.members()[node].node.0.to_string())
                .collect();
            format!("{{{}}}", members.join(", "))
        })
        .collect();
    format!("{{{}}}", sets.join(", "))
}
