//! The nodes of a cluster: starting, crashing and restarting them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use paxos::{
    Ballot, Configurations, Entry, Envelope, DiskWatermark, Input, MemberId, Message, Replica, Slot, ReplicaRole, Time, Write,
    message,
};
use quorum::{Configuration, Epoch, Incarnation, NodeId};

use crate::clients::Request;
use crate::disk::{Disk, Machine};
use crate::driver::Flaw;
use crate::judge::Judge;
use crate::setup::{CLUSTER, Setup};
use crate::snapshots::Snapshots;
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
    pub holds: bool,
    /// Whether the state machine is paused, and so applies no entries.
    pub asleep: bool,
    /// An earlier copy of the disk, for `put-back` and for [`DriverMutant::LoseSynced`].
    pub(crate) copy: Option<Disk>,
    pub(crate) now: Time,
    /// Writes that are not durable yet.
    pub(crate) writes: VecDeque<Write>,
    pub(crate) to_apply: VecDeque<Entry>,
    pub(crate) machine: Machine,
    /// The configurations as of the applied slot, part of the state (C3).
    pub(crate) configurations: Configurations,
    /// Whether local reads were ever configured at this node (D12).
    pub(crate) has_lent: bool,
    /// The node's join configuration.
    introduced: Option<Configuration>,
    pub(crate) snapshots: Snapshots,
    pub(crate) starts: u64,
    pub(crate) requests: BTreeMap<u64, Request>,
    pub(crate) last_request: u64,
}

impl Node {
    /// Returns the node's role, or `None` while it is down.
    #[must_use]
    pub fn standing(&self) -> Option<ReplicaRole> {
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
    pub judge: Judge,
    /// R6: the members that some node has reported as removed.
    pub dismissed: BTreeSet<MemberId>,
    /// The steps so far, each with its node.
    pub steps: Vec<(u64, Step)>,
    pub(crate) setup: Setup,
    pub(crate) flaw: Option<Flaw>,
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
    pub fn new(setup: Setup) -> Cluster {
        let size = setup.genesis.members().len() as u64;
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            network: Vec::new(),
            cuts: BTreeSet::new(),
            judge: Judge::new(setup.genesis.clone()),
            dismissed: BTreeSet::new(),
            steps: Vec::new(),
            setup,
            flaw: None,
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
    pub fn on_trial(setup: Setup, flaw: Option<Flaw>) -> Cluster {
        let mut cluster = Cluster::new(setup);
        cluster.flaw = flaw;
        cluster.judge.collect(flaw == Some(Flaw::RepeatApplied));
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

    pub(crate) fn note(&mut self, name: u64, step: Step) {
        self.steps.push((name, step));
    }

    pub(crate) fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    /// Starts a node with an empty disk, in place of any earlier node of this number.
    pub fn join(&mut self, name: u64, incarnation: u64, introduced: Option<Configuration>) {
        let before = self.nodes.get(&name);
        let node = Node {
            id: member(name, incarnation),
            replica: None,
            disk: Disk::default(),
            holds: false,
            asleep: false,
            copy: None,
            now: before.map_or(Time::ZERO, |before| before.now),
            writes: VecDeque::new(),
            to_apply: VecDeque::new(),
            machine: Machine::default(),
            configurations: Configurations::new(self.setup.genesis.clone()),
            has_lent: false,
            introduced,
            snapshots: Snapshots::default(),
            starts: before.map_or(0, |before| before.starts),
            requests: BTreeMap::new(),
            last_request: 0,
        };
        self.nodes.insert(name, node);
        self.start(name, false);
    }

    /// Gives a node an empty disk, and so another incarnation, without a change of the configuration.
    pub(crate) fn wipe(&mut self, name: u64) {
        let anew = !self.has(Flaw::Amnesia);
        let incarnation = self.node(name).id.incarnation.0 + u64::from(anew);
        self.note(name, Step::Wiped(anew));
        self.join(name, incarnation, None);
    }

    /// Starts a node that is down from its disk.
    pub fn restart(&mut self, name: u64) {
        self.start(name, true);
    }

    fn start(&mut self, name: u64, again: bool) {
        let node = self.nodes.get_mut(&name).expect("only a node that exists starts");
        assert!(node.replica.is_none(), "node {name} runs already");
        node.starts += 1;
        if let Some(slot) = node.snapshots.install(node.disk.state.applied, node.disk.found.trimmed) {
            node.disk.install(self.judge.state(slot), self.judge.as_of(slot));
        }
        node.machine = node.disk.state.clone();
        node.configurations = self.judge.as_of(node.machine.applied);
        let mut recovered = node.disk.recovered();
        match self.flaw {
            Some(Flaw::ForgetPromise) => recovered.promised = Ballot::ZERO,
            Some(Flaw::ForgetVotes) => recovered.log.retain(|(slot, _)| *slot <= recovered.chosen),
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
        node.replica = Some(Replica::new(options, recovered, seed, node.now));
        self.judge.on_state(node.id.node, &node.machine);
        if self.setup.untimed {
            self.feed(name, Input::Receive(reassurance(name)));
        }
        self.drain(name);
    }

    /// Stops a node at once: its memory, its unfinished writes and its clients' requests are gone.
    pub fn crash(&mut self, name: u64) {
        let lost = self.node(name).writes.drain(..).flat_map(|write| write.records);
        let lost = lost.collect();
        self.note(name, Step::Crashed(lost));
        self.stop(name);
        if self.has(Flaw::LoseSynced) {
            let node = self.node(name);
            let state = std::mem::take(&mut node.disk.state);
            node.disk = node.copy.clone().unwrap_or_default();
            node.disk.state = state;
        }
    }

    pub(crate) fn stop(&mut self, name: u64) {
        let node = self.node(name);
        node.replica = None;
        node.writes.clear();
        node.to_apply.clear();
        (node.holds, node.asleep) = (false, false);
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
pub fn reassurance(name: u64) -> Envelope {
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
