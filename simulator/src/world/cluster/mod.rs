//! The simulated cluster: one thread, one event queue, and true time that jumps from event to event.
//!
//! [`Cluster::run`] executes a run. The submodules extend [`Cluster`]:
//!
//! - [`driver`], [`applier`], [`messages`]: a node's events and outputs, its state machine, and its messages.
//! - [`lifecycle`]: process starts and crashes.
//! - [`requests`], [`lease_clients`]: the clients' operations and leases.
//! - [`faults`], [`network`], [`disks`]: fault injection.
//! - [`leader_leases`]: leader leases and leadership transfers.
//! - [`liveness`]: the recovery phase, in which the healed nodes must make progress.
//!
//! A cluster has one log. Nodes with several keyspaces have one cluster per log ([`logs`]).

mod applier;
mod calm;
mod disks;
pub(crate) mod event;
pub(crate) mod holders;
mod lending;
mod lives;
pub(crate) mod logs;
mod network;
mod notes;
mod operator;
mod perform;
mod post;
mod requests;
pub(crate) mod snapshots;
mod strikes;
mod tenure;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use paxos::{Input, MemberId, Slot};
use quorum::{Incarnation, NodeSet};

use crate::judge::checker::client_lease::ClientLeases;
use crate::judge::checker::{Verdict, ensure};
use crate::judge::coverage::Tally;
use crate::judge::ledger::same;
use crate::judge::linearizable::History;
use crate::judge::linearizable::register::Register;
use crate::judge::oracle::Oracle;
use crate::judge::spec::SpecTrace;
use crate::judge::trace::Trace;
use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::adversary::Adversary;
use crate::plan::swarm::Plan;
use crate::random::{Concern, Random};
use crate::world::client::Client;
use crate::world::clock::Moment;
use crate::world::disk::Disk;
use crate::world::network::Network;
use crate::world::node::{Node, Process};
use crate::world::schedule::Schedule;
use crate::world::tables::DiskTables;
use crate::world::watcher::Watchers;

use event::{Event, Happening};
use holders::Holder;

/// One random stream for each concern.
struct Streams {
    disk: Random,
    clock: Random,
    workload: Random,
    faults: Random,
    process: Random,
    holders: Random,
    lending: Random,
}

/// The phases of a run.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
enum Phase {
    /// Any fault may occur.
    Storm,
    /// No faults occur, but the running nodes contain no phase-2 quorum.
    Starved,
    /// No faults occur, and the random clients stop.
    Calm,
}

/// The complete state of a run.
pub(crate) struct Cluster {
    plan: Plan,
    now: Moment,
    schedule: Schedule<Event>,
    network: Network,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    holders: Vec<Holder>,
    leases: ClientLeases,
    /// The last lease ID that was used. `task_count` counts the commands that tasks have proposed.
    names: i64,
    errands: u64,
    oracle: Oracle,
    random: Streams,
    adversary: Adversary,
    phase: Phase,
    /// The nodes that run after the fault phase.
    core: NodeSet,
    /// The clients' history, in runs whose operations can be checked key by key.
    history: Option<History<Register>>,
    /// The watchers. Most runs with a mutant have none, so that the recorded kills stay the same.
    watchers: Option<Watchers>,
    /// The number of operations begun.
    ops: u64,
    /// The number of operations that had begun before the no-quorum phase.
    starved_from: u64,
    /// The number of operations that succeeded.
    done: u64,
    pub(crate) tally: Tally,
    pub(crate) trace: Trace,
    /// The trace for the TLA+ model, if one was requested.
    pub(crate) spec: Option<SpecTrace>,
    /// The times at which clients first saw a newer slot. Recorded only if clock drift is bounded.
    seen: VecDeque<(Moment, Slot)>,
    /// The highest slot that any node was told to apply.
    shown: Slot,
    /// Whether each finished keyspace change was applied, by request number.
    told: BTreeMap<u64, bool>,
    /// Only with a mutant: the time at which a resuming process last read its clock.
    read_early: Option<Moment>,
}

/// The summary of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The fingerprint of the run. Identical runs have the same fingerprint.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The simulated time that passed.
    pub simulated: Duration,
    /// The number of chosen slots.
    pub chosen: u64,
    /// The numbers of operations that clients began and that succeeded.
    pub ops: (u64, u64),
    /// The quorum system.
    pub system: String,
    /// The counters of faults, crash points and coverage points.
    pub tally: Tally,
}

impl Cluster {
    /// Creates the cluster of a plan. Its trace keeps lines starting at event `lines_from`.
    pub(crate) fn new(plan: Plan, lines_from: u64) -> Cluster {
        let stream = |concern| Random::new(plan.seed, concern);
        let tables = |plan: &Plan| match plan.mutant {
            Some(Mutant::ApplyTwice) => DiskTables::with_late_progress(),
            _ => DiskTables::default(),
        };
        let node = |_| Node {
            disk: Disk::new(plan.disk),
            tables: tables(&plan),
            flushed: Slot::ZERO,
            process: None,
            paused: false,
            frozen: Moment::START,
            incarnation: Incarnation(1),
            introduced: None,
            once_kept: Slot::ZERO,
            lost: false,
            off: false,
            incoming: None,
            crash_loop: 0,
            backup: None,
            waiting: VecDeque::new(),
            copy: None,
            put_back: false,
            has_lent: false,
            old_store: None,
        };
        // Only the state machine's mutants need watchers. The seeds of other mutants were recorded without them.
        let watches = matches!(plan.mutant, None | Some(Mutant::Store(_)));
        Cluster {
            now: Moment::START,
            schedule: Schedule::new(),
            network: Network::new(plan.delays.clone(), plan.weather.clone(), stream(Concern::Network)),
            nodes: (0..plan.nodes()).map(node).collect(),
            clients: Vec::new(),
            holders: Vec::new(),
            leases: ClientLeases::default(),
            names: 0,
            errands: 0,
            oracle: Oracle::new(&plan),
            random: Streams {
                disk: stream(Concern::Disk),
                clock: stream(Concern::Clock),
                workload: stream(Concern::Workload),
                faults: stream(Concern::Faults),
                process: stream(Concern::Process),
                holders: crate::plan::holding::stream(plan.seed).fork(),
                lending: stream(Concern::Lending).fork(),
            },
            adversary: Adversary::new(plan.seed, plan.omitted.clone()),
            phase: Phase::Storm,
            core: NodeSet::EMPTY,
            history: plan.load.mix.by_key().then(History::default),
            watchers: watches.then(|| Watchers::new(plan.seed)),
            ops: 0,
            starved_from: 0,
            done: 0,
            tally: Tally::default(),
            trace: Trace::new(lines_from),
            spec: None,
            seen: VecDeque::new(),
            shown: Slot::ZERO,
            told: BTreeMap::new(),
            read_early: None,
            plan,
        }
    }

    /// Executes the whole run: the fault phase, and then the recovery phase in which the live set must make progress.
    pub(crate) fn run(&mut self) -> Result<Summary, crate::judge::checker::Violation> {
        self.oracle.on_begin_run()?;
        for host in NodeIndex::all(self.plan.nodes()) {
            self.start(host)?;
        }
        self.begin_load();
        while self.trace.events() < self.plan.events && !self.spec.as_ref().is_some_and(SpecTrace::is_full) {
            self.next()?;
        }
        self.starve()?;
        self.calm_down()?;
        Ok(Summary {
            hash: self.trace.hash(),
            events: self.trace.events(),
            simulated: self.now.since(Moment::START),
            chosen: self.oracle.ledger().chosen_prefix().0,
            ops: (self.ops, self.done),
            system: self.plan.system(),
            tally: self.tally.clone(),
        })
    }

    /// Starts the clients and the faults.
    fn begin_load(&mut self) {
        for client in 0..self.plan.load.clients {
            let host = self.random_host();
            self.clients.push(Client::wanderer(host));
            self.think_later(client);
        }
        self.begin_holding();
        self.begin_strikes();
    }

    /// Updates the trace for the TLA+ model, if one was requested.
    fn for_spec(&mut self, note: impl FnOnce(&mut SpecTrace)) {
        if let Some(spec) = &mut self.spec {
            note(spec);
        }
    }

    /// Returns the number of scheduled faults so far, including omitted ones.
    pub(crate) fn strikes(&self) -> u64 {
        self.adversary.fallen()
    }

    /// Processes the next event.
    pub(crate) fn next(&mut self) -> Verdict {
        let Some((at, event)) = self.schedule.pop() else {
            return self.oracle.judge(nothing_left());
        };
        assert!(at >= self.now, "the schedule goes back from {:?} to {at:?}", self.now);
        self.now = at;
        self.trace.event();
        self.trace.mix(at.0);
        self.happen(event)?;
        if self.plan.holding.is_some() {
            self.judge_ends()?;
        }
        Ok(())
    }

    fn happen(&mut self, event: Event) -> Verdict {
        match event {
            Event::Hold { holder } => {
                self.hold(holder);
                Ok(())
            }
            Event::At { host, boot, what } => self.on_happening(host, boot, what),
            Event::Think { client } => {
                self.think(client);
                Ok(())
            }
            Event::GiveUp { client, op, abandons } => self.give_up(client, op, abandons),
            Event::Fault(kind) => self.inject_fault(kind),
            Event::Restart { host } => self.restart(host),
            Event::Resume { host } => self.resume(host),
            Event::Weather(change) => {
                self.change_weather(&change);
                Ok(())
            }
            Event::Quicken { host } => {
                self.nodes[host.index()].disk.slowness = 0;
                Ok(())
            }
            Event::MakeRoom { host } => self.set_room(host, true),
            Event::SwitchOff { host } if self.nodes[host.index()].off => self.crash(host),
            Event::SwitchOff { .. } => Ok(()),
            Event::Rejoin { host } => self.rejoin(host),
        }
    }

    fn later(&mut self, span: Duration, event: Event) {
        self.schedule.push(self.now + span, event);
    }

    /// Schedules an event for the process that now runs on `host`. The event is dropped if that process has exited by
    /// then.
    fn later_at(&mut self, span: Duration, host: NodeIndex, what: Happening) {
        let boot = self.nodes[host.index()].boot();
        self.later(span, Event::At { host, boot, what });
    }

    fn random_host(&mut self) -> NodeIndex {
        NodeIndex(self.random.workload.index(self.plan.nodes()) as u8)
    }

    /// Returns the process that runs on a node, if any.
    fn process(&mut self, host: NodeIndex) -> Option<&mut Process> {
        self.nodes[host.index()].process.as_mut()
    }

    /// Returns a node's ID with its current incarnation.
    fn member(&self, host: NodeIndex) -> MemberId {
        MemberId {
            incarnation: self.nodes[host.index()].incarnation,
            ..host.member()
        }
    }

    /// Returns the nodes that satisfy a predicate.
    fn those(&self, which: impl Fn(&Node) -> bool) -> NodeSet {
        NodeIndex::all(self.nodes.len())
            .filter(|host| which(&self.nodes[host.index()]))
            .map(|host| host.0)
            .collect()
    }

    /// Returns a function that gives the nodes that have a slot's chosen value on disk, in the journal or in the state.
    /// Nodes that had it before their disk was damaged count too, because the cluster is designed to survive that.
    fn holders(&self) -> impl Fn(Slot) -> NodeSet + '_ {
        |slot| holders(&self.nodes, &self.oracle, slot)
    }

    /// Gives a process an input. [`Cluster::drain`] performs the resulting outputs.
    fn step(&mut self, host: NodeIndex, input: Input) {
        let now = self.now;
        if let (Some(spec), Input::Receive(envelope)) = (&mut self.spec, &input) {
            spec.on_receive(host, NodeIndex::of(envelope.from.node), &envelope.message);
        }
        let early = self.read_early.filter(|_| self.plan.is(Mutant::ClockReadEarly));
        if let Some(process) = self.process(host) {
            process.replica.step(process.clock.read(early.unwrap_or(now)), input);
        }
    }
}

fn nothing_left() -> Verdict {
    ensure!(false, Liveness, "the event queue is empty");
    Ok(())
}

fn holders(nodes: &[Node], oracle: &Oracle, slot: Slot) -> NodeSet {
    let Some(value) = oracle.ledger().chosen(slot) else {
        return NodeSet::EMPTY;
    };
    NodeIndex::all(nodes.len())
        .filter(|host| {
            let node = &nodes[host.index()];
            let logged = node.disk.store().log.at(slot);
            let spoilt = || {
                (node.is_spoilt() || node.incarnation > Incarnation(1))
                    && oracle.ledger().ever_voted(*host, slot, value)
            };
            node.flushed >= slot || logged.is_some_and(|logged| same(logged.value(), value)) || spoilt()
        })
        .map(|host| host.0)
        .collect()
}
