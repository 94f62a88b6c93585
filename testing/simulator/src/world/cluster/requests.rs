//! The clients' operations, and the replies to them.

use std::collections::VecDeque;

use paxos::effect::Input;
use paxos::{CommandId, Outcome, RequestId};
use storage::machine::reply::CommandResult;
use test_common::linearizable::register::Reply;

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::commands::{CommandFacts, CommandOutcome};
use crate::verification::coverage::{CoveragePoint, Fault};
use crate::verification::history;
use crate::verification::trace::digest;
use crate::world::client::{InFlightOperation, OpKind, OpOutcome};
use crate::world::node::{PendingRequest, Process};
use crate::world::workload::{OpId, Request};

use super::event::{Event, NodeEvent};
use super::{Cluster, RunPhase};

impl Cluster {
    pub(super) fn schedule_operation(&mut self, client: usize) {
        let span = self.random.workload.exponential(self.plan.load.think);
        self.schedule_in(span, Event::NextOperation { client });
    }

    /// Starts a client's next operation, if it has one.
    pub(super) fn start_operation(&mut self, client: usize) {
        if self.clients[client].open.is_some() {
            return;
        }
        let random = &mut self.random.workload;
        let load = &self.plan.load;
        let kind = match &self.clients[client].script {
            Some(programme) => match programme.last() {
                Some(kind) => *kind,
                None => return,
            },
            None if self.phase == RunPhase::Recovery => return,
            None if random.chance(load.reads) => OpKind::Read,
            None => OpKind::Write,
        };
        let wanders = self.clients[client].script.is_none();
        if wanders && random.chance(load.wander) {
            self.clients[client].host = NodeIndex(random.index(self.nodes.len()) as u8);
        }
        self.ops += 1;
        let id = OpId(self.ops);
        let too_large = self.plan.tuning.max_batch_bytes as u64;
        let request = match (self.clients[client].retry.take(), kind) {
            (Some(again), _) => {
                self.tally.coverage.hit(CoveragePoint::Retried);
                again
            }
            (None, OpKind::Write) => load.mix.write(random, id, too_large),
            (None, OpKind::Read) => load.mix.read(random),
        };
        let call = self.history.as_mut().and_then(|history| {
            let (key, op) = history::to_operation(&request)?;
            Some(history.call(client as u64, key, op, self.trace.events()))
        });
        let host = self.clients[client].host;
        let abandons = wanders && random.chance(load.abandons);
        let timeout = if abandons {
            random.duration_between(std::time::Duration::ZERO, load.timeout)
        } else {
            load.client_timeout()
        };
        self.clients[client].open = Some(InFlightOperation {
            id,
            request,
            host,
            begun: self.oracle.on_begin(),
            call,
        });
        let what = NodeEvent::Request { client, op: id };
        self.schedule.push(self.now, Event::At { host, boot: None, what });
        self.schedule_in(
            timeout,
            Event::ClientTimeout {
                client,
                op: id,
                abandons,
            },
        );
    }

    /// Handles a request that reaches a process.
    pub(super) fn on_request(&mut self, host: NodeIndex, client: usize, id: OpId) -> CheckResult {
        let Some(op) = self.open_operation(client, id) else {
            return Ok(());
        };
        if self.routes_to_replacement(client, &op) {
            return self.propose_at_replacement(&op);
        }
        let (now, timeout) = (self.now, self.plan.load.timeout);
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return Ok(());
        };
        let asked = match op.request.clone() {
            Request::Command(payload) => Request::Command(process.machine.guarded(payload)),
            query => query,
        };
        let request = self.oracle.on_request(process.boot, facts(op.id, &asked));
        let deadline = process.clock.read(now) + timeout;
        self.trace.line(|| {
            format!(
                "{now:?} {host} takes {:?} {} of client {client} as request {}",
                op.kind(),
                id.0,
                request.0
            )
        });
        process.pending.insert(request.0, PendingRequest { client, op });
        match asked {
            Request::Command(payload) => self.step(
                host,
                Input::Propose {
                    id: request,
                    payload,
                    deadline,
                },
            ),
            Request::Query(_) if self.plan.has_mutant(Mutant::ReadLocally) => {
                let applied = process.machine.applied();
                return self.answer(host, request, Outcome::Read(applied));
            }
            Request::Query(_) => self.step(host, Input::Read { id: request, deadline }),
        }
        Ok(())
    }

    /// Returns the client's open operation, if it has this ID.
    fn open_operation(&self, client: usize, id: OpId) -> Option<InFlightOperation> {
        self.clients[client]
            .open
            .clone()
            .filter(|open_operation| open_operation.id == id)
    }

    /// Handles the replica's outcome for a request.
    pub(super) fn answer(&mut self, host: NodeIndex, request: RequestId, outcome: Outcome) -> CheckResult {
        let mutant = self.plan.has_mutant(Mutant::UnknownIsRefused);
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return Ok(());
        };
        let id = CommandId {
            origin: host.node(),
            boot: process.number,
            sequence: request.0,
        };
        let Some(PendingRequest { client, op }) = process.pending.remove(&request.0) else {
            // The applier has already replied that the command succeeded.
            return self.oracle.filter(check_second_answer(host, request, &outcome));
        };
        let finish_operation = match outcome {
            Outcome::Read(slot) => {
                self.oracle.filter(check_may_serve(host, &op, slot, process))?;
                let Request::Query(query) = &op.request else {
                    return Ok(());
                };
                let (found, applied) = (process.machine.read(query), process.machine.applied());
                let by_leader = process.leads.is_some();
                self.tally.coverage.hit(if by_leader {
                    CoveragePoint::LeaderRead
                } else {
                    CoveragePoint::FollowerRead
                });
                self.oracle.filter(self.check_may_complete(&op))?;
                if by_leader {
                    self.count_leader_read(host);
                }
                self.oracle.on_read(op.id, query, applied, &found, op.begun)?;
                self.record_seen_slot();
                self.record(client, &op, history::found(&found));
                OpOutcome::Done
            }
            Outcome::Reconfigured { .. } | Outcome::HandedOver(_) | Outcome::Told(_) => OpOutcome::Done,
            Outcome::Unknown(_) if !mutant => {
                self.oracle.on_unknown(id, &mut self.tally);
                OpOutcome::Unknown
            }
            Outcome::Refused(_) | Outcome::Stays(_) | Outcome::Unknown(_) => {
                self.tally.coverage.hit(CoveragePoint::RefusedRequest);
                self.oracle.on_refused(id)?;
                OpOutcome::Refused
            }
        };
        self.finish_operation(client, op.id, finish_operation);
        Ok(())
    }

    /// Replies to the client of a write that this process has applied.
    pub(super) fn answer_done(&mut self, host: NodeIndex, id: CommandId, told: &CommandResult) -> CheckResult {
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let Some(PendingRequest { client, op }) = process.pending.remove(&id.sequence) else {
            return Ok(());
        };
        let leads = process.leads.is_some();
        self.oracle.filter(self.check_may_complete(&op))?;
        if !leads {
            self.tally.coverage.hit(CoveragePoint::WriteForwarded);
        }
        if told.result.is_err() {
            self.tally.coverage.hit(CoveragePoint::CommandFailed);
        }
        let slot = self.oracle.effect(id);
        let held = slot.map(|slot| self.holders()(slot)).unwrap_or_default();
        self.oracle.on_done(id, told, op.begun, held)?;
        self.record_seen_slot();
        self.record(client, &op, history::write_reply(&op.request, told));
        self.finish_operation(client, op.id, OpOutcome::Done);
        Ok(())
    }

    /// Records a reply in the linearizability history, if the client is still waiting for it.
    fn record(&mut self, client: usize, op: &InFlightOperation, reply: Option<Reply>) {
        let listens = self.clients[client]
            .open
            .as_ref()
            .is_some_and(|open_operation| open_operation.id == op.id);
        if let (Some(history), Some(call), Some(reply), true) = (&mut self.history, op.call, reply, listens) {
            history.answer(call, reply, self.trace.events());
        }
    }

    /// Ends an operation from its client's point of view.
    pub(super) fn finish_operation(&mut self, client: usize, op: OpId, finish_operation: OpOutcome) {
        self.trace.mix(op.0 << 2 | finish_operation as u64);
        let one = &mut self.clients[client];
        let Some(ended) = one.open.take_if(|open_operation| open_operation.id == op) else {
            return;
        };
        if let (OpOutcome::Refused, Some(history), Some(call)) = (finish_operation, &mut self.history, ended.call) {
            history.refuse(call);
        }
        match finish_operation {
            OpOutcome::Done => {
                self.done += 1;
                one.script.as_mut().map(Vec::pop);
            }
            OpOutcome::Refused | OpOutcome::Unknown => {
                if one.script.is_none() && self.random.workload.chance(self.plan.load.retries) {
                    one.retry = Some(ended.request);
                }
                // Back off before the next attempt.
                let span = self.random.workload.exponential(self.plan.tuning.heartbeat_interval);
                self.schedule_in(span, Event::NextOperation { client });
                return;
            }
        }
        self.schedule_operation(client);
    }

    /// Fails a request that was sent to a node that is down. The request definitely had no effect, and the client tries
    /// another node.
    pub(super) fn refuse_connection(&mut self, client: usize, op: OpId) {
        if self.clients[client].script.is_none() {
            self.clients[client].host = self.random_host();
        }
        self.finish_operation(client, op, OpOutcome::Refused);
    }

    /// Fails the requests of a crashed process, whose clients lose their connections.
    pub(super) fn fail_requests(
        &mut self,
        host: NodeIndex,
        process: &Process,
        waiting: &VecDeque<(Option<u64>, NodeEvent)>,
    ) {
        for (sequence, pending) in &process.pending {
            let id = CommandId {
                origin: host.node(),
                boot: process.number,
                sequence: *sequence,
            };
            self.oracle.on_unknown(id, &mut self.tally);
            self.finish_operation(pending.client, pending.op.id, OpOutcome::Unknown);
        }
        for (_, happening) in waiting {
            if let NodeEvent::Request { client, op } = happening {
                self.refuse_connection(*client, *op);
            }
        }
    }

    /// Handles a client's timeout. Unless the client abandons the request early, the timeout fires after the request's
    /// deadline, so the node should already have answered.
    pub(super) fn on_client_timeout(&mut self, client: usize, id: OpId, abandons: bool) -> CheckResult {
        let Some(op) = self.open_operation(client, id) else {
            return Ok(());
        };
        let timeout = self.plan.load.client_timeout();
        let node = &self.nodes[op.host.index()];
        if abandons {
            self.tally.faults.hit(Fault::Abandoned);
        } else if let Some(process) = node.process.as_ref().filter(|_| !node.paused) {
            let pending = process.pending.iter().find(|(_, pending)| pending.op.id == id);
            let paused_since = self.now.since(process.resumed) <= timeout;
            if let Some((request, _)) = pending.filter(|_| !paused_since) {
                self.oracle.filter(unanswered_violation(&op, *request))?;
            }
        }
        self.finish_operation(client, id, OpOutcome::Unknown);
        self.report_cancellation(op.host, id)
    }

    /// X6: tells the core that the client of an operation has gone.
    fn report_cancellation(&mut self, host: NodeIndex, op: OpId) -> CheckResult {
        let node = &mut self.nodes[host.index()];
        let Some(process) = node
            .process
            .as_mut()
            .filter(|_| !node.paused && !self.plan.omits_hiding_rules)
        else {
            return Ok(());
        };
        let Some((&sequence, _)) = process.pending.iter().find(|(_, pending)| pending.op.id == op) else {
            return Ok(());
        };
        process
            .replica
            .handle_input(process.clock.read(self.now), Input::Cancel(vec![RequestId(sequence)]));
        self.oracle.on_cancelled(CommandId {
            origin: host.node(),
            boot: process.number,
            sequence,
        });
        self.drain(host)
    }
}

/// Returns the record of a command, or `None` for a read.
pub(super) fn facts(op: OpId, asked: &Request) -> Option<CommandFacts> {
    let Request::Command(payload) = asked else {
        return None;
    };
    Some(CommandFacts {
        op,
        payload: digest(payload),
        late: false,
        is_cancelled: false,
        outcome: CommandOutcome::Open,
        proposed: None,
        returned: Vec::new(),
        chosen: None,
        effect: None,
        reply: None,
    })
}

/// X2: checks that a request gets only one outcome. The exception is that the replica may still report "unknown" after
/// the applier has reported success.
fn check_second_answer(host: NodeIndex, request: RequestId, outcome: &Outcome) -> CheckResult {
    ensure!(
        matches!(outcome, Outcome::Unknown(_)),
        ExactlyOnce,
        "{host} answers request {} with {outcome:?} after it was answered",
        request.0
    );
    Ok(())
}

/// D6: checks a request that the replica allows to be served. It must be a read, and the state must have applied the
/// slot that the replica requires.
fn check_may_serve(host: NodeIndex, op: &InFlightOperation, slot: paxos::Slot, process: &Process) -> CheckResult {
    let applied = process.machine.applied();
    ensure!(
        op.kind() == OpKind::Read && slot <= applied,
        RealTime,
        "{host} lets {:?} {} be served after slot {slot}, but has applied only {applied}",
        op.kind(),
        op.id.0
    );
    Ok(())
}

/// Returns the violation of a request that was not answered by its deadline.
fn unanswered_violation(op: &InFlightOperation, request: u64) -> CheckResult {
    ensure!(
        false,
        Liveness,
        "{} has not answered request {request} ({:?} {}) long after its deadline",
        op.host,
        op.kind(),
        op.id.0
    );
    Ok(())
}
