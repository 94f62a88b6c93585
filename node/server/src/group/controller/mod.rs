//! The task that executes a log's [`LogController`]. It makes no decision of its own.
//!
//! * `leadership`: the first part of each step, which followers run too
//! * `view`: builds the controller's input
//! * `requests`: performs its actions

mod leadership;
mod requests;
mod view;

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use base::timer::coalesced;
use control::controller::{Actions, Blocker, ControllerTimings, LeaderView, LogController, MemberSource};
use paxos::effect::Input;
use quorum::{Epoch, Member};
use status::Role;
use storage::machine::Reader;
use storage::tables::RocksTables;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use super::log::OpenLog;
use leadership::LeadershipExecutor;
use requests::ActionExecutor;
pub use requests::MAX_CONCURRENT_GOAL_CHANGES;
pub use view::DefaultLog;
use view::ViewBuilder;

/// The time between two steps of a log that has nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two steps under a goal, which must notice lost nodes.
const GOAL_INTERVAL: Duration = Duration::from_millis(250);

type Request<'a, T> = Option<Pin<Box<dyn Future<Output = T> + Send + 'a>>>;

pub(super) struct ControllerTask {
    leadership: LeadershipExecutor,
    views: ViewBuilder,
    executor: ActionExecutor,
    blocker: watch::Sender<Option<Blocker>>,
}

impl ControllerTask {
    pub(super) fn new(
        log: &OpenLog,
        reader: Reader<RocksTables>,
        core: mpsc::Sender<Input>,
        blocker: watch::Sender<Option<Blocker>>,
    ) -> ControllerTask {
        ControllerTask {
            leadership: LeadershipExecutor::new(log, reader.clone(), core),
            views: ViewBuilder::new(log, reader),
            executor: ActionExecutor::new(log),
            blocker,
        }
    }

    /// Runs until the task is cancelled.
    pub(super) async fn run(mut self) {
        let (timings, started, executor) = (ControllerTimings::default(), Instant::now(), &self.executor);
        let mut controller = LogController::new(timings);
        let (mut log_request, mut catalogue_request): (Request<_>, Request<_>) = (None, None);
        let (mut permit, mut warned_epochs) = (None, None);
        let (leadership, mut leadership_controller) = (&self.leadership, self.leadership.new_controller());
        let mut leadership_request: Request<()> = None;
        let mut drain: Request<()> = Some(Box::pin(leadership.await_drain()));
        loop {
            if let Some(actions) = leadership.step(&mut leadership_controller, started.elapsed()).await {
                leadership_request.get_or_insert_with(|| Box::pin(leadership.perform(actions)));
            }
            let (status, now) = (executor.requests.status(), Instant::now());
            let step = |view: &LeaderView| {
                let actions = controller.step(now - started, view);
                if !controller.is_busy() && controller.blocker().is_none() {
                    warn_of_learners(view, &mut warned_epochs);
                }
                actions
            };
            let leads = status.role == Role::Leader && status.healthy;
            let actions = leads.then(|| self.views.with_view(&status, step)).flatten();
            let actions = actions.unwrap_or_else(|| {
                let Some((present, row)) = self.views.follower_view(&status) else {
                    controller.step_down();
                    return Actions::default();
                };
                let catalogue = controller.step_follower(now - started, present, &row);
                Actions { log: None, catalogue }
            });
            publish(&self.blocker, controller.blocker(), self.views.keyspace_name());
            permit.take_if(|_| !controller.is_changing_for_goal());
            if let Some(action) = actions.log {
                log_request = Some(Box::pin(executor.perform(action, permit.take())));
            }
            if let Some(command) = actions.catalogue {
                catalogue_request = Some(Box::pin(executor.propose_to_default(command)));
            }
            let next_step = match status.goal {
                _ if controller.is_busy() => now + timings.step_interval,
                Some(_) => now + GOAL_INTERVAL,
                None => coalesced(now + IDLE_INTERVAL),
            };
            tokio::select! {
                (outcome, held) = complete(&mut log_request) => {
                    controller.on_outcome(outcome);
                    permit = held;
                }
                result = complete(&mut catalogue_request) => controller.on_catalogue_outcome(result),
                () = complete(&mut drain) => {}
                () = drive(&mut leadership_request) => {}
                () = sleep_until(next_step) => {}
            }
        }
    }
}

/// Resolves when the request does, and never if there is none. Cancelling this keeps the request.
async fn complete<T>(request: &mut Request<'_, T>) -> T {
    let Some(future) = request else {
        return pending().await;
    };
    let output = future.await;
    *request = None;
    output
}

/// Runs the request, but never resolves, so that a rejected request is not repeated before the next step is due.
async fn drive(request: &mut Request<'_, ()>) {
    complete(request).await;
    pending::<()>().await;
}

/// Passes the blocker on to the status, and logs it, if it has changed.
fn publish(published: &watch::Sender<Option<Blocker>>, blocker: Option<&Blocker>, keyspace: &str) {
    if published.borrow().as_ref() == blocker {
        return;
    }
    published.send_replace(blocker.cloned());
    let Some(blocker) = blocker else { return };
    let reason = blocker.describe(keyspace);
    match blocker {
        Blocker::ChangeInProgress { .. } | Blocker::CatalogueUnknown => debug!(reason, "reconfiguration is waiting"),
        Blocker::MembersNotReady { .. } | Blocker::Deleting => info!(reason, "reconfiguration is waiting"),
        Blocker::SystemMismatch { cause, .. } => warn!(reason, cause, "reconfiguration is blocked"),
        _ => warn!(reason, "reconfiguration is blocked"),
    }
}

/// Warns about each voter of the cluster that stays a learner in a keyspace that has reached its target.
fn warn_of_learners(view: &LeaderView, warned_epochs: &mut Option<(Epoch, Epoch)>) {
    let MemberSource::Catalogue(catalogue) = &view.members else {
        return;
    };
    let (present, cluster, name) = (view.present, catalogue.cluster, &catalogue.row.name);
    let epochs = (present.epoch(), cluster.epoch());
    if warned_epochs.replace(epochs) == Some(epochs) {
        return;
    }
    let votes_in_cluster = |member: &Member| cluster.member(member.node).is_some_and(|member| member.role.votes());
    for learner in (present.members().iter()).filter(|member| !member.role.votes() && votes_in_cluster(member)) {
        warn!(
            member = learner.name,
            system = %present.spec(),
            "a voter of the cluster stays a learner in this keyspace, whose quorum system has no place for it: synod quorum apply --keyspace {name} --system SYSTEM"
        );
    }
}
