//! Executes the promotion of a new member. A [`marker`] file records that it is due, so that it survives a restart.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::audit::Event;
use control::join::{PromotionError, PromotionPlan, UnsafePromotionError, promote};
use engine::requests::RequestError;
use paxos::MemberId;
use quorum::{Configuration, Epoch, Role};
use settings::Settings;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::change::change_members;
use super::marker;
use crate::cluster_logs::{ClusterLogs, ViewError};

/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Additional pause after the assessment has found a risk. That may last for days, and an attempt wakes all keyspaces.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

/// How long an attempt waits for the check of the configurations that this node has missed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why this node is still a learner.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Refused(#[from] PromotionError),
    #[error(transparent)]
    Change(#[from] RequestError),
    #[error(
        "no reachable node remembers the configuration after epoch {0}, so this node may have been promoted and \
         demoted since. If it should vote: `synod member promote`"
    )]
    UnknownHistory(Epoch),
    #[error("cannot check for the promotion marker: {0}")]
    Marker(#[from] std::io::Error),
}

/// Returns whether a node that has just been admitted should promote itself. `is_new` comes from the join handler.
pub(super) fn is_due(settings: &Settings, is_new: bool) -> bool {
    let Some(member) = settings.member() else { return false };
    let plan = PromotionPlan::after_admission(&settings.genesis, member, is_new);
    if plan == PromotionPlan::StaysLearner && settings.self_join.as_ref().is_some_and(|self_join| self_join.promotes) {
        warn!("this node stays a learner, as it was before it lost its disk; `synod member promote` makes it a voter");
    }
    plan == PromotionPlan::Due
}

/// Retries the promotion until this node is a voter, or until there is no marker file. `checked` is the epoch up to
/// which the node is known to have had no vote.
pub(super) async fn run(
    logs: ClusterLogs,
    data_dir: PathBuf,
    me: MemberId,
    role: Role,
    mut checked: watch::Receiver<Epoch>,
) {
    let (marker, mut reported) = (data_dir.join(marker::FILE_NAME), String::new());
    while !matches!(marker.try_exists(), Ok(false)) {
        sleep(RETRY_INTERVAL).await;
        let Err(error) = attempt(&logs, &marker, me, role, &mut checked).await else {
            return;
        };
        let reason = error.to_string();
        if reason != reported {
            warn!(
                reason,
                "promotion to voter postponed, this node stays a learner for now"
            );
            reported = reason;
        }
        if let AttemptError::Refused(PromotionError::Unsafe(UnsafePromotionError::Refused(_)))
        | AttemptError::UnknownHistory(_) = error
        {
            sleep(base::polling::scale(REFUSAL_PAUSE)).await;
        }
    }
}

/// Tries the promotion once. Succeeds if this node is a voter now, or has been one.
async fn attempt(
    logs: &ClusterLogs,
    marker: &Path,
    me: MemberId,
    role: Role,
    checked: &mut watch::Receiver<Epoch>,
) -> Result<(), AttemptError> {
    // The keyspaces are polled only if `default` allows the promotion.
    if promote(&logs.view_of(|_| false).await?, me, role)?.is_none() {
        return Ok(());
    }
    let view = logs.view().await?;

    // The view may be from after a demotion. The change takes effect only directly after the view's epoch (R2).
    let present = view.default.newest().map_or(Epoch(0), Configuration::epoch);
    let _ = timeout(CHECK_TIMEOUT, checked.wait_for(|checked| *checked >= present)).await;
    let checked = *checked.borrow();
    if !marker.try_exists()? {
        return Ok(());
    }
    if checked < present {
        return Err(AttemptError::UnknownHistory(checked));
    }

    if let Some(next) = promote(&view, me, role)? {
        let event = Event::automatic("member.promote", "the self-joined learner has caught up").target(me.node);
        change_members(logs, &view, next, event).await?;
    }
    Ok(())
}
