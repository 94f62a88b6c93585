//! Runs the operations of the administrator and of the nodes, concurrently. Each polls a view at one node, decides
//! from that view alone, and makes at most one request. A deletion repeats that after each seal.

use control::assessment::is_complete;
use control::change_lock::{Announcement, LockDecision, LockSurvey};
use control::view::ClusterView;
use paxos::Outcome;
use quorum::{Epoch, NodeSet};
use storage::machine::reply::Reply;

use super::commands::{AdminCommand, CommandKind, MemberEdit};
use super::polling::{PollResult, ViewPoll};
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::CoveragePoint;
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
    Polling(ViewPoll),
    Requested(usize, RequestHandle),
    Removing(PendingRemoval),
}

/// M15: a `MemberRemove` that is chosen, and returns once it has taken effect.
#[derive(Copy, Clone)]
struct PendingRemoval {
    node: NodeIndex,
    epoch: Epoch,
    deadline: TrueTime,
}

/// The timeout of `MemberRemove`, in election timeouts.
const REMOVAL_TIMEOUTS: u32 = 16;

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
        let lock = match &operation {
            Operation::Admin { command, .. } if self.plan.driver.has_two_administrators => Some(OperationLock {
                announcement: Announcement::new(keyspace_name(command.log), self.random.next_u64()),
                survey: LockSurvey::new(),
            }),
            _ => None,
        };
        let stage = match lock {
            Some(_) => OperationStage::Locking { is_announced: true },
            None => OperationStage::Polling(self.begin_poll(host)?),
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
                OperationStage::Locking { is_announced: false } => Some(OperationStage::Locking { is_announced: true }),
                OperationStage::Locking { .. } => Some(self.try_lock(host, lock.as_mut().expect("it is locking"))?),
                OperationStage::Polling(poll) => match self.continue_poll(poll)? {
                    PollResult::Pending(poll) => Some(OperationStage::Polling(poll)),
                    PollResult::Complete(view) if lock.as_ref().is_none_or(|lock| self.confirms(host, lock)) => {
                        self.decide(host, &operation, &view)?
                    }
                    PollResult::Complete(_) | PollResult::Failed => None,
                },
                OperationStage::Requested(log, request) => match self.logs[log].take_response(request) {
                    Some(response) => {
                        if let Operation::Admin { command, .. } = &mut operation
                            && let CommandKind::Delete { seals } = &mut command.kind
                            && log != DEFAULT_LOG
                            && response.is_success()
                            && self.is_running_member(host)
                        {
                            *seals += 1;
                            Some(OperationStage::Polling(self.begin_poll(host)?))
                        } else {
                            self.finish_operation(&operation, &response);
                            self.pending_removal(&operation, &response)
                                .map(OperationStage::Removing)
                        }
                    }
                    None => Some(stage),
                },
                OperationStage::Removing(removal) => self.continue_removal(host, removal)?,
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

    fn pending_removal(&self, operation: &Operation, response: &LogResponse) -> Option<PendingRemoval> {
        let LogResponse::Answered(Outcome::Reconfigured { epoch, .. }) = response else {
            return None;
        };
        Some(PendingRemoval {
            node: self.destroyed_node(operation)?,
            epoch: *epoch,
            deadline: self.now + self.plan.tuning.election_timeout * REMOVAL_TIMEOUTS,
        })
    }

    /// M15: returns the node that is destroyed if the operation succeeds.
    fn destroyed_node(&self, operation: &Operation) -> Option<NodeIndex> {
        let Operation::Admin { command, .. } = operation else {
            return None;
        };
        let CommandKind::Member(node, MemberEdit::Remove) = command.kind else {
            return None;
        };
        (command.log == DEFAULT_LOG && self.plan.destroys_removed()).then_some(node)
    }

    /// Returns whether a `MemberRemove` of `node` has passed its assessment, and has not returned yet.
    pub(super) fn awaits_destruction(&self, node: NodeIndex) -> bool {
        self.operations.values().any(|running| {
            let is_admitted = matches!(
                running.stage,
                OperationStage::Requested(..) | OperationStage::Removing(_)
            );
            is_admitted && self.destroyed_node(&running.operation) == Some(node)
        })
    }

    /// Destroys the removed node as soon as `host` would respond.
    fn continue_removal(
        &mut self,
        host: NodeIndex,
        removal: PendingRemoval,
    ) -> Result<Option<OperationStage>, Violation> {
        let default = &self.logs[DEFAULT_LOG];
        // The node may already have been added again, with another disk.
        let is_pending = self.now < removal.deadline && default.id(removal.node).incarnation.0 <= removal.epoch.0;
        let Some(own) = default.view(host).filter(|_| is_pending) else {
            return Ok(None);
        };
        let unretired = own.status.configurations.entries().iter().map(|(_, known)| known);
        if !(is_complete(removal.epoch, unretired) || (host == removal.node && own.status.may_stop.is_some())) {
            return Ok(Some(OperationStage::Removing(removal)));
        }
        self.log_control(|| format!("{} is destroyed after its removal", removal.node));
        self.tally.coverage.hit(CoveragePoint::RemovedNodeDestroyed);
        self.destroy_disk(removal.node).map(|()| None)
    }

    /// Returns the next stage of an announced operation, given the announcements of the nodes that `host` reaches.
    fn try_lock(&mut self, host: NodeIndex, lock: &mut OperationLock) -> Result<OperationStage, Violation> {
        let is_isolated = self.plan.driver.fails_lock_calls && !self.is_recovering && self.random.chance(800);
        let reaches = |peer| peer == host || (!is_isolated && self.logs[DEFAULT_LOG].reaches(host, peer));
        let reached = self.operations.values().filter(|other| reaches(other.host));
        let decision = lock
            .announcement
            .decide(&Vec::from_iter(reached.filter_map(RunningOperation::announcement)));
        if decision != LockDecision::Proceed {
            let is_announced = decision == LockDecision::Wait;
            return Ok(OperationStage::Locking { is_announced });
        }
        lock.survey = self.survey_locks(host);
        lock.survey.retain(|node, _| reaches(NodeIndex::of(*node)));
        self.machines[host.index()]
            .process
            .locks
            .record(lock.announcement.clone());
        Ok(OperationStage::Polling(self.begin_poll(host)?))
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
        if let (Operation::RequestPermit(holder), LogResponse::Applied(Ok(Reply::Permit { changed: true }))) =
            (operation, response)
        {
            self.schedule_maintenance(*holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::swarm::Plan;

    #[test]
    fn no_link_fails_whose_only_forwarder_is_about_to_be_destroyed() {
        // No event runs, so the plan only supplies the nodes.
        let mut plan = Plan::new(0).with_keyspaces();
        plan.driver.uses_etcd_removal = true;
        let mut world = MultiLogCluster::new(&plan, u64::MAX);
        (world.in_log(DEFAULT_LOG, |default| default.begin_run(true))).expect("the nodes start");

        let [spoke, hub, other] = [0, 1, 2].map(NodeIndex);
        for peer in world.hosts().filter(|peer| ![spoke, hub].contains(peer)) {
            world.cut_links.extend([(spoke, peer), (peer, spoke)]);
        }

        let mut stays_connected = |node, is_admitted| {
            let stage = if is_admitted {
                let (epoch, deadline) = (Epoch(2), TrueTime::START);
                OperationStage::Removing(PendingRemoval { node, epoch, deadline })
            } else {
                OperationStage::Locking { is_announced: true }
            };
            let operation = Operation::Admin {
                command: CommandKind::Member(node, MemberEdit::Remove).of(DEFAULT_LOG),
                is_forced: false,
            };
            let running = RunningOperation {
                operation,
                host: hub,
                stage,
                lock: None,
            };
            world.operations.insert(Actor::Administrator(0), running);
            world.stays_connected(DEFAULT_LOG)
        };
        assert!(!stays_connected(hub, true));
        assert!(stays_connected(other, true));
        assert!(stays_connected(hub, false), "the assessment has to refuse this removal");
    }
}
