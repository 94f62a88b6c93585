//! The simulated cluster. It runs on one thread with one event queue, and simulated time advances directly from one
//! event to the next.
//!
//! [`Cluster::run`] executes a run. The submodules extend [`Cluster`]:
//!
//! - [`driver`], [`applier`], [`messages`]: a node's events and outputs, its state machine, and its messages.
//! - [`slow_links`]: limited bandwidth.
//! - [`lifecycle`]: process starts and crashes.
//! - [`requests`], [`lease_clients`]: the clients' operations and leases.
//! - [`faults`], [`network`], [`disks`], [`port_hints`], [`host_probes`], [`driver_inputs`]: fault injection.
//! - [`leader_leases`]: leader leases and leadership transfers.
//! - [`admin`], [`control_requests`]: random configuration changes, and the requests of the control plane.
//! - [`transitions`]: faults at the steps of changes and elections.
//! - [`leadership`]: drains, slow nodes and home regions.
//! - [`reports`]: checks of the nodes' verdicts about changes.
//! - [`liveness`]: the recovery phase, in which the healed nodes must make progress.
//! - [`lasting_faults`]: progress with a phase-2 quorum alone, or beside a stalled leader.
//! - [`outage`]: the loss of a quorum, and the recovery on the survivors.
//!
//! A cluster has one log. Nodes with several keyspaces have one cluster per log ([`logs`]).

mod admin;
mod applier;
pub(crate) mod control_requests;
mod disaster_recovery;
mod disks;
mod driver;
mod driver_inputs;
pub(crate) mod event;
mod faults;
mod full_disks;
pub(crate) mod host_probes;
mod lasting_faults;
mod leader_leases;
mod leadership;
pub(crate) mod lease_clients;
mod lifecycle;
mod liveness;
mod local_reads;
pub(crate) mod logs;
mod messages;
mod namesake;
mod network;
mod observations;
mod outage;
mod port_hints;
mod read_quorums;
mod reports;
mod requests;
mod slow_links;
pub(crate) mod snapshots;
mod transitions;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use paxos::effect::Input;
use paxos::{MemberId, Slot};
use quorum::{Incarnation, NodeSet};
use test_common::linearizable::History;
use test_common::linearizable::register::Register;
use test_common::random::{Random, RandomStream};

use self::leadership::LeadershipState;
use self::reports::ChangeFacts;
pub(crate) use self::transitions::Visit;
use self::transitions::message_filters::MessageFilters;
use self::transitions::replacements::Replacement;
pub(crate) use self::transitions::waiting::ReceivedMessages;
use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultScheduler;
use crate::plan::swarm::Plan;
use crate::verification::checker::client_lease::ClientLeases;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::RunCounters;
use crate::verification::ledger::same_value;
use crate::verification::oracle::Oracle;
use crate::verification::spec::TlaTrace;
use crate::verification::trace::Trace;
use crate::world::client::Client;
use crate::world::clock::TrueTime;
use crate::world::disk::Disk;
use crate::world::network::Network;
use crate::world::node::{Node, Process};
use crate::world::schedule::EventQueue;
use crate::world::tables::SimulatedTables;
use crate::world::watcher::Watchers;

use event::{Event, NodeEvent};
use lease_clients::LeaseClient;

/// One random stream for each subsystem.
struct RandomStreams {
    disk: Random,
    clock: Random,
    workload: Random,
    faults: Random,
    process: Random,
    holders: Random,
    lending: Random,
    hints: Random,
    host_probes: Random,
    driver: Random,
}

/// The phases of a run.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
enum RunPhase {
    /// Any fault may occur.
    Faults,
    /// No faults occur, but the running nodes contain no phase-2 quorum.
    NoQuorum,
    /// No faults occur, and the random clients stop.
    Recovery,
}

/// The complete state of a run.
pub(crate) struct Cluster {
    plan: Plan,
    now: TrueTime,
    schedule: EventQueue<Event>,
    network: Network,
    slow_links: slow_links::SlowLinks,
    filters: MessageFilters,
    /// The node whose outputs were performed last.
    last_active: Option<NodeIndex>,
    change_facts: ChangeFacts,
    read_evidence: read_quorums::ReadEvidence,
    leadership: LeadershipState,
    outage: outage::Outage,
    nodes: Vec<Node>,
    /// The new disks that run beside the old disks of their nodes.
    replacements: BTreeMap<NodeIndex, Replacement>,
    clients: Vec<Client>,
    holders: Vec<LeaseClient>,
    leases: ClientLeases,
    /// The last lease ID that was used. The next field, `task_count`, counts the commands proposed for `TaskRequest`s.
    last_lease_id: i64,
    task_count: u64,
    oracle: Oracle,
    random: RandomStreams,
    fault_scheduler: FaultScheduler,
    phase: RunPhase,
    /// The nodes that run after the fault phase.
    live_set: NodeSet,
    /// The clients' history, in runs whose operations can be checked key by key.
    history: Option<History<Register>>,
    /// The watchers. Most runs with a mutant have none, because the seeds that kill those mutants were recorded without
    /// watchers.
    watchers: Option<Watchers>,
    /// The number of operations begun.
    ops: u64,
    /// The number of operations that had begun before the no-quorum phase.
    ops_before_no_quorum: u64,
    /// The number of operations that succeeded.
    done: u64,
    pub(crate) tally: RunCounters,
    pub(crate) trace: Trace,
    /// The trace for the TLA+ model, if one was requested.
    pub(crate) spec: Option<TlaTrace>,
    /// Each time that clients saw a higher slot than before, with that slot. This is used to check reported staleness,
    /// and is recorded only if clock drift is bounded.
    seen: VecDeque<(TrueTime, Slot)>,
    /// The highest slot that any node was told to apply.
    shown: Slot,
    /// Only with a mutant: the time at which a resuming process last read its clock.
    read_early: Option<TrueTime>,
}

/// The summary of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunSummary {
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
    pub tally: RunCounters,
    /// The abstract states that the run has reached, if it aims at transitions.
    pub(crate) visits: Vec<Visit>,
}

impl Cluster {
    /// Creates the cluster of a plan. Its trace keeps lines starting at event `lines_from`.
    pub(crate) fn new(plan: Plan, lines_from: u64) -> Cluster {
        let stream = |concern| Random::new(plan.seed, concern);
        let tables = |plan: &Plan| match plan.mutant {
            Some(Mutant::ApplyTwice) => SimulatedTables::with_late_progress(),
            _ => SimulatedTables::default(),
        };
        let node = |_| Node {
            disk: Disk::new(plan.disk),
            tables: tables(&plan),
            flushed: Slot::ZERO,
            process: None,
            machine_crashed: false,
            paused: false,
            paused_at: TrueTime::START,
            incarnation: Incarnation(1),
            introduced: None,
            former_chosen_prefix: Slot::ZERO,
            lost: false,
            shut_down: false,
            incoming: None,
            crash_loop: 0,
            backup: None,
            waiting: VecDeque::new(),
            copy: None,
            rolled_back: false,
            members_at_rollback: Vec::new(),
            last_heartbeats: BTreeMap::new(),
            had_local_reads: false,
            old_store: None,
        };
        // Only the state machine's mutants need watchers. The seeds of other mutants were recorded without them.
        let watches = matches!(plan.mutant, None | Some(Mutant::Store(_)));
        Cluster {
            now: TrueTime::START,
            schedule: EventQueue::new(),
            network: Network::new(plan.delays.clone(), plan.network.clone(), stream(RandomStream::Network)),
            nodes: (0..plan.nodes()).map(node).collect(),
            replacements: BTreeMap::new(),
            slow_links: slow_links::SlowLinks::default(),
            filters: MessageFilters::default(),
            last_active: None,
            change_facts: ChangeFacts::default(),
            read_evidence: read_quorums::ReadEvidence::default(),
            leadership: LeadershipState::new(plan.seed),
            outage: outage::Outage::new(&plan),
            clients: Vec::new(),
            holders: Vec::new(),
            leases: ClientLeases::default(),
            last_lease_id: 0,
            task_count: 0,
            oracle: Oracle::new(&plan),
            random: RandomStreams {
                disk: stream(RandomStream::Disk),
                clock: stream(RandomStream::Clock),
                workload: stream(RandomStream::Workload),
                faults: stream(RandomStream::Faults),
                process: stream(RandomStream::Process),
                holders: crate::plan::client_leases::stream(plan.seed).fork(),
                lending: stream(RandomStream::Lending).fork(),
                driver: stream(RandomStream::Process).fork(),
                hints: stream(RandomStream::Network).fork(),
                host_probes: stream(RandomStream::Leadership).fork(),
            },
            fault_scheduler: FaultScheduler::new(plan.seed, plan.omitted.clone()),
            phase: RunPhase::Faults,
            live_set: NodeSet::EMPTY,
            history: plan.load.mix.is_single_key().then(History::default),
            watchers: watches.then(|| Watchers::new(plan.seed)),
            ops: 0,
            ops_before_no_quorum: 0,
            done: 0,
            tally: RunCounters::default(),
            trace: Trace::new(lines_from),
            spec: None,
            seen: VecDeque::new(),
            shown: Slot::ZERO,
            read_early: None,
            plan,
        }
    }

    /// Executes the whole run: the fault phase, and then the recovery phase in which the live set must make progress.
    pub(crate) fn run(&mut self) -> Result<RunSummary, crate::verification::checker::Violation> {
        self.oracle.on_begin_run()?;
        for host in NodeIndex::all(self.plan.nodes()) {
            self.start(host)?;
        }
        self.begin_load();
        let mut visits = Vec::new();
        if let Some(branches) = self.plan.branches.clone() {
            visits = self.run_transitions(&branches)?;
        } else {
            while self.trace.events() < self.plan.events && !self.spec.as_ref().is_some_and(TlaTrace::is_full) {
                self.next()?;
                self.check_disaster_recovery()?;
            }
        }
        if self.plan.recovery.is_some() {
            self.run_outage()?;
        } else {
            if let Some(mut phase) = self.begin_no_quorum_phase()? {
                while self.continues(&mut phase) {
                    self.next()?;
                }
            }
            self.run_recovery_phase()?;
            self.check_leadership()?;
        }
        Ok(RunSummary {
            hash: self.trace.hash(),
            events: self.trace.events(),
            simulated: self.now.since(TrueTime::START),
            chosen: self.oracle.ledger().chosen_prefix().0,
            ops: (self.ops, self.done),
            system: self.plan.system(),
            tally: self.tally.clone(),
            visits,
        })
    }

    /// Starts the clients, the faults and the leadership controllers.
    fn begin_load(&mut self) {
        (0..self.plan.load.clients).for_each(|_| self.add_random_client());
        self.start_lease_clients();
        self.start_faults();
        self.start_leadership();
    }

    fn add_random_client(&mut self) {
        let host = self.random_host();
        self.clients.push(Client::random(host));
        self.schedule_operation(self.clients.len() - 1);
    }

    /// Updates the trace for the TLA+ model, if one was requested.
    fn for_spec(&mut self, note: impl FnOnce(&mut TlaTrace)) {
        if let Some(spec) = &mut self.spec {
            note(spec);
        }
    }

    /// Returns the number of scheduled faults so far, including omitted ones.
    pub(crate) fn fault_count(&self) -> u64 {
        self.fault_scheduler.fired()
    }

    /// Processes the next event.
    pub(crate) fn next(&mut self) -> CheckResult {
        let Some((at, event)) = self.schedule.pop() else {
            return self.oracle.filter(empty_schedule_violation());
        };
        assert!(at >= self.now, "the schedule goes back from {:?} to {at:?}", self.now);
        self.now = at;
        self.trace.event();
        self.trace.mix(at.0);
        self.dispatch(event)?;
        if self.plan.client_leases.is_some() {
            self.check_expiries()?;
        }
        Ok(())
    }

    fn dispatch(&mut self, event: Event) -> CheckResult {
        if self.outage.is_active() && self.outage_intercepts(&event)? {
            return Ok(());
        }
        match event {
            Event::Outage(event) => self.on_outage_event(*event),
            Event::LeaseAction { holder } => {
                self.run_lease_client(holder);
                Ok(())
            }
            Event::At { host, boot, what } => self.on_node_event(host, boot, what),
            Event::NextOperation { client } => {
                self.start_operation(client);
                Ok(())
            }
            Event::ClientTimeout { client, op, abandons } => self.on_client_timeout(client, op, abandons),
            Event::Fault(kind) => self.inject_fault(kind),
            Event::Leadership { host } => self.step_leadership(host),
            Event::Restart { host } => self.restart(host),
            Event::Resume { host } | Event::RestoreDiskSpeed { host } | Event::FreeDiskSpace { host }
                if self.keeps_faults(host) =>
            {
                Ok(())
            }
            Event::Resume { host } => self.resume(host),
            Event::Links(change) => {
                self.change_links(&change);
                Ok(())
            }
            Event::SendSlice { from, to } => {
                self.send_slice(from, to);
                Ok(())
            }
            Event::RestoreDiskSpeed { host } => {
                self.nodes[host.index()].disk.slowness = 0;
                Ok(())
            }
            Event::FreeDiskSpace { host } => self.set_disk_space(host, true),
            Event::ShutDown { host } if self.nodes[host.index()].shut_down => self.crash(host),
            Event::ShutDown { .. } => Ok(()),
            Event::Rejoin { host } => self.rejoin(host),
        }
    }

    fn schedule_in(&mut self, span: Duration, event: Event) {
        self.schedule.push(self.now + span, event);
    }

    /// Schedules an event for the process that now runs on `host`. The event is dropped if that process has exited by
    /// then.
    fn schedule_at_node(&mut self, span: Duration, host: NodeIndex, what: NodeEvent) {
        let boot = self.nodes[host.index()].boot();
        self.schedule_in(span, Event::At { host, boot, what });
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
    fn nodes_where(&self, which: impl Fn(&Node) -> bool) -> NodeSet {
        NodeIndex::all(self.nodes.len())
            .filter(|host| which(&self.nodes[host.index()]))
            .map(|host| host.0)
            .collect()
    }

    /// Returns a function that maps a slot to the nodes that have its chosen value on disk, in the journal or in the
    /// state. A node that had the value before its disk was damaged also counts, because the cluster is designed to
    /// survive such damage.
    fn holders(&self) -> impl Fn(Slot) -> NodeSet + '_ {
        |slot| holders(&self.nodes, &self.oracle, slot) | self.overwritten_votes(slot)
    }

    /// Gives a process an input. [`Cluster::drain`] performs the resulting outputs.
    fn step(&mut self, host: NodeIndex, input: Input) {
        let now = self.now;
        if let (Some(spec), Input::Receive(envelope)) = (&mut self.spec, &input) {
            spec.on_receive(host, NodeIndex::of(envelope.from.node), &envelope.message);
        }
        let early = self.read_early.filter(|_| self.plan.has_mutant(Mutant::ClockReadEarly));
        if let Some(process) = self.process(host) {
            process
                .replica
                .handle_input(process.clock.read(early.unwrap_or(now)), input);
        }
    }
}

fn empty_schedule_violation() -> CheckResult {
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
                (node.is_damaged() || node.incarnation > Incarnation(1))
                    && oracle.ledger().ever_voted(*host, slot, value)
            };
            node.flushed >= slot || logged.is_some_and(|logged| same_value(logged.value(), value)) || spoilt()
        })
        .map(|host| host.0)
        .collect()
}
