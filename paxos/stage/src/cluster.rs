//! The nodes of a cluster, and their lives.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use paxos::{
    Ballot, Configurations, Entry, Envelope, Extent, Input, MemberId, Message, Replica, Slot, Standing, Time, Write,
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

/// A replica with its surroundings.
#[derive(Debug)]
pub struct Node {
    /// The node with the incarnation of its disk.
    pub id: MemberId,
    /// Nothing while the node is down.
    pub replica: Option<Replica>,
    /// Its durable data.
    pub disk: Disk,
    /// Its disk finishes no write.
    pub holds: bool,
    /// Its state machine applies nothing.
    pub asleep: bool,
    /// An earlier content of its disk, for `put-back` and for [`Flaw::LoseSynced`].
    pub(crate) copy: Option<Disk>,
    pub(crate) now: Time,
    /// Writes that are not durable yet.
    pub(crate) writes: VecDeque<Write>,
    pub(crate) to_apply: VecDeque<Entry>,
    pub(crate) machine: Machine,
    /// The configurations as of the applied slot, part of the state (C3).
    pub(crate) configurations: Configurations,
    /// It was told where reads are served (D12).
    pub(crate) has_lent: bool,
    /// The configuration that it was told of when it was added.
    introduced: Option<Configuration>,
    pub(crate) snapshots: Snapshots,
    pub(crate) starts: u64,
    pub(crate) requests: BTreeMap<u64, Request>,
    pub(crate) last_request: u64,
}

impl Node {
    /// Its role; nothing while it is down.
    #[must_use]
    pub fn standing(&self) -> Option<Standing> {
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
    /// Sent and not delivered yet, oldest first.
    pub network: Vec<Envelope>,
    /// Links that lose everything.
    pub cuts: BTreeSet<(u64, u64)>,
    /// Sees every durable record, every applied entry and every answer.
    pub judge: Judge,
    /// R6: members that a node has declared unneeded.
    pub dismissed: BTreeSet<MemberId>,
    /// The steps so far, each with its node.
    pub steps: Vec<(u64, Step)>,
    pub(crate) setup: Setup,
    pub(crate) flaw: Option<Flaw>,
    /// Messages that a plain `deliver` leaves out.
    pub(crate) delayed: Vec<Envelope>,
    /// The last message of each kind on each link, so that it can be repeated.
    pub(crate) sent: Vec<Envelope>,
    /// How many commands the cluster has named itself.
    pub(crate) unnamed: usize,
}

impl Cluster {
    /// Nodes that have just started on empty disks. The judge panics at the first violation.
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

    /// A new cluster that is expected to go wrong, by this flaw or by a mutant of the core. The judge collects the violations.
    #[must_use]
    pub fn on_trial(setup: Setup, flaw: Option<Flaw>) -> Cluster {
        let mut cluster = Cluster::new(setup);
        cluster.flaw = flaw;
        cluster.judge.collect(flaw == Some(Flaw::RepeatApplied));
        cluster
    }

    /// The node of this number, which must exist.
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

/// A peer's word that it remembers no more of the first disk of this node than the disk holds (A10).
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
            remembered: Extent::default(),
            others: Vec::new(),
        }),
    }
}
