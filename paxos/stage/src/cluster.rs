//! The nodes of a cluster: starting, crashing and restarting them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use paxos::effect::{Input, Write};
use paxos::wire::{Envelope, Message};
use paxos::{Ballot, Configurations, DiskWatermark, Entry, MemberId, Replica, ReplicaRole, Slot, Time, message};
use quorum::{Configuration, Epoch, Incarnation, NodeId};

use crate::checker::InvariantChecker;
use crate::clients::PendingRequest;
use crate::disk::{Disk, StateMachine};
use crate::driver::DriverMutant;
use crate::setup::{CLUSTER, ClusterSetup};
use crate::snapshots::SnapshotState;
use crate::step::Step;

/// A replica with its disk, clock, state machine and clients.
#[derive(Debug)]
pub struct Node {
    /// The node with the incarnation of its disk.
    pub id: MemberId,
    /// The replica, or `None` while the node is down.
    pub replica: Option<Replica>,
    /// Its durable data.
    pub disk: Disk,
    /// Whether the disk is paused, and so completes no writes.
    pub writes_held: bool,
    /// Whether the state machine is paused, and so applies no entries.
    pub applier_paused: bool,
    /// An earlier copy of the disk, for `put-back` and for [`DriverMutant::LoseSynced`].
    pub(crate) saved_disk: Option<Disk>,
    pub(crate) now: Time,
    /// Writes that are not durable yet.
    pub(crate) writes: VecDeque<Write>,
    pub(crate) to_apply: VecDeque<Entry>,
    pub(crate) machine: StateMachine,
    /// The configurations as of the applied slot, part of the state (C3).
    pub(crate) configurations: Configurations,
    /// Whether local reads were ever configured at this node (D12).
    pub(crate) has_lent: bool,
    /// The node's join configuration.
    introduced: Option<Configuration>,
    pub(crate) snapshots: SnapshotState,
    pub(crate) starts: u64,
    pub(crate) requests: BTreeMap<u64, PendingRequest>,
    pub(crate) last_request: u64,
}

impl Node {
    /// Returns the node's role, or `None` while it is down.
    #[must_use]
    pub fn role(&self) -> Option<ReplicaRole> {
        self.replica.as_ref().map(|replica| replica.status().standing)
    }

    pub(crate) fn boot(&self) -> u64 {
        self.id.node.0 * 1000 + self.starts
    }
}

/// Nodes, and the messages between them.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes by their numbers, from 1.
    pub nodes: BTreeMap<u64, Node>,
    /// The messages in flight, oldest first.
    pub network: Vec<Envelope>,
    /// The links that drop all messages.
    pub cuts: BTreeSet<(u64, u64)>,
    /// The invariant checker, which sees every durable record, applied entry and response.
    pub checker: InvariantChecker,
    /// R6: the members that some node has reported as removed.
    pub removed: BTreeSet<MemberId>,
    /// The steps so far, each with its node.
    pub steps: Vec<(u64, Step)>,
    pub(crate) setup: ClusterSetup,
    pub(crate) mutant: Option<DriverMutant>,
    /// Messages that a plain `deliver` leaves out.
    pub(crate) delayed: Vec<Envelope>,
    /// The last message of each kind on each link, so that it can be repeated.
    pub(crate) sent: Vec<Envelope>,
    /// The number of commands with generated names so far.
    pub(crate) unnamed: usize,
}

impl Cluster {
    /// Starts the nodes on empty disks. The checker panics at the first violation.
    #[must_use]
    pub fn new(setup: ClusterSetup) -> Cluster {
        let size = setup.genesis.members().len() as u64;
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            network: Vec::new(),
            cuts: BTreeSet::new(),
            checker: InvariantChecker::new(setup.genesis.clone()),
            removed: BTreeSet::new(),
            steps: Vec::new(),
            setup,
            mutant: None,
            delayed: Vec::new(),
            sent: Vec::new(),
            unnamed: 0,
        };
        (1..=size).for_each(|name| cluster.join(name, 1, None));
        cluster
    }

    /// Starts a cluster that is expected to violate an invariant, because of this driver mutant or a mutant of the
    /// core. The checker collects violations instead of panicking.
    #[must_use]
    pub fn expecting_violations(setup: ClusterSetup, mutant: Option<DriverMutant>) -> Cluster {
        let mut cluster = Cluster::new(setup);
        cluster.mutant = mutant;
        cluster.checker.collect(mutant == Some(DriverMutant::RepeatApplied));
        cluster
    }

    /// Returns the node of this number, which must exist.
    pub fn node(&mut self, name: u64) -> &mut Node {
        self.nodes
            .get_mut(&name)
            .unwrap_or_else(|| panic!("there is no node {name}"))
    }

    pub(crate) fn names(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn record(&mut self, name: u64, step: Step) {
        self.steps.push((name, step));
    }

    pub(crate) fn has_mutant(&self, mutant: DriverMutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Starts a node with an empty disk, in place of any earlier node of this number.
    pub fn join(&mut self, name: u64, incarnation: u64, introduced: Option<Configuration>) {
        let before = self.nodes.get(&name);
        let node = Node {
            id: member(name, incarnation),
            replica: None,
            disk: Disk::default(),
            writes_held: false,
            applier_paused: false,
            saved_disk: None,
            now: before.map_or(Time::ZERO, |before| before.now),
            writes: VecDeque::new(),
            to_apply: VecDeque::new(),
            machine: StateMachine::default(),
            configurations: Configurations::new(self.setup.genesis.clone()),
            has_lent: false,
            introduced,
            snapshots: SnapshotState::default(),
            starts: before.map_or(0, |before| before.starts),
            requests: BTreeMap::new(),
            last_request: 0,
        };
        self.nodes.insert(name, node);
        self.start(name, false);
    }

    /// Gives a node an empty disk, and so another incarnation, without a change of the configuration.
    pub(crate) fn wipe(&mut self, name: u64) {
        let anew = !self.has_mutant(DriverMutant::Amnesia);
        let incarnation = self.node(name).id.incarnation.0 + u64::from(anew);
        self.record(name, Step::Wiped(anew));
        self.join(name, incarnation, None);
    }

    /// Restarts a stopped node from the content of its disk.
    pub fn restart(&mut self, name: u64) {
        self.start(name, true);
    }

    fn start(&mut self, name: u64, again: bool) {
        let node = self.nodes.get_mut(&name).expect("only a node that exists starts");
        assert!(node.replica.is_none(), "node {name} runs already");
        node.starts += 1;
        if let Some(slot) = node
            .snapshots
            .install(node.disk.state.applied, node.disk.metadata.trimmed)
        {
            node.disk.install(self.checker.state(slot), self.checker.as_of(slot));
        }
        node.machine = node.disk.state.clone();
        node.configurations = self.checker.as_of(node.machine.applied);
        let mut recovered = node.disk.recovered();
        match self.mutant {
            Some(DriverMutant::ForgetPromise) => recovered.promised = Ballot::ZERO,
            Some(DriverMutant::ForgetVotes) => recovered.log.retain(|(slot, _)| *slot <= recovered.chosen),
            _ => {}
        }
        if again {
            let found = Step::Restarted(recovered.promised, recovered.log.clone());
            self.steps.push((name, found));
        }
        let mut options = self.setup.options(node.id, node.boot());
        options.introduced.clone_from(&node.introduced);
        options.lending.has_lent = node.has_lent;
        let seed = self.setup.seed.wrapping_mul(1 << 16) + node.boot();
        let replica = node.replica.insert(Replica::new(options, recovered, seed, node.now));
        if !self.setup.closes_old_window {
            replica.handle_input(node.now, Input::LeaveOldWindowOpen);
        }
        if !self.setup.awaits_drains {
            replica.handle_input(node.now, Input::RetireWithoutDrain);
        }
        self.checker.on_state(node.id.node, &node.machine);
        if self.setup.untimed {
            self.feed(name, Input::Receive(watermark_confirmation(name)));
        }
        self.drain(name);
    }

    /// Stops a node at once: its memory, its unfinished writes and its clients' requests are gone.
    pub fn crash(&mut self, name: u64) {
        let lost = self.node(name).writes.drain(..).flat_map(|write| write.records);
        let lost = lost.collect();
        self.record(name, Step::Crashed(lost));
        self.stop(name);
        if self.has_mutant(DriverMutant::LoseSynced) {
            let node = self.node(name);
            let state = std::mem::take(&mut node.disk.state);
            node.disk = node.saved_disk.clone().unwrap_or_default();
            node.disk.state = state;
        }
    }

    pub(crate) fn stop(&mut self, name: u64) {
        let node = self.node(name);
        node.replica = None;
        node.writes.clear();
        node.to_apply.clear();
        (node.writes_held, node.applier_paused) = (false, false);
        node.requests.clear();
        node.snapshots.forget();
    }
}

fn member(name: u64, incarnation: u64) -> MemberId {
    MemberId {
        node: NodeId(name),
        incarnation: Incarnation(incarnation),
    }
}

/// Builds a peer's message that confirms the watermark of this node's first disk, so that the node may vote (A10).
#[must_use]
pub fn watermark_confirmation(name: u64) -> Envelope {
    Envelope {
        cluster: CLUSTER,
        from: member(1 + u64::from(name == 1), 1),
        to: member(name, 1),
        epoch: Epoch(1),
        message: Message::CanvassReply(message::CanvassReply {
            attempt: 0,
            granted: false,
            promised: Ballot::ZERO,
            chosen: Slot::ZERO,
            remembered: DiskWatermark::default(),
            others: Vec::new(),
        }),
    }
}
