//! Takes typed values out of the merged settings and collects faults.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use config::{Map, Value, ValueKind};
use transport::identity::check_label;

use super::copies::{self, Folder};
use super::fault::Fault;
use super::spelling::{host_and_port, trimmed};

/// Keys with a single text or number, which the environment or a flag may set, too.
pub(super) const SCALARS: [&str; 73] = [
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
    "operators.token_file",
    "credentials",
    "certificates.authority",
    "certificates.certificate",
    "certificates.key",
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
    "self_join.role",
    "self_join.zone",
    "self_join.address",
    "self_join.client_url",
    "timing.heartbeat_interval",
    "timing.election_timeout",
    "timing.request_timeout",
    "timing.batch_interval",
    "timing.watch_progress",
    "timing.token_life",
    "reluctance",
    "hand_back",
    "reads.lease",
    "reads.clock_drift_ppm",
    "reads.farthest",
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
    "limits.shares",
    "compaction.mode",
    "compaction.keep",
    "compaction.interval",
    "catch_up.max_bytes_per_second",
    "scrub.bytes_per_second",
    "scrub.rest",
    "storage.reserve_bytes",
    "storage.quota_bytes",
    "canary.interval",
    "log.format",
    "log.level",
    "log.slow_request",
    "sync_delay",
    "clock_rate_ppm",
];

/// Keys of the first configuration, which are read as a whole, from the file only.
pub(super) const GENESIS: [&str; 5] = ["epoch", "alpha", "system", "member", "dial"];

/// The key that a variable names: `LISTEN_CLIENTS` is `listen.clients`.
pub(super) fn of_variable(name: &str) -> Option<String> {
    let all = SCALARS.iter().chain(&["alpha", "system"]);
    all.copied()
        .find(|key| key.replace('.', "_").eq_ignore_ascii_case(name))
        .map(str::to_owned)
}

/// The variable that is probably meant by an unknown one: with a letter or two wrong, or without its section.
pub(super) fn meant_by(name: &str) -> Option<String> {
    let name = name.strip_prefix("SYNOD_")?.to_lowercase();
    let last = |key: &str| key.rsplit('.').next().unwrap_or_default().to_owned();
    let distance = |key: &str| {
        let all = strsim::damerau_levenshtein(&name, &key.replace('.', "_"));
        // "node" and "mode" are too common as endings.
        let without_section = strsim::damerau_levenshtein(&name, &last(key));
        all.min(if last(key).len() > 6 {
            without_section
        } else {
            usize::MAX
        })
    };
    let all = SCALARS.iter().chain(&["alpha", "system"]);
    let (near, distance) = all.map(|key| (*key, distance(key))).min_by_key(|pair| pair.1)?;
    (distance <= name.len() / 5).then(|| variable(near))
}

/// The merged settings, consumed key by key.
pub(super) struct Keys {
    left: BTreeMap<String, Value>,
    origins: BTreeMap<String, String>,
    known: BTreeSet<&'static str>,
    faults: Vec<Fault>,
    folder: Option<(String, PathBuf)>,
    /// The folder with copies of files that the node may not read.
    copies: Option<PathBuf>,
    /// The keys that name a file or a folder.
    #[cfg(test)]
    paths: BTreeSet<&'static str>,
}

impl Keys {
    pub(super) fn new(values: Map<String, Value>, folder: Option<(String, PathBuf)>) -> Keys {
        let mut left = BTreeMap::new();
        flatten("", values, &mut left);
        let origins = left
            .iter()
            .map(|(key, value)| (key.clone(), value.origin().unwrap_or("").to_owned()))
            .collect();
        Keys {
            left,
            origins,
            known: BTreeSet::new(),
            faults: Vec::new(),
            folder,
            copies: None,
            #[cfg(test)]
            paths: BTreeSet::new(),
        }
    }

    /// The value of a required key.
    pub(super) fn required<T>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let there = self.left.contains_key(key);
        let value = self.scalar(key, parse);
        if !there {
            self.fault(key, &format!("is missing; set it in the file, or as {}", variable(key)));
        }
        value
    }

    /// The value of a key, or its default; `None` only if it is faulty.
    pub(super) fn or<T>(
        &mut self,
        key: &'static str,
        default: T,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        if self.left.contains_key(key) {
            self.scalar(key, parse)
        } else {
            self.known.insert(key);
            Some(default)
        }
    }

    /// A required path; in the file it is relative to the file's folder.
    pub(super) fn path(&mut self, key: &'static str) -> Option<PathBuf> {
        #[cfg(test)]
        self.paths.insert(key);
        let path = self.required(key, |text| {
            if text.is_empty() {
                Err("is empty; a path is needed".to_owned())
            } else {
                Ok(PathBuf::from(text))
            }
        })?;
        let origin = self.origins.get(key).map_or("", String::as_str);
        let folder = self
            .folder
            .as_ref()
            .filter(|(name, _)| origin.starts_with(&format!("{name} line ")));
        Some(folder.map_or(path.clone(), |(_, folder): &(String, PathBuf)| {
            Path::new(folder).join(&path)
        }))
    }

    /// An optional path.
    fn optional_path(&mut self, key: &'static str) -> Option<PathBuf> {
        #[cfg(test)]
        self.paths.insert(key);
        self.known.insert(key);
        if self.left.contains_key(key) {
            self.path(key)
        } else {
            None
        }
    }

    /// Sets the folder with copies, which is searched for all later files as well.
    pub(super) fn know_copies(&mut self) {
        self.copies = self.optional_path("credentials");
    }

    /// A readable path for a required file.
    pub(super) fn file(&mut self, key: &'static str) -> Option<PathBuf> {
        let named = self.path(key)?;
        Some(copies::readable(named, self.copies.as_deref()))
    }

    /// A readable path for an optional file.
    pub(super) fn optional_file(&mut self, key: &'static str) -> Option<PathBuf> {
        let named = self.optional_path(key)?;
        Some(copies::readable(named, self.copies.as_deref()))
    }

    /// An optional folder whose files the node reads.
    pub(super) fn optional_folder(&mut self, key: &'static str) -> Option<Folder> {
        let (path, copies) = (self.optional_path(key)?, self.copies.clone());
        Some(Folder { path, copies })
    }

    /// A single value, without removing it.
    pub(super) fn peek(&self, key: &str) -> Option<String> {
        self.left.get(key)?.clone().into_string().ok()
    }

    /// A value that is not just a text.
    pub(super) fn whole(&mut self, key: &'static str) -> Option<Value> {
        self.known.insert(key);
        self.left.remove(key)
    }

    /// Records a fault of a key, with the origin of its value.
    pub(super) fn fault(&mut self, key: &str, reason: &str) {
        let origin = self.origins.get(key).cloned().unwrap_or_default();
        self.faults.push(Fault::new(&origin, key, reason));
    }

    /// Records a fault with its origin.
    pub(super) fn fault_at(&mut self, origin: &str, key: &str, reason: impl Into<String>) {
        self.faults.push(Fault::new(origin, key, reason));
    }

    /// All faults; keys that were not taken are unknown ones.
    pub(super) fn finish(mut self) -> Vec<Fault> {
        for (key, value) in std::mem::take(&mut self.left) {
            let known: Vec<&str> = self.known.iter().copied().collect();
            let reason = unknown("key", nearest(&key, &known));
            self.faults.push(Fault::new(value.origin().unwrap_or(""), &key, reason));
        }
        self.faults
    }

    fn scalar<T>(&mut self, key: &'static str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        self.known.insert(key);
        let value = self.left.remove(key)?;
        let text = match &value.kind {
            ValueKind::Array(_) | ValueKind::Table(_) | ValueKind::Nil => {
                self.fault(key, "is not a single value");
                return None;
            }
            _ => value.into_string().unwrap_or_default(),
        };
        match parse(trimmed(&text)) {
            Ok(parsed) => Some(parsed),
            Err(reason) => {
                self.fault(key, &reason);
                None
            }
        }
    }
}

/// Adds the faults of all unknown keys.
pub(super) fn strangers(values: Map<String, Value>) -> Vec<Fault> {
    let mut flat = BTreeMap::new();
    flatten("", values, &mut flat);
    let known: Vec<&str> = SCALARS.iter().chain(&GENESIS).copied().collect();
    flat.retain(|key, _| !known.contains(&key.as_str()));
    let fault = |(key, value): (String, Value)| {
        Fault::new(
            value.origin().unwrap_or(""),
            &key,
            unknown("key", nearest(&key, &known)),
        )
    };
    flat.into_iter().map(fault).collect()
}

pub(super) fn unknown(what: &str, near: Option<&str>) -> String {
    match near {
        Some(near) => format!("is not a known {what}; did you mean {near}?"),
        None => format!("is not a known {what}"),
    }
}

/// The environment variable of a key.
fn variable(key: &str) -> String {
    format!("SYNOD_{}", key.replace('.', "_").to_uppercase())
}

/// Tables become dotted keys, except `system`, which may be a table.
fn flatten(prefix: &str, table: Map<String, Value>, into: &mut BTreeMap<String, Value>) {
    for (key, value) in table {
        let path = if prefix.is_empty() {
            key
        } else {
            format!("{prefix}.{key}")
        };
        match value.kind {
            ValueKind::Table(inner) if path != "system" => flatten(&path, inner, into),
            _ => {
                into.insert(path, value);
            }
        }
    }
}

/// The known key that is probably meant by `key`.
pub(super) fn nearest<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().to_owned();
    let distance = |candidate: &str| {
        // A right key in a wrong section counts as one error.
        let misplaced = 1 + strsim::damerau_levenshtein(&last(key), &last(candidate));
        misplaced.min(strsim::damerau_levenshtein(key, candidate))
    };
    let (near, distance) = known
        .iter()
        .map(|candidate| (*candidate, distance(candidate)))
        .min_by_key(|pair| pair.1)?;
    (distance <= 1 + last(key).len() / 3).then_some(near)
}

/// A cluster's name, which is also part of certificates.
pub(super) fn cluster(text: &str) -> Result<String, String> {
    check_label("the name", text)
        .map(|()| text.to_owned())
        .map_err(|reason| format!("is wrong: {reason}"))
}

pub(super) fn socket(text: &str) -> Result<SocketAddr, String> {
    // etcd's addresses are URLs, often with `localhost`.
    let bare = host_and_port(text);
    let bare = bare
        .strip_prefix("localhost:")
        .map(|port| format!("127.0.0.1:{port}"))
        .unwrap_or_else(|| bare.to_owned());
    bare.parse()
        .map_err(|_| format!("\"{text}\" is not an address such as 127.0.0.1:2379 or [::]:2379"))
}

pub(super) fn integer(text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let (least, most) = (range.start(), range.end());
    let number: Option<u64> = text.trim().parse().ok();
    number
        .filter(|number| range.contains(number))
        .ok_or_else(|| format!("\"{text}\" is not a whole number between {least} and {most}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn every_key_that_a_node_reads_is_listed() {
        let mut keys = Keys::new(Map::new(), None);
        assert!(Settings::read(&mut keys).is_none(), "required keys are missing");
        let listed: BTreeSet<&str> = SCALARS.into_iter().chain(GENESIS).collect();
        assert_eq!(keys.known, listed);
    }

    #[test]
    fn every_key_that_names_a_file_or_a_folder_is_tried_under_the_systemd_unit() {
        let mut keys = Keys::new(Map::new(), None);
        Settings::read(&mut keys);
        assert!(keys.paths.contains("client_tls.keyspace_ca_dir"), "{:?}", keys.paths);
        let unit = include_str!("../../../deploy/systemd/synod.service");
        let test = include_str!("../../../deploy/test/unit.py");
        for name in keys.paths.into_iter().map(variable) {
            let is_set = unit.contains(&format!("Environment={name}=")) || test.contains(&format!("\n{name}="));
            assert!(is_set, "add {name} to EVERY_PATH in deploy/test/unit.py");
        }
    }
}
