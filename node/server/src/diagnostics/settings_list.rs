//! Lists the settings in effect, under the names that the settings file has for them.
//!
//! Each setting is named here, so that a new one cannot reach a support bundle unnoticed. Files appear only as paths.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::path::Path;

use settings::{AllowedOrigins, PortTlsSettings, Settings};

/// Returns the settings that have a value. The members and the quorum system are in the status instead.
pub(crate) fn list_settings(settings: &Settings) -> BTreeMap<String, String> {
    let mut list = SettingsList::default();
    list.add_node(settings);
    list.add_ports(settings);
    list.add_tls("client_tls", settings.client_tls.as_ref());
    list.add_tls("http_tls", settings.http_tls.as_ref());
    list.add_timing(settings);
    list.add_limits(settings);
    list.add_storage(settings);
    list.0
}

#[derive(Default)]
struct SettingsList(BTreeMap<String, String>);

impl SettingsList {
    fn add_node(&mut self, settings: &Settings) {
        self.add("cluster", &settings.cluster);
        self.add("node", settings.node);
        self.add("data_dir", settings.data_dir.display());
        self.add_path("join", settings.join_document.as_deref());
        self.add("reluctance", settings.reluctance);
        let self_join = settings.self_join.as_ref();
        let role = self_join.map_or("none", |join| if join.promotes { "voter" } else { "learner" });
        self.add("self_join.role", role);
        let advertise = &settings.advertise;
        self.add_optional("advertise.zone", advertise.zone.as_ref());
        self.add_optional("advertise.kubernetes_node", advertise.kubernetes_node.as_ref());
        self.add_optional("advertise.client_url", advertise.client_url.as_ref());
        let goal = settings.initial_goal.as_ref();
        self.add_optional("initial_goal.survive", goal.map(|goal| goal.survive));
        self.add_optional("initial_goal.home", goal.map(|goal| &goal.home));
        self.add_debug("log.format", settings.log.format);
        self.add("log.level", &settings.log.level);
        self.add_debug("log.slow_request", settings.log.slow_request);
        self.add_optional("trace.otlp_endpoint", settings.otlp_endpoint.as_ref());
        self.add_path("audit.file", settings.audit_file.as_deref());
    }

    fn add_ports(&mut self, settings: &Settings) {
        self.add("listen.peers", settings.listen.peers);
        self.add("listen.clients", settings.listen.clients);
        self.add("listen.http", settings.listen.http);
        self.add_optional("listen.domain", settings.domain.as_ref());
        match &settings.cors {
            AllowedOrigins::Any => self.add("listen.cors", '*'),
            AllowedOrigins::Listed(origins) => self.add_list("listen.cors", origins.iter().cloned()),
        }
        let ports = settings.keyspace_ports.iter();
        self.add_list("listen.keyspaces", ports.map(|(name, at)| format!("{name}={at}")));
        self.add("listen.reported_etcd_version", settings.etcd_version);
        self.add_path("admin.token_file", settings.admin_token_file.as_deref());
        self.add("admin.client_port_operations", settings.client_port_operations);
        self.add("certificates.ca_file", settings.certificates.ca.display());
        self.add("certificates.cert_file", settings.certificates.certificate.display());
        self.add("certificates.key_file", settings.certificates.key.display());
        self.add_debug("peers.congestion_control", settings.congestion);
        self.add_debug("peers.detours", settings.detours);
        self.add_debug("peers.host_probes", settings.host_probes);
        self.add_list("dial", settings.dial.iter().map(|(node, at)| format!("{node}={at}")));
    }

    fn add_tls(&mut self, table: &str, tls: Option<&PortTlsSettings>) {
        let Some(tls) = tls else { return };
        let key = |name: &str| format!("{table}.{name}");
        self.add(&key("cert_file"), tls.certificate.display());
        self.add(&key("key_file"), tls.key.display());
        self.add_debug(&key("min_version"), tls.min_version);
        if let Some(ca) = &tls.client_ca {
            self.add(&key("trusted_ca_file"), ca.file.display());
            self.add(&key("client_cert_auth"), ca.required);
            self.add_path(&key("client_crl_file"), ca.crl_file.as_deref());
        }
    }

    fn add_timing(&mut self, settings: &Settings) {
        let (timing, lease) = (&settings.timing, settings.lease.as_ref());
        for (key, duration) in [
            ("timing.heartbeat_interval", timing.heartbeat_interval),
            ("timing.election_timeout", timing.election_timeout),
            ("timing.slow_node_threshold", timing.slow_node_threshold),
            ("timing.request_timeout", timing.request_timeout),
            ("timing.batch_interval", timing.batch_interval),
            ("timing.watch_progress_interval", timing.watch_progress_interval),
            ("timing.auth_token_ttl", timing.auth_token_ttl),
            ("failback_delay", settings.failback_delay.unwrap_or_default()),
            ("reads.lease", lease.map(|lease| lease.duration).unwrap_or_default()),
            ("reads.max_round_trip", settings.max_reader_round_trip),
            ("canary.interval", settings.canary),
            ("sync_delay", settings.sync_delay),
        ] {
            self.add_debug(key, duration);
        }
        self.add("reads.clock_drift_ppm", settings.clock_drift_ppm);
        self.add("clock_rate_ppm", settings.clock_rate_ppm);
    }

    fn add_limits(&mut self, settings: &Settings) {
        let limits = &settings.limits;
        self.add("limits.max_request_bytes", limits.max_request_bytes);
        self.add("limits.max_txn_ops", limits.max_txn_ops);
        self.add("limits.max_waiting_requests", limits.max_waiting_requests);
        self.add("limits.max_batch_bytes", limits.max_batch_bytes);
        self.add("limits.max_inflight_bytes", limits.max_inflight_bytes);
        self.add("limits.eager_slots", limits.eager_slots);
        self.add("limits.max_queued", limits.max_queued);
        self.add("limits.max_queued_bytes", limits.max_queued_bytes);
        self.add("limits.cache_bytes", limits.cache_bytes);
        self.add("limits.keep_slots", limits.keep_slots);
        self.add("limits.keep_bytes", limits.keep_bytes);
        self.add("limits.max_log_bytes", limits.max_log_bytes);
        self.add("limits.max_log_slots", limits.max_log_slots);
        self.add("limits.ready_lag", limits.ready_lag);
        let scheduling = if limits.fair_scheduling { "fair" } else { "off" };
        self.add("limits.keyspace_scheduling", scheduling);
        self.add_debug("limits.memory_budget", limits.memory_budget);
    }

    fn add_storage(&mut self, settings: &Settings) {
        self.add("storage.reserve_bytes", settings.reserve_bytes);
        self.add("storage.quota_bytes", settings.quota_bytes);
        self.add_debug("compaction.keep", settings.compaction.keep);
        self.add("compaction.early", settings.compaction.early);
        self.add_debug("compaction.interval", settings.compaction.interval);
        self.add_debug("scrub.pause", settings.scrub.pause);
        let backup = &settings.backup;
        self.add_optional("backup.url", backup.url.as_ref());
        self.add_optional("backup.endpoint", backup.endpoint.as_ref());
        self.add_optional("backup.region", backup.region.as_ref());
        self.add_debug("backup.keep", backup.keep);
        self.add_debug("backup.interval", backup.interval);
    }

    fn add(&mut self, key: &str, value: impl Display) {
        self.0.insert(key.to_owned(), value.to_string());
    }

    /// Adds a duration or an enum.
    fn add_debug(&mut self, key: &str, value: impl Debug) {
        self.add(key, format!("{value:?}").to_lowercase());
    }

    fn add_optional(&mut self, key: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.add(key, value);
        }
    }

    fn add_path(&mut self, key: &str, path: Option<&Path>) {
        self.add_optional(key, path.map(Path::display));
    }

    fn add_list(&mut self, key: &str, items: impl Iterator<Item = String>) {
        self.add_optional(key, items.reduce(|list, item| format!("{list},{item}")));
    }
}
