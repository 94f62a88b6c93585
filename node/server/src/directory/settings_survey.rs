//! Collects the members' reports on their settings, on demand and without a quorum.
//!
//! The reports travel through the peer port, which is the only one that every member can reach, whatever its settings.

use std::collections::BTreeMap;
use std::time::Duration;

use quorum::NodeId;
use settings::keyspace::DEFAULT;
use settings::{PortTlsSettings, Retention, Settings, TlsVersion};
use status::NodeStatus;
use status::settings_comparison::{ArchiveReport, History, PortReport, SettingsComparison, SettingsReport};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::AdminState;
use crate::calls::{self, CallClient};

/// How long reports are reused. This limits the calls that clients of the admin port can cause.
const REPORT_MAX_AGE: Duration = Duration::from_secs(2);

type Reports = BTreeMap<NodeId, SettingsReport>;

/// This node's report, and the recent ones of its peers.
pub(crate) struct SettingsSurvey {
    own: SettingsReport,
    caller: CallClient,
    fetched: Mutex<Option<(Instant, Reports)>>,
}

impl AdminState {
    /// Returns this node's report. Only the admin state of `default` has it.
    pub(crate) fn settings_report(&self) -> Option<SettingsReport> {
        let others = self.others.as_ref()?;
        let mut report = others.settings.as_ref()?.own.clone();
        let mut add = |keyspace: &str, log: &AdminState| {
            let status = log.requests.status();
            if let Some(error) = status.backup.as_ref().and_then(|backup| backup.access_error.clone()) {
                report
                    .bucket_errors
                    .entry(error)
                    .or_default()
                    .insert(keyspace.to_owned());
            }
        };
        add(DEFAULT, self);
        for other in others.list() {
            if let Ok(entry) = &other.entry {
                add(&other.name, &entry.admin_state);
            }
        }
        Some(report)
    }

    /// Compares the members that this node reaches. Returns `None` if it does not know the members, or is removed.
    pub(crate) async fn compare_settings(&self) -> Option<SettingsComparison> {
        let survey = self.others.as_ref()?.settings.as_ref()?;
        survey.compare(&self.requests.status(), self.settings_report()?).await
    }
}

impl SettingsSurvey {
    pub(crate) fn new(settings: &Settings, caller: CallClient) -> SettingsSurvey {
        SettingsSurvey {
            own: report_settings(settings),
            caller,
            fetched: Mutex::default(),
        }
    }

    async fn compare(&self, cluster: &NodeStatus, own: SettingsReport) -> Option<SettingsComparison> {
        if cluster.newest_members().is_empty() || cluster.is_excluded() {
            return None;
        }

        let mut reports = self.fetch(cluster).await;
        let connected = cluster.connected_nodes();
        reports.retain(|node, _| connected.contains(node));
        reports.insert(cluster.node, own);
        Some(SettingsComparison::new(cluster.newest_members(), &reports))
    }

    async fn fetch(&self, cluster: &NodeStatus) -> Reports {
        let mut fetched = self.fetched.lock().await;
        if let Some((at, reports)) = &*fetched
            && at.elapsed() < REPORT_MAX_AGE
        {
            return reports.clone();
        }

        let peers = self.caller.connected_peers(cluster);
        let mut responses = self.caller.gather(&peers, calls::Settings);
        let mut reports = Reports::new();
        while let Some((node, report)) = responses.next().await {
            reports.insert(node, report);
        }
        *fetched = Some((Instant::now(), reports.clone()));
        reports
    }
}

fn report_settings(settings: &Settings) -> SettingsReport {
    let backup = &settings.backup;
    SettingsReport {
        client_tls: settings.client_tls.as_ref().map(report_port),
        http_tls: settings.http_tls.as_ref().map(report_port),
        requires_token: settings.admin_token_file.is_some(),
        client_port_operations: settings.client_port_operations,
        backup: backup.url.clone().map(|url| ArchiveReport {
            url,
            endpoint: backup.endpoint.clone(),
            recipients: backup.recipients.iter().flat_map(|keys| keys.key_ids()).collect(),
            keep_seconds: backup.keep.as_secs(),
        }),
        history: match settings.compaction.keep {
            Retention::Everything => History::Everything,
            Retention::Revisions(count) => History::Revisions(count.unsigned_abs()),
            Retention::Age(age) => History::Seconds(age.as_secs()),
        },
        compacts_early: settings.compaction.early,
        bucket_errors: BTreeMap::new(),
    }
}

fn report_port(tls: &PortTlsSettings) -> PortReport {
    let ca = tls.client_ca.as_ref();
    // The list of the node's other port applies here too, if both trust the same CA.
    let shared = (tls.other_port.client_ca.as_ref()).filter(|other| ca.is_some_and(|ca| ca.file == other.file));
    PortReport {
        requires_certificate: ca.is_some_and(|ca| ca.required),
        checks_revocations: ca.map(|ca| ca.crl_file.is_some() || shared.is_some_and(|other| other.crl_file.is_some())),
        requires_tls13: tls.min_version == TlsVersion::Tls13,
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use settings::SettingsLayers;

    use super::*;

    const NODE: &str = "cluster = 'c'\nnode = 1\ndata_dir = 'data'\n\
        certificates = { ca_file = 'ca', cert_file = 'c', key_file = 'k' }\n\
        member = [{ node = 1, name = 'a', region = 'r', address = '127.0.0.1:7401' }]\n";

    fn report(directory: &str, tables: &str) -> SettingsReport {
        let layers = SettingsLayers::new().with_text("n.toml", PathBuf::from(directory), format!("{NODE}{tables}"));
        report_settings(&Settings::resolve(&layers).expect("valid settings"))
    }

    #[test]
    fn paths_and_spellings_do_not_change_a_report() {
        let tls = "cert_file = 'c'\nkey_file = 'k'\ntrusted_ca_file = 'ca'";
        let tables = |admin: &str, keep: &str| {
            format!(
                "[client_tls]\n{tls}\nclient_crl_file = 'crl'\n[http_tls]\n{tls}\n{admin}\n\
                 [compaction]\nmode = 'age'\nkeep = '{keep}'"
            )
        };

        let one = report("/one", &tables("", "24h"));
        assert_eq!(one, report("/other", &tables("client_crl_file = 'list'", "1d")));
        assert_eq!(one.http_tls.and_then(|port| port.checks_revocations), Some(true));
    }

    #[test]
    fn each_region_may_have_its_own_endpoint_for_the_urls_of_placed_keyspaces() {
        assert_eq!(report("/a", "[backup]\nendpoint = 'https://eu'"), report("/a", ""));
    }
}
