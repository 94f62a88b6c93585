//! The memoized transition function. Nodes, messages and histories are interned, and a node's response to an input is
//! computed only once, so most steps of an exploration are table lookups.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

use paxos::wire::{Envelope, Message};
use paxos::{Ballot, Slot, message};
use quorum::Configuration;

use crate::explorer::bounds::{Bounds, BoundsError};
use crate::explorer::checker::{ConfigurationPair, HistoryChecker};
use crate::explorer::coverage::{self, CoverageGoal};
use crate::explorer::fingerprint::{BuildIdentityHasher, Fingerprint, Interner, fingerprint_of};
use crate::explorer::node::{Node, Observation};
use crate::explorer::state::{Action, EventBudget, GlobalState, MAX_NODES};
use crate::node_index::NodeIndex;
use crate::run::catch_panic;
use crate::verification::checker::Violation;
use crate::verification::coverage::Counts;

/// An input that the explorer gives to a node.
#[derive(Copy, Clone, Eq, PartialEq, Hash)]
enum NodeInput {
    Receive(u32),
    Sync,
    Campaign([u32; MAX_NODES - 1]),
    Tick,
    Crash,
}

/// The result of one input to a node: the node's next state, and the events that it produced.
struct NodeTransition {
    node: u32,
    facts: Vec<Observation>,
    /// The sent messages that the network may deliver.
    sent: Vec<u32>,
}

/// The frequently needed properties of a node state, cached so that they are computed only once.
struct NodeSummary {
    active_ballot: Option<(Ballot, bool)>,
    promised: Ballot,
    chosen: Slot,
    is_behind: bool,
    has_writes: bool,
}

/// All nodes, messages, histories and transitions that the exploration has encountered.
pub(super) struct TransitionTable {
    pub(super) bounds: Bounds,
    pub(super) configuration: Configuration,
    next: Option<Configuration>,
    pub(super) nodes: Interner<Node>,
    summaries: Vec<NodeSummary>,
    pub(super) messages: Interner<Envelope>,
    pub(super) histories: Interner<HistoryChecker>,
    transition_cache: HashMap<Fingerprint, Result<u32, Violation>, BuildIdentityHasher>,
    transitions: Vec<NodeTransition>,
    check_cache: HashMap<Fingerprint, Result<u32, Violation>, BuildIdentityHasher>,
    /// How often each coverage goal was reached. A node transition is counted once for each distinct history to which
    /// it was applied.
    pub(super) reached: Counts,
}

/// The result of a step.
pub(super) enum StepResult {
    /// The step is not possible.
    Disabled,
    /// The step leads to this state.
    World(GlobalState),
    /// The step violates a property.
    Violated(Violation),
}

impl TransitionTable {
    pub(super) fn new(bounds: &Bounds) -> Result<TransitionTable, BoundsError> {
        Ok(TransitionTable {
            configuration: bounds.configuration()?,
            next: bounds.next_configuration()?,
            bounds: bounds.clone(),
            nodes: Interner::default(),
            summaries: Vec::new(),
            messages: Interner::default(),
            histories: Interner::default(),
            transition_cache: HashMap::default(),
            transitions: Vec::new(),
            check_cache: HashMap::default(),
            reached: Counts::new(CoverageGoal::ALL.len()),
        })
    }

    /// Returns the initial state, in which all nodes have just started on empty disks.
    pub(super) fn start(&mut self) -> GlobalState {
        let mut nodes = [u32::MAX; MAX_NODES];
        for host in NodeIndex::all(self.bounds.nodes) {
            nodes[host.index()] = {
                let configurations = (&self.configuration, self.next.as_ref());
                self.intern_node(Node::new(host, configurations, &self.bounds))
            };
        }
        let Bounds {
            ballots,
            crashes,
            duplicates,
            reminders,
            fetches,
            ..
        } = self.bounds;
        GlobalState {
            nodes,
            history: self.histories.intern(HistoryChecker::new(self.bounds.nodes)),
            network: Vec::new(),
            budget: EventBudget {
                ballots,
                crashes,
                duplicates,
                reminders,
                fetches,
            },
        }
    }

    /// Returns all actions that are possible in a state.
    pub(super) fn actions(&self, world: &GlobalState) -> Vec<Action> {
        let mut actions = Vec::new();
        let budget = world.budget;
        for (at, message) in world.network.iter().enumerate() {
            if at > 0 && world.network[at - 1] == *message {
                continue;
            }
            actions.push(Action::Deliver(*message));
            let envelope = &self.messages[*message];
            if budget.duplicates > 0 && envelope.from != envelope.to {
                actions.push(Action::Duplicate(*message));
            }
        }
        for host in NodeIndex::all(self.bounds.nodes) {
            let standing = &self.summaries[world.nodes[host.index()] as usize];
            if standing.has_writes {
                actions.push(Action::Sync(host));
            }
            let leads = matches!(standing.active_ballot, Some((_, true)));
            if budget.ballots > 0 && host.index() < self.bounds.proposers && !leads {
                let all = (1_u8 << self.bounds.nodes) - 1;
                let peers = all & !(1 << host.index());
                actions.extend(
                    (1..=all)
                        .filter(|some| some & !peers == 0)
                        .map(|some| Action::Campaign(host, some)),
                );
            }
            if budget.reminders > 0 && leads {
                actions.push(Action::Retransmit(host));
            }
            if budget.fetches > 0 && standing.is_behind && !leads {
                actions.push(Action::Fetch(host));
            }
            if budget.crashes > 0 {
                actions.push(Action::Crash(host));
            }
        }
        actions
    }

    /// Returns the state after an action.
    pub(super) fn next(&mut self, world: &GlobalState, action: Action) -> StepResult {
        let mut after = world.clone();
        self.consume_budget(&mut after, action);
        let (host, node_input) = self.node_input(world, action);
        let transition = match self.transition(world.nodes[host.index()], node_input, self.syncs_immediately(&after)) {
            Ok(transition) => transition,
            Err(violation) => return self.violated(violation),
        };
        if let Action::Campaign(..) = action
            && self.summaries[self.transitions[transition as usize].node as usize]
                .active_ballot
                .is_none()
        {
            return StepResult::Disabled;
        }
        if let Err(violation) = self.move_to(&mut after, host, transition) {
            return self.violated(violation);
        }
        if matches!(action, Action::Crash(_)) && self.syncs_immediately(&after) {
            // This was the last allowed crash, so no write can be lost any more and all nodes can sync now. That omits
            // no execution, because the network can still delay the messages that waited for the writes.
            for host in NodeIndex::all(self.bounds.nodes) {
                if self.summaries[after.nodes[host.index()] as usize].has_writes {
                    let flushed = match self.transition(after.nodes[host.index()], NodeInput::Sync, true) {
                        Ok(flushed) => flushed,
                        Err(violation) => return self.violated(violation),
                    };
                    if let Err(violation) = self.move_to(&mut after, host, flushed) {
                        return self.violated(violation);
                    }
                }
            }
        }
        if !self.bounds.plain {
            self.drop_obsolete_messages(&mut after);
        }
        StepResult::World(after)
    }

    /// Returns the node that an action affects, and that node's input.
    fn node_input(&self, world: &GlobalState, action: Action) -> (NodeIndex, NodeInput) {
        match action {
            Action::Deliver(message) | Action::Duplicate(message) => (
                NodeIndex::of(self.messages[message].to.node),
                NodeInput::Receive(message),
            ),
            Action::Sync(host) => (host, NodeInput::Sync),
            Action::Campaign(host, peers) => {
                let mut asked = [u32::MAX; MAX_NODES - 1];
                let peers = NodeIndex::all(self.bounds.nodes).filter(|peer| peers >> peer.0 & 1 == 1);
                for (place, peer) in asked.iter_mut().zip(peers) {
                    *place = world.nodes[peer.index()];
                }
                (host, NodeInput::Campaign(asked))
            }
            Action::Retransmit(host) | Action::Fetch(host) => (host, NodeInput::Tick),
            Action::Crash(host) => (host, NodeInput::Crash),
        }
    }

    /// Removes from the state what an action consumes: the delivered message, or one unit of the action's budget.
    fn consume_budget(&self, world: &mut GlobalState, action: Action) {
        match action {
            Action::Deliver(message) => {
                let at = world
                    .network
                    .binary_search(&message)
                    .expect("the message is in the network");
                world.network.remove(at);
            }
            Action::Duplicate(_) => world.budget.duplicates -= 1,
            Action::Sync(_) => {}
            Action::Campaign(..) => world.budget.ballots -= 1,
            Action::Retransmit(_) => world.budget.reminders -= 1,
            Action::Fetch(_) => world.budget.fetches -= 1,
            Action::Crash(host) => {
                world.budget.crashes -= 1;
                // A crash loses the messages that a process sent to itself.
                world.network.retain(|message| {
                    let envelope = &self.messages[*message];
                    envelope.to != envelope.from || envelope.to != host.member()
                });
            }
        }
    }

    /// Returns the observable events of an action, or none if the node panics.
    pub(super) fn observations(&mut self, world: &GlobalState, action: Action) -> Vec<Observation> {
        let (host, node_input) = self.node_input(world, action);
        let mut spent = world.clone();
        self.consume_budget(&mut spent, action);
        let transition = self.transition(world.nodes[host.index()], node_input, self.syncs_immediately(&spent));
        transition
            .map(|transition| self.transitions[transition as usize].facts.clone())
            .unwrap_or_default()
    }

    /// Returns whether writes complete immediately, because no crash can lose them any more.
    fn syncs_immediately(&self, world: &GlobalState) -> bool {
        world.budget.crashes == 0 && !self.bounds.plain
    }

    fn violated(&self, violation: Violation) -> StepResult {
        // When `only` selects a different property, a violation such as a panic is not reported. The step is treated as
        // impossible instead.
        match self.bounds.only {
            Some(only) if only != violation.property => StepResult::Disabled,
            _ => StepResult::Violated(violation),
        }
    }

    fn move_to(&mut self, world: &mut GlobalState, host: NodeIndex, transition: u32) -> Result<(), Violation> {
        world.history = self.check_transition(world.history, host, transition)?;
        let transition = &self.transitions[transition as usize];
        world.nodes[host.index()] = transition.node;
        world.network.extend_from_slice(&transition.sent);
        world.network.sort_unstable();
        Ok(())
    }

    /// Returns a node's transition for an input, computing it only once. `safe` means that the node cannot crash any
    /// more, so its writes complete immediately.
    fn transition(&mut self, node: u32, node_input: NodeInput, safe: bool) -> Result<u32, Violation> {
        let key = fingerprint_of(|into| (node, node_input, safe).hash(into));
        if let Some(known) = self.transition_cache.get(&key) {
            return known.clone();
        }
        let transition = self.compute(node, node_input, safe);
        self.transition_cache.insert(key, transition.clone());
        transition
    }

    fn compute(&mut self, node: u32, node_input: NodeInput, safe: bool) -> Result<u32, Violation> {
        let (nodes, messages) = (&self.nodes, &self.messages);
        let (after, observations) = catch_panic(|| {
            let mut after = nodes[node].clone();
            let mut observations = Vec::new();
            match node_input {
                NodeInput::Receive(message) => after.receive(messages[message].clone(), &mut observations),
                NodeInput::Sync => after.sync(&mut observations),
                NodeInput::Campaign(peers) => {
                    let peers: Vec<_> = peers
                        .into_iter()
                        .filter(|peer| *peer != u32::MAX)
                        .map(|peer| &nodes[peer])
                        .collect();
                    after.campaign(&peers, &mut observations);
                }
                NodeInput::Tick => after.tick(&mut observations),
                NodeInput::Crash => after.crash(&mut observations),
            }
            while safe && after.has_writes() {
                after.sync(&mut observations);
            }
            (after, observations)
        })?;
        let carried = observations.iter().filter_map(|fact| match fact {
            Observation::Sent(envelope) if self.is_delivered(&envelope.message) => Some(envelope.clone()),
            _ => None,
        });
        let carried: Vec<Envelope> = carried.collect();
        let sent = carried.into_iter().map(|envelope| {
            let name = fingerprint_of(|into| envelope.encode().hash(into));
            self.messages.intern_by(name, envelope)
        });
        let sent = sent.collect();
        let node = self.intern_node(after);
        let number = u32::try_from(self.transitions.len()).expect("the state limit keeps the count within u32");
        self.transitions.push(NodeTransition {
            node,
            facts: observations,
            sent,
        });
        Ok(number)
    }

    fn is_delivered(&self, message: &Message) -> bool {
        match message {
            Message::Prepare(_)
            | Message::Promise(_)
            | Message::Accept(_)
            | Message::Accepted(_)
            | Message::Decided(_)
            | Message::Commit(_) => true,
            Message::Fetch(_) | Message::Chosen(_) | Message::Trimmed(_) => self.bounds.fetches > 0,
            Message::Heartbeat(_) | Message::HeartbeatAck(_) | Message::Reject(_) => self.bounds.courtesies,
            _ => false,
        }
    }

    /// Returns the distinct outcomes, as text. An outcome lists the chosen value and its ballot for each slot.
    pub(super) fn outcomes(&self) -> BTreeSet<String> {
        self.histories
            .all()
            .map(|check_transition| format!("{:?}", check_transition.chosen()))
            .collect()
    }

    fn intern_node(&mut self, node: Node) -> u32 {
        let print = node.fingerprint();
        let standing = NodeSummary {
            active_ballot: node.active_ballot(),
            promised: node.promised(),
            chosen: node.chosen(),
            is_behind: node.is_behind(),
            has_writes: node.has_writes(),
        };
        let number = self.nodes.intern_by(print, node);
        if number as usize == self.summaries.len() {
            self.summaries.push(standing);
        }
        number
    }

    /// Checks a transition against a history, and returns the ID of the resulting history. The result is cached for
    /// each pair of history and transition.
    fn check_transition(&mut self, check_transition: u32, host: NodeIndex, transition: u32) -> Result<u32, Violation> {
        let observations = &self.transitions[transition as usize].facts;
        if observations.is_empty() {
            return Ok(check_transition);
        }
        let key = fingerprint_of(|into| (check_transition, transition).hash(into));
        if let Some(known) = self.check_cache.get(&key) {
            return known.clone();
        }
        let mut after = self.histories[check_transition].clone();
        let asked = ConfigurationPair {
            first: &self.configuration,
            next: self.next.as_ref(),
        };
        let verdict = after.observe(host, observations, asked, self.bounds.only);
        coverage::count_goals(
            &mut self.reached,
            observations,
            asked,
            &self.histories[check_transition],
            &after,
        );
        let verdict = verdict.map(|()| self.histories.intern(after));
        self.check_cache.insert(key, verdict.clone());
        verdict
    }

    /// Removes the messages that can never have an effect. There are two kinds: replies for a ballot that the receiver
    /// has abandoned or can never campaign in again, and requests with a ballot below the receiver's durable promise. A
    /// trial delivery verifies that the message has no effect now. It cannot have one later either, because ballots are
    /// never reused and promises never decrease, and both of these properties are checked.
    fn drop_obsolete_messages(&mut self, world: &mut GlobalState) {
        let mut network = std::mem::take(&mut world.network);
        network.retain(|message| !self.is_obsolete(world, *message));
        world.network = network;
    }

    fn is_obsolete(&mut self, world: &GlobalState, message: u32) -> bool {
        let envelope = &self.messages[message];
        let host = NodeIndex::of(envelope.to.node);
        let node = world.nodes[host.index()];
        let standing = &self.summaries[node as usize];
        let retired = world.budget.ballots == 0 || host.index() >= self.bounds.proposers;
        let left = |ballot: Ballot, prepares: bool| match standing.active_ballot {
            None => retired,
            Some((own, leads)) => ballot < own || (ballot == own && prepares && leads),
        };
        let dead = match &envelope.message {
            // R3: a leader may still need a promise later, for the next configuration.
            Message::Promise(message::Promise { ballot, .. }) => left(*ballot, !self.bounds.change),
            Message::Accepted(message::Accepted { ballot, slot }) => left(*ballot, false) || *slot <= standing.chosen,
            Message::Prepare(message::Prepare { ballot, .. }) | Message::Accept(message::Accept { ballot, .. }) => {
                *ballot < standing.promised
            }
            _ => false,
        };
        if !dead {
            return false;
        }
        let transition = self.transition(node, NodeInput::Receive(message), self.syncs_immediately(world));
        transition.is_ok_and(|transition| {
            let transition = &self.transitions[transition as usize];
            transition.node == node && transition.sent.is_empty()
        })
    }
}
