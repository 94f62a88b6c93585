//! Clients that hold leases, and the node-side code that serves them. The latter corresponds to the engine's `leases`
//! module on a real node.
//!
//! A lease client does not wait for replies. It keeps its lease alive through any node, occasionally revokes or
//! abandons it, and then requests a new one. In the recovery phase all leases are abandoned, and each must expire.

use std::time::Duration;

use bytes::Bytes;
use paxos::effect::Input;
use paxos::mutant::Mutant as CoreMutant;
use paxos::{CommandId, LeaderQuery, Outcome, RenewalResult, Slot};
use storage::machine::auth::AuthChange;
use storage::machine::reply::{CommandResult, Reply};
use storage::machine::{Command, KvError, LeaseEvent, LeaseExpire, LeaseGrant, LeaseRevoke, LeaseTerm, Put};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::verification::commands::{CommandFacts, CommandOutcome};
use crate::verification::coverage::CoveragePoint;
use crate::verification::trace::digest;
use crate::world::clock::TrueTime;
use crate::world::workload::OpId;
use crate::world::{lease_writes, users};

use super::control_requests::LogResponse;
use super::event::{Event, NodeEvent};
use super::{Cluster, RunPhase};

/// The first operation ID of lease commands, far above the IDs of other clients.
const FIRST_OP_ID: u64 = 1 << 40;

/// The maximum number of leases that one command expires.
const MAX_EXPIRIES_PER_COMMAND: usize = 3;

/// A client that holds a lease.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaseClient {
    /// The ID of the client's lease, and its TTL in seconds.
    lease: Option<(i64, i64)>,
    /// The time of the client's last request for a lease, if that request has not been granted yet.
    requested_at: Option<TrueTime>,
}

/// A request outside the normal workload: for leases, authentication or keyspaces.
#[derive(Clone, Debug)]
pub(crate) enum TaskRequest {
    Grant {
        holder: usize,
        id: i64,
        ttl: i64,
        sent: TrueTime,
    },
    /// Attaches a key to the lease.
    Attach {
        id: i64,
    },
    /// Attaches or detaches a key that all lease clients share (U15).
    WriteSharedKey(Command),
    KeepAlive {
        id: i64,
        ttl: i64,
        sent: TrueTime,
    },
    Revoke {
        id: i64,
    },
    /// Adds or removes a user, or enables or disables authentication.
    ChangeAuth(AuthChange),
    /// A command of the control plane, which later looks up the result by `number`.
    Control {
        number: u64,
        payload: Bytes,
    },
    /// Issued by a new leader, to record in the log that it now tracks lease expiry.
    BeginTerm,
    /// Issued by the leader: these leases have expired.
    Expire(Vec<(i64, Slot)>),
}

/// A request that a process is working on. `begun` is the highest slot that clients had seen when the request began.
#[derive(Clone, Debug)]
pub(crate) struct PendingTask {
    request: TaskRequest,
    begun: Slot,
}

impl Cluster {
    pub(super) fn start_lease_clients(&mut self) {
        // The linearizability checker does not model authentication.
        let outside = self.history.is_some();
        let Some(holding) = self.plan.client_leases.as_mut() else {
            return;
        };
        holding.users &= !outside;
        let holding = *holding;
        self.holders = vec![LeaseClient::default(); holding.holders];
        for holder in 0..holding.holders {
            self.schedule_in(holding.second, Event::LeaseAction { holder });
        }
    }

    /// Takes the next action of a lease client.
    pub(super) fn run_lease_client(&mut self, holder: usize) {
        let Some(holding) = self.plan.client_leases else { return };
        if self.phase == RunPhase::Recovery {
            return;
        }
        let now = self.now;
        let random = &mut self.random.holders;
        let host = NodeIndex(random.index(self.nodes.len()) as u8);
        let one = &mut self.holders[holder];
        let waits = one
            .requested_at
            .is_some_and(|asked| now.since(asked) < holding.second * 4);
        let request = match one.lease {
            None if waits => None,
            None => {
                one.requested_at = Some(now);
                self.last_lease_id += 1;
                Some(TaskRequest::Grant {
                    holder,
                    id: self.last_lease_id,
                    ttl: random.between(2, 6) as i64,
                    sent: now,
                })
            }
            Some((id, _)) if random.chance(30) => {
                one.lease = None;
                Some(TaskRequest::Revoke { id })
            }
            Some(_) if random.chance(50) => {
                one.lease = None;
                None
            }
            Some((id, _)) if random.chance(100) => Some(TaskRequest::Attach { id }),
            Some((id, ttl)) => Some(TaskRequest::KeepAlive { id, ttl, sent: now }),
        };
        if holding.users && random.chance(200) {
            let what = NodeEvent::Task(TaskRequest::ChangeAuth(users::change(random)));
            self.schedule.push(now, Event::At { host, boot: None, what });
        }
        if let Some((id, _)) = one.lease.filter(|_| holding.conditions && random.chance(300)) {
            // The writes begin together, so that they often share a batch.
            for command in lease_writes::competing(random, id, OpId(FIRST_OP_ID)) {
                let host = NodeIndex(random.index(self.nodes.len()) as u8);
                let what = NodeEvent::Task(TaskRequest::WriteSharedKey(command));
                self.schedule.push(now, Event::At { host, boot: None, what });
            }
        }
        let rest = random.exponential(holding.second / 2);
        if let Some(request) = request {
            let what = NodeEvent::Task(request);
            self.schedule.push(now, Event::At { host, boot: None, what });
        }
        self.schedule_in(rest, Event::LeaseAction { holder });
    }

    /// Handles a request that a process receives or issues itself.
    pub(super) fn on_task(&mut self, host: NodeIndex, request: TaskRequest) {
        let (now, timeout, begun) = (self.now, self.plan.load.timeout, self.oracle.on_begin());
        let command = match &request {
            TaskRequest::Grant { id, ttl, .. } => Command::LeaseGrant(LeaseGrant { id: *id, ttl: *ttl }),
            TaskRequest::Attach { id } => Command::Put(Put {
                key: format!("lease/{id}").into(),
                value: FIRST_OP_ID.to_le_bytes().to_vec().into(),
                lease: *id,
                ..Put::default()
            }),
            TaskRequest::WriteSharedKey(command) => command.clone(),
            TaskRequest::Revoke { id } => Command::LeaseRevoke(LeaseRevoke { id: *id }),
            TaskRequest::ChangeAuth(change) => Command::Auth(change.clone()),
            TaskRequest::Control { payload, .. } => {
                if self.process(host).is_some() {
                    self.propose_task(host, payload.clone(), PendingTask { request, begun });
                }
                return;
            }
            TaskRequest::KeepAlive { id, .. } => {
                let question = Bytes::copy_from_slice(&id.to_le_bytes());
                let Some(process) = self.nodes[host.index()].process.as_mut() else {
                    return;
                };
                let id = self.oracle.on_request(process.boot, None);
                process.tasks.insert(id.0, PendingTask { request, begun });
                let deadline = process.clock.read(now) + timeout;
                return self.step(host, Input::Query { id, question, deadline });
            }
            TaskRequest::BeginTerm | TaskRequest::Expire(_) => return self.on_leader_task(host, request, begun),
        };
        let Some(process) = self.process(host) else { return };
        let payload = process.machine.guarded(command.encode());
        self.propose_task(host, payload, PendingTask { request, begun });
    }

    fn on_leader_task(&mut self, host: NodeIndex, request: TaskRequest, begun: Slot) {
        let Some(ballot) = self.nodes[host.index()]
            .process
            .as_ref()
            .and_then(|process| process.leads)
        else {
            return;
        };
        let term = LeaseTerm {
            round: ballot.round,
            leader: ballot.leader.0,
        };
        let command = match &request {
            TaskRequest::Expire(leases) => Command::LeaseExpire(LeaseExpire {
                term,
                leases: leases.iter().map(|(id, born)| (*id, born.0)).collect(),
            }),
            _ => Command::LeaseTerm(term),
        };
        self.propose_task(host, command.encode(), PendingTask { request, begun });
    }

    fn propose_task(&mut self, host: NodeIndex, payload: Bytes, task: PendingTask) {
        self.task_count += 1;
        // X3: let some commands pass their deadline before the node processes them.
        let some = matches!(self.plan.mutant, None | Some(Mutant::Core(CoreMutant::LateTaken)));
        let late = some && matches!(task.request, TaskRequest::Attach { .. }) && self.task_count.is_multiple_of(3);
        let (now, timeout) = (self.now, if late { Duration::ZERO } else { self.plan.load.timeout });
        let facts = CommandFacts {
            op: OpId(FIRST_OP_ID + self.task_count),
            payload: digest(&payload),
            late,
            is_cancelled: false,
            outcome: CommandOutcome::Open,
            proposed: None,
            returned: Vec::new(),
            chosen: None,
            effect: None,
            reply: None,
        };
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return;
        };
        let id = self.oracle.on_request(process.boot, Some(facts));
        let deadline = process.clock.read(now) + timeout;
        self.trace
            .line(|| format!("{now:?} {host} takes {:?} as request {}", task.request, id.0));
        process.tasks.insert(id.0, task);
        self.step(host, Input::Propose { id, payload, deadline });
    }

    /// Runs a process's periodic check of client leases.
    pub(super) fn check_leases(&mut self, host: NodeIndex) {
        let (now, Some(holding)) = (self.now, self.plan.client_leases) else {
            return;
        };
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return;
        };
        let shown = process.clock.read(now);
        process
            .replica
            .handle_input(shown, Input::LoggedTerm(process.lessor.term()));
        process.lessor.lead(shown, process.leads);
        let begins = process
            .tasks
            .values()
            .any(|task| matches!(task.request, TaskRequest::BeginTerm));
        let term = process.lessor.pending_term().filter(|_| !begins);
        let healthy = process.replica.status().healthy;
        let ends = healthy
            .then(|| process.lessor.take_expired(shown, MAX_EXPIRIES_PER_COMMAND))
            .flatten();
        if term.is_some() {
            self.on_task(host, TaskRequest::BeginTerm);
        }
        if let Some((_, leases)) = ends {
            self.on_task(host, TaskRequest::Expire(leases));
        }
        self.schedule_at_node(holding.second / 8, host, NodeEvent::CheckLeases);
    }

    /// K2: answers a keep-alive, after the core has confirmed that this node is the leader.
    pub(super) fn answer_question(&mut self, host: NodeIndex, question: &LeaderQuery) {
        let Some(process) = self.process(host) else { return };
        let id = question.text[..].try_into().map(i64::from_le_bytes);
        let id = id.expect("a question is a lease ID");
        let renewal = process.lessor.renew(question.ballot, question.arrived, id);
        let answer = match renewal {
            RenewalResult::Renewed { .. } => "renewed",
            RenewalResult::Unknown => "unknown",
            RenewalResult::Later => "later",
        };
        let (inquirer, answer) = (question.inquirer, Bytes::from(answer));
        self.step(host, Input::QueryResponse { inquirer, answer });
    }

    /// Handles an outcome if it belongs to a pending task. Returns whether it does.
    pub(super) fn deliver_task_outcome(
        &mut self,
        host: NodeIndex,
        id: paxos::RequestId,
        outcome: &Outcome,
    ) -> Result<bool, crate::verification::checker::Violation> {
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(false);
        };
        let (boot, shown) = (process.number, process.clock.read(now));
        let Some(PendingTask { request, .. }) = process.tasks.remove(&id.0) else {
            return Ok(false);
        };
        if let TaskRequest::Expire(leases) = &request {
            process.lessor.retry_expiry(shown, leases);
        }
        let command = CommandId {
            origin: host.node(),
            boot,
            sequence: id.0,
        };
        if let TaskRequest::Control { number, .. } = request {
            process
                .control
                .responses
                .insert(number, LogResponse::Answered(outcome.clone()));
        }
        match (request, outcome) {
            (TaskRequest::KeepAlive { id, ttl, sent }, Outcome::Told(answer)) => match &answer[..] {
                b"renewed" => {
                    self.tally.coverage.hit(CoveragePoint::LeaseKeptAlive);
                    self.record_renewal(id, ttl, sent)?;
                }
                b"unknown" => self.forget_lease(id),
                _ => {}
            },
            (TaskRequest::KeepAlive { .. }, _) => {}
            (_, Outcome::Unknown(_)) => self.oracle.on_unknown(command, &mut self.tally),
            _ => self.oracle.on_refused(command)?,
        }
        Ok(true)
    }

    /// Handles the reply to an applied command if it belongs to a pending task. Returns whether it does.
    pub(super) fn deliver_task_reply(
        &mut self,
        host: NodeIndex,
        id: CommandId,
        told: &CommandResult,
    ) -> Result<bool, crate::verification::checker::Violation> {
        let task = self
            .process(host)
            .and_then(|process| process.tasks.remove(&id.sequence));
        let Some(PendingTask { request, begun }) = task else {
            return Ok(false);
        };
        let slot = self.oracle.effect(id);
        let held = slot.map(|slot| self.holders()(slot)).unwrap_or_default();
        if let TaskRequest::Control { number, .. } = request {
            if let Some(process) = self.process(host) {
                process
                    .control
                    .responses
                    .insert(number, LogResponse::Applied(told.result.clone()));
            }
            if told.result == Err(KvError::KeyspaceAhead) {
                self.tally.coverage.hit(CoveragePoint::FollowRefused);
            }
            // Omit the reply's content from the comparison, because the reference store keeps no catalogue of
            // keyspaces and no permits. So it cannot know either whether a keyspace exists.
            let result = match &told.result {
                Ok(Reply::Txn(_)) => told.result.clone(),
                Ok(_) | Err(KvError::KeyspaceExists | KvError::KeyspaceNotFound) => Ok(Reply::Keyspace(None)),
                failed => failed.clone(),
            };
            let told = CommandResult {
                result,
                revision: told.revision,
            };
            self.oracle.on_done(id, &told, begun, held)?;
            return Ok(true);
        }
        self.oracle.on_done(id, told, begun, held)?;
        if let (TaskRequest::WriteSharedKey(_), Ok(Reply::Txn(reply))) = (&request, &told.result) {
            self.tally.coverage.hit(if reply.succeeded {
                CoveragePoint::LeaseConditionHeld
            } else {
                CoveragePoint::LeaseConditionFailed
            });
        }
        // As in the server, an expiry that a sealed keyspace has rejected is retried.
        if let (TaskRequest::Expire(leases), Err(_), now) = (&request, &told.result, self.now)
            && let Some(process) = self.process(host)
        {
            process.lessor.retry_expiry(process.clock.read(now), leases);
        }
        if let (TaskRequest::Grant { holder, id, ttl, sent }, Ok(Reply::LeaseGrant { .. })) = (request, &told.result) {
            let one = &mut self.holders[holder];
            (one.lease, one.requested_at) = (Some((id, ttl)), None);
            self.record_renewal(id, ttl, sent)?;
        }
        Ok(true)
    }

    fn record_renewal(&mut self, id: i64, ttl: i64, sent: TrueTime) -> CheckResult {
        let second = self.plan.client_leases.map_or(Duration::ZERO, |holding| holding.second);
        let verdict = self.leases.on_renewed(id, second * ttl as u32, sent);
        self.oracle.filter(verdict)
    }

    fn forget_lease(&mut self, id: i64) {
        for holder in &mut self.holders {
            holder.lease.take_if(|(held, _)| *held == id);
        }
    }

    /// Passes the state machine's lease changes to the process's lessor.
    pub(super) fn notify_lessor(&mut self, host: NodeIndex, news: &[LeaseEvent]) {
        let (now, Some(holding)) = (self.now, self.plan.client_leases) else {
            return;
        };
        let Some(process) = self.process(host) else { return };
        let shown = process.clock.read(now);
        for happened in news {
            match happened {
                LeaseEvent::Granted(lease) => {
                    let lasts = holding.second * lease.ttl as u32;
                    process.lessor.granted(shown, lease.id, lasts, lease.born);
                }
                LeaseEvent::Ended(id) => process.lessor.ended(*id),
                LeaseEvent::Term(ballot) => process.lessor.begin_term(shown, *ballot),
            }
        }
    }

    /// K1: checks the lease expiries that became chosen during the last event.
    pub(super) fn check_expiries(&mut self) -> CheckResult {
        for id in self.oracle.expired_leases() {
            self.tally.coverage.hit(CoveragePoint::LeaseExpired);
            let verdict = self.leases.on_expired(id, self.now);
            self.oracle.filter(verdict)?;
        }
        Ok(())
    }
}
