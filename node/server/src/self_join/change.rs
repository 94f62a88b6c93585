//! Makes the membership changes for which no administrator has asked, and records them in the audit log.

use std::time::Duration;

use base::audit::{Event, Outcome};
use control::view::ClusterView;
use engine::requests::{ConfigChange, RequestError};
use paxos::RiskWaivers;
use quorum::Configuration;

use crate::admin::change_lock;
use crate::cluster_logs::ClusterLogs;

const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Changes the configuration of `default` to `next`, which was assessed with `view`.
pub(super) async fn change_members(
    logs: &ClusterLogs,
    view: &ClusterView,
    next: Configuration,
    event: Event,
) -> Result<ConfigChange, RequestError> {
    let lock = change_lock::acquire_for(logs, view).await?;
    let change = lock.reconfigure(&logs.default, next, RiskWaivers::NONE, CHANGE_TIMEOUT);
    record_change(event, change).await
}

/// Makes a change, and records its outcome.
pub(crate) async fn record_change<T>(
    event: Event,
    change: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    let (event, result) = event.during(change).await;
    match &result {
        Err(error @ RequestError::Unknown(_)) => event.reason(error).record(Outcome::Unknown),
        _ => event.record_result(&result),
    }
    result
}
