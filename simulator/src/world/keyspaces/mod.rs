//! Nodes with several keyspaces: one [`Cluster`] per log, on the same machines and with a shared time.
//!
//! The first log belongs to the `default` keyspace. Its state contains the catalogue of keyspaces, and its members are
//! the members of the cluster. The logs are coordinated by the same code as on a real node. That code decides whether a
//! node joins a keyspace (S1 to S3), how a keyspace's members are changed to match the cluster's and its placement (S4
//! to S6), and when a replica stops and is erased (S7, S8).
//!
//! | module | content |
//! |---|---|
//! | `supervisor` | how each node coordinates its logs |
//! | `departures` | how a node stops and erases a replica |
//! | `admin` | removes members, and adds them again with a new disk |
//! | `placements` | places keyspaces, and adds members to them by hand |
//! | `machines` | faults of a whole machine, or of one keyspace's directory |
//! | `offline_removal` | a node is removed while it is down, and then starts from an old disk |

mod admin;
mod departures;
mod machines;
mod offline_removal;
mod placements;
mod supervisor;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use paxos::MemberId;
use quorum::{Configuration, NodeSet};
use storage::machine::Keyspace;

use crate::node_index::NodeIndex;
use crate::plan::swarm::Plan;
use crate::random::{Random, RandomStream};
use crate::verification::checker::keyspaces::KeyspaceMembershipChecker;
use crate::verification::checker::placement::PlacementChecker;
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::RunCounters;
use crate::verification::trace::Trace;
use crate::world::clock::TrueTime;
use crate::world::cluster::{Cluster, RunSummary};

use admin::PendingChange;
use machines::WholeDiskCopy;
use offline_removal::OfflineRemoval;
use placements::PlacementAdmin;
use supervisor::PendingStep;

/// The index of the log of `default`.
const DEFAULT_LOG: usize = 0;

/// The maximum number of events for each stage of the recovery phase.
const MAX_RECOVERY_EVENTS: u64 = 600_000;

/// A simulated cluster with several logs.
pub(crate) struct MultiLogCluster {
    plan: Plan,
    logs: Vec<Cluster>,
    /// S2: for each log and node, the member ID with which the node joined the log. A real node stores this in its
    /// roster, the record of the keyspaces that it has joined. `default` has no entries.
    rosters: Vec<Vec<Option<MemberId>>>,
    /// For each keyspace's leader, the step of a membership change whose result it is waiting for.
    steps: BTreeMap<(usize, NodeIndex), PendingStep>,
    /// For each node, the boot number of its process for `default`, and the configuration in the status that this
    /// process last published.
    published: BTreeMap<NodeIndex, (u64, Configuration)>,
    /// For each keyspace and node, the catalogue row that the node would use as that keyspace's leader.
    delayed_rows: BTreeMap<(usize, NodeIndex), Keyspace>,
    followed: Vec<KeyspaceMembershipChecker>,
    placement_checkers: Vec<PlacementChecker>,
    placement_admins: Vec<PlacementAdmin>,
    /// S7: for each stopped replica, the boot number of the process for `default` that stopped it.
    stopped: BTreeMap<(usize, NodeIndex), u64>,
    /// The nodes that should be members.
    wanted: NodeSet,
    /// The administrator's pending change in each log.
    pending_changes: BTreeMap<usize, PendingChange>,
    copies: BTreeMap<NodeIndex, WholeDiskCopy>,
    offline_removal: Option<OfflineRemoval>,
    /// The number of the most recent keyspace change request, over all logs.
    last_request_number: u64,
    random: Random,
    now: TrueTime,
    /// The time at which the supervisors and the administrator next run.
    next_round: TrueTime,
    is_recovering: bool,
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
        MultiLogCluster {
            logs: logs.clone().map(cluster).collect(),
            rosters: vec![vec![None; plan.nodes()]; logs.clone().count()],
            steps: BTreeMap::new(),
            published: BTreeMap::new(),
            delayed_rows: BTreeMap::new(),
            placement_checkers: logs.clone().map(|_| PlacementChecker::default()).collect(),
            placement_admins: logs.clone().map(|_| PlacementAdmin::default()).collect(),
            stopped: BTreeMap::new(),
            followed: logs.map(|_| KeyspaceMembershipChecker::default()).collect(),
            wanted: NodeSet::first(plan.nodes() as u8),
            pending_changes: BTreeMap::new(),
            copies: BTreeMap::new(),
            offline_removal: None,
            last_request_number: 0,
            random: Random::new(!plan.seed, RandomStream::Faults),
            now: TrueTime::START,
            next_round: TrueTime::START,
            is_recovering: false,
            traced_log: usize::MAX,
            trace: Trace::new(lines_from),
            tally: RunCounters::default(),
            plan: plan.clone(),
        }
    }

    /// Executes the whole run: the fault phase, and then the recovery phase in which every log must make progress with
    /// the same members.
    pub(crate) fn run(&mut self) -> Result<RunSummary, Violation> {
        for log in 0..self.logs.len() {
            self.in_log(log, |cluster| cluster.begin_run(log == DEFAULT_LOG))?;
        }
        // The first disk copies predate all keyspaces.
        self.hosts().for_each(|host| self.copy(host));
        while self.trace.events() < self.plan.events {
            self.next()?;
        }
        self.run_recovery_phase()?;
        Ok(self.summary())
    }

    fn run_recovery_phase(&mut self) -> CheckResult {
        (self.is_recovering, self.wanted) = (true, NodeSet::first(self.plan.nodes() as u8));
        self.end_offline_removal()?;
        let mut timeout = Duration::ZERO;
        for log in 0..self.logs.len() {
            timeout += self.in_log(log, Cluster::heal)?;
        }
        self.run_until("every keyspace is on the nodes where it belongs, and is idle", timeout)?;
        for log in 0..self.logs.len() {
            self.in_log(log, Cluster::probe);
        }
        self.run_until("every node has served a fresh write and a fresh read", timeout)?;
        for log in 0..self.logs.len() {
            self.in_log(log, Cluster::run_final_checks)?;
        }
        Ok(())
    }

    fn run_until(&mut self, what: &str, timeout: Duration) -> CheckResult {
        let limit = (self.now + timeout, self.trace.events() + MAX_RECOVERY_EVENTS);
        loop {
            let restless = (0..self.logs.len()).find(|log| !self.is_settled(*log));
            let Some(log) = restless else { return Ok(()) };
            if self.now > limit.0 || self.trace.events() > limit.1 {
                let name = self.name(log);
                return self.logs[log].liveness_failure(&format!("{what} (keyspace {name})"));
            }
            for _ in 0..16 {
                self.next()?;
            }
        }
    }

    /// Returns whether a log has the wanted members within its placement, and has no operation, change or move in
    /// progress.
    fn is_settled(&self, log: usize) -> bool {
        let members = self.logs[log].ledger().newest().members();
        let nodes = members.iter().map(|member| NodeIndex::of(member.node).0);
        self.logs[log].is_settled()
            && nodes.collect::<NodeSet>() == self.wanted & self.allowed_nodes(log)
            && !self.has_member_without_data(log)
            && self.is_move_complete(log)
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
            return self.supervise();
        }
        self.now = in_log;
        self.in_log(log, Cluster::next)
    }

    /// Runs `act` on a log at the current time, with the shared trace.
    fn in_log<T>(&mut self, log: usize, act: impl FnOnce(&mut Cluster) -> T) -> T {
        if self.traced_log != log {
            self.traced_log = log;
            let name = self.name(log);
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

    /// Makes a node propose a command in a log. Returns the number under which that log stores the result.
    fn propose(&mut self, log: usize, host: NodeIndex, payload: Bytes) -> Result<u64, Violation> {
        self.last_request_number += 1;
        let number = self.last_request_number;
        self.in_log(log, |cluster| cluster.propose_keyspace_change(host, number, payload))?;
        Ok(number)
    }

    /// Returns the name of a log's keyspace.
    fn name(&self, log: usize) -> String {
        match log {
            DEFAULT_LOG => "default".to_owned(),
            log => format!("k{log}"),
        }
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
