//! Extracts typed values from the merged settings and collects errors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use base::text::trimmed;
use config::{Map, Value, ValueKind};
use transport::identity::check_label;

use super::credentials::{self, CredentialDirectory};
use super::normalize::host_and_port;
use super::renamed::RENAMED;
use super::validation::SettingError;
use super::value_error::ValueError;

/// The keys with a single string or number as their value. Environment variables and flags can set them too.
pub(super) const SCALAR_KEYS: [&str; 95] = [
    "cluster",
    "node",
    "data_dir",
    "join",
    "listen.peers",
    "listen.clients",
    "listen.http",
    "listen.cors",
    "listen.domain",
    "listen.keyspaces",
    "listen.reported_etcd_version",
    "admin.token_file",
    "admin.client_port_operations",
    "audit.file",
    "credentials",
    "certificates.ca_file",
    "certificates.cert_file",
    "certificates.key_file",
    "client_tls.cert_file",
    "client_tls.key_file",
    "client_tls.trusted_ca_file",
    "client_tls.client_cert_auth",
    "client_tls.client_crl_file",
    "client_tls.keyspace_ca_dir",
    "client_tls.min_version",
    "http_tls.cert_file",
    "http_tls.key_file",
    "http_tls.trusted_ca_file",
    "http_tls.client_cert_auth",
    "http_tls.client_crl_file",
    "http_tls.min_version",
    "peers.congestion_control",
    "peers.detours",
    "peers.host_probes",
    "self_join.role",
    "self_join.seeds",
    "self_join.zone",
    "self_join.address",
    "self_join.client_url",
    "advertise.zone",
    "advertise.kubernetes_node",
    "advertise.client_url",
    "initial_goal.survive",
    "initial_goal.home",
    "timing.heartbeat_interval",
    "timing.election_timeout",
    "timing.slow_node_threshold",
    "timing.request_timeout",
    "timing.batch_interval",
    "timing.watch_progress_interval",
    "timing.auth_token_ttl",
    "reluctance",
    "failback_delay",
    "reads.lease",
    "reads.clock_drift_ppm",
    "reads.max_round_trip",
    "limits.max_request_bytes",
    "limits.max_txn_ops",
    "limits.max_waiting_requests",
    "limits.max_batch_bytes",
    "limits.max_inflight_bytes",
    "limits.eager_slots",
    "limits.max_queued",
    "limits.max_queued_bytes",
    "limits.cache_bytes",
    "limits.keep_bytes",
    "limits.keep_slots",
    "limits.max_log_bytes",
    "limits.max_log_slots",
    "limits.ready_lag",
    "limits.keyspace_scheduling",
    "limits.memory_budget",
    "compaction.mode",
    "compaction.keep",
    "compaction.early",
    "compaction.interval",
    "catch_up.max_bytes_per_second",
    "backup.url",
    "backup.endpoint",
    "backup.region",
    "backup.recipients",
    "backup.keep",
    "backup.interval",
    "backup.max_bytes_per_second",
    "scrub.bytes_per_second",
    "scrub.pause",
    "storage.reserve_bytes",
    "storage.quota_bytes",
    "canary.interval",
    "log.format",
    "log.level",
    "log.slow_request",
    "trace.otlp_endpoint",
    "sync_delay",
    "clock_rate_ppm",
];

/// The keys of the initial configuration, and `dial`. Their values may be tables or arrays, and are not split into
/// dotted keys.
pub(super) const CONFIGURATION_KEYS: [&str; 5] = ["epoch", "alpha", "system", "member", "dial"];

/// Returns the keys that an environment variable can set.
fn variable_keys() -> impl Iterator<Item = &'static str> {
    SCALAR_KEYS.into_iter().chain(["alpha", "system"])
}

/// Returns the key for a variable name without its prefix: `LISTEN_CLIENTS` is `listen.clients`.
pub(super) fn key_for_variable(name: &str) -> Option<String> {
    variable_keys()
        .find(|key| key.replace('.', "_").eq_ignore_ascii_case(name))
        .map(str::to_owned)
}

/// Returns the error for a variable that is no setting, unless it may belong to another program.
pub(super) fn unknown_variable(name: &str) -> Option<String> {
    match RENAMED.iter().find(|(old, _)| variable(old).eq_ignore_ascii_case(name)) {
        Some((_, new)) => Some(format!("has been renamed to {}", variable(new))),
        None => suggest_variable(name).map(|meant| unknown("variable", Some(&meant))),
    }
}

/// Suggests the intended variable for an unknown one whose name has a typo or lacks its section.
fn suggest_variable(name: &str) -> Option<String> {
    let name = name.strip_prefix("SYNOD_")?.to_lowercase();
    let distance = |key: &str| {
        let full = strsim::damerau_levenshtein(&name, &key.replace('.', "_"));
        let last = key.rsplit('.').next().unwrap_or_default();
        // Also compare the name with the last part of the key, with two exceptions. Short parts such as "node" and
        // "mode" are too common. Renamed keys are skipped because a match stops the node from starting, and nodes
        // may run with variables such as `SYNOD_CA_FILE`.
        // The same holds for the keys of `[backup]`, and `SYNOD_ENDPOINT` is a likely variable in scripts.
        if last.len() > 6 && RENAMED.iter().all(|(_, new)| *new != key) && !key.starts_with("backup.") {
            full.min(strsim::damerau_levenshtein(&name, last))
        } else {
            full
        }
    };
    let (near, distance) = variable_keys()
        .map(|key| (key, distance(key)))
        .min_by_key(|pair| pair.1)?;
    (distance <= name.len() / 5).then(|| variable(near))
}

/// Consumes the merged settings key by key, and collects errors.
pub(super) struct SettingsReader {
    remaining: BTreeMap<String, Value>,
    origins: BTreeMap<String, String>,
    known: BTreeSet<&'static str>,
    errors: Vec<SettingError>,
    directory: Option<(String, PathBuf)>,
    /// The directory with readable copies of protected files (the `credentials` setting).
    copies: Option<PathBuf>,
    /// The keys that name a file or a directory.
    #[cfg(test)]
    paths: BTreeSet<&'static str>,
}

impl SettingsReader {
    pub(super) fn new(values: Map<String, Value>, directory: Option<(String, PathBuf)>) -> SettingsReader {
        let mut remaining = BTreeMap::new();
        flatten("", values, &mut remaining);
        let origins = remaining
            .iter()
            .map(|(key, value)| (key.clone(), value.origin().unwrap_or("").to_owned()))
            .collect();
        SettingsReader {
            remaining,
            origins,
            known: BTreeSet::new(),
            errors: Vec::new(),
            directory,
            copies: None,
            #[cfg(test)]
            paths: BTreeSet::new(),
        }
    }

    /// Takes the value of a required key.
    pub(super) fn required<T>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, ValueError>,
    ) -> Option<T> {
        let there = self.remaining.contains_key(key);
        let value = self.scalar(key, parse);
        if !there {
            self.add_error(key, &format!("is missing; set it in the file, or as {}", variable(key)));
        }
        value
    }

    /// Takes the value of a key, or returns its default. Returns `None` only if the value is invalid.
    pub(super) fn or<T>(
        &mut self,
        key: &'static str,
        default: T,
        parse: impl FnOnce(&str) -> Result<T, ValueError>,
    ) -> Option<T> {
        if self.remaining.contains_key(key) {
            self.scalar(key, parse)
        } else {
            self.known.insert(key);
            Some(default)
        }
    }

    /// Turns an array into its comma-separated form, which is what a variable or a flag has.
    pub(super) fn join_array(&mut self, key: &str) {
        if let Some(value) = self.remaining.get_mut(key)
            && let ValueKind::Array(items) = &value.kind
        {
            value.kind = ValueKind::String(items.iter().map(|item| item.to_string() + ",").collect());
        }
    }

    /// Takes a required path. A path in the settings file is relative to that file's directory.
    pub(super) fn path(&mut self, key: &'static str) -> Option<PathBuf> {
        #[cfg(test)]
        self.paths.insert(key);
        let origin = self.origins.get(key).map_or("", String::as_str);
        let directory = self
            .directory
            .as_ref()
            .filter(|(name, _)| origin.starts_with(&format!("{name} line ")));
        let directory = directory.map(|(_, directory)| directory.clone()).unwrap_or_default();
        self.required(key, |text| resolve_path(&directory, text))
    }

    /// Takes an optional path.
    pub(super) fn optional_path(&mut self, key: &'static str) -> Option<PathBuf> {
        #[cfg(test)]
        self.paths.insert(key);
        self.known.insert(key);
        if self.remaining.contains_key(key) {
            self.path(key)
        } else {
            None
        }
    }

    /// Takes the `credentials` setting. File settings that are read after this call may resolve to a copy in that
    /// directory.
    pub(super) fn read_credentials_directory(&mut self) {
        self.copies = self.optional_path("credentials");
    }

    /// Takes a file of the peer port, and returns a readable path for it.
    pub(super) fn peer_file(&mut self, key: &'static str) -> Option<PathBuf> {
        let (named, copies) = (self.path(key)?, self.copies.as_deref());
        let unit_dir = credentials::UNIT_DIRECTORY.as_ref();
        let replaced = copies.and_then(|copies| credentials::find_override(&named, unit_dir, copies));
        Some(replaced.unwrap_or_else(|| credentials::readable_path(named, copies)))
    }

    /// Takes an optional file, and returns a readable path for it.
    pub(super) fn optional_file(&mut self, key: &'static str) -> Option<PathBuf> {
        let named = self.optional_path(key)?;
        Some(credentials::readable_path(named, self.copies.as_deref()))
    }

    /// Takes an optional directory whose files the node reads.
    pub(super) fn optional_directory(&mut self, key: &'static str) -> Option<CredentialDirectory> {
        let (path, copies) = (self.optional_path(key)?, self.copies.clone());
        Some(CredentialDirectory::new(path, copies))
    }

    /// Returns a scalar value without consuming it.
    pub(super) fn peek(&self, key: &str) -> Option<String> {
        self.remaining.get(key)?.clone().into_string().ok()
    }

    /// Takes a value of any type, including tables and arrays.
    pub(super) fn take_value(&mut self, key: &'static str) -> Option<Value> {
        self.known.insert(key);
        self.remaining.remove(key)
    }

    /// Records an error for a key, with the origin of its value.
    pub(super) fn add_error(&mut self, key: &str, reason: &str) {
        let origin = self.origins.get(key).cloned().unwrap_or_default();
        self.errors.push(SettingError::new(&origin, key, reason));
    }

    /// Records an error with an explicit origin.
    pub(super) fn add_error_at(&mut self, origin: &str, key: &str, reason: impl Into<String>) {
        self.errors.push(SettingError::new(origin, key, reason));
    }

    /// Returns all errors, including one for each key that was never taken.
    pub(super) fn finish(mut self) -> Vec<SettingError> {
        for (key, value) in std::mem::take(&mut self.remaining) {
            let reason = unknown_key(&key, self.known.iter().copied());
            self.errors
                .push(SettingError::new(value.origin().unwrap_or(""), &key, reason));
        }
        self.errors
    }

    fn scalar<T>(&mut self, key: &'static str, parse: impl FnOnce(&str) -> Result<T, ValueError>) -> Option<T> {
        self.known.insert(key);
        let value = self.remaining.remove(key)?;
        let text = match &value.kind {
            ValueKind::Array(_) | ValueKind::Table(_) | ValueKind::Nil => {
                self.add_error(key, "is not a single value");
                return None;
            }
            _ => value.into_string().unwrap_or_default(),
        };
        match parse(trimmed(&text)) {
            Ok(parsed) => Some(parsed),
            Err(reason) => {
                self.add_error(key, &reason.to_string());
                None
            }
        }
    }
}

/// Returns an error for each unknown key.
pub(super) fn unknown_keys(values: Map<String, Value>) -> Vec<SettingError> {
    let mut flat = BTreeMap::new();
    flatten("", values, &mut flat);
    let known = || SCALAR_KEYS.into_iter().chain(CONFIGURATION_KEYS);
    flat.retain(|key, _| known().all(|known| known != key));
    let fault = |(key, value): (String, Value)| {
        SettingError::new(value.origin().unwrap_or(""), &key, unknown_key(&key, known()))
    };
    flat.into_iter().map(fault).collect()
}

/// Returns the message for an unknown key.
fn unknown_key(key: &str, known: impl Iterator<Item = &'static str>) -> String {
    if let Some((_, new)) = RENAMED.iter().find(|(old, _)| *old == key) {
        return format!("has been renamed to {new}");
    }
    if let Some(example) = SCALAR_KEYS
        .iter()
        .find_map(|known| known.strip_prefix(key)?.strip_prefix('.'))
    {
        return format!("is a table: write [{key}] on a line of its own, and its keys, such as {example}, below it");
    }
    unknown("key", nearest(key, &Vec::from_iter(known)))
}

pub(super) fn unknown(what: &str, near: Option<&str>) -> String {
    match near {
        Some(near) => format!("is not a known {what}; did you mean {near}?"),
        None => format!("is not a known {what}"),
    }
}

/// Returns the environment variable for a key.
pub(super) fn variable(key: &str) -> String {
    format!("SYNOD_{}", key.replace('.', "_").to_uppercase())
}

/// Flattens nested tables into dotted keys. The [`CONFIGURATION_KEYS`] are kept whole.
pub(super) fn flatten(prefix: &str, table: Map<String, Value>, into: &mut BTreeMap<String, Value>) {
    for (key, value) in table {
        let path = if prefix.is_empty() {
            key
        } else {
            format!("{prefix}.{key}")
        };
        // An empty table, such as `[dial]`, sets nothing.
        let is_kept = |inner: &Map<String, Value>| {
            path == "system" || (CONFIGURATION_KEYS.contains(&path.as_str()) && !inner.is_empty())
        };
        match value.kind {
            ValueKind::Table(inner) if !is_kept(&inner) => flatten(&path, inner, into),
            _ => {
                into.insert(path, value);
            }
        }
    }
}

/// Returns the known key that is most similar to `key`, if one is close enough.
pub(super) fn nearest<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().to_owned();
    let distance = |candidate: &str| {
        // A correct key in the wrong section counts as one edit.
        let misplaced = 1 + strsim::damerau_levenshtein(&last(key), &last(candidate));
        misplaced.min(strsim::damerau_levenshtein(key, candidate))
    };
    let (near, distance) = known
        .iter()
        .map(|candidate| (*candidate, distance(candidate)))
        .min_by_key(|pair| pair.1)?;
    (distance <= 1 + last(key).len() / 3).then_some(near)
}

fn resolve_path(directory: &Path, text: &str) -> Result<PathBuf, ValueError> {
    if text.is_empty() {
        return Err(ValueError::EmptyPath);
    }
    if has_unexpanded_tilde(directory, Path::new(text)) {
        return Err(ValueError::UnexpandedTilde(text.to_owned()));
    }
    Ok(directory.join(text))
}

/// Returns whether `path` begins with a `~` that was meant for a shell. That is not assumed if `directory` has an entry
/// of that name, because a node may already keep its data there.
#[must_use]
pub fn has_unexpanded_tilde(directory: &Path, path: &Path) -> bool {
    path.iter().next().is_some_and(|first| {
        first.as_encoded_bytes().starts_with(b"~") && matches!(directory.join(first).try_exists(), Ok(false))
    })
}

/// Validates a cluster name. The name also appears in certificates.
pub(super) fn cluster(text: &str) -> Result<String, ValueError> {
    check_label("the name", text)
        .map(|()| text.to_owned())
        .map_err(ValueError::ClusterName)
}

pub(super) fn socket(text: &str) -> Result<SocketAddr, ValueError> {
    // etcd users write addresses as URLs, often with `localhost`.
    let bare = host_and_port(text);
    let bare = bare
        .strip_prefix("localhost:")
        .map(|port| format!("127.0.0.1:{port}"))
        .unwrap_or_else(|| bare.to_owned());
    bare.parse()
        .map_err(|_| ValueError::malformed(text, "an address such as 127.0.0.1:2379 or [::]:2379"))
}

pub(super) fn boolean(text: &str) -> Result<bool, ValueError> {
    text.parse().map_err(|_| ValueError::Neither("true", "false"))
}

pub(super) fn integer(text: &str, range: RangeInclusive<u64>) -> Result<u64, ValueError> {
    let (min, max) = (i128::from(*range.start()), i128::from(*range.end()));
    let number: Option<u64> = text.trim().parse().ok();
    number
        .filter(|number| range.contains(number))
        .ok_or_else(|| ValueError::Integer {
            text: text.to_owned(),
            min,
            max,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn every_key_that_a_node_reads_is_listed() {
        let mut keys = SettingsReader::new(Map::new(), None);
        assert!(Settings::read(&mut keys).is_none(), "required keys are missing");
        let listed: BTreeSet<&str> = SCALAR_KEYS.into_iter().chain(CONFIGURATION_KEYS).collect();
        assert_eq!(keys.known, listed);
    }

    #[test]
    fn every_path_setting_is_tested_under_the_systemd_unit() {
        let mut keys = SettingsReader::new(Map::new(), None);
        Settings::read(&mut keys);
        assert!(keys.paths.contains("client_tls.keyspace_ca_dir"), "{:?}", keys.paths);
        let unit = include_str!("../../../deploy/systemd/synod.service");
        let test = include_str!("../../../deploy/test/unit.py");
        let is_set = |key: &str| {
            let name = variable(key);
            unit.contains(&format!("Environment={name}=")) || test.contains(&format!("\n{name}="))
        };
        for key in keys.paths {
            assert!(
                is_set(key),
                "add {} to EVERY_PATH in deploy/test/unit.py",
                variable(key)
            );
        }
    }
}
