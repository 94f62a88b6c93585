//! A node's state without slot numbers, ballots and values. The search tries to reach all such states, alone and in
//! pairs.

use std::hash::{DefaultHasher, Hash, Hasher};

use paxos::{Ballot, Configurations, ReplicaRole, Slot, Value};
use quorum::{Epoch, Incarnation};

use crate::node_index::NodeIndex;
use crate::world::cluster::Cluster;

/// An abstract state that a run has reached.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Visit {
    /// The number of the event after which the state was reached.
    pub(crate) event: u64,
    /// Which of the abstractions the state belongs to. They differ in their level of detail.
    pub(crate) abstraction: usize,
    /// The hash of the state.
    pub(crate) state: u64,
}

impl Visit {
    pub(crate) const ABSTRACTIONS: usize = 7;
}

/// Where a chosen prefix ends, relative to the newest configuration that is known with it.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Default)]
enum ChangeProgress {
    BeforeChange,
    InWindow,
    InForce,
    /// A slot of the new configuration is chosen.
    InUse,
    #[default]
    Retired,
}

impl ChangeProgress {
    fn new(configurations: &Configurations, chosen: Slot) -> ChangeProgress {
        let from = configurations.newest_from();
        if chosen.plus(configurations.alpha()) < from {
            ChangeProgress::BeforeChange
        } else if chosen.next() < from {
            ChangeProgress::InWindow
        } else if configurations.entries().len() == 1 {
            ChangeProgress::Retired
        } else if chosen < from {
            ChangeProgress::InForce
        } else {
            ChangeProgress::InUse
        }
    }
}

/// A node's place in elections and changes.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Default)]
struct Position {
    /// The node's role, or `None` while it is down.
    role: Option<u8>,
    progress: ChangeProgress,
    /// Whether the node leads, and still needs promises from the newest configuration.
    awaits_promises: bool,
}

/// What a node knows, and what it would know after a crash.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Default)]
struct Knowledge {
    durable_progress: ChangeProgress,
    has_unrecorded_configuration: bool,
    has_vote_for_change: bool,
    is_behind: bool,
    is_trusted: bool,
    may_lead: bool,
}

/// What else affects a node's next steps.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Default)]
struct Condition {
    has_healthy_leader: bool,
    is_transferring: bool,
    is_fetching_snapshot: bool,
    is_removed: bool,
    /// Whether the node has not promised the highest ballot of the run, or not durably.
    lacks_highest_ballot: bool,
    has_new_disk: bool,
    /// Whether the highest ballot of the run names this node, in any incarnation.
    has_highest_ballot: bool,
    has_full_disk: bool,
}

/// The abstract state of a node, with the numbers by which it is compared to others.
#[derive(Copy, Clone, Default)]
pub(super) struct NodeState {
    position: Position,
    knowledge: Knowledge,
    condition: Condition,
    /// Where the longest prefix ends that the node has heard of.
    known_progress: ChangeProgress,
    /// Whether the newest configuration can make progress without some phase-2 quorum of the previous one.
    has_disjoint_quorums: bool,
    /// Whether the cluster must make progress without this node.
    is_spare: bool,
    promised: Ballot,
    chosen: Slot,
    epoch: u64,
}

impl NodeState {
    pub(super) fn is_step_from(&self, before: &NodeState) -> bool {
        let key = |state: &NodeState| {
            (
                state.position,
                state.knowledge,
                state.condition,
                state.promised,
                state.epoch,
            )
        };
        key(self) != key(before) || (self.chosen != before.chosen && self.position.progress != ChangeProgress::Retired)
    }

    /// Returns whether the node leads during a change that is not in force yet.
    pub(super) fn is_changing(&self) -> bool {
        self.leads() && (self.knowledge.has_vote_for_change || self.position.progress == ChangeProgress::InWindow)
    }

    fn leads(&self) -> bool {
        self.position.role == Some(ReplicaRole::Leading as u8)
    }
}

impl Cluster {
    pub(super) fn node_state(&self, host: NodeIndex) -> NodeState {
        let node = &self.nodes[host.index()];
        let Some(process) = &node.process else {
            return NodeState::default();
        };
        let (status, journal) = (process.replica.status(), node.disk.store());
        let (newest, recorded) = (status.configurations.newest(), journal.configurations.as_ref());
        let mut open_votes = journal.log.range(status.chosen.next(), journal.log.last());
        let index = newest.index_of(host.node(), node.incarnation);
        NodeState {
            position: Position {
                role: Some(status.standing as u8),
                progress: ChangeProgress::new(&status.configurations, status.chosen),
                awaits_promises: status.opened.is_some_and(|opened| opened < newest.epoch()),
            },
            knowledge: Knowledge {
                durable_progress: recorded
                    .map(|known| ChangeProgress::new(known, journal.chosen.max(node.flushed)))
                    .unwrap_or_default(),
                has_unrecorded_configuration: recorded.map_or(Epoch(1), |known| known.newest().epoch())
                    < newest.epoch(),
                has_vote_for_change: open_votes.any(|(_, entry)| matches!(entry.value(), Value::Reconfigure(_))),
                is_behind: status.known > status.chosen,
                is_trusted: status.trusted,
                may_lead: index.is_some_and(|index| newest.may_lead(index)),
            },
            condition: Condition {
                has_healthy_leader: status.healthy,
                is_transferring: status.handing_over.is_some(),
                is_fetching_snapshot: status.snapshot.is_some(),
                is_removed: status.may_stop.is_some(),
                has_new_disk: node.incarnation > Incarnation(1),
                lacks_highest_ballot: journal.promised < self.oracle.ledger().highest_ballot(),
                has_highest_ballot: self.oracle.ledger().highest_ballot().leader == host.node(),
                has_full_disk: node.disk.low,
            },
            known_progress: ChangeProgress::new(&status.configurations, status.known),
            has_disjoint_quorums: status.configurations.entries().len() > 1
                && self
                    .oracle
                    .ledger()
                    .has_disjoint_quorums(status.configurations.newest_from()),
            is_spare: self.can_spare(host),
            promised: status.promised,
            chosen: status.chosen,
            epoch: newest.epoch().0,
        }
    }
}

/// Returns the likely targets of a fault after a step of `host`: that node, another leader, the node with the longest
/// chosen prefix, the owner of the highest ballot, and `any`.
pub(super) fn targets(host: NodeIndex, any: NodeIndex, states: &[NodeState]) -> [NodeIndex; 7] {
    let others = || {
        NodeIndex::all(states.len())
            .zip(states)
            .filter(|(other, _)| *other != host)
    };
    let [leader, furthest, highest] = [
        others().find(|(_, state)| state.leads()),
        others().max_by_key(|(_, state)| state.chosen),
        others().find(|(_, state)| state.condition.has_highest_ballot),
    ]
    .map(|found| found.map_or(any, |(other, _)| other));
    [host, host, host, leader, furthest, highest, any]
}

/// Returns the abstract states that a step of `host` has reached.
pub(super) fn visits(event: u64, host: NodeIndex, states: &[NodeState]) -> Vec<Visit> {
    let visit = |abstraction, state| Visit {
        event,
        abstraction,
        state,
    };
    let own = &states[host.index()];
    let others = || {
        NodeIndex::all(states.len())
            .filter(|other| *other != host)
            .map(|other| &states[other.index()])
    };
    let peers_ahead = others().filter(|other| other.chosen > own.chosen).count().min(2);
    let furthest = others()
        .max_by_key(|other| other.chosen)
        .map(|other| other.position.progress);
    let mut visits = vec![
        visit(0, hash((own.position, own.known_progress, peers_ahead, furthest))),
        visit(1, hash((own.position, own.knowledge, own.condition))),
        visit(
            4,
            hash((
                own.position.role,
                own.knowledge.may_lead,
                own.condition.lacks_highest_ballot,
                own.condition.has_healthy_leader,
                own.condition.has_new_disk,
                own.condition.has_highest_ballot,
            )),
        ),
        visit(
            5,
            hash((own.position.progress, own.knowledge, own.condition.has_full_disk)),
        ),
    ];
    // A node that alone knows of some chosen slots takes that knowledge with it if it fails.
    let is_alone_ahead = |state: &&NodeState| states.iter().filter(|other| other.chosen >= state.chosen).count() == 1;
    if let Some(ahead) = states.iter().find(is_alone_ahead).filter(|ahead| ahead.is_spare) {
        let rest = states
            .iter()
            .filter(|other| other.chosen < ahead.chosen)
            .max_by_key(|other| other.chosen);
        let is_across_change =
            rest.is_some_and(|rest| rest.epoch < ahead.epoch || rest.position.progress == ChangeProgress::InWindow);
        if is_across_change {
            visits.push(visit(
                6,
                hash((
                    own.position.role,
                    own.position.awaits_promises,
                    own.knowledge.is_behind,
                    ahead.position.progress,
                    ahead.promised.cmp(&own.promised),
                )),
            ));
        }
    }
    for other in others() {
        let (ballots, epochs) = (own.promised.cmp(&other.promised), own.epoch.cmp(&other.epoch));
        visits.push(visit(
            2,
            hash((
                own.position,
                other.position,
                ballots,
                epochs,
                own.chosen.cmp(&other.chosen),
            )),
        ));
        if other.leads() {
            let leader = (other.condition.has_healthy_leader, other.condition.has_highest_ballot);
            visits.push(visit(
                3,
                hash((
                    own.position.role,
                    own.has_disjoint_quorums.then_some(own.position.progress),
                    leader,
                    ballots,
                    epochs,
                )),
            ));
        }
    }
    visits
}

fn hash(state: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}
