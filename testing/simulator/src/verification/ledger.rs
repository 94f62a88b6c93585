//! The global facts of a run, which no single node can know: all proposals, all durable votes, and the chosen values
//! that result from those votes.

use std::collections::BTreeMap;

use paxos::{Ballot, Configurations, MemberId, Slot, Value};
use quorum::{Configuration, Epoch, Incarnation, NodeSet, Phase, QuorumSystem};

use crate::node_index::NodeIndex;
use crate::verification::slots::SlotMap;

/// Lookup tables of which node sets are quorums. A simulated cluster is small enough to enumerate all sets.
pub(crate) struct QuorumTable {
    one: Vec<bool>,
    two: Vec<bool>,
    /// The nodes that may lead.
    leaders: NodeSet,
}

impl QuorumTable {
    /// Computes the quorum tables of a configuration for a cluster of `nodes` nodes. Each node index stands for the
    /// incarnation of that node that is a member of the configuration.
    fn new(configuration: &Configuration, nodes: usize) -> QuorumTable {
        let members = |hosts: NodeSet| -> NodeSet {
            let member = |host: u8| configuration.member(NodeIndex(host).node());
            let index = |host: u8| member(host).and_then(|one| configuration.index_of(one.node, one.incarnation));
            hosts.iter().filter_map(index).collect()
        };
        let leads = |host: &NodeIndex| members(host.set()).iter().any(|index| configuration.may_lead(index));
        QuorumTable {
            leaders: NodeIndex::all(nodes).filter(leads).map(|host| host.0).collect(),
            ..QuorumTable::tabulate(
                nodes,
                |set| configuration.is_quorum(Phase::One, members(set)),
                |set| configuration.is_quorum(Phase::Two, members(set)),
            )
        }
    }

    pub(crate) fn tabulate(nodes: usize, one: impl Fn(NodeSet) -> bool, two: impl Fn(NodeSet) -> bool) -> QuorumTable {
        let sets = || (0..1u64 << nodes).map(NodeSet::from_bits);
        QuorumTable {
            one: sets().map(one).collect(),
            two: sets().map(two).collect(),
            leaders: NodeSet::first(nodes as u8),
        }
    }

    /// Returns whether these nodes can elect one of themselves and choose values.
    pub(crate) fn can_make_progress(&self, nodes: NodeSet) -> bool {
        self.is_phase1(nodes) && self.is_phase2(nodes) && !(self.leaders & nodes).is_empty()
    }

    pub(crate) fn is_phase1(&self, nodes: NodeSet) -> bool {
        self.one[nodes.bits() as usize]
    }

    pub(crate) fn is_phase2(&self, nodes: NodeSet) -> bool {
        self.two[nodes.bits() as usize]
    }
}

/// The value that one ballot proposed in one slot, and the members that have ever durably voted for it.
pub(crate) struct Proposal {
    pub(crate) ballot: Ballot,
    pub(crate) value: Value,
    pub(crate) voters: NodeSet,
    /// The voters that count towards a quorum, because their incarnation is a member of the slot's configuration.
    pub(crate) counted: NodeSet,
}

/// Everything that is known about one slot.
#[derive(Default)]
pub(crate) struct SlotFacts {
    pub(crate) proposals: Vec<Proposal>,
    /// The index of the proposal that was chosen first.
    chosen: Option<usize>,
}

impl SlotFacts {
    /// Returns the first ballot in which a value was chosen, and that value.
    pub(crate) fn chosen(&self) -> Option<(Ballot, &Value)> {
        self.chosen
            .map(|at| (self.proposals[at].ballot, &self.proposals[at].value))
    }

    pub(crate) fn find(&self, ballot: Ballot, value: &Value) -> Option<&Proposal> {
        self.proposals
            .iter()
            .rev()
            .find(|known| known.ballot == ballot && same_value(&known.value, value))
    }
}

/// Everything that is known about one ballot.
#[derive(Default)]
pub(crate) struct BallotFacts {
    /// The nodes that have sent their complete promise. This includes the candidate once its own promise is durable.
    pub(crate) promised: NodeSet,
    /// For each node, the highest slot covered by the pages of its promise, even if the promise is incomplete (L9).
    pub(crate) pages: BTreeMap<u8, Slot>,
    /// The process that first used the ballot.
    pub(crate) used_by: Option<u64>,
}

/// The effect of a durable vote.
pub(crate) enum VoteEffect {
    /// The vote did not choose a new value.
    Counted,
    /// The vote completed a phase-2 quorum for the first value chosen in the slot.
    Chosen,
    /// The vote completed a phase-2 quorum for a value that differs from the one already chosen.
    Contradicted,
}

/// A configuration that took effect.
struct EffectiveConfiguration {
    /// The slot in which the configuration was chosen.
    chosen: Slot,
    /// The first slot that the configuration governs.
    from: Slot,
    configuration: Configuration,
    quorums: QuorumTable,
}

/// The proposals, votes and configurations of a run.
pub(crate) struct Ledger {
    /// Every configuration that took effect, oldest first, derived from the chosen values alone (R1, R2).
    governing: Vec<EffectiveConfiguration>,
    /// The configurations that were requested, and may still be chosen.
    requested: Vec<(Configuration, QuorumTable)>,
    nodes: usize,
    permanent: NodeSet,
    /// For each node, the latest incarnation that is or was a member of a configuration.
    incarnations: Vec<Incarnation>,
    /// R6: all configurations before this epoch are retired.
    retired: Epoch,
    /// The epoch that the last recovery has created. It may have taken a removed member back.
    recovered: Epoch,
    slots: SlotMap<SlotFacts>,
    ballots: BTreeMap<Ballot, BallotFacts>,
    chosen: Slot,
}

impl Ledger {
    /// Creates the ledger of a log on `nodes` nodes, some or all of which are members of its first configuration.
    pub(crate) fn new(configuration: &Configuration, nodes: usize) -> Ledger {
        Ledger {
            governing: vec![EffectiveConfiguration {
                chosen: Slot::ZERO,
                from: Slot(1),
                configuration: configuration.clone(),
                quorums: QuorumTable::new(configuration, nodes),
            }],
            requested: Vec::new(),
            nodes,
            permanent: hosts_of(configuration),
            incarnations: vec![Incarnation(1); nodes],
            retired: configuration.epoch(),
            recovered: configuration.epoch(),
            slots: SlotMap::default(),
            ballots: BTreeMap::new(),
            chosen: Slot::ZERO,
        }
    }

    /// Returns the quorums of the configuration that governs `slot`.
    pub(crate) fn quorums(&self, slot: Slot) -> &QuorumTable {
        let governing = self.governing.iter().rev().find(|each| each.from <= slot);
        &governing.unwrap_or(&self.governing[0]).quorums
    }

    /// Returns whether the configuration that begins at slot `from` can make progress without some phase-2 quorum of
    /// its predecessor.
    pub(crate) fn has_disjoint_quorums(&self, from: Slot) -> bool {
        let (old, new, all) = (
            self.quorums(Slot(from.0 - 1)),
            self.quorums(from),
            NodeSet::first(self.nodes as u8),
        );
        let mut sets = (0..=all.bits()).map(NodeSet::from_bits);
        sets.any(|set| old.is_phase2(set) && new.can_make_progress(all.minus(set)))
    }

    /// Returns whether some nodes can elect `host` before slot `from`, but are no phase-1 quorum from there on.
    pub(crate) fn needs_other_promises(&self, host: NodeIndex, from: Slot) -> bool {
        let (old, new) = (self.quorums(Slot(from.0 - 1)), self.quorums(from));
        let mut sets = (0..1 << self.nodes).map(|bits| NodeSet::from_bits(bits) | host.set());
        old.leaders.contains(host.0) && sets.any(|set| old.is_phase1(set) && !new.is_phase1(set))
    }

    /// Returns the quorums of the initial configuration.
    pub(crate) fn genesis(&self) -> &QuorumTable {
        &self.governing[0].quorums
    }

    /// Returns the newest chosen configuration.
    pub(crate) fn newest(&self) -> &Configuration {
        &self.governing[self.governing.len() - 1].configuration
    }

    /// Returns the configurations after `epoch`, oldest first.
    pub(crate) fn since(&self, epoch: Epoch) -> impl Iterator<Item = &Configuration> {
        let all = self.governing.iter().map(|each| &each.configuration);
        all.filter(move |configuration| configuration.epoch() > epoch)
    }

    /// Returns all configurations, oldest first, each with the slot in which it was chosen.
    pub(crate) fn configurations(&self) -> impl Iterator<Item = (Slot, &Configuration)> {
        self.governing.iter().map(|each| (each.chosen, &each.configuration))
    }

    /// Returns the configurations that are not retired.
    pub(crate) fn unretired(&self) -> impl Iterator<Item = &Configuration> {
        let all = self.governing.iter().map(|each| &each.configuration);
        all.filter(|configuration| configuration.epoch() >= self.retired)
    }

    /// Returns the configurations as of `slot`.
    pub(crate) fn as_of(&self, slot: Slot) -> Configurations {
        let by_then = self.governing.iter().take_while(|each| each.chosen <= slot);
        let mut entries: Vec<_> = by_then.map(|each| (each.from, each.configuration.clone())).collect();
        entries.drain(..entries.len().saturating_sub(2));
        Configurations::from_entries(entries).expect("the epochs are consecutive")
    }

    /// Records that a node starts on a new disk, as an incarnation that has been added to a configuration.
    pub(crate) fn begin_incarnation(&mut self, host: NodeIndex, incarnation: Incarnation) {
        self.incarnations[host.index()] = incarnation;
    }

    /// Returns the latest incarnation of a node that is or was a member of a configuration.
    pub(crate) fn incarnation(&self, host: NodeIndex) -> Incarnation {
        self.incarnations[host.index()]
    }

    /// Returns the nodes whose current incarnation is a member of the configuration.
    fn current_members(&self, configuration: &Configuration) -> NodeSet {
        let incarnations = |host: &NodeIndex| configuration.index_of(host.node(), self.incarnation(*host)).is_some();
        NodeIndex::all(self.nodes)
            .filter(incarnations)
            .map(|host| host.0)
            .collect()
    }

    /// Returns whether this incarnation of a node was ever a member.
    pub(crate) fn was_ever_member(&self, who: MemberId) -> bool {
        let is_member =
            |each: &EffectiveConfiguration| each.configuration.index_of(who.node, who.incarnation).is_some();
        self.governing.iter().any(is_member)
    }

    /// Returns whether this incarnation of a node is a member of a configuration that is not retired.
    pub(crate) fn is_member(&self, who: MemberId) -> bool {
        self.unretired()
            .any(|each| each.index_of(who.node, who.incarnation).is_some())
    }

    /// Returns a member of `configuration` that had been removed earlier and was added again, if there is one.
    pub(crate) fn readded_member(&self, configuration: &Configuration) -> Option<MemberId> {
        let all = self.governing.iter().rev().map(|each| &each.configuration);
        let earlier = all.filter(|each| (self.recovered..configuration.epoch()).contains(&each.epoch()));
        configuration.members().iter().map(MemberId::of).find(|who| {
            let has = |each: &Configuration| each.index_of(who.node, who.incarnation).is_some();
            earlier.clone().skip_while(|each| has(each)).any(has)
        })
    }

    /// Returns the nodes that are members of every configuration so far.
    pub(crate) fn permanent_members(&self) -> NodeSet {
        self.permanent
    }

    /// R6: records that all configurations before `epoch` are retired.
    pub(crate) fn retire(&mut self, epoch: Epoch) {
        self.retired = self.retired.max(epoch);
    }

    /// Returns whether the configuration governs the slots starting at `from`.
    pub(crate) fn governs(&self, from: Slot, configuration: &Configuration) -> bool {
        let mut all = self.governing.iter();
        all.any(|each| each.from == from && each.configuration == *configuration)
    }

    /// R6: returns whether the configurations before `epoch` may be retired. That requires a phase-2 quorum of
    /// configuration `epoch` to store all slots before the first slot that it governs.
    pub(crate) fn could_retire(&self, epoch: Epoch, keepers: impl Fn(Slot) -> NodeSet) -> Option<bool> {
        let each = self.governing.iter().find(|each| each.configuration.epoch() == epoch)?;
        Some(each.quorums.is_phase2(keepers(each.from)))
    }

    /// Returns whether a node is a member of the newest configuration.
    pub(crate) fn is_in_newest(&self, host: NodeIndex) -> bool {
        self.newest().member(host.node()).is_some()
    }

    /// Records that a client requested a configuration.
    pub(crate) fn on_requested(&mut self, configuration: &Configuration) {
        let quorums = QuorumTable::new(configuration, self.nodes);
        self.requested.push((configuration.clone(), quorums));
    }

    /// Returns whether a client requested this configuration.
    pub(crate) fn was_requested(&self, configuration: &Configuration) -> bool {
        let made = self.governing.iter().any(|each| each.configuration == *configuration);
        made || self.requested.iter().any(|(requested, _)| requested == configuration)
    }

    /// Returns the configurations that are active or may still be chosen.
    pub(crate) fn possible(&self) -> impl Iterator<Item = &Configuration> {
        self.possible_quorums().map(|(configuration, _)| configuration)
    }

    /// Returns whether these nodes contain a phase-2 quorum of any possible configuration.
    pub(crate) fn could_commit(&self, hosts: NodeSet) -> bool {
        self.possible_quorums().any(|(_, quorums)| quorums.is_phase2(hosts))
    }

    fn possible_quorums(&self) -> impl Iterator<Item = (&Configuration, &QuorumTable)> {
        let newest = self.newest().epoch();
        let last = self
            .governing
            .iter()
            .filter(|each| each.configuration.epoch() >= self.retired);
        let pending = self
            .requested
            .iter()
            .filter(move |(requested, _)| requested.epoch() > newest);
        last.map(|each| (&each.configuration, &each.quorums))
            .chain(pending.map(|(requested, quorums)| (requested, quorums)))
    }

    /// Returns whether these nodes contain quorums of every possible configuration.
    pub(crate) fn can_make_progress(&self, hosts: NodeSet) -> bool {
        let mut all = self.possible_quorums();
        all.all(|(configuration, quorums)| quorums.can_make_progress(hosts & self.current_members(configuration)))
    }

    /// Returns whether these nodes would contain quorums of the given configuration.
    pub(crate) fn could_make_progress(&self, configuration: &Configuration, hosts: NodeSet) -> bool {
        QuorumTable::new(configuration, self.nodes).can_make_progress(hosts & self.current_members(configuration))
    }

    /// R2, implemented independently of the core: activates the configuration chosen in `slot` if it is a valid change.
    /// `slot` is the new end of the chosen prefix.
    fn apply_change(&mut self, slot: Slot) {
        let Some(Value::Reconfigure(change)) = self.chosen(slot) else {
            return;
        };
        let next = change.configuration.clone();
        let newest = &self.governing[self.governing.len() - 1];
        let (before, from) = (&newest.configuration, newest.from);
        let goes_back = |member: &quorum::Member| {
            before
                .member(member.node)
                .is_some_and(|then| then.incarnation > member.incarnation)
        };
        if from > slot
            || next.epoch().0 != before.epoch().0 + 1
            || next.alpha() != before.alpha()
            || next.members().iter().any(goes_back)
        {
            return;
        }
        self.permanent = self.permanent & hosts_of(&next);
        self.governing.push(EffectiveConfiguration {
            chosen: slot,
            from: slot.plus(before.alpha()),
            quorums: QuorumTable::new(&next, self.nodes),
            configuration: next,
        });
    }

    /// Replaces all slots after `kept` by the values of a recovery. They count as chosen by all nodes in the lowest
    /// ballot, so no other value may be proposed there.
    pub(crate) fn replace_after(&mut self, kept: Slot, values: Vec<Value>) {
        self.slots.truncate(kept);
        self.governing.retain(|each| each.chosen <= kept);
        self.chosen = kept;
        let all = NodeSet::first(self.nodes as u8);
        for value in values {
            let proposals = vec![Proposal {
                ballot: Ballot::ZERO,
                value,
                voters: all,
                counted: all,
            }];
            self.chosen = self.chosen.next();
            self.slots.put(
                self.chosen,
                SlotFacts {
                    proposals,
                    chosen: Some(0),
                },
            );
            self.apply_change(self.chosen);
        }
        self.requested.clear();
        self.retired = self.newest().epoch();
        self.recovered = self.retired;
    }

    /// Returns the slot up to which all slots are chosen.
    pub(crate) fn chosen_prefix(&self) -> Slot {
        self.chosen
    }

    pub(crate) fn slot(&self, slot: Slot) -> Option<&SlotFacts> {
        self.slots.at(slot)
    }

    /// Returns the value chosen in `slot`.
    pub(crate) fn chosen(&self, slot: Slot) -> Option<&Value> {
        Some(self.slots.at(slot)?.chosen()?.1)
    }

    pub(crate) fn ballot(&mut self, ballot: Ballot) -> &mut BallotFacts {
        self.ballots.entry(ballot).or_default()
    }

    /// Returns the highest ballot that any node has used.
    pub(crate) fn highest_ballot(&self) -> Ballot {
        self.ballots.keys().next_back().copied().unwrap_or_default()
    }

    pub(crate) fn ballot_count(&self) -> usize {
        self.ballots.len()
    }

    pub(crate) fn promised(&self, ballot: Ballot) -> NodeSet {
        self.ballots.get(&ballot).map_or(NodeSet::EMPTY, |facts| facts.promised)
    }

    /// Returns the nodes that have sent the page of their promise for `ballot` that covers `slot`, even if they never
    /// sent the remaining pages.
    pub(crate) fn promised_for(&self, ballot: Ballot, slot: Slot) -> NodeSet {
        let Some(facts) = self.ballots.get(&ballot) else {
            return NodeSet::EMPTY;
        };
        let paged = facts.pages.iter().filter(|(_, to)| **to >= slot).map(|(host, _)| *host);
        facts.promised | paged.collect()
    }

    /// Records a proposal. Returns true if it is new.
    pub(crate) fn propose(&mut self, slot: Slot, ballot: Ballot, value: &Value) -> bool {
        let Some(place) = self.slots.entry_mut(slot) else {
            return false;
        };
        let facts = place.get_or_insert_default();
        if facts.find(ballot, value).is_some() {
            return false;
        }
        facts.proposals.push(Proposal {
            ballot,
            value: value.clone(),
            voters: NodeSet::EMPTY,
            counted: NodeSet::EMPTY,
        });
        true
    }

    /// Records that a vote is durable. The proposal is already in the ledger, because the voter issued a write for it.
    pub(crate) fn vote(&mut self, host: NodeIndex, slot: Slot, ballot: Ballot, value: &Value) -> VoteEffect {
        let governing = self.governing.iter().rev().find(|each| each.from <= slot);
        let governing = governing.unwrap_or(&self.governing[0]);
        let quorums = &governing.quorums;
        let incarnation = self.incarnations[host.index()];
        let counts = governing.configuration.index_of(host.node(), incarnation).is_some();
        let Some(facts) = self.slots.entry_mut(slot).and_then(Option::as_mut) else {
            return VoteEffect::Counted;
        };
        let Some(at) = facts
            .proposals
            .iter()
            .position(|known| known.ballot == ballot && same_value(&known.value, value))
        else {
            return VoteEffect::Counted;
        };
        let proposal = &mut facts.proposals[at];
        proposal.voters.insert(host.0);
        let before = proposal.counted;
        if counts {
            proposal.counted.insert(host.0);
        }
        if quorums.is_phase2(before) || !quorums.is_phase2(proposal.counted) {
            return VoteEffect::Counted;
        }
        match facts.chosen {
            None => {
                facts.chosen = Some(at);
                while self.chosen(self.chosen.next()).is_some() {
                    self.chosen = self.chosen.next();
                    self.apply_change(self.chosen);
                }
                VoteEffect::Chosen
            }
            Some(first) if same_value(&facts.proposals[first].value, value) => VoteEffect::Counted,
            Some(_) => VoteEffect::Contradicted,
        }
    }

    /// Returns whether a node has ever durably voted for this value in this slot and ballot.
    pub(crate) fn has_voted(&self, host: NodeIndex, slot: Slot, ballot: Ballot, value: &Value) -> bool {
        self.slots
            .at(slot)
            .and_then(|facts| facts.find(ballot, value))
            .is_some_and(|known| known.voters.contains(host.0))
    }

    /// Returns whether a node has ever durably voted for this value in this slot, in any ballot.
    pub(crate) fn ever_voted(&self, host: NodeIndex, slot: Slot, value: &Value) -> bool {
        self.slots.at(slot).is_some_and(|facts| {
            facts
                .proposals
                .iter()
                .any(|known| known.voters.contains(host.0) && same_value(&known.value, value))
        })
    }

    /// Returns whether a node has ever durably voted in this slot and ballot, for any value.
    pub(crate) fn has_voted_in(&self, host: NodeIndex, slot: Slot, ballot: Ballot) -> bool {
        self.slots.at(slot).is_some_and(|facts| {
            facts
                .proposals
                .iter()
                .any(|known| known.ballot == ballot && known.voters.contains(host.0))
        })
    }
}

fn hosts_of(configuration: &Configuration) -> NodeSet {
    let members = configuration.members().iter();
    members.map(|member| NodeIndex::of(member.node).0).collect()
}

/// Returns whether two values are equal, with a fast path for values that share memory.
pub(crate) fn same_value(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Commands(one), Value::Commands(other)) => {
            let (one, other) = (one.as_bytes(), other.as_bytes());
            (one.as_ptr() == other.as_ptr() && one.len() == other.len()) || one == other
        }
        _ => one == other,
    }
}
