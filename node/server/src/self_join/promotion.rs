//! Executes the promotion of a new member. A marker file records that it is due, so that it survives a restart.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::audit::Event;
use control::join::{PromotionError, PromotionPlan, UnsafePromotionError, promote};
use engine::requests::RequestError;
use paxos::{MemberId, RiskWaivers};
use quorum::Role;
use settings::Settings;
use settings::join::write_atomically;
use tokio::time::sleep;
use tracing::{info, warn};

use super::audit::record_change;
use crate::cluster_logs::{ClusterLogs, ViewError};

/// The marker file in the data directory of a node that has never been a voter and should become one.
pub(super) const MARKER: &str = "promotion";

/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Additional pause after the assessment has found a risk. That may last for days, and each attempt wakes all keyspaces.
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

/// Retries the promotion until this node is a voter. Returns at once if there is no marker file.
pub(super) async fn run(logs: ClusterLogs, data_dir: PathBuf, me: MemberId, role: Role) {
    let (marker, mut reported) = (data_dir.join(MARKER), String::new());
    while let found @ (Ok(true) | Err(_)) = marker.try_exists() {
        sleep(RETRY_INTERVAL).await;
        if let Err(error) = found {
            warn!(%error, file = %marker.display(), "cannot check for the promotion marker, retrying");
            continue;
        }
        let Err(error) = attempt(&logs, me, role).await else {
            return match std::fs::remove_file(&marker) {
                Ok(()) => info!("this node was promoted to voter"),
                Err(error) => {
                    warn!(%error, file = %marker.display(), "promoted to voter, but failed to remove the marker file; remove it manually");
                }
            };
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

/// Tries the promotion once. Succeeds if this node is a voter now.
async fn attempt(logs: &ClusterLogs, me: MemberId, role: Role) -> Result<(), AttemptError> {
    // The keyspaces are polled only if `default` allows the promotion.
    if promote(&logs.view_of(|_| false).await?, me, role)?.is_none() {
        return Ok(());
    }
    let view = logs.view().await?;
    if let Some(next) = promote(&view, me, role)? {
        let event = Event::automatic("member.promote", "the self-joined learner has caught up").target(me.node);
        let lock = crate::admin::change_lock::acquire_for(logs, &view).await?;
        let change = logs.default.reconfigure(next, RiskWaivers::NONE, CHANGE_TIMEOUT);
        record_change(event, lock.hold_during(change)).await?;
    }
    Ok(())
}
