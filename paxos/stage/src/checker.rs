//! The invariants, checked only from disks, state machines and clients.
//!
//! A broken rule usually violates several invariants in turn. A scenario names one of them, so that it runs until the
//! actual damage and does not stop at the first symptom.

use std::collections::{BTreeMap, BTreeSet};

use paxos::{Ballot, CommandId, ConfigChange, Configurations, MemberId, Record, Slot, Value};
use quorum::{Configuration, NodeId, Phase, QuorumSystem};

use crate::disk::{Disk, StateMachine};
use crate::notation::{Notation, format_list};

/// An invariant, named like the simulator's checker for it. Each variant describes the violation.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Invariant {
    /// Two values are chosen in one slot.
    Agreement,
    /// A node applies a value that is not chosen.
    Claims,
    /// A ballot has two values in one slot (L4).
    OneValue,
    /// A disk lowers its promise.
    PromisesGrow,
    /// A disk votes below its promise.
    NoVoteBelow,
    /// A disk changes its chosen prefix.
    ChosenStays,
    /// A node votes although it was never a member (A8).
    Membership,
    /// A state machine has not applied exactly the chosen values, in order and once each (C2).
    Applied,
    /// An acknowledged command is not chosen.
    Acknowledged,
    /// A rejected command is chosen (X2).
    OneEffect,
    /// A read misses a write that a client had seen before the read began (D1).
    RealTime,
    /// A journal trims a slot whose effects are not durable (C4).
    Floor,
}

/// Votes for one value in one ballot and slot.
#[derive(Debug)]
struct VoteTally {
    ballot: Ballot,
    value: Value,
    voters: BTreeSet<MemberId>,
    is_quorum: bool,
}

impl VoteTally {
    fn describe(&self, describe: Notation) -> String {
        let voters: Vec<String> = self.voters.iter().map(|who| (describe.node)(who.node)).collect();
        format!(
            "{} ({} at {})",
            describe.value(&self.value),
            format_list(&voters),
            describe.ballot(self.ballot)
        )
    }
}

/// Checks the invariants with a global view that no single node has.
#[derive(Debug)]
pub struct InvariantChecker {
    /// Every configuration that ever took effect, as (slot in which it was chosen, first slot that it governs,
    /// configuration).
    configurations: Vec<(Slot, Slot, Configuration)>,
    /// Every slot up to here is chosen.
    prefix: Slot,
    votes: BTreeMap<Slot, Vec<VoteTally>>,
    chosen: BTreeMap<Slot, Value>,
    applied: BTreeMap<Slot, (NodeId, Value)>,
    command_slots: BTreeMap<CommandId, Slot>,
    refused: BTreeSet<CommandId>,
    /// Whether the mutant that executes a command each time it is chosen is enabled. Normally the repeat is a no-op
    /// (X1).
    repeats: bool,
    /// Acknowledged commands.
    done: BTreeMap<Slot, Value>,
    /// The highest slot whose effect some client has seen.
    observed: Slot,
    words: Notation,
    /// The collected violations, or `None` if a violation panics.
    violations: Option<Vec<(Invariant, String)>>,
}

impl InvariantChecker {
    pub(crate) fn new(configuration: Configuration) -> InvariantChecker {
        InvariantChecker {
            configurations: vec![(Slot::ZERO, Slot(1), configuration)],
            prefix: Slot::ZERO,
            votes: BTreeMap::new(),
            chosen: BTreeMap::new(),
            applied: BTreeMap::new(),
            command_slots: BTreeMap::new(),
            refused: BTreeSet::new(),
            repeats: false,
            done: BTreeMap::new(),
            observed: Slot::ZERO,
            words: Notation::NUMBERS,
            violations: None,
        }
    }

    /// Collects violations from now on instead of panicking. Nodes are named by letters, as in diagrams.
    pub(crate) fn collect(&mut self, repeats: bool) {
        (self.violations, self.words, self.repeats) = (Some(Vec::new()), Notation::LETTERS, repeats);
    }

    /// Returns the collected violations, oldest first.
    #[must_use]
    pub fn violations(&self) -> &[(Invariant, String)] {
        self.violations.as_deref().unwrap_or_default()
    }

    /// Returns how many slots are chosen.
    #[must_use]
    pub fn chosen(&self) -> usize {
        self.chosen.len()
    }

    fn report(&mut self, harm: Invariant, detail: String) {
        match &mut self.violations {
            Some(violations) => violations.push((harm, detail)),
            None => panic!("{harm:?} is violated: {detail}"),
        }
    }

    /// Checks a record that has become durable. Returns a description if it makes a slot chosen.
    pub(crate) fn on_record(&mut self, who: MemberId, disk: &Disk, record: &Record) -> Option<String> {
        let (words, promised, chosen) = (self.words, disk.metadata.promised, disk.metadata.chosen);
        let node = (words.node)(who.node);
        if let Record::Voted { slot, .. } | Record::Learned { slot, .. } | Record::Chosen(slot) = record
            && *slot <= chosen
        {
            self.report(
                Invariant::ChosenStays,
                format!("{node} records slot {slot} below its chosen prefix {chosen}"),
            );
        }
        match record {
            Record::Promised(ballot) if *ballot <= promised => {
                self.report(
                    Invariant::PromisesGrow,
                    format!("{node} lowers its promise to {}", words.ballot(*ballot)),
                );
            }
            Record::Voted { slot, ballot, value } => {
                if *ballot < promised {
                    self.report(
                        Invariant::NoVoteBelow,
                        format!("{node} votes at {}, below its promise", words.ballot(*ballot)),
                    );
                }
                let mut known = self.configurations.iter();
                if known.any(|(.., each)| each.index_of(who.node, who.incarnation).is_some()) {
                    return self.on_vote(who, *slot, *ballot, value);
                }
                self.report(
                    Invariant::Membership,
                    format!("{node} votes, and was never a member with this disk"),
                );
            }
            _ => {}
        }
        None
    }

    fn on_vote(&mut self, who: MemberId, slot: Slot, ballot: Ballot, value: &Value) -> Option<String> {
        let words = self.words;
        let mut of_ballot = self
            .votes
            .get(&slot)
            .into_iter()
            .flatten()
            .filter(|known| known.ballot == ballot);
        if let Some(other) = of_ballot.find(|known| known.value != *value) {
            let values = format_list(&[words.value(&other.value), words.value(value)]);
            let detail = format!(
                "ballot {} has two values in slot {slot}: {values}",
                words.ballot(ballot)
            );
            self.report(Invariant::OneValue, detail);
        }
        let all = self.votes.entry(slot).or_default();
        let known = all
            .iter()
            .position(|known| known.ballot == ballot && known.value == *value);
        let at = known.unwrap_or_else(|| {
            let (value, voters) = (value.clone(), BTreeSet::new());
            all.push(VoteTally {
                ballot,
                value,
                voters,
                is_quorum: false,
            });
            all.len() - 1
        });
        let votes = &mut all[at];
        votes.voters.insert(who);
        let mut newest_first = self.configurations.iter().rev();
        let (.., governing) = newest_first
            .find(|(_, from, _)| *from <= slot)
            .expect("slot 1 is governed");
        let voters = votes
            .voters
            .iter()
            .filter_map(|who| governing.index_of(who.node, who.incarnation));
        if votes.is_quorum || !governing.is_quorum(Phase::Two, voters.collect()) {
            return None;
        }
        votes.is_quorum = true;
        let fact = format!("slot {slot} is chosen: {}", votes.describe(words));
        self.on_chosen(slot, value);
        self.advance_prefix();
        Some(fact)
    }

    fn on_chosen(&mut self, slot: Slot, value: &Value) {
        let words = self.words;
        let what = |value: &Value| words.value(value);
        let first = self.chosen.entry(slot).or_insert_with(|| value.clone());
        if *first != *value {
            let quorums = self.votes[&slot].iter().filter(|votes| votes.is_quorum);
            let quorums: Vec<String> = quorums.map(|votes| votes.describe(words)).collect();
            let detail = format!("slot {slot} is chosen twice: {}", format_list(&quorums));
            self.report(Invariant::Agreement, detail);
        }
        if let Some(told) = self.done.get(&slot).filter(|told| *told != value) {
            let detail = format!(
                "a client was told that {} is done, but slot {slot} is chosen as {}",
                what(told),
                what(value)
            );
            self.report(Invariant::Acknowledged, detail);
        }
        let Value::Commands(batch) = value else { return };
        for command in batch.iter() {
            let text = (words.command)(&command);
            if self.refused.contains(&command.id) {
                let detail = format!("{text} was refused, yet slot {slot} is chosen as {}", what(value));
                self.report(Invariant::OneEffect, detail);
            }
            let earlier = self
                .command_slots
                .insert(command.id, slot)
                .filter(|earlier| *earlier != slot);
            if let (Some(earlier), true) = (earlier, self.repeats) {
                self.report(
                    Invariant::Applied,
                    format!("{text} is done twice, in slots {earlier} and {slot}"),
                );
            }
        }
    }

    /// Extends the chosen prefix, and applies the configuration changes in it. This is a simple, independent
    /// implementation of R1 and R2.
    fn advance_prefix(&mut self) {
        while let Some(value) = self.chosen.get(&self.prefix.next()) {
            self.prefix = self.prefix.next();
            let Value::Reconfigure(change) = value else { continue };
            let ConfigChange {
                configuration: next, ..
            } = &**change;
            let (_, from, newest) = &self.configurations[self.configurations.len() - 1];
            let in_force = *from <= self.prefix;
            let lives = next.members().iter().all(|member| {
                newest
                    .member(member.node)
                    .is_none_or(|before| before.incarnation <= member.incarnation)
            });
            if in_force && lives && next.epoch().0 == newest.epoch().0 + 1 && next.alpha() == newest.alpha() {
                let from = Slot(self.prefix.0 + newest.alpha());
                self.configurations.push((self.prefix, from, next.clone()));
            }
        }
    }

    /// Returns the newest configuration that is chosen.
    #[must_use]
    pub fn newest(&self) -> &Configuration {
        &self.configurations[self.configurations.len() - 1].2
    }

    /// Returns the configurations as of a slot that is chosen.
    pub(crate) fn as_of(&self, slot: Slot) -> Configurations {
        let by_then = self.configurations.iter().take_while(|(chosen, ..)| *chosen <= slot);
        let mut entries: Vec<_> = by_then.map(|(_, from, each)| (*from, each.clone())).collect();
        entries.drain(..entries.len().saturating_sub(2));
        Configurations::from_entries(entries).expect("they follow each other")
    }

    /// Checks an entry applied by a state machine whose previous slot was `before`.
    pub(crate) fn on_apply(&mut self, who: NodeId, before: Slot, slot: Slot, value: &Value) {
        let words = self.words;
        let what = |value: &Value| words.value(value);
        let node = (words.node)(who);
        if slot != before.next() {
            let detail = format!("{node} applies slot {slot} after slot {before}");
            self.report(Invariant::Applied, detail);
        }
        let fact = self.chosen.get(&slot);
        if fact != Some(value) {
            let fact = fact.map_or("nothing".to_owned(), what);
            let detail = format!("{node} applies {} in slot {slot}, where {fact} is chosen", what(value));
            self.report(Invariant::Claims, detail);
        }
        let (first, applied) = self.applied.entry(slot).or_insert_with(|| (who, value.clone()));
        if *applied != *value {
            let detail = format!(
                "{node} applies {} in slot {slot}, where {} has applied {}",
                what(value),
                (words.node)(*first),
                what(applied)
            );
            self.report(Invariant::Applied, detail);
        }
    }

    /// Returns the state after a slot that some node has applied.
    pub(crate) fn state(&self, applied: Slot) -> StateMachine {
        let values = self
            .applied
            .range(..=applied)
            .map(|(_, (_, value))| value.clone())
            .collect();
        StateMachine { values, applied }
    }

    /// Checks that a state machine consists of the values applied up to its slot.
    pub(crate) fn on_state(&mut self, node: NodeId, machine: &StateMachine) {
        let (slot, expected) = (machine.applied, self.state(machine.applied));
        if machine.values != expected.values {
            let parts = |machine: &StateMachine| match &machine.values[..] {
                [] => "nothing".to_owned(),
                values => values
                    .iter()
                    .map(|value| self.words.value(value))
                    .collect::<Vec<_>>()
                    .join(", "),
            };
            let (node, is, should) = ((self.words.node)(node), parts(machine), parts(&expected));
            let detail =
                format!("the state of {node} after slot {slot} is made of {is}, but it should be made of {should}");
            self.report(Invariant::Applied, detail);
        }
    }

    /// Checks a command that was acknowledged to its client.
    pub(crate) fn on_done(&mut self, slot: Slot, value: &Value) {
        self.observed = self.observed.max(slot);
        self.done.insert(slot, value.clone());
        if let Some(other) = self.chosen.get(&slot).filter(|other| *other != value) {
            let detail = format!(
                "a client is told that {} is done, but slot {slot} is chosen as {}",
                self.words.value(value),
                self.words.value(other)
            );
            self.report(Invariant::Acknowledged, detail);
        }
    }

    /// Checks a command that was reported to its client as rejected.
    pub(crate) fn on_refused(&mut self, id: CommandId, text: &str) {
        self.refused.insert(id);
        if let Some(slot) = self.command_slots.get(&id) {
            let detail = format!("a client is told that {text} was refused, but it is done in slot {slot}");
            self.report(Invariant::OneEffect, detail);
        }
    }

    /// Returns the oldest state that a read may see if it begins now.
    #[must_use]
    pub fn observed(&self) -> Slot {
        self.observed
    }

    /// Checks that a read which was served from the state after `slot` includes slot `observed`, which a client had
    /// already seen.
    pub(crate) fn on_read(&mut self, node: NodeId, observed: Slot, slot: Slot) {
        if slot < observed {
            let detail = format!(
                "a client reads at {} from the state after slot {slot}, though slot {observed} had been seen before it asked",
                (self.words.node)(node)
            );
            self.report(Invariant::RealTime, detail);
        }
        self.observed = self.observed.max(slot);
    }

    /// Checks that a journal trims only slots that are durable in its node's state.
    pub(crate) fn on_trim(&mut self, node: NodeId, trimmed: Slot, flushed: Slot) {
        if trimmed > flushed {
            let detail = format!(
                "{} forgets slots up to {trimmed} in its journal, but its state machine is durable only up to {flushed}",
                (self.words.node)(node)
            );
            self.report(Invariant::Floor, detail);
        }
    }
}
