//! Executes the promotion of a new member. A marker file records that it is due, so that it survives a restart.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::audit::Event;
use control::join::{PromotionError, PromotionPlan, UnsafePromotionError, is_promoted, promote};
use engine::requests::RequestError;
use paxos::{MemberId, RiskWaivers};
use quorum::Role;
use settings::Settings;
use settings::join::write_atomically;
use status::NodeStatus;
use tokio::time::sleep;
use tracing::{info, warn};

use super::audit::record_change;
use crate::cluster_logs::{ClusterLogs, ViewError};

/// The marker file in the data directory of a node that has never been a voter and should become one.
pub(super) const MARKER: &str = "promotion";

/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Additional pause after the assessment has found a risk. That may last for days, and an attempt wakes all keyspaces.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

/// Timeout for the change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why this node is still a learner.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Refused(#[from] PromotionError),
    #[error(transparent)]
    Change(#[from] RequestError),
    #[error("cannot check for the promotion marker: {0}")]
    Marker(#[from] std::io::Error),
}

/// Returns whether a node that has just been admitted should promote itself. `is_new` comes from the join handler, if
/// its build reports it.
pub(super) fn is_due(settings: &Settings, is_new: Option<bool>) -> bool {
    let Some(member) = settings.member() else { return false };
    let plan = PromotionPlan::after_admission(&settings.genesis, member, is_new);
    if plan == PromotionPlan::StaysLearner && settings.self_join.as_ref().is_some_and(|self_join| self_join.promotes) {
        warn!("this node stays a learner, as it was before it lost its disk; `synod member promote` makes it a voter");
    }
    plan == PromotionPlan::Due
}

pub(super) fn write_marker(data_dir: &Path) -> std::io::Result<()> {
    let text =
        "This node has joined by itself. With self_join.role = \"voter\" it becomes one, and removes this file.\n";
    write_atomically(data_dir, MARKER, text)
}

/// Removes the marker file as soon as this node is a voter. [`run`] cannot do that, because an administrator may
/// promote and demote the node between two attempts.
pub(super) async fn remove_marker_once_promoted(logs: ClusterLogs, data_dir: PathBuf, me: MemberId) {
    let marker = data_dir.join(MARKER);
    if matches!(marker.try_exists(), Ok(false)) {
        return;
    }

    let has_vote = |status: &NodeStatus| {
        let mut known = status.configurations.iter();
        known.any(|known| is_promoted(&known.configuration.members, me))
    };
    logs.default.wait_for_status(has_vote).await;

    match std::fs::remove_file(&marker) {
        Ok(()) => info!("this node was promoted to voter"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => warn!(
            %error,
            file = %marker.display(),
            "promoted to voter, but failed to remove the marker file; remove it manually"
        ),
    }
}

/// Retries the promotion until this node is a voter, or until there is no marker file.
pub(super) async fn run(logs: ClusterLogs, data_dir: PathBuf, me: MemberId, role: Role) {
    let (marker, mut reported) = (data_dir.join(MARKER), String::new());
    while !matches!(marker.try_exists(), Ok(false)) {
        sleep(RETRY_INTERVAL).await;
        let Err(error) = attempt(&logs, &marker, me, role).await else {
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
        if let AttemptError::Refused(PromotionError::Unsafe(UnsafePromotionError::Refused(_))) = error {
            sleep(base::polling::scale(REFUSAL_PAUSE)).await;
        }
    }
}

/// Tries the promotion once. Succeeds if this node is a voter now, or has been one.
async fn attempt(logs: &ClusterLogs, marker: &Path, me: MemberId, role: Role) -> Result<(), AttemptError> {
    // The keyspaces are polled only if `default` allows the promotion.
    if promote(&logs.view_of(|_| false).await?, me, role)?.is_none() {
        return Ok(());
    }
    let view = logs.view().await?;
    // The marker is read after the view, which may be from after a demotion.
    if !marker.try_exists()? {
        return Ok(());
    }
    if let Some(next) = promote(&view, me, role)? {
        let event = Event::automatic("member.promote", "the self-joined learner has caught up").target(me.node);
        let lock = crate::admin::change_lock::acquire_for(logs, &view).await?;
        let change = logs.default.reconfigure(next, RiskWaivers::NONE, CHANGE_TIMEOUT);
        record_change(event, lock.hold_during(change)).await?;
    }
    Ok(())
}
