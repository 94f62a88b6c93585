//! Reports expiring certificates to the log, the metrics and the other members, and unusable files to those members.
//!
//! It judges the certificates that are loaded, not their files, because a node may have rejected renewed files.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use api::listen::PortTls;
use base::clock::unix_time;
use control::verdict::{CertificateInfo, CertificateKind, ExpiryLevel, TlsReport};
use engine::metrics::RenewalMetrics;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{debug, warn};

use super::history::RenewalHistory;
use super::inventory;
use super::loaded::CertificateSources;
use crate::calls;
use crate::calls::reports::TLS_REPORT_INTERVAL;
use crate::cluster_logs::ClusterLogs;

/// How often the log repeats a warning.
const LOG_INTERVAL: Duration = Duration::from_secs(3600);

/// A report names at most this many unusable revocation lists.
const MAX_REPORTED_LISTS: usize = 32;

/// When each current warning was last logged, by the certificate's kind, name and level.
type LoggedWarnings = BTreeMap<(CertificateKind, String, ExpiryLevel), Instant>;

/// The task that watches the expiry of this node's certificates.
pub(crate) struct ExpiryMonitor {
    pub(crate) sources: CertificateSources,
    pub(crate) data_dir: PathBuf,
    pub(crate) metrics: RenewalMetrics,
    pub(crate) logs: ClusterLogs,
}

impl ExpiryMonitor {
    /// Runs until `stop` becomes true.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => {}
            () = self.check_periodically() => {}
        }
    }

    async fn check_periodically(&self) {
        let mut history = RenewalHistory::load(&self.data_dir);
        let (mut logged, mut had_findings) = (LoggedWarnings::new(), false);
        loop {
            let (now, started_at) = (unix_time().as_secs().cast_signed(), Instant::now());
            let (peer, ports) = (self.sources.peer.borrow().clone(), self.sources.ports.clone());
            // There may be thousands of certificates to parse.
            let list = move || [inventory::list_peer(&peer, now), inventory::list_ports(&ports, now)].concat();
            let Ok(mut certificates) = tokio::task::spawn_blocking(list).await else {
                return;
            };
            history.update(&mut certificates, now);
            if let Err(error) = history.save().await {
                debug!(%error, "failed to record a certificate renewal, will retry");
            }
            self.export_levels(&certificates, now);

            let status = self.logs.default.status();
            let members = status.newest_members();
            let me = members.iter().find(|member| member.node == self.logs.me);
            let mut report = TlsReport::new(&certificates, me.map_or("", |me| me.client_url.as_str()), now);
            let replicas = self.logs.directory.all().into_values().flatten();
            report.closed_logs = replicas
                .filter(|open| open.clients.lacks_client_ca())
                .map(|open| open.requests.status().cluster_id)
                .collect();
            let lists = self.sources.ports.iter().flatten().flat_map(PortTls::unusable_lists);
            report.unusable_lists = (lists.take(MAX_REPORTED_LISTS))
                .map(|path| path.display().to_string())
                .collect();
            logged = log_warnings(&report, &logged, now);
            self.logs.tls_reports.insert(self.logs.me, report.clone());
            let connected = status.connected_nodes();
            self.logs.tls_reports.expire(members, &connected);
            let has_findings = report != TlsReport::default();
            // One empty report withdraws the previous one.
            if me.is_some() && (has_findings || had_findings) {
                let caller = &self.logs.caller;
                let peers = caller.peers(members.iter().filter(|member| connected.contains(&member.node)));
                let mut responses = caller.gather(&peers, calls::ReportTls(report));
                // A failed call is repeated in the next round.
                while let Ok(Some(_)) = timeout_at(started_at + TLS_REPORT_INTERVAL, responses.next()).await {}
            }
            had_findings = has_findings;
            sleep_until(started_at + base::polling::scale(TLS_REPORT_INTERVAL)).await;
        }
    }

    fn export_levels(&self, certificates: &[CertificateInfo], now: i64) {
        let mut levels = BTreeMap::new();
        for certificate in certificates {
            let worst = levels.entry(certificate.kind.name()).or_insert(0_i64);
            *worst = (certificate.level(now) as i64).max(*worst);
        }
        self.metrics.set_expiry_levels(&levels);
    }
}

/// Logs the warnings that are new or due again.
fn log_warnings(report: &TlsReport, logged: &LoggedWarnings, now: i64) -> LoggedWarnings {
    let mut current = LoggedWarnings::new();
    for certificate in &report.expiring {
        let key = (certificate.kind, certificate.name.clone(), certificate.level(now));
        let recent = logged.get(&key).copied().filter(|at| at.elapsed() < LOG_INTERVAL);
        if recent.is_none() {
            warn!(cert = certificate.kind.name(), reason = %certificate.describe(now), "certificate must be renewed");
        }
        current.insert(key, recent.unwrap_or_else(Instant::now));
    }
    current
}
