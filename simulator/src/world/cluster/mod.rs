//! The simulated cluster: one thread, one queue of events, true time that jumps from event to event.
//!
//! [`Cluster::run`] is a run. The events at a node are in [`perform`], its state machine in [`applier`], its messages in [`post`], its
//! processes' starts and deaths in [`lives`], clients' operations in [`requests`], faults in [`strikes`], [`network`] and [`disks`], leases
//! and hand-overs in [`tenure`], clients' leases in [`mod@holders`], and the end, when a healed core must make progress, in [`calm`].
//!
//! It is one log. Nodes with several have a cluster for each ([`logs`]).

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
use crate::plan::adversary::Adversary;
use crate::plan::swarm::Plan;
use crate::random::{Concern, Random};
use crate::seat::Seat;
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
    /// Anything may go wrong.
    Storm,
    /// Nothing goes wrong any more, but only nodes without a phase-2 quorum run.
    Starved,
    /// Nothing goes wrong any more, and the random clients stop.
    Calm,
}

/// Everything in a run.
pub(crate) struct Cluster {
    plan: Plan,
    now: Moment,
    schedule: Schedule<Event>,
    network: Network,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    holders: Vec<Holder>,
    leases: ClientLeases,
    /// Names that leases have had, and commands that were given for their sake.
    names: i64,
    errands: u64,
    oracle: Oracle,
    random: Streams,
    adversary: Adversary,
    phase: Phase,
    /// After the storm, the nodes that run.
    core: NodeSet,
    /// The clients' histories, in runs whose operations can be judged key by key.
    history: Option<History<Register>>,
    /// Clients that watch; they and mutants are kept apart, because what a mutant is killed by is written down.
    watchers: Option<Watchers>,
    /// Operations begun.
    ops: u64,
    /// Operations that had begun when too few nodes were left.
    starved_from: u64,
    /// Operations that ended as done.
    done: u64,
    pub(crate) tally: Tally,
    pub(crate) trace: Trace,
    /// The trace for the model, if it is wanted.
    pub(crate) spec: Option<SpecTrace>,
    /// The newest state that clients had seen, with times, in runs whose clocks keep to a bound.
    seen: VecDeque<(Moment, Slot)>,
    /// The highest slot that any node was told to apply.
    shown: Slot,
    /// Changes of keyspaces that were asked for, by number, and whether they were made.
    told: BTreeMap<u64, bool>,
    /// Only for a mutant: when a process that wakes up read its clock last.
    read_early: Option<Moment>,
}

/// The summary of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The fingerprint: equal for equal runs.
    pub hash: u64,
    /// Events that happened.
    pub events: u64,
    /// True time that passed in the simulation.
    pub simulated: Duration,
    /// Slots that were chosen.
    pub chosen: u64,
    /// Operations that clients began, and how many ended as done.
    pub ops: (u64, u64),
    /// The quorum system.
    pub system: String,
    /// The violation and the events.
    pub tally: Tally,
}

impl Cluster {
    /// The cluster of a plan, whose trace keeps lines from that event on.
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
        // They notice what is wrong with watches; recorded seeds of other mutants are of runs without them.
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

    /// The whole run: a phase in which anything may go wrong, then a calm in which a core must go on.
    pub(crate) fn run(&mut self) -> Result<Summary, crate::judge::checker::Violation> {
        self.oracle.on_begin_run()?;
        for seat in Seat::all(self.plan.nodes()) {
            self.start(seat)?;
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

    /// Clients and faults begin.
    fn begin_load(&mut self) {
        for client in 0..self.plan.load.clients {
            let seat = self.any_seat();
            self.clients.push(Client::wanderer(seat));
            self.think_later(client);
        }
        self.begin_holding();
        self.begin_strikes();
    }

    /// Notes something for the model, if that is wanted.
    fn for_spec(&mut self, note: impl FnOnce(&mut SpecTrace)) {
        if let Some(spec) = &mut self.spec {
            note(spec);
        }
    }

    /// How many strikes fell, or would have.
    pub(crate) fn strikes(&self) -> u64 {
        self.adversary.fallen()
    }

    /// Lets the next event happen.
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
            Event::At { seat, boot, what } => self.on_happening(seat, boot, what),
            Event::Think { client } => {
                self.think(client);
                Ok(())
            }
            Event::GiveUp { client, op, abandons } => self.give_up(client, op, abandons),
            Event::Strike(strike) => self.strike(strike),
            Event::Restart { seat } => self.restart(seat),
            Event::Resume { seat } => self.resume(seat),
            Event::Weather(change) => {
                self.change_weather(&change);
                Ok(())
            }
            Event::Quicken { seat } => {
                self.nodes[seat.index()].disk.slowness = 0;
                Ok(())
            }
            Event::MakeRoom { seat } => self.set_room(seat, true),
            Event::SwitchOff { seat } if self.nodes[seat.index()].off => self.crash(seat),
            Event::SwitchOff { .. } => Ok(()),
            Event::Rejoin { seat } => self.rejoin(seat),
        }
    }

    fn later(&mut self, span: Duration, event: Event) {
        self.schedule.push(self.now + span, event);
    }

    /// Something will happen to the process that runs at `seat` now, if it still lives then.
    fn later_at(&mut self, span: Duration, seat: Seat, what: Happening) {
        let boot = self.nodes[seat.index()].boot();
        self.later(span, Event::At { seat, boot, what });
    }

    fn any_seat(&mut self) -> Seat {
        Seat(self.random.workload.index(self.plan.nodes()) as u8)
    }

    /// The process at a seat, if one runs there.
    fn process(&mut self, seat: Seat) -> Option<&mut Process> {
        self.nodes[seat.index()].process.as_mut()
    }

    /// A node's ID with the present incarnation of its disk.
    fn member(&self, seat: Seat) -> MemberId {
        MemberId {
            incarnation: self.nodes[seat.index()].incarnation,
            ..seat.member()
        }
    }

    /// The nodes for which this holds.
    fn those(&self, which: impl Fn(&Node) -> bool) -> NodeSet {
        Seat::all(self.nodes.len())
            .filter(|seat| which(&self.nodes[seat.index()]))
            .map(|seat| seat.0)
            .collect()
    }

    /// Seats whose disks hold the chosen value of a slot, in the journal or in the state; or held it and are spoilt, which is within
    /// what the cluster is built to survive.
    fn holders(&self) -> impl Fn(Slot) -> NodeSet + '_ {
        |slot| holders(&self.nodes, &self.oracle, slot)
    }

    /// Gives a process an input. What follows from it comes out in [`Cluster::drain`].
    fn step(&mut self, seat: Seat, input: Input) {
        let now = self.now;
        if let (Some(spec), Input::Receive(envelope)) = (&mut self.spec, &input) {
            spec.on_receive(seat, Seat::of(envelope.from.node), &envelope.message);
        }
        let early = self.read_early.filter(|_| self.plan.is(Mutant::ClockReadEarly));
        if let Some(process) = self.process(seat) {
            process.replica.step(process.clock.read(early.unwrap_or(now)), input);
        }
    }
}

fn nothing_left() -> Verdict {
    ensure!(false, Liveness, "nothing is left to happen");
    Ok(())
}

fn holders(nodes: &[Node], oracle: &Oracle, slot: Slot) -> NodeSet {
    let Some(value) = oracle.ledger().chosen(slot) else {
        return NodeSet::EMPTY;
    };
    Seat::all(nodes.len())
        .filter(|seat| {
            let node = &nodes[seat.index()];
            let logged = node.disk.store().log.at(slot);
            let spoilt = || {
                (node.is_spoilt() || node.incarnation > Incarnation(1))
                    && oracle.ledger().ever_voted(*seat, slot, value)
            };
            node.flushed >= slot || logged.is_some_and(|logged| same(logged.value(), value)) || spoilt()
        })
        .map(|seat| seat.0)
        .collect()
}
