//! Records the values of `[advertise]` in this node's member entry, once per start, as `synod member update` would.
//! [`peer_address`] only reports a peer address that differs.

mod kubernetes;
pub(crate) mod peer_address;

use std::fmt::Display;
use std::time::Duration;

use base::audit::Event;
use control::advertise::{ACCEPTED_RISKS, AdvertiseError, Advertised};
use control::assessment::{Refusal, Risk};
use control::verdict::ZoneReport;
use engine::requests::RequestError;
use settings::{AdvertiseSettings, Settings};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::calls;
use crate::calls::reports::ZONE_REPORT_INTERVAL;
use crate::cluster_logs::{ClusterLogs, ViewError};
use crate::directory::OtherKeyspaces;
use crate::self_join::record_change;

const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An obstacle may last for days, and an attempt may wake all keyspaces.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Earlier failures are not logged, because the nodes of a new cluster wait for a leader and for each other's changes.
const WARNING_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
enum UpdateError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Plan(#[from] AdvertiseError),
    #[error("{0}")]
    HostNameTaken(String),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Change(#[from] RequestError),
}

impl UpdateError {
    /// Returns the reason for a [`ZoneReport`]. Waiting for other changes is normal, because nodes record one by one.
    fn reported_reason(&self) -> String {
        let is_waiting = match self {
            UpdateError::Change(error) => *error == RequestError::ChangeInProgress || error.is_concurrent_change(),
            UpdateError::Refused(refusal) => refusal.awaits_keyspaces(),
            _ => false,
        };
        if is_waiting {
            ZoneReport::PENDING.to_owned()
        } else {
            self.to_string()
        }
    }
}

/// Starts a task for each advertised value, so that one that is rejected does not hold up the other.
pub(crate) fn start(settings: &Settings, logs: &ClusterLogs, others: &OtherKeyspaces) {
    tokio::spawn(peer_address::AddressCheck::new(settings, logs.clone()).run(others.address_warning.clone()));
    let (settings, logs, others) = (settings.advertise.clone(), logs.clone(), others.clone());
    if let Some(url) = settings.client_url.clone() {
        tokio::spawn(record_client_url(logs.clone(), others.clone(), url));
    }
    tokio::spawn(async move {
        if let Some(zone) = find_zone(settings).await {
            record_zone(&logs, &others, zone).await;
        }
    });
}

async fn find_zone(settings: AdvertiseSettings) -> Option<String> {
    if settings.zone.is_some() {
        return settings.zone;
    }
    let machine = settings.kubernetes_node?;
    let zone = retry(|| kubernetes::read_zone(&machine)).await;
    if zone.is_none() {
        info!(machine, "the Kubernetes Node has no zone label");
    }
    zone
}

async fn record_client_url(logs: ClusterLogs, others: OtherKeyspaces, url: String) {
    let value = Advertised::ClientUrl(url);
    retry(|| update_member(&logs, &others, &value)).await;
}

async fn record_zone(logs: &ClusterLogs, others: &OtherKeyspaces, zone: String) {
    let value = Advertised::Zone(zone.clone());
    let reason = ZoneReport::PENDING.to_owned();
    let (sender, report) = watch::channel(ZoneReport { zone, reason });
    let recording = retry(|| async {
        let result = update_member(logs, others, &value).await;
        result.inspect_err(|error| sender.send_modify(|report| report.reason = error.reported_reason()))
    });
    tokio::select! {
        () = recording => {}
        () = report_zone(logs, report) => {}
    }
}

/// M7: tells all members this node's zone whenever its entry has another one. Never returns.
async fn report_zone(logs: &ClusterLogs, report: watch::Receiver<ZoneReport>) {
    loop {
        let report = report.borrow().clone();
        let status = logs.default.status();
        let members = status.newest_members();
        let is_outdated = members
            .iter()
            .any(|member| member.node == logs.me && member.zone != report.zone);
        if !is_outdated {
            sleep(MIN_RETRY_INTERVAL).await;
            continue;
        }

        logs.zone_reports.insert(logs.me, report.clone());
        // Calls that have not finished are cancelled at the end of the round.
        let _calls = logs
            .caller
            .gather(&logs.caller.peers(members), calls::ReportZone(report));
        sleep(ZONE_REPORT_INTERVAL).await;
    }
}

async fn retry<T, E: Display, F: Future<Output = Result<T, E>>>(attempt: impl Fn() -> F) -> T {
    let (started, mut reported) = (Instant::now(), String::new());
    let mut reported_at = started;
    loop {
        let reason = match attempt().await {
            Ok(result) => return result,
            Err(error) => error.to_string(),
        };
        if started.elapsed() >= WARNING_DELAY && (reason != reported || reported_at.elapsed() >= MAX_RETRY_INTERVAL) {
            warn!(reason, "advertised zone or client URL not recorded yet");
            (reported, reported_at) = (reason, Instant::now());
        }
        sleep((started.elapsed() / 10).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL)).await;
    }
}

async fn update_member(logs: &ClusterLogs, others: &OtherKeyspaces, value: &Advertised) -> Result<(), UpdateError> {
    logs.default.read_barrier(CHANGE_TIMEOUT).await?;
    // An ordinary restart changes nothing, and must not wake the keyspaces.
    if value.plan(&logs.view_of(|_| false).await?, logs.me)?.is_none() {
        return Ok(());
    }
    let Some(next) = value.plan(&logs.view().await?, logs.me)? else {
        return Ok(());
    };
    if let Some(reason) = others.host_name_conflict(next.members()) {
        return Err(UpdateError::HostNameTaken(reason));
    }
    let assessed = logs
        .default
        .assess_reconfiguration(&next, false, CHANGE_TIMEOUT)
        .await?;
    assessed.admit(&ACCEPTED_RISKS)?;
    let lock = assessed.lock.confirm().await?;
    let (field, text) = match value {
        Advertised::Zone(zone) => ("zone", zone),
        Advertised::ClientUrl(url) => ("client_url", url),
    };
    let event = Event::automatic("member.update", "the node advertises another value");
    let change = lock.reconfigure(&logs.default, next, Risk::waivers(&ACCEPTED_RISKS), CHANGE_TIMEOUT);
    record_change(event.target(logs.me).detail(field, text), change).await?;
    info!(field, value = text, "member entry updated");
    Ok(())
}
