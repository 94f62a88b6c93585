//! The liveness check. In the recovery phase, faults stop, a *live set* of nodes that contains a phase-1 and a phase-2
//! quorum is healed, and all other nodes are shut down. Then a leader must be elected, every open operation must end,
//! all live nodes must reach the same state, and a write and a read must succeed through each of them.
//!
//! In runs that aim at transitions, most other nodes keep their faults instead: they stay paused, slow or without disk
//! space, or can only send or only receive. Every running node must also trim its journal.
//!
//! Some runs first check the converse, that there is no progress without a quorum. They add a phase without faults in
//! which the running nodes contain no phase-2 quorum. No operation that begins in that phase may succeed.

use std::time::Duration;

use paxos::Slot;
use quorum::NodeSet;
use test_common::linearizable;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::client::{Client, InFlightOperation};
use crate::world::clock::TrueTime;

use super::event::Event;
use super::{Cluster, RunPhase};

/// The maximum length of the no-quorum phase, in election timeouts.
const NO_QUORUM_ELECTION_TIMEOUTS: u32 = 20;
const MAX_NO_QUORUM_EVENTS: u64 = 2_000;
/// The step limit of the linearizability check, per key.
const MAX_SEARCH_STEPS: u64 = 30_000;
/// The maximum number of events for each stage of the recovery phase.
const MAX_RECOVERY_EVENTS: u64 = 300_000;
/// The number of election timeouts that recovery may take, in addition to the longest fault and request.
const RECOVERY_ELECTION_TIMEOUTS: u32 = 200;

/// The phase in which the running nodes contain no phase-2 quorum.
pub(crate) struct NoQuorumPhase {
    leases_end: TrueTime,
    /// The time and the event at which the phase ends, once its check has begun.
    limit: Option<(TrueTime, u64)>,
}

impl Cluster {
    /// Heals a live set and checks that it makes progress.
    pub(super) fn run_recovery_phase(&mut self) -> CheckResult {
        let core = self.choose_live_set();
        if !self.can_make_progress(core) {
            // Faults never exceed what a cluster can survive, but mutants that damage disks may.
            assert!(
                self.plan.mutant.is_some(),
                "too many disks are damaged: only {core:?} are intact"
            );
            return self.oracle.audit(self.holders());
        }
        if core.len() < self.nodes.len() {
            self.tally.coverage.hit(CoveragePoint::PartialLiveSet);
        }
        self.stop_faults(RunPhase::Recovery, core)?;
        let recovery_timeout = self.recovery_timeout();
        let limit = (self.now + recovery_timeout, self.trace.events() + MAX_RECOVERY_EVENTS);
        self.run_until(
            "all operations and leases have ended, and all nodes have the same state",
            limit,
            Cluster::is_settled,
        )?;
        self.run_probes("every node has served a fresh write and a fresh read")?;
        if self.plan.targets_transitions() {
            let limit = (self.now + recovery_timeout, self.trace.events() + MAX_RECOVERY_EVENTS);
            self.run_until("all journals are trimmed", limit, |cluster| {
                cluster.is_trimmed() && cluster.is_settled()
            })?;
        }
        self.run_final_checks()
    }

    /// C4: returns whether every running node has trimmed its journal.
    fn is_trimmed(&self) -> bool {
        let running = self.nodes_where(|node| node.process.is_some() && !node.paused);
        running.iter().all(|host| self.has_trimmed(NodeIndex(host)))
    }

    /// C4: returns whether a node has trimmed its journal to the limit, as far as its state is durable. A full disk
    /// keeps nothing for other members, but may keep a change that it cannot record, and the later slots.
    fn has_trimmed(&self, host: NodeIndex) -> bool {
        let node = &self.nodes[host.index()];
        let recorded = node.disk.store().configurations.as_ref();
        let recorded = recorded.map_or(self.plan.genesis(), |known| known.newest()).epoch();
        let mut changes = self.oracle.ledger().configurations();
        let unrecorded = changes.find(|(_, next)| node.disk.low && next.epoch() > recorded);
        // The optional inputs include slots to retain for an archive, which take precedence.
        let keeps_nothing = self.knows_disk_is_full(host) && self.plan.driver.input_interval.is_none();
        let limit = if keeps_nothing {
            0
        } else {
            self.plan.tuning.max_log_slots
        };
        let surplus = node.flushed.0.saturating_sub(limit);
        node.disk.pending_trim().0 >= unrecorded.map_or(surplus, |(slot, _)| surplus.min(slot.0 - 1))
    }

    /// C4: checks that a node which knows that its disk is full has trimmed its journal without delay.
    pub(super) fn check_full_disk_trims(&self, host: NodeIndex) -> CheckResult {
        ensure!(
            !self.knows_disk_is_full(host) || self.has_trimmed(host),
            Liveness,
            "{host} does not trim its journal although its disk is full"
        );
        Ok(())
    }

    fn knows_disk_is_full(&self, host: NodeIndex) -> bool {
        let node = &self.nodes[host.index()];
        node.disk.low && node.process.as_ref().is_some_and(|process| !process.may_write)
    }

    /// Returns whether a node keeps its faults for the rest of the run, instead of being healed or shut down.
    pub(super) fn keeps_faults(&self, host: NodeIndex) -> bool {
        self.plan.targets_transitions() && self.phase == RunPhase::Recovery && !self.live_set.contains(host.0)
    }

    /// Returns the time within which the live set must recover.
    pub(super) fn recovery_timeout(&self) -> Duration {
        self.plan.tuning.election_timeout * RECOVERY_ELECTION_TIMEOUTS
            + self.plan.load.timeout * 4
            + self.plan.network.straggle_mean * 32
            + self.snapshot_time()
            + Duration::from_secs(10)
    }

    /// Adds a client for each live node that writes once and reads once.
    pub(crate) fn probe(&mut self) {
        for host in self.live_members().collect::<Vec<_>>() {
            self.clients.push(Client::probe(host));
            let client = self.clients.len() - 1;
            self.schedule_in(Duration::ZERO, Event::NextOperation { client });
        }
    }

    /// Checks that every live node serves a write and a read. `what` completes the text of a violation.
    pub(super) fn run_probes(&mut self, what: &str) -> CheckResult {
        self.probe();
        let limit = (
            self.now + self.recovery_timeout(),
            self.trace.events() + MAX_RECOVERY_EVENTS,
        );
        self.run_until(what, limit, Cluster::is_settled)
    }

    /// Runs the checks at the end of a run.
    pub(crate) fn run_final_checks(&mut self) -> CheckResult {
        self.oracle.audit(self.holders())?;
        let running = self.live_members();
        self.oracle
            .compare(running.filter_map(|host| Some((host, &self.nodes[host.index()].process.as_ref()?.machine))))?;
        self.finish_watches()?;
        self.check_history()
    }

    /// Returns the time allowed for two snapshot transfers: one for a node that needs a snapshot, and a second in case
    /// the first snapshot is outdated when it arrives. The whole cluster may have to wait for these transfers if a
    /// configuration change was forced while members were lagging.
    fn snapshot_time(&self) -> Duration {
        let states = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let largest = states.map(|process| process.machine.tables().bytes()).max();
        let chunks = largest.unwrap_or_default() / self.plan.tuning.chunk_bytes;
        let farthest = self.plan.delays.iter().flatten().max().copied().unwrap_or_default();
        farthest * 4 * chunks as u32
    }

    /// In some runs, stops enough nodes that the rest contain no phase-2 quorum of any possible configuration.
    pub(crate) fn begin_no_quorum_phase(&mut self) -> Result<Option<NoQuorumPhase>, Violation> {
        if self.plan.targets_transitions() {
            // Recovery must begin directly after a step.
            return Ok(None);
        }
        let mut few = self.nodes_where(|node| !node.is_damaged());
        let mut order: Vec<u8> = (0..self.nodes.len() as u8).collect();
        self.random.faults.shuffle(&mut order);
        for host in order {
            if self.oracle.ledger().could_commit(few) {
                few = few.minus(NodeSet::single(host));
            }
        }
        if few.is_empty() || !self.random.faults.chance(200) {
            return Ok(None);
        }
        self.tally.coverage.hit(CoveragePoint::NoQuorumPhase);
        // A process that resumes now may still receive confirmations that were sent before this phase, so operations
        // may still complete for now.
        self.ops_before_no_quorum = u64::MAX;
        self.stop_faults(RunPhase::NoQuorum, few)?;
        // On the slowest clock, leases last longer than their nominal duration.
        let lease = self.plan.leader_leases.lease.map(|lease| lease.duration * 3 / 2);
        Ok(Some(NoQuorumPhase {
            leases_end: self.now + lease.unwrap_or_default(),
            limit: None,
        }))
    }

    /// Returns whether the no-quorum phase goes on. Its check begins once the existing leases have expired.
    pub(crate) fn continues(&mut self, phase: &mut NoQuorumPhase) -> bool {
        if self.now < phase.leases_end {
            return true;
        }
        let (end, last_event) = *phase.limit.get_or_insert_with(|| {
            self.ops_before_no_quorum = self.ops;
            let end = self.now + self.plan.tuning.election_timeout * NO_QUORUM_ELECTION_TIMEOUTS;
            (end, self.trace.events() + MAX_NO_QUORUM_EVENTS)
        });
        self.now < end && self.trace.events() < last_event
    }

    /// Checks that an operation that began in the no-quorum phase does not complete in it.
    pub(super) fn check_may_complete(&self, op: &InFlightOperation) -> CheckResult {
        ensure!(
            self.phase != RunPhase::NoQuorum || op.id.0 <= self.ops_before_no_quorum,
            Starved,
            "{:?} {} completed, although only {:?} have run since before it began, and they contain no phase-2 quorum",
            op.kind(),
            op.id.0,
            self.live_set
        );
        Ok(())
    }

    /// Ends the fault phase. The nodes of the live set run, and the others keep their faults or are shut down.
    pub(super) fn stop_faults(&mut self, phase: RunPhase, core: NodeSet) -> CheckResult {
        (self.phase, self.live_set) = (phase, core);
        self.replacements.clear();
        self.network.heal_all();
        self.filters.heal_only(self.now, core);
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {phase:?}: faults stop, and only {core:?} keep running"));
        for host in NodeIndex::all(self.nodes.len()) {
            if self.keeps_faults(host) && self.random.faults.chance(700) {
                continue;
            }
            self.set_disk_space(host, true)?;
            let node = &mut self.nodes[host.index()];
            (node.disk.slowness, node.disk.failing) = (0, false);
            if let Some(process) = &mut node.process {
                process.crash_point = None;
            }
            if core.contains(host.0) {
                self.resume(host)?;
                self.restart(host)?;
                if self.plan.driver.input_interval.is_some() {
                    self.on_driver_inputs(host);
                    self.drain(host)?;
                }
            } else {
                self.crash(host)?;
            }
        }
        Ok(())
    }

    /// Checks the clients' histories for linearizability.
    fn check_history(&mut self) -> CheckResult {
        let Some(history) = &self.history else { return Ok(()) };
        let report = linearizable::check(history, MAX_SEARCH_STEPS);
        let seen = match report.verdict {
            linearizable::Linearizability::Linearizable => CoveragePoint::HistoryChecked,
            linearizable::Linearizability::Undecided(_) => CoveragePoint::Undecided,
            linearizable::Linearizability::NotLinearizable(..) => return self.oracle.filter(not_linearizable(&report)),
        };
        self.tally.coverage.hit(seen);
        Ok(())
    }

    /// Returns all nodes with intact disks, or a random subset of them that still contains a quorum of each phase.
    fn choose_live_set(&mut self) -> NodeSet {
        // A node that needs a snapshot may be in the live set, but does not count towards its quorums.
        let whole = self.nodes_where(|node| !node.is_damaged() && !node.shut_down);
        let mut core = self.nodes_where(|node| !node.cannot_run() && !node.shut_down);
        if !self.can_make_progress(whole) {
            return whole;
        }
        if self.plan.targets_transitions() && self.random.faults.chance(800) {
            // A node that recovers could free a cluster that is stuck.
            let faulty = self.nodes_where(|node| node.process.is_none() || node.paused || node.disk.low);
            for host in (faulty | self.filters.blocked_senders(self.now))
                .iter()
                .map(NodeSet::single)
            {
                if self.can_make_progress(core.minus(host) & whole) {
                    core = core.minus(host);
                }
            }
        }
        if self.random.faults.chance(500) {
            return core;
        }
        for _ in 0..self.nodes.len() {
            let without = core.minus(NodeSet::single(self.random.faults.index(self.nodes.len()) as u8));
            let kept = without & whole;
            if self.can_make_progress(kept) {
                core = without;
            }
        }
        core
    }

    /// Returns whether no operation is open and every live node has applied all chosen slots.
    pub(crate) fn is_settled(&self) -> bool {
        let chosen = self.oracle.ledger().chosen_prefix();
        // Clients of a removed node are not waited for.
        let served = |client: &Client| client.is_done() || !self.oracle.ledger().is_in_newest(client.host);
        self.clients.iter().all(served)
            && self.live_applied().all(|(_, applied)| applied == Some(chosen))
            && self.is_configuration_stable()
            && !self.oracle.has_leases()
    }

    fn live_applied(&self) -> impl Iterator<Item = (NodeIndex, Option<Slot>)> {
        self.live_members().map(|host| {
            let process = self.nodes[host.index()].process.as_ref();
            (host, process.map(|process| process.machine.applied()))
        })
    }

    pub(super) fn run_until(
        &mut self,
        what: &str,
        limit: (TrueTime, u64),
        done: impl Fn(&Cluster) -> bool,
    ) -> CheckResult {
        let dropped_before = self.outage.dropped_messages;
        while !done(self) {
            // A backlog that a partition drops is no work of the nodes.
            let events = self.trace.events() - (self.outage.dropped_messages - dropped_before);
            if self.now > limit.0 || events > limit.1 {
                return self.oracle.filter(self.liveness_violation(what));
            }
            for _ in 0..16 {
                self.next()?;
            }
        }
        Ok(())
    }

    pub(super) fn liveness_violation(&self, what: &str) -> CheckResult {
        let open: Vec<_> = self.clients.iter().filter_map(|client| client.open.as_ref()).collect();
        let nodes: Vec<_> = self
            .live_applied()
            .map(|(host, _)| {
                (
                    host,
                    self.nodes[host.index()]
                        .process
                        .as_ref()
                        .map(|process| process.replica.status()),
                )
            })
            .collect();
        ensure!(
            false,
            Liveness,
            "timed out waiting until {what}; live set {:?} of {} ({}); chosen on disks: {}; open: {open:?}; nodes: {nodes:?}",
            self.live_set,
            self.nodes.len(),
            self.plan.system(),
            self.oracle.ledger().chosen_prefix()
        );
        Ok(())
    }
}

fn not_linearizable(report: &linearizable::CheckReport) -> CheckResult {
    ensure!(false, Linearizable, "{report}");
    Ok(())
}
