//! A node's state without slot numbers, ballots and values. The search tries to reach all such states, alone and in
//! pairs.

use std::hash::{DefaultHasher, Hash, Hasher};

use paxos::{Ballot, Configurations, ReplicaRole, Slot, Value};
use quorum::{Epoch, Incarnation, Role};

use crate::node_index::NodeIndex;
use crate::world::cluster::Cluster;

/// An abstract state that a run has reached.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Visit {
    /// The number of the event after which the state was reached.
    pub(crate) event: u64,
    pub(crate) abstraction: Abstraction,
    /// The hash of the state.
    pub(crate) state: u64,
}

/// The ways to abstract a state. Each gets the same share of the search, however many states it has.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Abstraction {
    /// Everything about one node.
    Node,
    /// What a node knows, and what its disk holds.
    Disk,
    /// A node's role and its relation to the highest ballot.
    Election,
    /// A node that may not lead in the newest chosen configuration, whether it knows that or not.
    Demotion,
    /// A node in a change after which an election needs other promises.
    NewElectorate,
    /// How far a node is behind, and how many peers could help it.
    Lag,
    /// A node's role while a single node is far ahead.
    SoleLearner,
    /// A disk that is being replaced, but that the cluster still needs.
    NeededOldDisk,
    /// A new member that has not learned of its admission, and a peer that has not either.
    Joining,
    /// A node that follows, or was refused under, a ballot that it has not promised, and could still follow an earlier leader.
    UnpromisedLeader,
    /// A node whose next ballot after a restart would be below the lease term in its state.
    BelowLeaseTerm,
    /// Two nodes.
    Pair,
    /// A node and a leader, which may be deposed.
    Leader,
}

impl Visit {
    pub(crate) const ABSTRACTIONS: usize = Abstraction::Leader as usize + 1;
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

/// What a node has seen or missed. Only the abstractions for these cases include it.
#[derive(Copy, Clone, PartialEq, Eq, Default)]
struct History {
    /// Whether the node was admitted in a configuration that it has not learned yet.
    is_joining: bool,
    /// The ballot that the node follows, if it is above the node's promise.
    unpromised_leader: Option<Ballot>,
    /// The highest ballot whose leader has refused the node, if it is above the node's promise.
    refused_under: Option<Ballot>,
    is_below_lease_term: bool,
}

/// The abstract state of a node, with the numbers by which it is compared to others.
#[derive(Copy, Clone, Default)]
pub(super) struct NodeState {
    position: Position,
    knowledge: Knowledge,
    condition: Condition,
    history: History,
    /// Where the longest prefix ends that the node has heard of.
    known_progress: ChangeProgress,
    /// Whether the newest configuration can make progress without some phase-2 quorum of the previous one.
    has_disjoint_quorums: bool,
    /// Whether some nodes could elect this one in the previous configuration, but not in the newest.
    needs_other_promises: bool,
    /// Whether the cluster must make progress without this node.
    is_spare: bool,
    /// Whether the node votes but may not lead in the newest chosen configuration.
    is_acceptor: bool,
    /// Whether the newest chosen configuration has another disk for this node.
    is_replaced: bool,
    /// Whether the node is a quorum by itself in the newest configuration that it knows.
    is_sole_voter: bool,
    /// Whether the node has learned a change, but not the newest chosen one.
    is_between_changes: bool,
    has_queued_requests: bool,
    /// Whether the process has received a heartbeat under a ballot that it has not promised.
    has_heard_higher_ballot: bool,
    /// The lowest ballot of the node's last heartbeats that its promise allows, and whose leader has not refused it.
    lowest_acceptable_leader: Option<Ballot>,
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
                state.history,
                state.promised,
                state.epoch,
            )
        };
        key(self) != key(before) || (self.chosen != before.chosen && self.position.progress != ChangeProgress::Retired)
    }

    /// Returns whether a request is most useful now: the node leads during a transfer or during a change that is not in
    /// force yet, or it has not promised the ballot of its leader.
    pub(super) fn needs_requests(&self) -> bool {
        let is_changing = self.knowledge.has_vote_for_change || self.position.progress == ChangeProgress::InWindow;
        let unpromised = self.history.unpromised_leader.or(self.history.refused_under);
        (self.leads() && (is_changing || self.condition.is_transferring)) || unpromised.is_some()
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
        let (ledger, refusals) = (self.oracle.ledger(), &process.received.refusals);
        let leaders = node.last_heartbeats.values().map(|(ballot, _)| *ballot);
        let latest_member = ledger.newest().member(host.node());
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
            history: History {
                is_joining: (node.introduced.as_ref()).is_some_and(|introduced| introduced.epoch() > newest.epoch()),
                unpromised_leader: status.leader.filter(|ballot| *ballot > status.promised),
                refused_under: refusals.last().copied().filter(|ballot| *ballot > status.promised),
                is_below_lease_term: status.promised.next_for(host.node()) < process.lessor.term(),
            },
            known_progress: ChangeProgress::new(&status.configurations, status.known),
            has_disjoint_quorums: status.configurations.entries().len() > 1
                && self
                    .oracle
                    .ledger()
                    .has_disjoint_quorums(status.configurations.newest_from()),
            needs_other_promises: status.configurations.entries().len() > 1
                && (self.oracle.ledger()).needs_other_promises(host, status.configurations.newest_from()),
            is_acceptor: latest_member.is_some_and(|member| member.role == Role::Acceptor),
            is_replaced: latest_member.is_some_and(|member| member.incarnation > node.incarnation),
            is_sole_voter: (ledger.quorums(status.configurations.newest_from())).can_make_progress(host.set()),
            is_between_changes: Epoch(1) < newest.epoch() && newest.epoch() < ledger.newest().epoch(),
            has_queued_requests: status.queued > 0,
            has_heard_higher_ballot: process.received.highest_heartbeat > status.promised,
            is_spare: self.can_spare(host),
            lowest_acceptable_leader: leaders
                .filter(|ballot| *ballot >= status.promised && !refusals.contains(ballot))
                .min(),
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
    let mut visits = Vec::new();
    let mut visit = |abstraction, state| {
        visits.push(Visit {
            event,
            abstraction,
            state,
        })
    };
    let own = &states[host.index()];
    let NodeState {
        position,
        knowledge,
        condition,
        ..
    } = own;
    let others = || states[..host.index()].iter().chain(&states[host.index() + 1..]);

    visit(Abstraction::Node, hash((position, knowledge, condition)));
    visit(
        Abstraction::Disk,
        hash((position.progress, knowledge, condition.has_full_disk)),
    );
    let ballots = (condition.has_highest_ballot, condition.lacks_highest_ballot);
    let standing = (position.role, knowledge.may_lead, condition.has_healthy_leader);
    visit(Abstraction::Election, hash((standing, ballots, condition.has_new_disk)));
    if own.is_acceptor {
        let is_in_force = !knowledge.may_lead && position.progress != ChangeProgress::InWindow;
        visit(
            Abstraction::Demotion,
            hash((position.role, knowledge.may_lead, is_in_force, knowledge.is_behind)),
        );
    }
    if own.needs_other_promises {
        let is_durable = knowledge.durable_progress != ChangeProgress::BeforeChange;
        visit(Abstraction::NewElectorate, hash((position, is_durable)));
    }
    let peers_ahead = others().filter(|other| other.chosen > own.chosen).count().min(2);
    visit(Abstraction::Lag, hash((position, own.known_progress, peers_ahead)));
    if let Some(ahead) = sole_learner(states).filter(|ahead| ahead.promised <= own.promised) {
        let relation = (ahead.chosen == own.chosen, ahead.promised == own.promised);
        let roles = (position.role, ahead.leads());
        visit(
            Abstraction::SoleLearner,
            hash((roles, position.awaits_promises, relation)),
        );
    }
    if own.is_replaced && !own.is_spare {
        let informed = others().filter(|other| other.epoch == own.epoch);
        let next = informed.max_by_key(|other| other.chosen);
        let next = next.map(|other| (other.position.progress, other.chosen.cmp(&own.chosen)));
        let is_in_force = knowledge.durable_progress == ChangeProgress::InForce;
        visit(Abstraction::NeededOldDisk, hash((position, is_in_force, next)));
    }
    if own.history.is_below_lease_term {
        let may_campaign = (
            own.is_sole_voter,
            own.has_heard_higher_ballot,
            condition.has_healthy_leader,
        );
        let is_durable = knowledge.durable_progress != ChangeProgress::InWindow;
        visit(
            Abstraction::BelowLeaseTerm,
            hash((may_campaign, own.is_sole_voter.then_some((position, is_durable)))),
        );
    }
    if let Some(higher) = own.history.refused_under.or(own.history.unpromised_leader)
        && own.lowest_acceptable_leader.is_some_and(|lower| lower < higher)
    {
        let refused = own.history.refused_under.map(|_| own.has_queued_requests);
        let is_following = own.history.unpromised_leader.is_some();
        let is_leader_leaving = others().any(|other| other.promised == higher && other.condition.is_transferring);
        visit(
            Abstraction::UnpromisedLeader,
            hash((refused, is_following, is_leader_leaving)),
        );
    }
    for other in others() {
        if other.is_between_changes && (own.history.is_joining || own.is_replaced) {
            let is_retired = other.position.progress == ChangeProgress::Retired;
            let joining = (own.history.is_joining, own.epoch.cmp(&other.epoch), knowledge.is_behind);
            visit(Abstraction::Joining, hash((joining, is_retired)));
        }
        let order = (own.promised.cmp(&other.promised), own.epoch.cmp(&other.epoch));
        let prefixes = own.chosen.cmp(&other.chosen);
        visit(Abstraction::Pair, hash((position, other.position, order, prefixes)));
        if other.leads() {
            let leader = (other.condition.has_healthy_leader, other.condition.has_highest_ballot);
            let change = own.has_disjoint_quorums.then_some(position.progress);
            visit(Abstraction::Leader, hash((position.role, change, leader, order)));
        }
    }
    visits
}

/// Returns the node that alone knows of chosen slots in a new configuration, while others are still in the window. The
/// cluster must be able to do without that node.
fn sole_learner(states: &[NodeState]) -> Option<&NodeState> {
    let ahead = states.iter().max_by_key(|state| state.chosen)?;
    let is_alone = states.iter().filter(|state| state.chosen == ahead.chosen).count() == 1;
    let next = states
        .iter()
        .filter(|state| state.chosen < ahead.chosen)
        .max_by_key(|state| state.chosen)?;
    let spans_change =
        ahead.position.progress == ChangeProgress::InUse && next.position.progress == ChangeProgress::InWindow;
    (is_alone && spans_change && ahead.is_spare).then_some(ahead)
}

fn hash(state: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}
