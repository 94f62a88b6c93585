//! Runs the operations of the administrator and of the nodes, concurrently. Each polls a view at one node, decides
//! from that view alone, and makes at most one request. A deletion repeats that after each seal.

use control::change_lock::{Announcement, LockDecision, LockSurvey, WriteBarrier};
use control::view::ClusterView;
use quorum::NodeSet;
use storage::machine::reply::Reply;
use storage::machine::{Command, Txn};

use super::commands::{AdminCommand, CommandKind};
use super::polling::{PollResult, ViewPoll};
use super::removal::PendingRemoval;
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::plan::keyspaces::ControlFeature;
use crate::verification::checker::{CheckResult, Violation};
use crate::world::clock::TrueTime;
use crate::world::cluster::control_requests::{LogRequest, LogResponse, RequestHandle};

/// Who runs an operation. Each runs one at a time.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Actor {
    Administrator(u8),
    Node(NodeIndex),
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    /// A command, and whether the administrator accepts that it stops or strands a keyspace.
    Admin {
        command: AdminCommand,
        is_forced: bool,
    },
    Join(NodeIndex),
    Promote(NodeIndex),
    RequestPermit(NodeIndex),
    ReturnPermit(NodeIndex),
}

/// The log to which an operation makes its request, and the request. `None` if the operation is refused.
pub(super) type Decision = Result<Option<(usize, LogRequest)>, Violation>;

pub(super) struct RunningOperation {
    operation: Operation,
    /// The node that handles the operation.
    host: NodeIndex,
    stage: OperationStage,
    /// `None` if the operation takes no change lock.
    lock: Option<OperationLock>,
}

struct OperationLock {
    announcement: Announcement,
    /// The responses with which the lock was acquired.
    survey: LockSurvey,
}

enum OperationStage {
    /// The command waits for the change lock.
    Locking {
        is_announced: bool,
    },
    AwaitingBarrier(WriteBarrier, RequestHandle),
    Polling(ViewPoll),
    /// The request was sent to this log at this time.
    Requested(usize, RequestHandle, TrueTime),
    Removing(PendingRemoval),
}

impl RunningOperation {
    fn announcement(&self) -> Option<Announcement> {
        match self.stage {
            OperationStage::Locking { is_announced: false } => None,
            _ => self.lock.as_ref().map(|lock| lock.announcement.clone()),
        }
    }
}

impl MultiLogCluster {
    /// Starts an operation at a random one of `hosts` that is running, unless the actor is busy.
    pub(super) fn begin_operation(&mut self, actor: Actor, hosts: NodeSet, operation: Operation) -> CheckResult {
        let is_member = |host: &NodeIndex| hosts.contains(host.0) && self.is_running_member(*host);
        let candidates = Vec::from_iter(self.hosts().filter(is_member));
        if self.operations.contains_key(&actor) || candidates.is_empty() {
            return Ok(());
        }
        let host = *self.random.pick(&candidates);
        let is_contended = self.plan.driver.has_two_administrators || self.plan.uses(ControlFeature::SelfJoin);
        let locked = match &operation {
            Operation::Admin { command, .. } if is_contended => Some(command.log),
            Operation::Promote(_) => Some(DEFAULT_LOG),
            _ => None,
        };
        let lock = locked.map(|log| OperationLock {
            announcement: Announcement::new(keyspace_name(log), self.random.next_u64()),
            survey: LockSurvey::new(),
        });
        let stage = match lock {
            Some(_) => OperationStage::Locking { is_announced: true },
            None => self.begin_assessment(host, &operation)?,
        };
        self.operations.insert(
            actor,
            RunningOperation {
                operation,
                host,
                stage,
                lock,
            },
        );
        Ok(())
    }

    pub(super) fn continue_operations(&mut self) -> CheckResult {
        for actor in Vec::from_iter(self.operations.keys().copied()) {
            let RunningOperation {
                mut operation,
                host,
                stage,
                mut lock,
            } = self.operations.remove(&actor).expect("it is listed");
            let next = match stage {
                OperationStage::Locking { is_announced: false } => {
                    // As in the server, most time is spent pausing, so that the first in line finds a gap.
                    let is_announced = !self.plan.uses(ControlFeature::SelfJoin) || self.random.chance(300);
                    Some(OperationStage::Locking { is_announced })
                }
                OperationStage::Locking { .. } => {
                    Some(match self.try_lock(host, lock.as_mut().expect("it is locking")) {
                        LockDecision::Proceed => self.begin_assessment(host, &operation)?,
                        decision => OperationStage::Locking {
                            is_announced: decision == LockDecision::Wait,
                        },
                    })
                }
                OperationStage::AwaitingBarrier(barrier, request) => {
                    match self.logs[DEFAULT_LOG].take_response(request) {
                        Some(response) if barrier == WriteBarrier::Required && !response.is_success() => None,
                        Some(_) => Some(OperationStage::Polling(self.begin_poll(host)?)),
                        None => Some(stage),
                    }
                }
                OperationStage::Polling(poll) => match self.continue_poll(poll)? {
                    PollResult::Pending(poll) => Some(OperationStage::Polling(poll)),
                    PollResult::Complete(view) if lock.as_ref().is_none_or(|lock| self.confirms(host, lock)) => {
                        self.decide(actor, host, &operation, &view)?
                    }
                    PollResult::Complete(_) | PollResult::Failed => None,
                },
                OperationStage::Requested(log, request, sent) => match self.logs[log].take_response(request) {
                    Some(response) => {
                        if log == DEFAULT_LOG {
                            self.track_placements(&operation, sent, response.is_success());
                        }
                        if let Operation::Admin { command, .. } = &mut operation
                            && let CommandKind::Delete { seals } = &mut command.kind
                            && log != DEFAULT_LOG
                            && response.is_success()
                            && self.is_running_member(host)
                        {
                            *seals += 1;
                            Some(OperationStage::Polling(self.begin_poll(host)?))
                        } else {
                            self.finish_operation(actor, &operation, &response);
                            self.pending_removal(&operation, &response)
                                .map(OperationStage::Removing)
                        }
                    }
                    None => Some(stage),
                },
                OperationStage::Removing(removal) => {
                    self.continue_removal(host, removal)?.map(OperationStage::Removing)
                }
            };
            let running = next.map(|stage| {
                (
                    actor,
                    RunningOperation {
                        operation,
                        host,
                        stage,
                        lock,
                    },
                )
            });
            self.operations.extend(running);
        }
        Ok(())
    }

    /// Returns whether an administrator waits for the response to a request.
    pub(super) fn has_outstanding_request(&self) -> bool {
        self.operations.values().any(|running| {
            matches!(running.operation, Operation::Admin { .. })
                && matches!(running.stage, OperationStage::Requested(..))
        })
    }

    /// M21: proposes the write barrier of an operation, or begins its poll if it has none.
    fn begin_assessment(&mut self, host: NodeIndex, operation: &Operation) -> Result<OperationStage, Violation> {
        let own = self.logs[DEFAULT_LOG].view(host);
        let has_leader = own.is_some_and(|own| own.status.leader.is_some());
        let barrier = match operation {
            Operation::Admin { command, .. } => {
                let commits_in_default = command.log == DEFAULT_LOG || matches!(command.kind, CommandKind::Place(_));
                WriteBarrier::for_change(commits_in_default, has_leader)
            }
            Operation::Promote(_) => WriteBarrier::for_change(true, has_leader),
            Operation::Join(_) | Operation::RequestPermit(_) | Operation::ReturnPermit(_) => WriteBarrier::Skipped,
        };
        if barrier == WriteBarrier::Skipped {
            return Ok(OperationStage::Polling(self.begin_poll(host)?));
        }
        let no_op = LogRequest::Propose(Command::Txn(Txn::default()).encode());
        Ok(OperationStage::AwaitingBarrier(
            barrier,
            self.submit(DEFAULT_LOG, host, no_op)?,
        ))
    }

    /// Acquires the lock of an announced operation, if the announcements of the nodes that `host` reaches allow that.
    fn try_lock(&mut self, host: NodeIndex, lock: &mut OperationLock) -> LockDecision {
        let is_isolated = self.plan.driver.fails_lock_calls && !self.is_recovering && self.random.chance(800);
        let reaches = |peer| peer == host || (!is_isolated && self.logs[DEFAULT_LOG].reaches(host, peer));
        let reached = self.operations.values().filter(|other| reaches(other.host));
        let decision = lock
            .announcement
            .decide(&Vec::from_iter(reached.filter_map(RunningOperation::announcement)));
        if decision != LockDecision::Proceed {
            return decision;
        }
        lock.survey = self.survey_locks(host);
        lock.survey.retain(|node, _| reaches(NodeIndex::of(*node)));
        self.machines[host.index()]
            .process
            .locks
            .record(lock.announcement.clone());
        decision
    }

    fn confirms(&self, host: NodeIndex, lock: &OperationLock) -> bool {
        lock.announcement.is_confirmed(&lock.survey, &self.survey_locks(host))
    }

    fn survey_locks(&self, host: NodeIndex) -> LockSurvey {
        let responds = |peer: &NodeIndex| self.is_running_member(*peer) && self.logs[DEFAULT_LOG].reaches(host, *peer);
        let history = |peer: NodeIndex| (peer.node(), self.machines[peer.index()].process.locks.clone());
        self.hosts().filter(responds).map(history).collect()
    }

    fn decide(
        &mut self,
        actor: Actor,
        host: NodeIndex,
        operation: &Operation,
        view: &ClusterView,
    ) -> Result<Option<OperationStage>, Violation> {
        let voting = || Vec::from_iter(view.logs().map(|log| (log.name(), &log.voting)));
        self.log_control(|| format!("{host} decides {operation:?}; voting: {:?}", voting()));
        let decision = match operation {
            Operation::Admin { command, is_forced } => self.decide_command(actor, view, command, *is_forced),
            Operation::Join(joiner) => self.decide_join(view, host, *joiner),
            Operation::Promote(learner) => self.decide_promotion(view, *learner),
            Operation::RequestPermit(holder) => self.decide_permit(view, *holder),
            Operation::ReturnPermit(holder) => Ok(self.decide_permit_return(view, *holder)),
        };
        let Some((log, request)) = decision? else {
            return Ok(None);
        };
        let replica = view
            .log(keyspace_name(log))
            .and_then(|known| self.pick_replica(log, host, known));
        let Some(replica) = replica else { return Ok(None) };
        if let LogRequest::Reconfigure(next, _) = &request {
            if !self.passes_placement_check(log, replica, next) {
                return Ok(None);
            }
            self.record_view_reliance(view);
        }
        let request = self.submit(log, replica, request)?;
        if self.is_abandoned(operation, replica) {
            self.track_placements(operation, self.now, false);
            self.finish_operation(actor, operation, &LogResponse::Disconnected);
            return Ok(None);
        }
        Ok(Some(OperationStage::Requested(log, request, self.now)))
    }

    /// Returns whether an operation ends directly after its request to `replica`.
    fn is_abandoned(&self, operation: &Operation, replica: NodeIndex) -> bool {
        let leader = self.logs[DEFAULT_LOG].view(replica).and_then(|own| own.status.leader);
        self.plan.driver.abandons_placements
            && matches!(operation, Operation::Admin { command, .. } if matches!(command.kind, CommandKind::Place(_)))
            && leader.is_some_and(|ballot| ballot.leader == replica.node())
    }

    /// Records on which nodes a change counts. Of a log without a leader, a node knows only which machines run.
    fn record_view_reliance(&mut self, view: &ClusterView) {
        for log in 0..self.logs.len() {
            let polled = view.log(keyspace_name(log)).and_then(|known| known.voting.as_ref());
            if let Some(nodes) = polled.or(view.default.voting.as_ref()) {
                self.record_reliance(log, nodes);
            }
        }
    }

    fn finish_operation(&mut self, actor: Actor, operation: &Operation, response: &LogResponse) {
        if response.is_success() {
            self.on_step_chosen(actor);
        }
        self.log_control(|| format!("{operation:?} ends; successful: {}", response.is_success()));
        if let (Operation::RequestPermit(holder), LogResponse::Applied(Ok(Reply::Permit { changed: true }))) =
            (operation, response)
        {
            self.schedule_maintenance(*holder);
        }
    }
}
