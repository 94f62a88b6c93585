//! The memoized transition function. Nodes, messages and histories are interned, and a node's response to an input is
//! computed only once, so most steps of an exploration are table lookups.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

use paxos::{Ballot, Envelope, Message, Slot, message};
use quorum::Configuration;

use crate::explorer::bounds::{Bounds, BoundsError};
use crate::explorer::fingerprint::{ByPrint, Kept, Print, print};
use crate::explorer::judge::{Asked, Judge};
use crate::explorer::node::{Fact, Node};
use crate::explorer::reached::{self, CoverageGoal};
use crate::explorer::world::{Action, Budget, NODES, World};
use crate::judge::checker::Violation;
use crate::judge::coverage::Counts;
use crate::node_index::NodeIndex;
use crate::run::caught;

/// An input that the explorer gives to a node.
#[derive(Copy, Clone, Eq, PartialEq, Hash)]
enum Stimulus {
    Receive(u32),
    Sync,
    Stand([u32; NODES - 1]),
    Tick,
    Crash,
}

/// A node's next state, and the events that it produced on the way.
struct Turn {
    node: u32,
    facts: Vec<Fact>,
    /// The sent messages that the network may deliver.
    sent: Vec<u32>,
}

/// The properties of a node state that the exploration needs often.
struct Standing {
    reign: Option<(Ballot, bool)>,
    promised: Ballot,
    chosen: Slot,
    is_behind: bool,
    has_writes: bool,
}

/// All nodes, messages, histories and transitions that the exploration has encountered.
pub(super) struct Rules {
    pub(super) bounds: Bounds,
    pub(super) configuration: Configuration,
    next: Option<Configuration>,
    pub(super) nodes: Kept<Node>,
    standings: Vec<Standing>,
    pub(super) messages: Kept<Envelope>,
    pub(super) judges: Kept<Judge>,
    turns: HashMap<Print, Result<u32, Violation>, ByPrint>,
    kept_turns: Vec<Turn>,
    judged: HashMap<Print, Result<u32, Violation>, ByPrint>,
    /// How often each coverage goal was reached, counted over distinct pairs of a history and a node transition.
    pub(super) reached: Counts,
}

/// The result of a step.
pub(super) enum Next {
    /// The step is not possible.
    Nowhere,
    /// The step leads to this state.
    World(World),
    /// The step violates a property.
    Violated(Violation),
}

impl Rules {
    pub(super) fn new(bounds: &Bounds) -> Result<Rules, BoundsError> {
        Ok(Rules {
            configuration: bounds.configuration()?,
            next: bounds.next_configuration()?,
            bounds: bounds.clone(),
            nodes: Kept::default(),
            standings: Vec::new(),
            messages: Kept::default(),
            judges: Kept::default(),
            turns: HashMap::default(),
            kept_turns: Vec::new(),
            judged: HashMap::default(),
            reached: Counts::new(CoverageGoal::ALL.len()),
        })
    }

    /// Returns the initial state, in which all nodes have just started on empty disks.
    pub(super) fn start(&mut self) -> World {
        let mut nodes = [u32::MAX; NODES];
        for host in NodeIndex::all(self.bounds.nodes) {
            nodes[host.index()] = {
                let configurations = (&self.configuration, self.next.as_ref());
                self.keep(Node::new(host, configurations, &self.bounds))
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
        World {
            nodes,
            judge: self.judges.keep(Judge::new(self.bounds.nodes)),
            network: Vec::new(),
            budget: Budget {
                ballots,
                crashes,
                duplicates,
                reminders,
                fetches,
            },
        }
    }

    /// Returns all actions that are possible in a state.
    pub(super) fn actions(&self, world: &World) -> Vec<Action> {
        let mut actions = Vec::new();
        let budget = world.budget;
        for (at, message) in world.network.iter().enumerate() {
            if at > 0 && world.network[at - 1] == *message {
                continue;
            }
            actions.push(Action::Deliver(*message));
            let envelope = &self.messages[*message];
            if budget.duplicates > 0 && envelope.from != envelope.to {
                actions.push(Action::Repeat(*message));
            }
        }
        for host in NodeIndex::all(self.bounds.nodes) {
            let standing = &self.standings[world.nodes[host.index()] as usize];
            if standing.has_writes {
                actions.push(Action::Sync(host));
            }
            let leads = matches!(standing.reign, Some((_, true)));
            if budget.ballots > 0 && host.index() < self.bounds.proposers && !leads {
                let all = (1_u8 << self.bounds.nodes) - 1;
                let peers = all & !(1 << host.index());
                actions.extend(
                    (1..=all)
                        .filter(|some| some & !peers == 0)
                        .map(|some| Action::Stand(host, some)),
                );
            }
            if budget.reminders > 0 && leads {
                actions.push(Action::Remind(host));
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
    pub(super) fn next(&mut self, world: &World, action: Action) -> Next {
        let mut after = world.clone();
        self.spend(&mut after, action);
        let (host, stimulus) = self.stimulus(world, action);
        let turn = match self.turn(world.nodes[host.index()], stimulus, self.is_safe(&after)) {
            Ok(turn) => turn,
            Err(violation) => return self.violated(violation),
        };
        if let Action::Stand(..) = action
            && self.standings[self.kept_turns[turn as usize].node as usize]
                .reign
                .is_none()
        {
            return Next::Nowhere;
        }
        if let Err(violation) = self.move_to(&mut after, host, turn) {
            return self.violated(violation);
        }
        if matches!(action, Action::Crash(_)) && self.is_safe(&after) {
            // No further crash can lose a write, so sync everything now. The network can still delay the messages.
            for host in NodeIndex::all(self.bounds.nodes) {
                if self.standings[after.nodes[host.index()] as usize].has_writes {
                    let flushed = match self.turn(after.nodes[host.index()], Stimulus::Sync, true) {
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
            self.forget_dead(&mut after);
        }
        Next::World(after)
    }

    /// Returns the node that an action affects, and that node's input.
    fn stimulus(&self, world: &World, action: Action) -> (NodeIndex, Stimulus) {
        match action {
            Action::Deliver(message) | Action::Repeat(message) => (
                NodeIndex::of(self.messages[message].to.node),
                Stimulus::Receive(message),
            ),
            Action::Sync(host) => (host, Stimulus::Sync),
            Action::Stand(host, peers) => {
                let mut asked = [u32::MAX; NODES - 1];
                let peers = NodeIndex::all(self.bounds.nodes).filter(|peer| peers >> peer.0 & 1 == 1);
                for (place, peer) in asked.iter_mut().zip(peers) {
                    *place = world.nodes[peer.index()];
                }
                (host, Stimulus::Stand(asked))
            }
            Action::Remind(host) | Action::Fetch(host) => (host, Stimulus::Tick),
            Action::Crash(host) => (host, Stimulus::Crash),
        }
    }

    /// Removes from a state the message or the unit of budget that an action consumes.
    fn spend(&self, world: &mut World, action: Action) {
        match action {
            Action::Deliver(message) => {
                let at = world
                    .network
                    .binary_search(&message)
                    .expect("the message is in the network");
                world.network.remove(at);
            }
            Action::Repeat(_) => world.budget.duplicates -= 1,
            Action::Sync(_) => {}
            Action::Stand(..) => world.budget.ballots -= 1,
            Action::Remind(_) => world.budget.reminders -= 1,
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
    pub(super) fn facts(&mut self, world: &World, action: Action) -> Vec<Fact> {
        let (host, stimulus) = self.stimulus(world, action);
        let mut spent = world.clone();
        self.spend(&mut spent, action);
        let turn = self.turn(world.nodes[host.index()], stimulus, self.is_safe(&spent));
        turn.map(|turn| self.kept_turns[turn as usize].facts.clone())
            .unwrap_or_default()
    }

    /// Returns whether writes complete immediately, because no crash can lose them any more.
    fn is_safe(&self, world: &World) -> bool {
        world.budget.crashes == 0 && !self.bounds.plain
    }

    fn violated(&self, violation: Violation) -> Next {
        // If only another property is checked, a step that panics is skipped.
        match self.bounds.only {
            Some(only) if only != violation.property => Next::Nowhere,
            _ => Next::Violated(violation),
        }
    }

    fn move_to(&mut self, world: &mut World, host: NodeIndex, turn: u32) -> Result<(), Violation> {
        world.judge = self.judge(world.judge, host, turn)?;
        let turn = &self.kept_turns[turn as usize];
        world.nodes[host.index()] = turn.node;
        world.network.extend_from_slice(&turn.sent);
        world.network.sort_unstable();
        Ok(())
    }

    /// Returns a node's transition for an input, computing it only once. `safe` means that the node cannot crash any
    /// more, so its writes complete immediately.
    fn turn(&mut self, node: u32, stimulus: Stimulus, safe: bool) -> Result<u32, Violation> {
        let key = print(|into| (node, stimulus, safe).hash(into));
        if let Some(known) = self.turns.get(&key) {
            return known.clone();
        }
        let turn = self.compute(node, stimulus, safe);
        self.turns.insert(key, turn.clone());
        turn
    }

    fn compute(&mut self, node: u32, stimulus: Stimulus, safe: bool) -> Result<u32, Violation> {
        let (nodes, messages) = (&self.nodes, &self.messages);
        let (after, facts) = caught(|| {
            let mut after = nodes[node].clone();
            let mut facts = Vec::new();
            match stimulus {
                Stimulus::Receive(message) => after.receive(messages[message].clone(), &mut facts),
                Stimulus::Sync => after.sync(&mut facts),
                Stimulus::Stand(peers) => {
                    let peers: Vec<_> = peers
                        .into_iter()
                        .filter(|peer| *peer != u32::MAX)
                        .map(|peer| &nodes[peer])
                        .collect();
                    after.stand(&peers, &mut facts);
                }
                Stimulus::Tick => after.tick(&mut facts),
                Stimulus::Crash => after.crash(&mut facts),
            }
            while safe && after.has_writes() {
                after.sync(&mut facts);
            }
            (after, facts)
        })?;
        let carried = facts.iter().filter_map(|fact| match fact {
            Fact::Sent(envelope) if self.carries(&envelope.message) => Some(envelope.clone()),
            _ => None,
        });
        let carried: Vec<Envelope> = carried.collect();
        let sent = carried.into_iter().map(|envelope| {
            let name = print(|into| envelope.encode().hash(into));
            self.messages.number(name, envelope)
        });
        let sent = sent.collect();
        let node = self.keep(after);
        let number = u32::try_from(self.kept_turns.len()).expect("the state limit keeps the count within u32");
        self.kept_turns.push(Turn { node, facts, sent });
        Ok(number)
    }

    fn carries(&self, message: &Message) -> bool {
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

    /// Returns every distinct assignment of chosen values and ballots to slots, as text.
    pub(super) fn outcomes(&self) -> BTreeSet<String> {
        self.judges.all().map(|judge| format!("{:?}", judge.chosen())).collect()
    }

    fn keep(&mut self, node: Node) -> u32 {
        let print = node.print();
        let standing = Standing {
            reign: node.reign(),
            promised: node.promised(),
            chosen: node.chosen(),
            is_behind: node.is_behind(),
            has_writes: node.has_writes(),
        };
        let number = self.nodes.number(print, node);
        if number as usize == self.standings.len() {
            self.standings.push(standing);
        }
        number
    }

    /// Checks a transition against a history, only once for each pair, and returns the resulting history.
    fn judge(&mut self, judge: u32, host: NodeIndex, turn: u32) -> Result<u32, Violation> {
        let facts = &self.kept_turns[turn as usize].facts;
        if facts.is_empty() {
            return Ok(judge);
        }
        let key = print(|into| (judge, turn).hash(into));
        if let Some(known) = self.judged.get(&key) {
            return known.clone();
        }
        let mut after = self.judges[judge].clone();
        let asked = Asked {
            first: &self.configuration,
            next: self.next.as_ref(),
        };
        let verdict = after.see(host, facts, asked, self.bounds.only);
        reached::see(&mut self.reached, facts, asked, &self.judges[judge], &after);
        let verdict = verdict.map(|()| self.judges.keep(after));
        self.judged.insert(key, verdict.clone());
        verdict
    }

    /// Removes the messages that have no effect now and never will. These are replies for a ballot that the receiver
    /// has abandoned or can never campaign in again, and requests with a ballot below the receiver's durable promise.
    /// That a message has no effect now is verified by delivering it. That this stays true follows from two checked
    /// properties: ballots are never reused, and promises never decrease.
    fn forget_dead(&mut self, world: &mut World) {
        let mut network = std::mem::take(&mut world.network);
        network.retain(|message| !self.is_ignored_for_good(world, *message));
        world.network = network;
    }

    fn is_ignored_for_good(&mut self, world: &World, message: u32) -> bool {
        let envelope = &self.messages[message];
        let host = NodeIndex::of(envelope.to.node);
        let node = world.nodes[host.index()];
        let standing = &self.standings[node as usize];
        let retired = world.budget.ballots == 0 || host.index() >= self.bounds.proposers;
        let left = |ballot: Ballot, prepares: bool| match standing.reign {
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
        let turn = self.turn(node, Stimulus::Receive(message), self.is_safe(world));
        turn.is_ok_and(|turn| {
            let turn = &self.kept_turns[turn as usize];
            turn.node == node && turn.sent.is_empty()
        })
    }
}
