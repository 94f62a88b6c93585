//! Checks the global history of an execution against the protocol. Chosen values are computed from the votes that were
//! ever durable, never from what a node reports.
//!
//! The history is part of a state: two states are equal only if their histories permit the same futures.

use std::collections::{BTreeMap, BTreeSet};

use paxos::{Ballot, CommandId, Entry, Envelope, Event, Message, Record, Slot, Value, message};
use quorum::{Configuration, Phase, QuorumSystem};

use crate::explorer::node::{Fact, PAYLOAD};
use crate::judge::checker::{Property, Violation, ensure};
use crate::node_index::NodeIndex;

type Verdict = Result<(), Violation>;

/// The part of an execution's history that the checks need.
#[derive(Clone, Hash, Default)]
pub(super) struct Judge {
    /// The commands that clients submitted.
    given: BTreeSet<CommandId>,
    /// The ballots for which a `Prepare` was ever sent.
    used: BTreeSet<Ballot>,
    /// The proposed values, by slot and ballot.
    proposed: BTreeMap<(Slot, Ballot), Value>,
    /// For each node, the slots and ballots in which it has ever voted durably.
    votes: Vec<BTreeSet<(Slot, Ballot)>>,
    /// Each node's durable promise.
    promised: Vec<Ballot>,
    /// The highest promise that each node has sent.
    told: Vec<Ballot>,
    /// For each slot, the first ballot in which a value was chosen, and that value.
    chosen: BTreeMap<Slot, (Ballot, Value)>,
    /// The chosen prefix on each node's disk. Tracked only if the exploration includes a configuration change.
    kept: Vec<Slot>,
}

/// The initial configuration, and the one that may replace it.
#[derive(Copy, Clone)]
pub(super) struct Asked<'a> {
    pub(super) first: &'a Configuration,
    /// The configuration that leaders are asked to change to.
    pub(super) next: Option<&'a Configuration>,
}

impl Asked<'_> {
    /// R1: returns the first slot that the next configuration governs, given that it is chosen in slot 1.
    pub(super) fn from(self) -> Slot {
        Slot(1).plus(self.first.alpha())
    }
}

impl Judge {
    pub(super) fn new(nodes: usize) -> Judge {
        Judge {
            votes: vec![BTreeSet::new(); nodes],
            promised: vec![Ballot::ZERO; nodes],
            told: vec![Ballot::ZERO; nodes],
            kept: vec![Slot::ZERO; nodes],
            ..Judge::default()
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

    /// Records and checks the observations of one node, in order. Checks the property `only`, or all properties.
    pub(super) fn see(&mut self, host: NodeIndex, facts: &[Fact], asked: Asked<'_>, only: Option<Property>) -> Verdict {
        facts.iter().try_for_each(|fact| {
            let verdicts = self.see_one(host, fact, asked);
            let judged = |verdict: &Verdict| match verdict {
                Ok(()) => false,
                Err(violation) => only.is_none_or(|only| violation.property == only),
            };
            verdicts.into_iter().find(judged).unwrap_or(Ok(()))
        })
    }

    fn see_one(&mut self, host: NodeIndex, fact: &Fact, asked: Asked<'_>) -> Vec<Verdict> {
        match fact {
            Fact::Given(id) => {
                self.given.insert(*id);
                Vec::new()
            }
            Fact::Noted(Event::Preparing(ballot)) => {
                let new = !self.used.contains(ballot) && ballot.leader == host.node();
                vec![began(host, *ballot, new)]
            }
            Fact::Noted(Event::ConfigurationRetired { .. }) => vec![self.may_retire(host, asked)],
            Fact::Noted(_) | Fact::Crashed(_) => Vec::new(),
            Fact::Handed(entry, before) => vec![self.handed(host, entry, *before)],
            Fact::Durable(record) => self.durable(host, record, asked),
            Fact::Sent(envelope) => self.sent(host, envelope, asked),
        }
    }

    /// I2, I10: a node applies only chosen values, in slot order.
    fn handed(&self, host: NodeIndex, entry: &Entry, before: Slot) -> Verdict {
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

    fn durable(&mut self, host: NodeIndex, record: &Record, asked: Asked<'_>) -> Vec<Verdict> {
        match record {
            Record::Promised(ballot) => {
                let before = std::mem::replace(&mut self.promised[host.index()], *ballot);
                vec![grows(host, before, *ballot)]
            }
            Record::Voted { slot, ballot, value } => {
                let told = self.told[host.index()];
                let mut verdicts = vec![below(host, *slot, *ballot, told)];
                verdicts.extend(self.propose(*slot, *ballot, value, asked));
                self.votes[host.index()].insert((*slot, *ballot));
                verdicts.extend(self.count(*slot, *ballot, asked));
                verdicts
            }
            Record::Learned { slot, value } => vec![self.is_chosen(host, *slot, value)],
            Record::Chosen(slot) => {
                if asked.next.is_some() {
                    self.kept[host.index()] = *slot;
                }
                vec![self.claims(host, *slot)]
            }
            Record::Configurations(_) | Record::Heard(_) => Vec::new(),
        }
    }

    /// I3, I4: each ballot has one value per slot, and a client submitted that value.
    fn propose(&mut self, slot: Slot, ballot: Ballot, value: &Value, asked: Asked<'_>) -> Vec<Verdict> {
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
                .all(|command| self.given.contains(&command.id) && command.payload == PAYLOAD),
            Value::Reconfigure(change) => self.given.contains(&change.id) && asked.next == Some(&change.configuration),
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

    /// R1: returns the configuration that governs `slot`. A change that is chosen in slot 1 takes effect one window
    /// later.
    fn configuration<'a>(&self, slot: Slot, asked: Asked<'a>) -> &'a Configuration {
        asked
            .next
            .filter(|_| self.has_changed() && slot >= asked.from())
            .unwrap_or(asked.first)
    }

    /// R6: a configuration may be retired only when a phase-2 quorum of the next one has durably recorded its last slot
    /// as chosen.
    fn may_retire(&self, host: NodeIndex, asked: Asked<'_>) -> Verdict {
        let keeps = |host: &NodeIndex| self.kept[host.index()].next() >= asked.from();
        let keepers = NodeIndex::all(self.votes.len()).filter(keeps);
        let enough = asked.next.is_some_and(|next| is_quorum(next, Phase::Two, keepers));
        ensure!(
            enough,
            Configurations,
            "{host} retires the first configuration, but the durable chosen prefixes are only {:?}",
            self.kept
        );
        Ok(())
    }

    /// I1: a value is chosen when a phase-2 quorum has voted for it in one ballot, and a chosen value never changes.
    fn count(&mut self, slot: Slot, ballot: Ballot, asked: Asked<'_>) -> Vec<Verdict> {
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
            .map(|((_, of), proposed)| self.stays(slot, *of, proposed))
            .collect()
    }

    /// I9: every later ballot proposes the chosen value.
    fn stays(&self, slot: Slot, ballot: Ballot, value: &Value) -> Verdict {
        if let Some((first, chosen)) = self.chosen.get(&slot) {
            ensure!(
                ballot <= *first || value == chosen,
                ChosenStays,
                "ballot {ballot} has {value:?} in slot {slot}, where {chosen:?} is chosen since ballot {first}"
            );
        }
        Ok(())
    }

    fn sent(&mut self, host: NodeIndex, envelope: &Envelope, asked: Asked<'_>) -> Vec<Verdict> {
        let index = host.index();
        match &envelope.message {
            // L1: a ballot is durable before it is used.
            Message::Prepare(message::Prepare { ballot, .. }) => {
                self.used.insert(*ballot);
                vec![self.has_promised(host, *ballot, Property::Ballots)]
            }
            Message::Promise(message::Promise {
                ballot, votes, chosen, ..
            }) => {
                let mut verdicts = vec![
                    self.has_promised(host, *ballot, Property::Evidence),
                    grows(host, self.told[index], *ballot),
                    self.claims(host, *chosen),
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
                self.told[index] = self.told[index].max(*ballot);
                verdicts
            }
            Message::Accept(message::Accept {
                ballot,
                slot,
                value,
                chosen,
            }) => {
                let new = !self.proposed.contains_key(&(*slot, *ballot));
                let mut verdicts = self.propose(*slot, *ballot, value, asked);
                if new {
                    verdicts.push(self.adopts(*slot, *ballot, value, asked));
                }
                verdicts.push(self.stays(*slot, *ballot, value));
                verdicts.push(self.claims(host, *chosen));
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
            Message::Chosen(message::Chosen { from, values, chosen }) => {
                let slots = std::iter::successors(Some(*from), |slot| Some(slot.next()));
                let served = slots.zip(values).map(|(slot, value)| self.is_chosen(host, slot, value));
                served.chain([self.claims(host, *chosen)]).collect()
            }
            Message::Decided(message::Decided { chosen, .. })
            | Message::Commit(message::Commit { chosen, .. })
            | Message::Heartbeat(message::Heartbeat { chosen, .. }) => {
                vec![self.claims(host, *chosen)]
            }
            _ => Vec::new(),
        }
    }

    /// Returns a node's durable promise. A vote implies a promise (A2), and recovery takes it into account.
    fn implied(&self, host: NodeIndex) -> Ballot {
        let votes = self.votes[host.index()].iter().map(|(_, ballot)| *ballot);
        votes.fold(self.promised[host.index()], Ballot::max)
    }

    /// I7: a promise that a node reports is durable.
    fn has_promised(&self, host: NodeIndex, ballot: Ballot, property: Property) -> Verdict {
        let promised = self.implied(host);
        if promised >= ballot {
            return Ok(());
        }
        violation(
            property,
            format!("{host} reports the promise {ballot}, but its disk has {promised}"),
        )
    }

    /// I8 (P2c): some phase-1 quorum has promised the ballot, and that quorum's earlier votes permit this value.
    fn adopts(&self, slot: Slot, ballot: Ballot, value: &Value, asked: Asked<'_>) -> Verdict {
        let promised: Vec<NodeIndex> = NodeIndex::all(self.votes.len())
            .filter(|host| self.implied(*host) >= ballot)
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
        // The leader may have learned a chosen value in another way. Proposing it is safe in any ballot.
        let known = self.chosen.get(&slot).is_some_and(|(_, chosen)| chosen == value);
        ensure!(
            permits || known,
            Adoption,
            "no phase-1 quorum permits ballot {ballot} to propose {value:?} in slot {slot}"
        );
        Ok(())
    }

    /// I2: every slot up to `prefix` is chosen.
    fn claims(&self, host: NodeIndex, prefix: Slot) -> Verdict {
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
    fn is_chosen(&self, host: NodeIndex, slot: Slot, value: &Value) -> Verdict {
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

fn violation(property: Property, detail: String) -> Verdict {
    Err(Violation { property, detail })
}

/// L1: a node uses only its own ballots, and never reuses one.
fn began(host: NodeIndex, ballot: Ballot, new: bool) -> Verdict {
    ensure!(new, Ballots, "{host} begins ballot {ballot}, which was used before");
    Ok(())
}

/// I5: promises never decrease.
fn grows(host: NodeIndex, before: Ballot, ballot: Ballot) -> Verdict {
    ensure!(
        ballot >= before,
        PromisesGrow,
        "{host} promises {ballot} after it promised {before}"
    );
    Ok(())
}

/// I6: a node never votes below a promise that it has sent.
fn below(host: NodeIndex, slot: Slot, ballot: Ballot, told: Ballot) -> Verdict {
    ensure!(
        ballot >= told,
        NoVoteBelow,
        "{host} votes in ballot {ballot} for slot {slot} after it promised {told}"
    );
    Ok(())
}
