//! The administrator, who repeats `synod recover` until the end of the outage, and the executor of each [`Coordinator`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use control::recovery::{
    Coordinator, NodeReport, RecoveryError, RecoveryOrder, RecoveryOutcome, RecoveryRisk, Request, Step, demote_lost,
};
use paxos::{RiskWaivers, Slot};
use quorum::{NodeId, NodeSet};

use super::verdict::PlannedLog;
use super::{LOG, OutageEvent, hosts};
use crate::node_index::NodeIndex;
use crate::plan::recovery::RecoveryPlan;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::{Cluster, RunPhase};

/// The changes after a recovery may leave few voters.
pub(super) const WAIVERS: RiskWaivers = RiskWaivers {
    behind: false,
    one_disk: true,
    one_zone: true,
};

/// A running command.
pub(super) struct Attempt {
    pub(super) host: NodeIndex,
    /// The lost nodes that have run, and were reachable, when a survivor made its report.
    pub(super) responding: Vec<NodeIndex>,
    /// The possible loss of the recoveries that had finished when the command began.
    earlier_loss: Option<i64>,
    survivors: NodeSet,
    coordinator: Coordinator,
    awaited: NodeSet,
    reports: BTreeMap<NodeId, NodeReport>,
}

pub(super) fn node_ids(nodes: NodeSet) -> BTreeSet<NodeId> {
    hosts(nodes).map(NodeIndex::node).collect()
}

impl Cluster {
    pub(super) fn repeat_command(&mut self) -> CheckResult {
        let interval = self.plan.tuning.election_timeout * if self.outage.has_succeeded { 8 } else { 1 };
        self.schedule_outage(interval, OutageEvent::Repeat);
        if !self.outage.attempts.is_empty() {
            return Ok(());
        }
        if self.outage.last_attempt >= self.outage.faults.faulty_commands {
            self.outage.faults = RecoveryPlan::default();
        }
        if self.outage.random.chance(self.outage.faults.concurrency) {
            let delay = self.call_delay() * *self.outage.random.pick(&[0, 0, 4, 12]);
            self.schedule_outage(delay, OutageEvent::ConcurrentCommand);
        }
        if self.outage.random.chance(self.outage.faults.early_healing) {
            let delay = self.call_delay() * 8;
            self.schedule_outage(delay, OutageEvent::Heal);
        }
        self.start_command()
    }

    pub(super) fn start_command(&mut self) -> CheckResult {
        self.extend_lost()?;
        let survivors = self.outage.survivors();
        if survivors.is_empty() {
            self.outage.is_hopeless = true;
            return Ok(());
        }
        let host = self.outage.pick(survivors);
        if !hosts(survivors).all(|host| self.responds(host)) {
            return Ok(());
        }
        self.outage.last_attempt += 1;
        let id = self.outage.last_attempt;
        let coordinator = Coordinator::new(RecoveryOrder {
            cluster_id: LOG,
            attempt: id,
            lost: node_ids(self.outage.lost),
            survivors: node_ids(survivors),
            accept: vec![RecoveryRisk::LostWrites],
            is_dry_run: false,
        });
        let attempt = Attempt {
            host,
            responding: Vec::new(),
            earlier_loss: self.outage.possible_loss_after,
            survivors,
            coordinator,
            awaited: NodeSet::EMPTY,
            reports: BTreeMap::new(),
        };
        self.outage.attempts.insert(id, attempt);
        self.advance_attempt(id)
    }

    /// Sometimes loses another survivor. After the faults, also gives up the disks that the log has replaced.
    fn extend_lost(&mut self) -> CheckResult {
        let survivors = self.outage.survivors();
        if survivors.len() > 1 && self.outage.random.chance(self.outage.faults.further_loss) {
            let host = self.outage.pick(survivors);
            if self.outage.sealed.contains(host.0) {
                self.tally.coverage.hit(CoveragePoint::SealedSurvivorLost);
            }
            self.lose(host)?;
        }
        for host in hosts(survivors) {
            let member = self.oracle.ledger().newest().member(host.node());
            let is_replaced = member.is_some_and(|member| member.incarnation != self.member(host).incarnation);
            if is_replaced && self.phase == RunPhase::Recovery {
                self.lose(host)?;
                self.halt(host)?;
            }
        }
        Ok(())
    }

    /// Draws the time that a request or a response takes.
    pub(super) fn call_delay(&mut self) -> Duration {
        let mean = if self.outage.random.chance(self.outage.faults.delay) {
            self.plan.tuning.election_timeout * 4
        } else {
            self.plan.tuning.heartbeat_interval / 4
        };
        self.outage.random.exponential(mean)
    }

    pub(super) fn on_recovery_response(&mut self, id: u64, host: NodeIndex, report: Option<NodeReport>) -> CheckResult {
        let Some(attempt) = self.outage.attempts.get_mut(&id) else {
            return Ok(());
        };
        attempt.reports.extend(report.map(|report| (host.node(), report)));
        attempt.awaited = attempt.awaited.minus(host.set());
        if attempt.awaited.is_empty() {
            self.advance_attempt(id)?;
        }
        Ok(())
    }

    pub(super) fn advance_attempt(&mut self, id: u64) -> CheckResult {
        let Some(attempt) = self.outage.attempts.get_mut(&id) else {
            return Ok(());
        };
        let (host, survivors, earlier_loss) = (attempt.host, attempt.survivors, attempt.earlier_loss);
        match attempt.coordinator.advance(&std::mem::take(&mut attempt.reports)) {
            Ok(Step::Send(requests)) if requests.is_empty() => self.advance_attempt(id),
            Ok(Step::Send(requests)) => {
                ensure!(
                    attempt.responding.is_empty(),
                    RecoveryProbe,
                    "attempt {id} goes on although {:?} respond",
                    attempt.responding
                );
                attempt.awaited = requests.keys().map(|node| NodeIndex::of(*node).0).collect();
                if let Some(Request::Install(_, logs)) = requests.values().next() {
                    let planned = PlannedLog::new(attempt.coordinator.clone(), &logs[&LOG]);
                    self.outage.planned.insert(id, planned);
                }
                self.send_round(id, host, requests)
            }
            Ok(Step::Wait(span)) => {
                let on_fastest_clock = span * 1_000_000 / (1_000_000 + self.plan.drift as u32);
                self.schedule_outage(on_fastest_clock, OutageEvent::Waited(id));
                Ok(())
            }
            Ok(Step::Done(outcome)) => {
                self.outage.attempts.remove(&id);
                self.check_reported_loss(&outcome.keyspaces[0], earlier_loss)?;
                self.on_command_done(&outcome, survivors)
            }
            Err(error) => {
                self.trace.line(|| format!("               attempt {id} ends: {error}"));
                self.fail_attempt(id);
                let verdict = self.on_command_refused(&error);
                self.oracle.filter(verdict)
            }
        }
    }

    /// Sends the requests of a round. A coordinator that crashes sends only some of them.
    fn send_round(&mut self, id: u64, host: NodeIndex, requests: BTreeMap<NodeId, Request>) -> CheckResult {
        let point = match requests.values().next() {
            Some(Request::Seal(..)) => Some(CoveragePoint::CoordinatorCrashedInSeal),
            Some(Request::Fence(_)) => Some(CoveragePoint::CoordinatorCrashedInFence),
            Some(Request::Install(..)) => Some(CoveragePoint::CoordinatorCrashedInInstall),
            Some(Request::Advance(..)) => Some(CoveragePoint::CoordinatorCrashedInRelease),
            _ => None,
        };
        let has_crashed = point.map_or(Ok(false), |point| self.crashes_in_recovery(host, point))?;
        for (node, request) in requests {
            let (to, delay) = (NodeIndex::of(node), self.call_delay());
            let is_sent = self.are_connected(host, to) && !(has_crashed && self.outage.random.chance(500));
            if is_sent {
                self.schedule_outage(delay, OutageEvent::Request(id, to, request));
            }
            // A request that has timed out is still executed.
            let timeout = self.plan.tuning.election_timeout * 6;
            if !is_sent || delay > timeout {
                self.schedule_outage(delay.min(timeout), OutageEvent::Failure(id));
            }
        }
        Ok(())
    }

    pub(super) fn fail_attempt(&mut self, id: u64) {
        let survivors = self.outage.attempts.remove(&id).map(|attempt| attempt.survivors);
        for host in hosts(survivors.unwrap_or_default()) {
            let delay = self.call_delay();
            self.schedule_outage(delay, OutageEvent::Request(id, host, Request::Unseal(id)));
        }
    }

    fn on_command_refused(&mut self, error: &RecoveryError) -> CheckResult {
        match error {
            RecoveryError::LostNodeResponds(_) => {
                self.tally.coverage.hit(CoveragePoint::LostNodeResponded);
                self.outage.is_partitioned = true;
            }
            RecoveryError::LostNodeReturned(_) => {
                self.tally.coverage.hit(CoveragePoint::LostNodeReturned);
                self.outage.is_partitioned = true;
            }
            // Reports from different times can show different generations. If that lasts, no command succeeds.
            RecoveryError::Concurrent | RecoveryError::OtherGeneration(_) => {}
            RecoveryError::NoDefault | RecoveryError::InvalidMembers(_) => {
                self.outage.is_hopeless = !self.has_complete_survivor();
            }
            _ => ensure!(false, RecoveryVerdict, "a recovery from intact disks fails: {error}"),
        }
        Ok(())
    }

    /// Returns whether a survivor that was always a member has data, and a journal that no other one has trimmed past.
    fn has_complete_survivor(&self) -> bool {
        let survivors = self.outage.survivors();
        let trimmed = hosts(survivors).map(|host| self.nodes[host.index()].disk.pending_trim());
        let trimmed = trimmed.max().unwrap_or_default().max(Slot(1));
        let complete =
            self.nodes_where(|node| !node.lacks_state() && node.disk.store().chosen.max(node.flushed) >= trimmed);
        !(complete & survivors & self.oracle.ledger().permanent_members()).is_empty()
    }

    fn on_command_done(&mut self, outcome: &RecoveryOutcome, survivors: NodeSet) -> CheckResult {
        self.outage.has_succeeded = true;
        if outcome.is_needed {
            let delay = self.outage.random.exponential(self.plan.tuning.election_timeout * 6);
            self.schedule_outage(delay, OutageEvent::Heal);
        }
        let log = &outcome.keyspaces[0];
        if let (Some(leader), Some(present)) = (log.demoting_leader.map(NodeIndex::of), &log.configuration)
            && let Ok(Some(next)) = demote_lost(present, &node_ids(survivors))
            && self.responds(leader)
        {
            self.tally.coverage.hit(CoveragePoint::LostNodesDemoted);
            self.submit_change(leader, next, WAIVERS)?;
        }
        Ok(())
    }
}
