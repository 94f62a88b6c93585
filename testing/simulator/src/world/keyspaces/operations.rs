//! Runs the operations of the administrator and of the nodes, concurrently. Each polls a view at one node, decides
//! from that view alone, and makes at most one request.

use control::change_lock::{Announcement, LockDecision};
use control::view::ClusterView;
use quorum::NodeSet;
use storage::machine::Reply;

use super::commands::AdminCommand;
use super::polling::{PollResult, ViewPoll};
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation};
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
}

enum OperationStage {
    /// The command waits for the change lock.
    Locking {
        is_announced: bool,
    },
    Polling(ViewPoll),
    Requested(usize, RequestHandle),
}

impl RunningOperation {
    fn announcement(&self, actor: Actor) -> Option<Announcement> {
        match (actor, &self.operation, &self.stage) {
            (.., OperationStage::Locking { is_announced: false }) => None,
            (Actor::Administrator(number), Operation::Admin { command, .. }, _) => {
                Some(Announcement::new(keyspace_name(command.log), number.into()))
            }
            _ => None,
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
        let stage = match actor {
            Actor::Administrator(_) if self.plan.driver.has_two_administrators => {
                OperationStage::Locking { is_announced: true }
            }
            _ => OperationStage::Polling(self.begin_poll(host)?),
        };
        self.operations
            .insert(actor, RunningOperation { operation, host, stage });
        Ok(())
    }

    pub(super) fn continue_operations(&mut self) -> CheckResult {
        for actor in Vec::from_iter(self.operations.keys().copied()) {
            let lock = self.decide_lock(actor);
            let RunningOperation { operation, host, stage } = self.operations.remove(&actor).expect("it is listed");
            let next = match stage {
                OperationStage::Locking { .. } if lock == Some(LockDecision::Proceed) => {
                    Some(OperationStage::Polling(self.begin_poll(host)?))
                }
                OperationStage::Locking { .. } => Some(OperationStage::Locking {
                    is_announced: lock != Some(LockDecision::Yield),
                }),
                OperationStage::Polling(poll) => match self.continue_poll(poll)? {
                    PollResult::Pending(poll) => Some(OperationStage::Polling(poll)),
                    PollResult::Complete(view) => self.decide(host, &operation, &view)?,
                    PollResult::Failed => None,
                },
                OperationStage::Requested(log, request) => match self.logs[log].take_response(request) {
                    Some(response) => {
                        self.finish_operation(&operation, &response);
                        None
                    }
                    None => Some(stage),
                },
            };
            let running = next.map(|stage| (actor, RunningOperation { operation, host, stage }));
            self.operations.extend(running);
        }
        Ok(())
    }

    /// Returns what an actor does with its announcement, given those of the nodes that it reaches.
    fn decide_lock(&self, actor: Actor) -> Option<LockDecision> {
        let own = &self.operations[&actor];
        let announcement = own.announcement(actor)?;
        let reached = self
            .operations
            .iter()
            .filter(|(_, other)| self.logs[DEFAULT_LOG].reaches(own.host, other.host));
        Some(announcement.decide(&Vec::from_iter(
            reached.filter_map(|(actor, other)| other.announcement(*actor)),
        )))
    }

    fn decide(
        &mut self,
        host: NodeIndex,
        operation: &Operation,
        view: &ClusterView,
    ) -> Result<Option<OperationStage>, Violation> {
        let voting = || Vec::from_iter(view.logs().map(|log| (log.name(), &log.voting)));
        self.log_control(|| format!("{host} decides {operation:?}; voting: {:?}", voting()));
        let decision = match operation {
            Operation::Admin { command, is_forced } => self.decide_command(view, command, *is_forced),
            Operation::Join(joiner) => self.decide_join(view, host, *joiner),
            Operation::Promote(learner) => Ok(self.decide_promotion(view, *learner)),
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
        Ok(Some(OperationStage::Requested(
            log,
            self.submit(log, replica, request)?,
        )))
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

    fn finish_operation(&mut self, operation: &Operation, response: &LogResponse) {
        self.log_control(|| format!("{operation:?} ends; successful: {}", response.is_success()));
        if let (Operation::RequestPermit(holder), LogResponse::Applied(Ok(Reply::Leave { changed: true }))) =
            (operation, response)
        {
            self.schedule_maintenance(*holder);
        }
    }
}
