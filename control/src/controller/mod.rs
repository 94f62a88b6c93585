//! The controller with which the leader of a log moves it to its target: the members of the cluster inside its
//! placement, under the quorum system for its goal.
//!
//! Each step starts the first task that has work. A task that is blocked, or has just failed, lets later ones run:
//!
//! | task | requests |
//! |---|---|
//! | report the lost nodes and the state of the goal | report |
//! | adapt to nodes that are lost or back | read barrier, vote check, reconfiguration |
//! | record the members, or that they meet the placement | a proposal to `default`, beside the other tasks (M6) |
//! | adopt a placement (S5) | proposal |
//! | change the members (S4, S5) | vote check, proposal, read barrier in `default` (M9), reconfiguration |
//! | add the new learners, while that change is blocked | as above |
//! | follow a new goal, home or member | read barrier, vote check, reconfiguration |
//!
//! Between two requests, a change is abandoned if the view no longer calls for it, or if the log must adapt.
//!
//! # The executor's contract
//!
//! Each process has one [`LogController`] for each log.
//!
//! 1. While the node leads and reaches a phase-2 quorum, it calls [`LogController::step`] periodically and after each
//!    outcome. Otherwise it calls [`LogController::step_down`]: a leader without a quorum may be the one that is cut
//!    off. Under a goal, the period must be well below `lost_after`. While a keyspace has no leader that can commit,
//!    its replicas call [`LogController::step_follower`] in place of `step_down`.
//! 2. It reads the applied state for a view after it has reported the last outcome. The rest of a view may be stale.
//! 3. It starts the [`Actions`], and keeps stepping while they run. Each gets exactly one outcome, at the latest after
//!    a timeout, even if the node no longer leads. At most one request to each of the two logs is outstanding.
//! 4. It publishes [`LogController::blocker`] after each step.

mod blocker;
mod check;
mod goal;
mod interface;
pub mod members;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, Epoch};
use storage::machine::{Keyspace, SystemChange};

pub use blocker::Blocker;
pub use interface::{
    Action, Actions, CatalogueView, ControllerTimings, LeaderView, MemberSource, Outcome, Purpose, Reconfiguration,
};

use self::goal::{GoalPlan, GoalPlanner};
use self::members::{MemberPlan, MemberPlanner, awaited, introduction};
use crate::mutant::{ControlMutant, mutated};

/// The tasks, in order of priority.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Report,
    Adaptation,
    Catalogue,
    Adoption,
    Members,
    Learners,
    Goal,
}

impl Task {
    fn changes_members(self) -> bool {
        matches!(self, Task::Members | Task::Learners)
    }
}

/// What a task has to do in the controller's own log.
#[derive(Clone, Debug, PartialEq)]
struct Procedure {
    task: Task,
    change: Option<Reconfiguration>,
    /// The request that comes first in a change for the goal, and after the vote check in a change of members.
    request: Action,
}

/// A procedure that has a request outstanding.
#[derive(Clone, Debug)]
struct Attempt {
    procedure: Procedure,
    /// The requests that are still to be made, the next one last.
    remaining: Vec<Action>,
    outcome: Option<Outcome>,
    /// The quorum system when the attempt began, as text.
    system: String,
    /// Whether the node has stepped down since then.
    is_interrupted: bool,
}

#[derive(Clone, Debug)]
enum CatalogueRequest {
    Outstanding,
    Finished(Result<(), String>),
}

/// Decides every change that the leader of one log makes to its configuration on its own.
#[derive(Clone, Debug)]
pub struct LogController {
    timings: ControllerTimings,
    goal_planner: GoalPlanner,
    member_planner: MemberPlanner,
    attempt: Option<Attempt>,
    catalogue_request: Option<CatalogueRequest>,
    /// The epoch of this node's last change. A view with an older configuration is outdated.
    chosen: Epoch,
    paused_until: BTreeMap<Task, Duration>,
    /// Why the last attempt failed, for each task that still has work.
    failures: BTreeMap<Task, Blocker>,
    blocker: Option<Blocker>,
    is_busy: bool,
}

impl LogController {
    /// Creates a controller that has observed nothing.
    #[must_use]
    pub fn new(timings: ControllerTimings) -> LogController {
        LogController {
            timings,
            goal_planner: GoalPlanner::new(timings),
            member_planner: MemberPlanner::default(),
            attempt: None,
            catalogue_request: None,
            chosen: Epoch(0),
            paused_until: BTreeMap::new(),
            failures: BTreeMap::new(),
            blocker: None,
            is_busy: false,
        }
    }

    /// Returns the requests that are due. `now` is a monotonic time.
    pub fn step(&mut self, now: Duration, view: &LeaderView) -> Actions {
        let unfinished = self.take_outcome(now, view);
        let goal_plan = self.goal_planner.plan(now, view);
        let member_plan = self.member_planner.plan(view);
        let mut procedures = procedures(&goal_plan, &member_plan);

        // M13: the replicas of a deleted keyspace would stop before the catalogue learns of another change.
        let is_being_deleted = view.is_being_deleted();
        if is_being_deleted {
            procedures.retain(|procedure| procedure.change.is_none());
        }

        // M6: the request to `default` runs beside the others. Otherwise its outage would prevent adaptation.
        let mut actions = Actions {
            log: None,
            catalogue: self.step_catalogue(now, member_plan.catalogue.as_ref()),
        };
        let awaits_catalogue = member_plan.catalogue.is_some() && mutated(ControlMutant::AdaptationAwaitsCatalogue);

        // A view from before this node's last change would lead to a proposal for an epoch that is taken (R2).
        if self.attempt.is_none() && view.present.epoch() >= self.chosen && !awaits_catalogue {
            self.attempt = self.select_attempt(now, view, unfinished, &procedures);
            if let Some(attempt) = &mut self.attempt {
                // Only an outcome ends an attempt, so one without a request would block the log forever.
                let task = attempt.procedure.task;
                assert!(
                    !attempt.remaining.is_empty(),
                    "the attempt at {task:?} has no request left"
                );
                actions.log = attempt.remaining.pop();
            }
        }
        assert!(
            !(is_being_deleted && matches!(actions.log, Some(Action::Reconfigure(_)))),
            "M13: a keyspace is reconfigured at epoch {} during its deletion",
            view.present.epoch()
        );

        // M5: a failure of a task that has no work left would be published as a blocker that is no longer true.
        self.failures.retain(|task, _| match task {
            Task::Catalogue => member_plan.catalogue.is_some(),
            task => procedures.iter().any(|procedure| procedure.task == *task),
        });
        let has_work = !procedures.is_empty() || member_plan.catalogue.is_some();
        self.is_busy = (has_work || view.is_changing) && self.failures.is_empty();

        // New members may be what the goal lacks, so its blocker counts only once they are at their target.
        let goal_blocker = if member_plan.is_empty() {
            goal_plan.blocker
        } else {
            None
        };
        let deletion = is_being_deleted.then_some(Blocker::Deleting);
        let failure = self.failures.values().next().cloned();
        self.blocker = member_plan.blocker.or(deletion).or(failure).or(goal_blocker);

        actions
    }

    /// Steps down, and returns an [`Actions::catalogue`] if the catalogue lacks `present`, the newest configuration that
    /// this replica knows to be chosen. The election of the next leader may need the members that it adds.
    pub fn step_follower(&mut self, now: Duration, present: &Configuration, row: &Keyspace) -> Option<Bytes> {
        let command = self.step_catalogue(now, introduction(row, present).as_ref());
        self.step_down();
        command
    }

    /// Ends the observation of the members, and abandons the change in progress.
    pub fn step_down(&mut self) {
        self.goal_planner.step_down();
        self.member_planner = MemberPlanner::default();

        // A request that is outstanding still gets its outcome, so it is kept. Otherwise a later request would take
        // that outcome for its own.
        if let Some(attempt) = &mut self.attempt {
            attempt.is_interrupted = true;
        }
        (self.catalogue_request).take_if(|request| matches!(request, CatalogueRequest::Finished(_)));

        self.failures.clear();
        self.blocker = None;
        self.is_busy = false;
    }

    /// Records the outcome of [`Actions::log`].
    pub fn on_outcome(&mut self, outcome: Outcome) {
        if let Some(attempt) = &mut self.attempt {
            attempt.outcome = Some(outcome);
        }
    }

    /// Records the outcome of [`Actions::catalogue`]. The text of an error is only shown.
    pub fn on_catalogue_outcome(&mut self, result: Result<(), String>) {
        self.catalogue_request = Some(CatalogueRequest::Finished(result));
    }

    /// M5: returns why the log was not at its target in the last step, unless it was making progress.
    #[must_use]
    pub fn blocker(&self) -> Option<&Blocker> {
        match &self.blocker {
            Some(blocker) if !mutated(ControlMutant::BlockerUnpublished) => Some(blocker),
            _ => None,
        }
    }

    /// Returns whether the log is making progress, so that the next step should follow within `step_interval`.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns whether a change for the goal is in progress. A node limits how many of its logs make one at a time.
    #[must_use]
    pub fn is_changing_for_goal(&self) -> bool {
        let attempt = self.attempt.as_ref().filter(|attempt| !attempt.is_interrupted);
        attempt.is_some_and(|attempt| matches!(attempt.procedure.task, Task::Adaptation | Task::Goal))
    }

    /// Returns the configuration of the change in progress, once its vote check has begun. M10 assumes that its quorums
    /// do not fail from then on.
    #[must_use]
    pub fn checked_change(&self) -> Option<&Configuration> {
        let is_vote_check = |action: &Action| matches!(action, Action::PollVoters(_));
        let attempt = self.attempt.as_ref()?;
        let change = attempt.procedure.change.as_ref()?;
        if attempt.remaining.iter().any(is_vote_check) {
            return None;
        }
        Some(&change.next)
    }

    /// Evaluates the outcome of the outstanding request, if it has arrived. Returns the attempt if it may continue.
    fn take_outcome(&mut self, now: Duration, view: &LeaderView) -> Option<Attempt> {
        let outcome = self.attempt.as_mut()?.outcome.take()?;
        let attempt = self.attempt.take()?;

        let reconfigures_next = matches!(attempt.remaining.last(), Some(Action::Reconfigure(_)));
        let result = match (outcome, &attempt.procedure.change) {
            (Outcome::Done, Some(change)) if attempt.remaining.is_empty() => {
                self.on_chosen(change, &attempt.system, view);
                Ok(())
            }
            // The node has stepped down meanwhile, so its vote check and its barriers may be outdated.
            _ if attempt.is_interrupted => return None,
            // Another change has come first.
            (_, Some(change)) if change.next.epoch() <= view.present.epoch() => return None,
            (Outcome::Voters(voting), Some(change)) => check::check_change(view, change, &voting),
            // A permit may have been granted since the vote check.
            (Outcome::Done, Some(change)) if reconfigures_next && !mutated(ControlMutant::LatePermitIgnored) => {
                check::check_change(view, change, &view.voting)
            }
            (Outcome::Done | Outcome::Voters(_), _) => Ok(()),
            (Outcome::NotReady, change) => Err(lagging_members(view, change.as_ref())),
            (Outcome::Failed(cause), _) if attempt.procedure.task.changes_members() && reconfigures_next => {
                Err(Blocker::CatalogueUnavailable { cause })
            }
            (Outcome::Failed(cause), _) => Err(Blocker::RequestFailed { cause }),
        };

        if result.is_ok() && !attempt.remaining.is_empty() {
            return Some(attempt);
        }
        self.finish(now, attempt.procedure.task, result);
        None
    }

    fn on_chosen(&mut self, change: &Reconfiguration, previous_system: &str, view: &LeaderView) {
        self.chosen = change.next.epoch();
        if let Purpose::Goal { reason, .. } = &change.purpose {
            self.goal_planner.on_changed(SystemChange {
                epoch: self.chosen,
                reason: reason.to_string(),
                from: previous_system.to_owned(),
                to: change.next.spec().to_string(),
                unix_seconds: view.unix_seconds,
            });
        }
    }

    fn finish(&mut self, now: Duration, task: Task, result: Result<(), Blocker>) {
        let pause = match result {
            Ok(()) => {
                self.failures.remove(&task);
                self.timings.step_interval
            }
            Err(blocker) => {
                self.failures.insert(task, blocker);
                self.timings.retry_interval
            }
        };

        self.paused_until.insert(task, now + pause);
    }

    fn is_due(&self, now: Duration, task: Task) -> bool {
        self.paused_until.get(&task).is_none_or(|until| now >= *until)
    }

    fn step_catalogue(&mut self, now: Duration, command: Option<&Bytes>) -> Option<Bytes> {
        if matches!(self.catalogue_request, Some(CatalogueRequest::Outstanding)) {
            return None;
        }

        if let Some(CatalogueRequest::Finished(result)) = self.catalogue_request.take() {
            let result = result.map_err(|cause| Blocker::CatalogueUnavailable { cause });
            self.finish(now, Task::Catalogue, result);
        }

        let command = command?;
        if !self.is_due(now, Task::Catalogue) {
            return None;
        }
        self.catalogue_request = Some(CatalogueRequest::Outstanding);
        Some(command.clone())
    }

    /// Continues the `unfinished` attempt, or begins the first procedure that is due.
    fn select_attempt(
        &self,
        now: Duration,
        view: &LeaderView,
        unfinished: Option<Attempt>,
        procedures: &[Procedure],
    ) -> Option<Attempt> {
        let is_blocked = |task: Task| self.failures.contains_key(&task) && !self.is_due(now, task);
        let first = procedures.iter().find(|procedure| !is_blocked(procedure.task))?;

        // A task that keeps failing interrupts no other, because that one might then never finish.
        let is_urgent = first.task <= Task::Adaptation && !self.failures.contains_key(&first.task);
        if let Some(attempt) = unfinished
            && procedures.contains(&attempt.procedure)
            && (!is_urgent || attempt.procedure.task <= Task::Adaptation)
        {
            return Some(attempt);
        }

        if !self.is_due(now, first.task) {
            return None;
        }
        Some(Attempt::new(first.clone(), view))
    }
}

impl Attempt {
    fn new(procedure: Procedure, view: &LeaderView) -> Attempt {
        let request = procedure.request.clone();
        // V7: a connection can look open for seconds after its peer has died, so the members must answer once more.
        let poll = Action::PollVoters(view.voting.iter().copied().collect());

        let mut remaining = match procedure.change.clone().map(Box::new) {
            None => vec![request],
            // S4, S5: the command is proposed after the present configuration was read. M9: an administrator's
            // change is assessed against the steps towards the current members only.
            Some(change) if procedure.task.changes_members() => {
                vec![poll, request, Action::CatalogueBarrier, Action::Reconfigure(change)]
            }
            // The present configuration may have ended the goal, in a slot that is not applied yet. If the
            // configuration changes after the barrier, the proposal has no effect (R2).
            Some(change) => vec![request, poll, Action::Reconfigure(change)],
        };

        if remaining.contains(&Action::CatalogueBarrier) && mutated(ControlMutant::CatalogueBarrierSkipped) {
            remaining.retain(|action| *action != Action::CatalogueBarrier);
        }
        remaining.reverse();

        Attempt {
            procedure,
            remaining,
            outcome: None,
            system: view.present.spec().to_string(),
            is_interrupted: false,
        }
    }
}

/// Returns the work in the controller's own log, in order of priority.
fn procedures(goal_plan: &GoalPlan, member_plan: &MemberPlan) -> Vec<Procedure> {
    let mut procedures = Vec::new();
    let mut add = |task, request, change: Option<&Reconfiguration>| {
        let change = change.cloned();
        procedures.push(Procedure { task, change, request });
    };

    if let Some(report) = &goal_plan.report {
        add(Task::Report, Action::Report(report.clone()), None);
    }
    if let Some(change) = &goal_plan.adaptation {
        add(Task::Adaptation, Action::ReadBarrier, Some(change));
    }
    if let Some(command) = &member_plan.adoption {
        add(Task::Adoption, Action::Propose(command.clone()), None);
    }
    if let Some((change, command)) = &member_plan.change {
        add(Task::Members, Action::Propose(command.clone()), Some(change));
    }
    if let Some((change, command)) = &member_plan.learners {
        add(Task::Learners, Action::Propose(command.clone()), Some(change));
    }
    if let Some(change) = &goal_plan.change {
        add(Task::Goal, Action::ReadBarrier, Some(change));
    }
    procedures
}

/// R5: the core does not say which members are behind. They are among the new voters, if the change has any.
fn lagging_members(view: &LeaderView, change: Option<&Reconfiguration>) -> Blocker {
    let nodes = match change {
        Some(change) => awaited(view.present, &change.next),
        None => Vec::new(),
    };
    if nodes.is_empty() {
        let cause = "too few voters have caught up with the leader".to_owned();
        return Blocker::RequestFailed { cause };
    }
    Blocker::MembersNotReady { nodes }
}
