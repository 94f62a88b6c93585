//! The lifecycle of a node's processes: recovery from the disk, crashes, and crash points.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use paxos::effect::Input;
use paxos::{Ballot, JournalEntry, Lessor, Options, RecoveredState, Replica, Time, WakeReason};
use quorum::{Configuration, Incarnation};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::swarm::CLUSTER;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::{CoveragePoint, CrashPoint, Fault};
use crate::verification::spec::TlaTrace;
use crate::world::clock::{Clock, TrueTime};
use crate::world::disk::DiskJob;
use crate::world::machine::SimulatedStateMachine;
use crate::world::node::Process;
use crate::world::store::JournalContents;

use super::control_requests::ControlRequests;
use super::event::{Event, NodeEvent};
use super::host_probes::HostMonitor;
use super::snapshots::SnapshotTransfers;
use super::{Cluster, ReceivedMessages, RunPhase};

impl Cluster {
    /// Starts a process if the journal passes its integrity checks. Otherwise the node stays down (A6).
    pub(super) fn start(&mut self, host: NodeIndex) -> CheckResult {
        if self.starts_without_core(host) {
            return Ok(());
        }
        let now = self.now;
        self.install(host);
        let installed = self.installed(host);
        let node = &mut self.nodes[host.index()];
        let machine =
            SimulatedStateMachine::open(node.tables.clone(), self.plan.genesis()).with_mutant(self.plan.mutant);
        let recovered = node.disk.recover(machine.applied(), installed);
        if node.disk.full && recovered.is_ok() {
            self.tally.coverage.hit(CoveragePoint::StartOnFullDisk);
            self.restart_later(host);
            return Ok(());
        }
        if recovered.is_ok() && installed > node.disk.pending_trim() {
            // A7: trim the slots that the installed snapshot covers.
            if self.random.disk.chance(50) && self.phase == RunPhase::Faults {
                self.tally.steps.hit(CrashPoint::Installed);
                self.restart_later(host);
                return Ok(());
            }
            self.oracle.on_trim(host, installed, node.flushed)?;
            node.disk.submit(DiskJob::Trim(installed));
        }
        match recovered {
            Ok(recovered) => self.start_process(host, machine, recovered),
            Err(why) => {
                node.lost = true;
                self.tally.coverage.hit(CoveragePoint::StartRefused);
                self.trace.line(|| format!("{now:?} {host} does not start: {why}"));
                Ok(())
            }
        }
    }

    fn start_process(
        &mut self,
        host: NodeIndex,
        machine: SimulatedStateMachine,
        mut recovered: RecoveredState,
    ) -> CheckResult {
        if recovered
            .log
            .iter()
            .any(|(slot, logged)| *slot > recovered.chosen && matches!(logged, JournalEntry::Voted(..)))
        {
            self.tally.coverage.hit(CoveragePoint::OpenVotesRecovered);
        }
        if recovered.chosen > machine.applied() {
            self.tally.coverage.hit(CoveragePoint::StateReplayed);
        }
        if self.plan.has_mutant(Mutant::ForgetPromise) {
            recovered.promised = Ballot::ZERO;
        }
        if self.plan.has_mutant(Mutant::ForgetVotes) {
            let (random, chosen) = (&mut self.random.process, recovered.chosen);
            recovered.log.retain(|(slot, _)| *slot <= chosen || !random.chance(500));
        }
        // An installed snapshot also contains the configurations (C3).
        recovered.configurations = match (recovered.configurations.take(), machine.configurations()) {
            (Some(journal), Some(state)) => Some(journal.newer(state)),
            (journal, state) => journal.or(state),
        };
        let chosen = recovered.chosen.max(machine.applied());
        self.for_spec(|spec| spec.on_start(host, recovered.promised, chosen));
        let node = &self.nodes[host.index()];
        if node.incarnation == self.oracle.ledger().incarnation(host) && !node.rolled_back {
            self.oracle.on_recovered(host, recovered.promised)?;
        }
        let number = self.assign_process_number(host, &machine);
        let boot = self.oracle.on_start(host, number, &machine)?;
        let drift = self.random.clock.below(2 * self.plan.drift + 1) as i64 - self.plan.drift as i64;
        let origin = Time(self.random.clock.below(1 << 50));
        // A real process starts its clock at zero.
        let origin = if self.plan.targets_transitions() {
            Time::ZERO
        } else {
            origin
        };
        let clock = Clock {
            started: self.now,
            origin,
            drift,
        };
        self.trace
            .line(|| format!("{:?} {host} starts as process {boot}: {recovered:?}", self.now));
        let lessor = self.lessor(&machine, origin);
        let introduced = self.nodes[host.index()].introduced.clone();
        let options = Options {
            introduced,
            ..self.options(host, number)
        };
        let log_sizes = self.nodes[host.index()].disk.log_sizes(&recovered);
        let mut replica = Replica::new(options, recovered, self.random.process.next_u64(), origin);
        replica.handle_input(origin, Input::LogSizes(log_sizes));
        self.prepare_replica(&mut replica, origin);
        let node = &mut self.nodes[host.index()];
        let doom = (node.crash_loop > 0).then(|| {
            node.crash_loop -= 1;
            (
                *self.random.process.pick(CrashPoint::ALL),
                self.random.process.below(4) as u32,
            )
        });
        node.process = Some(Process {
            boot,
            number,
            replica,
            clock,
            machine,
            to_apply: VecDeque::new(),
            pending: BTreeMap::new(),
            changes: BTreeSet::new(),
            lessor,
            tasks: BTreeMap::new(),
            control: ControlRequests::default(),
            transfers: SnapshotTransfers::default(),
            host_monitor: HostMonitor::default(),
            may_write: true,
            has_paused_values: false,
            takeover_requested: origin,
            wake: TrueTime(u64::MAX),
            deadline: (Time::NEVER, WakeReason::Never),
            idle_wakes: 0,
            crash_point: doom.filter(|_| self.phase == RunPhase::Faults),
            resumed: self.now,
            leads: None,
            received: ReceivedMessages::default(),
            prepares: false,
            has_applied: false,
            set_back: false,
        });
        for peer in NodeIndex::all(self.nodes.len()).filter(|peer| *peer != host) {
            self.report_loss(host, peer);
        }
        let flush = self.random.disk.exponential(self.plan.tuning.flush);
        self.schedule_at_node(flush, host, NodeEvent::Flush);
        if self.plan.tuning.measures {
            self.schedule_at_node(self.plan.tuning.heartbeat_interval, host, NodeEvent::Measure);
        }
        self.start_local_reads(host);
        self.start_host_probes(host);
        self.schedule_driver_inputs(host);
        if let Some(holding) = self.plan.client_leases {
            self.schedule_at_node(holding.second / 8, host, NodeEvent::CheckLeases);
        }
        if self.nodes[host.index()].disk.low {
            self.schedule_at_node(Duration::ZERO, host, NodeEvent::DiskSpace { enough: false });
        }
        if self.crashes_at(host, CrashPoint::Started)? {
            return Ok(());
        }
        self.drain(host)
    }

    /// X4: gives a new process its number. The wall clock advances by a second with each start, and in runs that aim at
    /// transitions it is often an hour ahead.
    fn assign_process_number(&mut self, host: NodeIndex, machine: &SimulatedStateMachine) -> u64 {
        let is_ahead = self.plan.targets_transitions() && self.random.process.chance(300);
        let seconds = self.oracle.processes() + if is_ahead { 3600 } else { 0 };
        let node = &mut self.nodes[host.index()];
        let last = node.disk.store().process.max(machine.newest_process(host.node()));
        let number = paxos::next_process_number(node.incarnation, last, seconds * 1_000_000);
        node.disk.record_process(number);
        number
    }

    /// Creates a lessor with the leases that are in the state.
    fn lessor(&self, machine: &SimulatedStateMachine, now: Time) -> Lessor {
        let Some(holding) = self.plan.client_leases else {
            return Lessor::default();
        };
        let drift = self.plan.drift_bound().unwrap_or_default() as u32;
        let mut lessor = Lessor::new(drift, holding.second);
        for lease in machine.leases() {
            lessor.granted(now, lease.id, holding.second * lease.ttl as u32, lease.born);
        }
        lessor
    }

    pub(super) fn options(&self, host: NodeIndex, boot: u64) -> Options {
        let tuning = &self.plan.tuning;
        let brings_leases = self.plan.local_reads.is_some_and(|lending| lending.implicit_leases);
        Options {
            cluster: CLUSTER,
            me: self.member(host),
            boot,
            genesis: self.plan.genesis().clone(),
            introduced: None,
            heartbeat_interval: tuning.heartbeat_interval,
            heartbeats_together: self.plan.driver.heartbeats_together,
            founds: self.plan.driver.bootstrap_leader == Some(host) && self.nodes[host.index()].introduced.is_none(),
            election_timeout: tuning.election_timeout,
            reluctance: if tuning.reluctant { u32::from(host.0) } else { 0 },
            lease: self.plan.leader_leases.lease.filter(|_| !brings_leases),
            lending: self.read_lease_options(host),
            hand_back: self.plan.leader_leases.hand_back,
            max_batch_bytes: tuning.max_batch_bytes,
            max_single_command_bytes: 0,
            max_inflight_bytes: tuning.max_inflight_bytes,
            batch_interval: tuning.batch_interval,
            eager_slots: tuning.eager_slots,
            max_queued: tuning.max_queued,
            max_queued_bytes: tuning.max_queued.saturating_mul(tuning.max_batch_bytes),
            max_backlog_bytes: tuning.max_backlog_bytes,
            cache_bytes: tuning.cache_bytes,
            keep_slots: tuning.keep_slots,
            keep_bytes: tuning.max_log_bytes / 16,
            max_log_slots: tuning.max_log_slots,
            max_log_bytes: tuning.max_log_bytes,
            trim_step: tuning.trim_step,
            trim_bytes: tuning.max_log_bytes / 16,
            page_bytes: tuning.page_bytes,
        }
    }

    /// Crashes a node's process. Of its unsynced writes, a random prefix survives.
    pub(super) fn crash(&mut self, host: NodeIndex) -> CheckResult {
        let Some(process) = self.nodes[host.index()].process.take() else {
            return Ok(());
        };
        if process.leads.is_some() {
            self.tally.coverage.hit(CoveragePoint::LeaderCrashed);
        }
        let node = &mut self.nodes[host.index()];
        let (kept, lost) = node.disk.crash(&mut self.random.disk);
        let waiting = std::mem::take(&mut node.waiting);
        node.paused = false;
        // The state machine's writes since its last flush may or may not have reached the disk, so decide that at
        // random.
        if self.random.disk.chance(300) && !self.plan.has_mutant(Mutant::ClaimFlushed) {
            process.machine.flush();
            node.flushed = process.machine.applied();
            self.oracle.on_flushed(host, node.flushed);
            if let Some(spec) = &mut self.spec {
                spec.on_flushed(host, node.flushed);
            }
        } else {
            node.tables.lose_unflushed();
        }
        self.trace.line(|| {
            format!(
                "{:?} {host} crashes: {} unsynced writes kept, {lost} lost",
                self.now,
                kept.len()
            )
        });
        self.trace.mix(u64::from(host.0) << 32 | kept.len() as u64);
        self.tally.faults.add(Fault::WritesLost, lost as u64);
        if lost > 0 && !kept.is_empty() {
            self.tally.coverage.hit(CoveragePoint::SyncTorn);
        }
        self.for_spec(TlaTrace::begin_crash);
        for job in &kept {
            self.make_durable(host, job)?;
        }
        self.for_spec(|spec| spec.end_crash(host));
        let node = &mut self.nodes[host.index()];
        if let Some(old) = node.old_store.take() {
            node.disk.restore(old);
        }
        if self.plan.has_mutant(Mutant::Amnesia) && self.random.disk.chance(500) {
            self.nodes[host.index()].disk.restore(JournalContents::default());
        }
        self.fail_requests(host, &process, &waiting);
        self.send_port_hints(host);
        Ok(())
    }

    /// Called when a process reaches a crash point, and crashes the process if it is scheduled to crash there. Returns
    /// true if the process crashed, or was not running.
    pub(super) fn crashes_at(&mut self, host: NodeIndex, step: CrashPoint) -> Result<bool, Violation> {
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(true);
        };
        match &mut process.crash_point {
            Some((doom, left)) if *doom == step && *left > 0 => *left -= 1,
            Some((doom, _)) if *doom == step => {
                self.trace
                    .line(|| format!("{now:?} fault: {host} crashes at: {}", step.name()));
                self.tally.faults.hit(Fault::CrashInStep);
                self.tally.steps.hit(step);
                self.crash(host)?;
                self.restart_later(host);
                return Ok(true);
            }
            _ => {}
        }
        Ok(false)
    }

    pub(super) fn restart_later(&mut self, host: NodeIndex) {
        let span = self.random.process.exponential(self.plan.faults.mean_duration);
        self.schedule_in(span, Event::Restart { host });
    }

    /// Restarts a node, unless it is running, has lost its disk, is shut down, or is outside the live set after the
    /// fault phase.
    pub(super) fn restart(&mut self, host: NodeIndex) -> CheckResult {
        let node = &self.nodes[host.index()];
        let left_out = self.phase != RunPhase::Faults && !self.live_set.contains(host.0);
        if node.process.is_some() || node.lost || node.shut_down || left_out {
            return Ok(());
        }
        self.tally.faults.hit(Fault::Restart);
        self.start(host)
    }

    /// A10: handles a process that learned that its disk was rolled back. The process exits, and an administrator
    /// replaces the disk.
    pub(super) fn on_rollback_detected(&mut self, host: NodeIndex) -> CheckResult {
        let forgets = matches!(
            self.plan.mutant,
            Some(Mutant::Amnesia | Mutant::LoseSynced | Mutant::ForgetPromise)
        );
        ensure!(
            self.nodes[host.index()].rolled_back || forgets,
            PromisesGrow,
            "{host} is told that its disk was rolled back, but it was not"
        );
        self.tally.coverage.hit(CoveragePoint::RollbackDetected);
        self.crash(host)?;
        let node = &mut self.nodes[host.index()];
        (node.lost, node.rolled_back, node.copy) = (true, false, None);
        node.disk.wipe();
        if self.plan.keyspaces == 0 && self.random.process.chance(500) {
            self.start_new_incarnation(host)?;
        }
        Ok(())
    }

    /// Starts a node on an empty disk as the given incarnation, which is a member of the configuration `introduced`.
    pub(crate) fn start_as(&mut self, host: NodeIndex, life: Incarnation, introduced: Configuration) -> CheckResult {
        self.lose_disk(host)?;
        self.replacements.remove(&host);
        if life != self.oracle.ledger().incarnation(host) {
            self.oracle.begin_incarnation(host, life);
        }
        let node = &mut self.nodes[host.index()];
        node.disk.create();
        (node.incarnation, node.introduced) = (life, Some(introduced));
        (node.lost, node.rolled_back, node.shut_down) = (false, false, false);
        self.start(host)
    }

    /// Starts a node on an empty disk as a new incarnation that is in no configuration.
    pub(super) fn start_new_incarnation(&mut self, host: NodeIndex) -> CheckResult {
        let node = &mut self.nodes[host.index()];
        node.disk.create();
        node.incarnation = Incarnation(node.incarnation.0 + 1);
        self.tally.coverage.hit(CoveragePoint::NewIncarnation);
        self.start(host)
    }
}
