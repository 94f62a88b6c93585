//! Nodes with several keyspaces: one [`Cluster`] per log, on the same machines and with a shared time.
//!
//! The first log belongs to the `default` keyspace. Its state contains the catalogue of keyspaces, and its members are
//! the members of the cluster. Every decision about members, leaders and replicas is made by the crate [`control`], from
//! what one node can know. The modules here only execute those decisions.
//!
//! | modules | content |
//! |---|---|
//! | `controllers`, `replicas`, `maintenance`, `self_join` | the executors |
//! | `admin`, `commands`, `steps`, `placements` | the administrator |
//! | `operations`, `polling`, `removal` | requests that need a view of all logs |
//! | `machines`, `faults`, `links`, `offline_removal` | what the logs of a node share, and the faults of that |
//! | `risks` | the check that no log becomes more fragile unannounced |
//! | `damage`, `recovery`, `lasting_faults` | the checks that quorums are kept, and that all logs settle and keep committing |

mod admin;
mod commands;
mod controllers;
mod damage;
mod faults;
mod lasting_faults;
mod links;
mod machines;
mod maintenance;
mod offline_removal;
mod operations;
mod placements;
mod polling;
mod recovery;
mod removal;
mod replicas;
mod risks;
mod self_join;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use control::links::LinkReport;
use quorum::latency::RoundTrips;
use quorum::{Configuration, NodeSet};
use storage::machine::{Keyspace, Keyspaces};
use test_common::fatal_failures::RiskOracle;
use test_common::random::{Random, RandomStream};

use crate::node_index::NodeIndex;
use crate::plan::keyspaces::{ControlFeature, ControlPlan};
use crate::plan::swarm::Plan;
use crate::verification::checker::down_voters::AdmittedChange;
use crate::verification::checker::keyspaces::KeyspaceMembershipChecker;
use crate::verification::checker::placement::PlacementChecker;
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::RunCounters;
use crate::verification::trace::Trace;
use crate::world::clock::TrueTime;
use crate::world::cluster::control_requests::{LogRequest, LogResponse, RequestHandle};
use crate::world::cluster::logs::ProcessView;
use crate::world::cluster::{Cluster, RunSummary};

use commands::AdminCommand;
use machines::Machine;
use offline_removal::OfflineRemoval;
use operations::{Actor, RunningOperation};
use placements::DelayedChange;
use steps::SteppedCommand;

/// The index of the log of `default`. The index of every other log is the number of its keyspace.
const DEFAULT_LOG: usize = 0;

fn keyspace_name(log: usize) -> &'static str {
    [control::view::DEFAULT_KEYSPACE, "k1", "k2"][log]
}

fn catalogue_row(log: usize, keyspaces: &Keyspaces) -> Option<Keyspace> {
    keyspaces.catalogue.get(keyspace_name(log)).cloned()
}

/// What the checkers remember about one log.
#[derive(Default)]
struct LogRecord {
    followed: KeyspaceMembershipChecker,
    placement: PlacementChecker,
    /// The nodes that have ever started a replica of the keyspace.
    started: NodeSet,
    /// Whether a disk was declared lost, or was lost after a decision had counted on it, and is not replaced yet.
    is_at_risk: bool,
    /// Whether the administrator has accepted that the log loses its quorum, or cannot follow the members.
    is_sacrificed: bool,
}

/// A simulated cluster with several logs.
pub(crate) struct MultiLogCluster {
    plan: Plan,
    control: ControlPlan,
    logs: Vec<Cluster>,
    records: Vec<LogRecord>,
    risk_oracles: Vec<RiskOracle>,
    /// The keyspaces whose leaders carry out exactly one change, which was admitted while voters were down.
    followed_changes: BTreeMap<usize, AdmittedChange>,
    /// The logs for which a placement was requested without a known outcome, so that it may still be chosen, and when
    /// that request ended.
    unresolved_placements: BTreeMap<usize, TrueTime>,
    machines: Vec<Machine>,
    operations: BTreeMap<Actor, RunningOperation>,
    stepped_commands: BTreeMap<Actor, SteppedCommand>,
    /// The administrator's next command, instead of a random one.
    queued_command: Option<AdminCommand>,
    delayed_changes: BTreeMap<usize, DelayedChange>,
    offline_removal: Option<OfflineRemoval>,
    /// The links that have failed for good, in both directions.
    cut_links: BTreeSet<(NodeIndex, NodeIndex)>,
    link_reports: Vec<LinkReport>,
    random: Random,
    now: TrueTime,
    /// The time at which the controllers and the administrator next run.
    next_round: TrueTime,
    is_recovering: bool,
    /// Once faults last: the time until which the administrator runs commands.
    last_commands_end: Option<TrueTime>,
    /// The log that the last trace line was about.
    traced_log: usize,
    trace: Trace,
    tally: RunCounters,
}

impl MultiLogCluster {
    /// Creates the cluster of a plan. Its trace keeps lines starting at event `lines_from`.
    pub(crate) fn new(plan: &Plan, lines_from: u64) -> MultiLogCluster {
        let logs = 0..=plan.keyspaces;
        let cluster = |log| Cluster::new(plan.for_log(log), u64::MAX);
        let risk_oracle = |log| RiskOracle::new(plan.for_log(log).genesis().clone());
        let machine = |_| Machine {
            roster: vec![None; plan.keyspaces + 1],
            executors: logs.clone().map(|_| None).collect(),
            ..Machine::default()
        };
        MultiLogCluster {
            control: ControlPlan::draw(plan),
            logs: logs.clone().map(cluster).collect(),
            records: logs.clone().map(|_| LogRecord::default()).collect(),
            unresolved_placements: BTreeMap::new(),
            followed_changes: BTreeMap::new(),
            risk_oracles: logs.clone().map(risk_oracle).collect(),
            machines: (0..plan.nodes()).map(machine).collect(),
            operations: BTreeMap::new(),
            stepped_commands: BTreeMap::new(),
            queued_command: None,
            delayed_changes: BTreeMap::new(),
            offline_removal: None,
            cut_links: BTreeSet::new(),
            link_reports: Vec::new(),
            random: Random::new(!plan.seed, RandomStream::Faults),
            now: TrueTime::START,
            next_round: TrueTime::START,
            is_recovering: false,
            last_commands_end: None,
            traced_log: usize::MAX,
            trace: Trace::new(lines_from),
            tally: RunCounters::default(),
            plan: plan.clone(),
        }
    }

    /// Executes the whole run: the fault phase, and then the recovery phase in which every log must reach its target.
    pub(crate) fn run(&mut self) -> Result<RunSummary, Violation> {
        for log in 0..self.logs.len() {
            self.in_log(log, |cluster| cluster.begin_run(log == DEFAULT_LOG))?;
        }
        // The first disk copies predate all keyspaces.
        self.hosts().for_each(|host| self.copy(host));
        while self.trace.events() < self.plan.events {
            self.next()?;
        }
        self.run_no_quorum_phase()?;
        self.run_recovery_phase()?;
        Ok(self.summary())
    }

    /// Runs one round: machine faults, the administrator, all controllers, and the checks that span logs.
    fn run_round(&mut self) -> CheckResult {
        if !self.is_recovering {
            self.inject_machine_faults()?;
        }
        if self.plan.driver.fails_links && self.last_commands_end.is_some_and(|end| self.now < end) && self.is_moving()
        {
            self.fail_links();
        }
        self.update_detours();
        self.administer()?;
        self.hosts().try_for_each(|host| self.run_machine(host))?;
        self.continue_operations()?;
        for log in 0..self.logs.len() {
            self.hosts().try_for_each(|host| self.run_log_controller(log, host))?;
            let verdict = self.check_quorums_kept(log);
            self.logs[log].filter(verdict)?;
            self.check_risks(log)?;
        }
        for log in self.keyspace_logs() {
            if self.plan.uses(ControlFeature::Placements) && !self.is_recovering {
                self.add_members_manually(log)?;
            }
            let followed = self.records[log].followed.check(self.logs[log].ledger());
            self.logs[log].filter(followed)?;
            self.check_placement(log)?;
        }
        Ok(())
    }

    /// Processes the next event of any log.
    fn next(&mut self) -> CheckResult {
        let next = |log: usize| (self.logs[log].next_at(), log);
        let (in_log, log) = (0..self.logs.len()).map(next).min().expect("there is a log");
        if self.next_round <= in_log {
            self.now = self.next_round;
            self.next_round = self.now + self.plan.tuning.heartbeat_interval * 2;
            self.trace.event();
            self.trace.mix(self.now.0);
            return self.run_round();
        }
        self.now = in_log;
        self.in_log(log, Cluster::next)
    }

    /// Runs `act` on a log at the current time, with the shared trace.
    fn in_log<T>(&mut self, log: usize, act: impl FnOnce(&mut Cluster) -> T) -> T {
        if self.traced_log != log {
            self.traced_log = log;
            let name = keyspace_name(log);
            self.trace.line(|| format!("in {name}:"));
        }
        let now = self.now;
        let cluster = &mut self.logs[log];
        std::mem::swap(&mut self.trace, &mut cluster.trace);
        cluster.advance_to(now);
        let done = act(cluster);
        std::mem::swap(&mut self.trace, &mut cluster.trace);
        done
    }

    fn submit(&mut self, log: usize, host: NodeIndex, request: LogRequest) -> Result<RequestHandle, Violation> {
        self.in_log(log, |cluster| cluster.submit(host, request))
    }

    /// Takes the response to an outstanding request, and clears the request if there is one.
    fn take_response(&mut self, log: usize, request: &mut Option<RequestHandle>) -> Option<LogResponse> {
        self.logs[log].take_response((*request)?).inspect(|_| *request = None)
    }

    fn log_control(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        self.trace.line(|| format!("{now:?} control: {}", line()));
    }

    /// Returns a node that reports that it leads a log and has a quorum.
    fn leader(&self, log: usize) -> Option<(NodeIndex, ProcessView)> {
        let mut views = self.logs[log]
            .leaders()
            .filter_map(|host| Some((host, self.logs[log].view(host)?)));
        views.find(|(_, view)| view.leads)
    }

    /// Returns whether a node runs, and believes that it is a member of the cluster.
    fn is_running_member(&self, host: NodeIndex) -> bool {
        let (default, node) = (&self.logs[DEFAULT_LOG], host.node());
        default.view(host).is_some_and(|view| {
            view.status.may_stop.is_none() && view.newest().index_of(node, default.id(host).incarnation).is_some()
        })
    }

    /// Returns the round trips from `host`. They differ from node to node, so leaders disagree about distances.
    fn round_trips(&self, host: NodeIndex, configuration: &Configuration) -> RoundTrips {
        let (mut round_trips, delays) = (RoundTrips::default(), &self.plan.delays);
        if let Some(own) = configuration.member(host.node()).filter(|_| self.plan.tuning.measures) {
            for member in configuration.members() {
                let peer = NodeIndex::of(member.node).index();
                let round_trip = delays[host.index()][peer] + delays[peer][host.index()];
                round_trips.record(own, member, round_trip.as_micros() as u64);
            }
        }
        round_trips
    }

    /// Returns a keyspace's row after all chosen slots of `default`, which no node may know yet.
    fn chosen_row(&self, log: usize) -> Option<Keyspace> {
        catalogue_row(log, &self.logs[DEFAULT_LOG].chosen_keyspaces())
    }

    fn is_purged(&self, log: usize) -> bool {
        let keyspaces = self.logs[DEFAULT_LOG].chosen_keyspaces();
        (1..=keyspaces.issued).contains(&(log as u64)) && !keyspaces.catalogue.contains_key(keyspace_name(log))
    }

    fn keyspace_logs(&self) -> Range<usize> {
        DEFAULT_LOG + 1..self.logs.len()
    }

    fn all_hosts(&self) -> NodeSet {
        NodeSet::first(self.plan.nodes() as u8)
    }

    fn hosts(&self) -> impl Iterator<Item = NodeIndex> + use<> {
        NodeIndex::all(self.plan.nodes())
    }

    fn summary(&self) -> RunSummary {
        let mut tally = self.tally.clone();
        let (mut chosen, mut ops) = (0, (0, 0));
        for cluster in &self.logs {
            tally.merge(&cluster.tally);
            chosen += cluster.ledger().chosen_prefix().0;
            let (begun, done) = cluster.ops();
            ops = (ops.0 + begun, ops.1 + done);
        }
        RunSummary {
            visits: Vec::new(),
            hash: self.trace.hash(),
            events: self.trace.events(),
            simulated: self.now.since(TrueTime::START),
            chosen,
            ops,
            system: self.plan.system(),
            tally,
        }
    }

    /// Returns the highest number of scheduled faults in any log.
    pub(crate) fn fault_count(&self) -> u64 {
        self.logs.iter().map(Cluster::fault_count).max().unwrap_or_default()
    }

    /// Returns the shared trace. If a log panicked, the trace is still swapped into that log's `Cluster`, so this picks
    /// the trace with the most events.
    pub(crate) fn into_trace(self) -> Trace {
        let traces = self.logs.into_iter().map(|cluster| cluster.trace);
        traces
            .chain([self.trace])
            .max_by_key(Trace::events)
            .expect("there is at least one trace")
    }
}
