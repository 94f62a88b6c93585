//! Executes the decisions of [`control::permits`]: nodes request permits, restart, and return them.

use std::time::Duration;

use control::permits::{
    NodeObservations, PermitDecision, PermitRequest, ReturnDecision, decide_return, may_hold, stopped_logs,
};
use control::view::ClusterView;
use paxos::Time;
use storage::machine::{Command, PermitChange, PermitKind};

use super::machines::Power;
use super::operations::{Actor, Decision, Operation};
use super::polling::select;
use super::{DEFAULT_LOG, MultiLogCluster};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, assessment};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;
use crate::world::cluster::logs::ProcessView;

/// The mean number of rounds between two requests of one node.
const REQUEST_INTERVAL_ROUNDS: u64 = 200;
/// The mean number of rounds between two attempts to end a permit.
const END_INTERVAL_ROUNDS: u64 = 4;
/// The duration of a permit. Its timers count an election timeout as a second.
const PERMIT_SECONDS: u64 = 32;

impl MultiLogCluster {
    pub(super) fn run_maintenance(&mut self, host: NodeIndex, default: &ProcessView) -> CheckResult {
        let seconds = default.now.as_nanos() / self.plan.tuning.election_timeout.as_nanos();
        let now = Time::ZERO + Duration::from_secs(seconds as u64);
        let timers = &mut self.machines[host.index()].process.permit_timers;
        timers.observe(now, &default.permits);
        let is_due = self.random.below(END_INTERVAL_ROUNDS) == 0;
        if is_due && default.leads {
            for (end, _) in timers.expired(now, &default.permits, |node| default.newest().member(node).is_some()) {
                self.submit(DEFAULT_LOG, host, permit_request(end))?;
            }
        }
        let has_permit = default.permits.nodes.contains_key(&host.node());
        let operation = if has_permit && is_due {
            Operation::ReturnPermit(host)
        } else if !self.is_recovering && self.random.below(REQUEST_INTERVAL_ROUNDS) == 0 {
            Operation::RequestPermit(host)
        } else {
            return Ok(());
        };
        self.begin_operation(Actor::Node(host), host.set(), operation)
    }

    pub(super) fn decide_permit(&mut self, view: &ClusterView, host: NodeIndex) -> Decision {
        let (node, default) = (host.node(), &self.logs[DEFAULT_LOG]);
        let request = PermitRequest {
            node,
            seconds: PERMIT_SECONDS,
            kind: PermitKind::Taken,
        };
        let observations = NodeObservations {
            start_slot: self.machines[host.index()].process.start_slot,
            ..NodeObservations::default()
        };
        let polled = select(view, |row| may_hold(row, node));
        let end = match request.decide(&polled, &observations) {
            PermitDecision::Grant(grant) => {
                default.filter(assessment::on_permit(
                    view,
                    node,
                    &stopped_logs(&polled, node, &observations),
                    |log, known| {
                        let number = log.row.as_ref().map_or(DEFAULT_LOG, |row| row.number as usize);
                        self.logs[number]
                            .ledger()
                            .unretired()
                            .all(|needed| needed.epoch() > known.epoch())
                    },
                ))?;
                return Ok(Some((DEFAULT_LOG, permit_request(grant))));
            }
            PermitDecision::EndUsed(end) => Some(end),
            PermitDecision::Refuse { refusal, withdrawal } => {
                let is_affected = |log: &_| assessment::has_replica(log, node);
                default.filter(assessment::on_refused(view, &refusal, is_affected))?;
                self.tally.coverage.hit(CoveragePoint::PermitRefused);
                withdrawal
            }
        };
        if let Some(end) = end {
            self.submit(DEFAULT_LOG, host, permit_request(end))?;
        }
        Ok(None)
    }

    /// Stops a node that has got its permit, after the time that it takes to drain.
    pub(super) fn schedule_maintenance(&mut self, host: NodeIndex) {
        let machine = &mut self.machines[host.index()];
        if !machine.is_off() {
            let drain = self.random.exponential(self.plan.tuning.election_timeout * 4);
            machine.power = Power::DrainingUntil(self.now + drain);
        }
    }

    pub(super) fn decide_permit_return(&mut self, view: &ClusterView, host: NodeIndex) -> Option<(usize, LogRequest)> {
        let start_slot = self.machines[host.index()].process.start_slot?;
        let ReturnDecision::End(end) = decide_return(view, host.node(), start_slot)? else {
            return None;
        };
        self.tally.coverage.hit(CoveragePoint::PermitReturned);
        Some((DEFAULT_LOG, permit_request(end)))
    }
}

fn permit_request(change: PermitChange) -> LogRequest {
    LogRequest::Propose(Command::Leave(change).encode())
}
