//! Checks the global history of an execution against the protocol. Chosen values are computed from the votes that were
//! ever durable, never from what a node reports.
//!
//! The history is part of the explored state. Two states are therefore merged only if the checks would give the same
//! results for every continuation of either.

use std::collections::{BTreeMap, BTreeSet};

use paxos::wire::{Envelope, Message};
use paxos::{Ballot, CommandId, Entry, Event, Record, Slot, Value, message};
use quorum::{Configuration, Phase, QuorumSystem};

use crate::explorer::node::{Observation, PAYLOAD};
use crate::node_index::NodeIndex;
use crate::verification::checker::{Property, Violation, ensure};

type CheckResult = Result<(), Violation>;

/// The part of an execution's history that the checks need.
#[derive(Clone, Hash, Default)]
pub(super) struct HistoryChecker {
    /// The commands that clients submitted.
    submitted: BTreeSet<CommandId>,
    /// The ballots for which a `Prepare` was ever sent.
    used_ballots: BTreeSet<Ballot>,
    /// The proposed values, by slot and ballot.
    proposed: BTreeMap<(Slot, Ballot), Value>,
    /// For each node, the slots and ballots in which it has ever voted durably.
    votes: Vec<BTreeSet<(Slot, Ballot)>>,
    /// Each node's durable promise.
    promised: Vec<Ballot>,
    /// The highest promise that each node has sent.
    sent_promises: Vec<Ballot>,
    /// For each slot, the first ballot in which a value was chosen, and that value.
    chosen: BTreeMap<Slot, (Ballot, Value)>,
    /// The chosen prefix on each node's disk. Tracked only if the exploration includes a configuration change.
    durable_chosen: Vec<Slot>,
}

/// The initial configuration, and the one that may replace it.
#[derive(Copy, Clone)]
pub(super) struct ConfigurationPair<'a> {
    pub(super) first: &'a Configuration,
    /// The configuration that leaders are asked to change to.
    pub(super) next: Option<&'a Configuration>,
}

impl ConfigurationPair<'_> {
    /// R1: returns the first slot that the next configuration governs, given that it is chosen in slot 1.
    pub(super) fn next_from(self) -> Slot {
        Slot(1).plus(self.first.alpha())
    }
}

impl HistoryChecker {
    pub(super) fn new(nodes: usize) -> HistoryChecker {
        HistoryChecker {
            votes: vec![BTreeSet::new(); nodes],
            promised: vec![Ballot::ZERO; nodes],
            sent_promises: vec![Ballot::ZERO; nodes],
            durable_chosen: vec![Slot::ZERO; nodes],
            ..HistoryChecker::default()
        }
    }

    /// The chosen values.
    pub(super) fn chosen(&self) -> &BTreeMap<Slot, (Ballot, Value)> {
        &self.chosen
    }

    /// The proposed values, by slot and ballot.
    pub(super) fn proposed(&self) -> &BTreeMap<(Slot, Ballot), Value> {
        &self.proposed
    }

    /// Adds one node's observations to the history in order, and checks each. If `only` is set, violations of other
    /// properties are ignored.
    pub(super) fn observe(
        &mut self,
        host: NodeIndex,
        facts: &[Observation],
        asked: ConfigurationPair<'_>,
        only: Option<Property>,
    ) -> CheckResult {
        facts.iter().try_for_each(|fact| {
            let verdicts = self.observe_one(host, fact, asked);
            let judged = |verdict: &CheckResult| match verdict {
                Ok(()) => false,
                Err(violation) => only.is_none_or(|only| violation.property == only),
            };
            verdicts.into_iter().find(judged).unwrap_or(Ok(()))
        })
    }

    fn observe_one(&mut self, host: NodeIndex, fact: &Observation, asked: ConfigurationPair<'_>) -> Vec<CheckResult> {
        match fact {
            Observation::Submitted(id) => {
                self.submitted.insert(*id);
                Vec::new()
            }
            Observation::Reported(Event::Preparing(ballot)) => {
                let new = !self.used_ballots.contains(ballot) && ballot.leader == host.node();
                vec![check_new_ballot(host, *ballot, new)]
            }
            Observation::Reported(Event::ConfigurationRetired { .. }) => vec![self.check_retirement(host, asked)],
            Observation::Reported(_) | Observation::Crashed(_) => Vec::new(),
            Observation::Applied(entry, before) => vec![self.check_applied(host, entry, *before)],
            Observation::Durable(record) => self.check_durable(host, record, asked),
            Observation::Sent(envelope) => self.check_sent(host, envelope, asked),
        }
    }

    /// I2, I10: a node applies only chosen values, in slot order.
    fn check_applied(&self, host: NodeIndex, entry: &Entry, before: Slot) -> CheckResult {
        let Entry { slot, value } = entry;
        let chosen = self.chosen.get(slot).map(|(_, chosen)| chosen);
        ensure!(
            *slot == before.next(),
            Applied,
            "{host} applies slot {slot} after {before}"
        );
        ensure!(
            chosen == Some(value),
            Claims,
            "{host} applies {value:?} in slot {slot}, where {chosen:?} is chosen"
        );
        Ok(())
    }

    fn check_durable(&mut self, host: NodeIndex, record: &Record, asked: ConfigurationPair<'_>) -> Vec<CheckResult> {
        match record {
            Record::Promised(ballot) => {
                let before = std::mem::replace(&mut self.promised[host.index()], *ballot);
                vec![check_promise_grows(host, before, *ballot)]
            }
            Record::Voted { slot, ballot, value } => {
                let sent_promises = self.sent_promises[host.index()];
                let mut verdicts = vec![below(host, *slot, *ballot, sent_promises)];
                verdicts.extend(self.check_proposal(*slot, *ballot, value, asked));
                self.votes[host.index()].insert((*slot, *ballot));
                verdicts.extend(self.count_votes(*slot, *ballot, asked));
                verdicts
            }
            Record::Learned { slot, value } => vec![self.check_chosen(host, *slot, value)],
            Record::Chosen(slot) => {
                if asked.next.is_some() {
                    self.durable_chosen[host.index()] = *slot;
                }
                vec![self.check_claimed_prefix(host, *slot)]
            }
            Record::Configurations(_) | Record::Heard(_) => Vec::new(),
        }
    }

    /// I3, I4: checks that a ballot proposes only one value per slot, and that a client submitted that value.
    fn check_proposal(
        &mut self,
        slot: Slot,
        ballot: Ballot,
        value: &Value,
        asked: ConfigurationPair<'_>,
    ) -> Vec<CheckResult> {
        let known = self.proposed.entry((slot, ballot)).or_insert_with(|| value.clone());
        let mut verdicts = Vec::new();
        if known != value {
            verdicts.push(violation(
                Property::OneValue,
                format!("ballot {ballot} has two values in slot {slot}: {known:?} and {value:?}"),
            ));
        }
        let valid = match value {
            Value::Noop => true,
            Value::Commands(batch) => batch
                .iter()
                .all(|command| self.submitted.contains(&command.id) && command.payload == PAYLOAD),
            Value::Reconfigure(change) => {
                self.submitted.contains(&change.id) && asked.next == Some(&change.configuration)
            }
        };
        if !valid {
            verdicts.push(violation(
                Property::Validity,
                format!("no client submitted {value:?}, which ballot {ballot} has in slot {slot}"),
            ));
        }
        verdicts
    }

    /// Returns whether the configuration change is chosen. It can only be chosen in slot 1.
    pub(super) fn has_changed(&self) -> bool {
        matches!(self.chosen.get(&Slot(1)), Some((_, Value::Reconfigure(_))))
    }

    /// R1: returns the configuration that governs `slot`. A change that is chosen in slot 1 takes effect α slots later,
    /// where α is the window size.
    fn configuration<'a>(&self, slot: Slot, asked: ConfigurationPair<'a>) -> &'a Configuration {
        asked
            .next
            .filter(|_| self.has_changed() && slot >= asked.next_from())
            .unwrap_or(asked.first)
    }

    /// R6: the old configuration may be retired only after a phase-2 quorum of the new configuration has durably
    /// recorded that all slots of the old one are chosen.
    fn check_retirement(&self, host: NodeIndex, asked: ConfigurationPair<'_>) -> CheckResult {
        let keeps = |host: &NodeIndex| self.durable_chosen[host.index()].next() >= asked.next_from();
        let keepers = NodeIndex::all(self.votes.len()).filter(keeps);
        let enough = asked.next.is_some_and(|next| is_quorum(next, Phase::Two, keepers));
        ensure!(
            enough,
            Configurations,
            "{host} retires the first configuration, but the durable chosen prefixes are only {:?}",
            self.durable_chosen
        );
        Ok(())
    }

    /// I1: a value is chosen when a phase-2 quorum has voted for it in one ballot, and a chosen value never changes.
    fn count_votes(&mut self, slot: Slot, ballot: Ballot, asked: ConfigurationPair<'_>) -> Vec<CheckResult> {
        let voters = NodeIndex::all(self.votes.len()).filter(|host| self.votes[host.index()].contains(&(slot, ballot)));
        if !is_quorum(self.configuration(slot, asked), Phase::Two, voters) {
            return Vec::new();
        }
        let value = self.proposed[&(slot, ballot)].clone();
        let (first, chosen) = self.chosen.entry(slot).or_insert_with(|| (ballot, value.clone()));
        if *chosen != value {
            return vec![violation(
                Property::Agreement,
                format!(
                    "in slot {slot} two values are chosen: {chosen:?} in ballot {first} and {value:?} in ballot {ballot}"
                ),
            )];
        }
        *first = ballot.min(*first);
        let later: Vec<_> = self
            .proposed
            .range((slot, ballot)..(slot.next(), Ballot::ZERO))
            .collect();
        later
            .into_iter()
            .map(|((_, of), proposed)| self.check_chosen_stays(slot, *of, proposed))
            .collect()
    }

    /// I9: once a value is chosen in a slot, every higher ballot must propose that value in the slot.
    fn check_chosen_stays(&self, slot: Slot, ballot: Ballot, value: &Value) -> CheckResult {
        if let Some((first, chosen)) = self.chosen.get(&slot) {
            ensure!(
                ballot <= *first || value == chosen,
                ChosenStays,
                "ballot {ballot} has {value:?} in slot {slot}, where {chosen:?} is chosen since ballot {first}"
            );
        }
        Ok(())
    }

    fn check_sent(&mut self, host: NodeIndex, envelope: &Envelope, asked: ConfigurationPair<'_>) -> Vec<CheckResult> {
        let index = host.index();
        match &envelope.message {
            // L1: a ballot is durable before it is used.
            Message::Prepare(message::Prepare { ballot, .. }) => {
                self.used_ballots.insert(*ballot);
                vec![self.check_promise_durable(host, *ballot, Property::Ballots)]
            }
            Message::Promise(message::Promise {
                ballot, votes, chosen, ..
            }) => {
                let mut verdicts = vec![
                    self.check_promise_durable(host, *ballot, Property::Evidence),
                    check_promise_grows(host, self.sent_promises[index], *ballot),
                    self.check_claimed_prefix(host, *chosen),
                ];
                for vote in votes {
                    let known = self
                        .chosen
                        .get(&vote.slot)
                        .is_some_and(|(_, value)| *value == vote.value);
                    let voted = self.votes[index].contains(&(vote.slot, vote.ballot));
                    if !known && !voted {
                        let words = format!("{host} reports {vote:?}, which is not on its disk");
                        verdicts.push(violation(Property::Evidence, words));
                    }
                }
                self.sent_promises[index] = self.sent_promises[index].max(*ballot);
                verdicts
            }
            Message::Accept(message::Accept {
                ballot,
                slot,
                value,
                chosen,
            }) => {
                let new = !self.proposed.contains_key(&(*slot, *ballot));
                let mut verdicts = self.check_proposal(*slot, *ballot, value, asked);
                if new {
                    verdicts.push(self.check_adoption(*slot, *ballot, value, asked));
                }
                verdicts.push(self.check_chosen_stays(*slot, *ballot, value));
                verdicts.push(self.check_claimed_prefix(host, *chosen));
                verdicts
            }
            Message::Accepted(message::Accepted { ballot, slot }) => {
                let value = self.proposed.get(&(*slot, *ballot));
                let known = self.chosen.get(slot).is_some_and(|(_, chosen)| Some(chosen) == value);
                let voted = self.votes[index].contains(&(*slot, *ballot));
                if known || voted {
                    return Vec::new();
                }
                let words = format!("{host} reports a vote in slot {slot}, ballot {ballot}, which is not on its disk");
                vec![violation(Property::Evidence, words)]
            }
            Message::Chosen(message::Chosen {
                from: next_from,
                values,
                chosen,
            }) => {
                let slots = std::iter::successors(Some(*next_from), |slot| Some(slot.next()));
                let served = slots
                    .zip(values)
                    .map(|(slot, value)| self.check_chosen(host, slot, value));
                served.chain([self.check_claimed_prefix(host, *chosen)]).collect()
            }
            Message::Decided(message::Decided { chosen, .. })
            | Message::Commit(message::Commit { chosen, .. })
            | Message::Heartbeat(message::Heartbeat { chosen, .. }) => {
                vec![self.check_claimed_prefix(host, *chosen)]
            }
            _ => Vec::new(),
        }
    }

    /// Returns a node's durable promise. A vote implies a promise (A2), and recovery takes it into account.
    fn durable_promise(&self, host: NodeIndex) -> Ballot {
        let votes = self.votes[host.index()].iter().map(|(_, ballot)| *ballot);
        votes.fold(self.promised[host.index()], Ballot::max)
    }

    /// I7: a promise that a node reports is durable.
    fn check_promise_durable(&self, host: NodeIndex, ballot: Ballot, property: Property) -> CheckResult {
        let promised = self.durable_promise(host);
        if promised >= ballot {
            return Ok(());
        }
        violation(
            property,
            format!("{host} reports the promise {ballot}, but its disk has {promised}"),
        )
    }

    /// I8 (P2c): checks that some phase-1 quorum has promised `ballot`, and that the quorum either has no earlier vote
    /// in the slot or has its highest earlier vote for `value`.
    fn check_adoption(&self, slot: Slot, ballot: Ballot, value: &Value, asked: ConfigurationPair<'_>) -> CheckResult {
        let promised: Vec<NodeIndex> = NodeIndex::all(self.votes.len())
            .filter(|host| self.durable_promise(*host) >= ballot)
            .collect();
        let last_vote = |host: &NodeIndex| {
            let below = self.votes[host.index()].range((slot, Ballot::ZERO)..(slot, ballot));
            below.last().map(|(_, ballot)| *ballot)
        };
        let configuration = self.configuration(slot, asked);
        let permits = (0..1_u32 << promised.len()).any(|choice| {
            let chosen = promised.iter().enumerate().filter(|(at, _)| choice >> at & 1 == 1);
            let members: Vec<NodeIndex> = chosen.map(|(_, host)| *host).collect();
            let bound = members.iter().filter_map(last_vote).max();
            is_quorum(configuration, Phase::One, members.iter().copied())
                && bound.is_none_or(|bound| self.proposed.get(&(slot, bound)) == Some(value))
        });
        // The leader may also have learned that the value is chosen, without seeing votes for it. Proposing a chosen
        // value is safe in any ballot.
        let known = self.chosen.get(&slot).is_some_and(|(_, chosen)| chosen == value);
        ensure!(
            permits || known,
            Adoption,
            "no phase-1 quorum permits ballot {ballot} to propose {value:?} in slot {slot}"
        );
        Ok(())
    }

    /// I2: every slot up to `prefix` is chosen.
    fn check_claimed_prefix(&self, host: NodeIndex, prefix: Slot) -> CheckResult {
        let missing = (1..=prefix.0).find(|slot| !self.chosen.contains_key(&Slot(*slot)));
        match missing {
            None => Ok(()),
            Some(slot) => violation(
                Property::Claims,
                format!("{host} treats every slot up to {prefix} as chosen, but slot {slot} is not"),
            ),
        }
    }

    /// I2: `value` is chosen in `slot`.
    fn check_chosen(&self, host: NodeIndex, slot: Slot, value: &Value) -> CheckResult {
        let chosen = self.chosen.get(&slot).map(|(_, chosen)| chosen);
        ensure!(
            chosen == Some(value),
            Claims,
            "{host} treats {value:?} as chosen in slot {slot}, where {chosen:?} is chosen"
        );
        Ok(())
    }
}

/// Returns whether the nodes form a quorum of `phase` in the configuration.
fn is_quorum(configuration: &Configuration, phase: Phase, hosts: impl Iterator<Item = NodeIndex>) -> bool {
    let index = |host: NodeIndex| configuration.index_of(host.node(), host.member().incarnation);
    configuration.is_quorum(phase, hosts.filter_map(index).collect())
}

fn violation(property: Property, detail: String) -> CheckResult {
    Err(Violation { property, detail })
}

/// L1: a node uses only its own ballots, and never reuses one.
fn check_new_ballot(host: NodeIndex, ballot: Ballot, new: bool) -> CheckResult {
    ensure!(new, Ballots, "{host} begins ballot {ballot}, which was used before");
    Ok(())
}

/// I5: promises never decrease.
fn check_promise_grows(host: NodeIndex, before: Ballot, ballot: Ballot) -> CheckResult {
    ensure!(
        ballot >= before,
        PromisesGrow,
        "{host} promises {ballot} after it promised {before}"
    );
    Ok(())
}

/// I6: a node never votes in a ballot lower than one for which it has sent a promise.
fn below(host: NodeIndex, slot: Slot, ballot: Ballot, told: Ballot) -> CheckResult {
    ensure!(
        ballot >= told,
        NoVoteBelow,
        "{host} votes in ballot {ballot} for slot {slot} after it promised {told}"
    );
    Ok(())
}
