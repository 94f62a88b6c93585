//! Finds the security, backup and compaction settings in which members differ.
//!
//! `synod status`, the console and the support bundle all show this one [`SettingsComparison`]. It is not part of the
//! verdict, because every rollout of such a setting passes through a difference, and nothing may wait for its end.
//!
//! Anyone who reaches an admin port may read it. So a report has no paths, says of tokens only whether one is required,
//! and has only the beginning of each public key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

/// The route that serves a [`SettingsComparison`].
pub const PATH: &str = "/v1/settings/differences";

/// The effect of a node's settings. Nodes of different releases exchange it as JSON, so a new field must be optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsReport {
    /// The TLS of the client port and of the keyspaces' ports; `None` if they accept plaintext.
    pub client_tls: Option<PortReport>,
    /// The TLS of the admin port; `None` if it accepts plaintext.
    pub http_tls: Option<PortReport>,
    /// Whether callers on the node's own machine need an admin token too.
    pub requires_token: bool,
    /// The setting `admin.client_port_operations`.
    pub client_port_operations: bool,
    /// The continuous backup; `None` without `backup.url`. The other backup settings then apply only to keyspaces with
    /// URLs of their own, for which each region may have another provider and other keys.
    pub backup: Option<ArchiveReport>,
    /// The history that the node keeps when it leads.
    pub history: History,
    /// The setting `compaction.early`.
    pub compacts_early: bool,
    /// Why the node could not take over a continuous backup, each with the names of the keyspaces concerned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bucket_errors: BTreeMap<String, BTreeSet<String>>,
}

/// How a port with TLS treats its clients.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortReport {
    /// Whether it rejects clients without a certificate.
    pub requires_certificate: bool,
    /// Whether it checks certificates against a revocation list; `None` if it verifies none.
    pub checks_revocations: Option<bool>,
    /// Whether it rejects TLS 1.2.
    pub requires_tls13: bool,
}

/// Where and how a node archives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveReport {
    /// The setting `backup.url`, which cannot contain credentials.
    pub url: String,
    /// The setting `backup.endpoint`, which cannot contain credentials.
    pub endpoint: Option<String>,
    /// The beginning of each key in `backup.recipients`; empty without encryption.
    pub recipients: BTreeSet<String>,
    /// The setting `backup.keep`.
    pub keep_seconds: u64,
}

/// The history that automatic compaction keeps.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum History {
    /// Only clients compact.
    #[default]
    Everything,
    /// This number of revisions.
    Revisions(u64),
    /// The versions of this many seconds.
    Seconds(u64),
}

/// The result of comparing the members' settings. The field names are those of the route [`PATH`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsComparison {
    /// The settings that have several values, those of security first.
    pub differences: Vec<SettingDifference>,
    /// The names of the members without a report, about which nothing is claimed.
    pub not_compared: Vec<String>,
    /// The members that could not take over a continuous backup, as with wrong credentials.
    #[serde(default)]
    pub bucket_errors: Vec<BucketAccessError>,
}

/// A member's check of a bucket has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAccessError {
    /// The member's name.
    pub node: String,
    /// The keyspaces that are archived to the bucket, and that the member follows.
    pub keyspaces: BTreeSet<String>,
    /// The reason, with the URL.
    pub error: String,
}

/// A setting that has several values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingDifference {
    /// The key or table in the settings file.
    pub setting: String,
    /// Its values, the less protected ones first.
    pub values: Vec<SettingValue>,
    /// All of the above as a sentence.
    pub summary: String,
}

/// One value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingValue {
    /// The value's effect, as text.
    pub value: String,
    /// The names of the members that have it.
    pub nodes: Vec<String>,
    /// Whether another member's value gives more protection.
    pub less_protected: bool,
}

impl SettingsComparison {
    /// Compares the reports of `members`, including learners. No value is taken as the right one, because the members
    /// with a wrong one may be the majority.
    #[must_use]
    pub fn new(members: &[Member], reports: &BTreeMap<NodeId, SettingsReport>) -> SettingsComparison {
        let mut reported = Vec::new();
        let mut not_compared = Vec::new();
        for member in members {
            match reports.get(&member.node) {
                Some(report) => reported.push((member.name.as_str(), report)),
                None => not_compared.push(member.name.clone()),
            }
        }

        let differences = RULES.iter().filter_map(|(setting, read)| {
            let effects = reported
                .iter()
                .filter_map(|(name, report)| Some((*name, read(report)?)));
            find_difference(setting, effects)
        });
        let bucket_errors = reported.iter().flat_map(|(name, report)| {
            report.bucket_errors.iter().map(|(error, keyspaces)| BucketAccessError {
                node: (*name).to_owned(),
                keyspaces: keyspaces.clone(),
                error: error.clone(),
            })
        });
        SettingsComparison {
            bucket_errors: bucket_errors.collect(),
            differences: differences.collect(),
            not_compared,
        }
    }
}

impl fmt::Display for SettingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remark = if self.less_protected { " (less protected)" } else { "" };
        write!(f, "{} on {}{remark}", self.value, self.nodes.join(", "))
    }
}

/// Returns the effect of one setting, or `None` if another setting keeps it from having any.
type Rule = fn(&SettingsReport) -> Option<Effect>;

#[rustfmt::skip]
const RULES: [(&str, Rule); 16] = [
    ("client_tls", |it| Some(Effect::of_tls(it.client_tls))),
    ("client_tls.client_cert_auth", |it| Some(Effect::of_client_auth(it.client_tls))),
    ("client_tls.client_crl_file", |it| it.client_tls?.checks_revocations.map(Effect::of_file)),
    ("client_tls.min_version", |it| it.client_tls.map(Effect::of_min_version)),
    ("http_tls", |it| Some(Effect::of_tls(it.http_tls))),
    ("http_tls.client_cert_auth", |it| Some(Effect::of_client_auth(it.http_tls))),
    ("http_tls.client_crl_file", |it| it.http_tls?.checks_revocations.map(Effect::of_file)),
    ("http_tls.min_version", |it| it.http_tls.map(Effect::of_min_version)),
    ("admin.token_file", |it| Some(Effect::of_file(it.requires_token))),
    ("admin.client_port_operations", |it| Some(Effect::of_risk(it.client_port_operations))),
    ("backup.url", |it| Some(Effect::of_url(it.backup.as_ref()))),
    ("backup.endpoint", |it| it.backup.as_ref().map(Effect::of_endpoint)),
    ("backup.recipients", |it| it.backup.as_ref().map(Effect::of_recipients)),
    ("backup.keep", |it| Some(Effect::of_history(History::Seconds(it.backup.as_ref()?.keep_seconds)))),
    ("compaction.keep", |it| Some(Effect::of_history(it.history))),
    ("compaction.early", |it| (it.history != History::Everything).then(|| Effect::of_risk(it.compacts_early))),
];

/// What a setting does on one node.
#[derive(PartialEq)]
struct Effect {
    text: String,
    protection: Protection,
}

#[derive(Copy, Clone, PartialEq)]
enum Protection {
    Least,
    Revisions(u64),
    Seconds(u64),
    Most,
}

impl Protection {
    /// Revisions and seconds have no order, because that depends on the rate of writes.
    fn is_below(self, other: Protection) -> bool {
        use Protection::{Least, Most, Revisions, Seconds};
        match (self, other) {
            (Revisions(own), Revisions(other)) | (Seconds(own), Seconds(other)) => own < other,
            _ => self != other && (self == Least || other == Most),
        }
    }
}

impl Effect {
    fn new(text: &str, is_protected: bool) -> Effect {
        Effect {
            text: text.to_owned(),
            protection: if is_protected {
                Protection::Most
            } else {
                Protection::Least
            },
        }
    }

    fn either(is_protected: bool, protected: &str, unprotected: &str) -> Effect {
        Effect::new(if is_protected { protected } else { unprotected }, is_protected)
    }

    fn of_tls(port: Option<PortReport>) -> Effect {
        Effect::either(port.is_some(), "enabled", "disabled")
    }

    fn of_client_auth(port: Option<PortReport>) -> Effect {
        let is_required = port.is_some_and(|port| port.requires_certificate);
        Effect::either(is_required, "enforced", "not enforced")
    }

    fn of_min_version(port: PortReport) -> Effect {
        Effect::either(port.requires_tls13, "TLS1.3", "TLS1.2")
    }

    fn of_file(is_set: bool) -> Effect {
        Effect::either(is_set, "set", "not set")
    }

    /// For a switch that protects when it is false.
    fn of_risk(is_enabled: bool) -> Effect {
        Effect::either(!is_enabled, "false", "true")
    }

    fn of_url(backup: Option<&ArchiveReport>) -> Effect {
        let url = backup.map(|backup| backup.url.trim_end_matches('/'));
        Effect::new(url.unwrap_or("not set"), url.is_some())
    }

    fn of_endpoint(backup: &ArchiveReport) -> Effect {
        let endpoint = backup.endpoint.as_deref().unwrap_or("not set");
        Effect::new(endpoint.trim_end_matches('/'), !endpoint.starts_with("http:"))
    }

    fn of_recipients(backup: &ArchiveReport) -> Effect {
        let keys = Vec::from_iter(backup.recipients.iter().map(|key| format!("{key}...")));
        Effect::either(!keys.is_empty(), &keys.join(" and "), "none")
    }

    fn of_history(history: History) -> Effect {
        let (text, protection) = match history {
            History::Everything => ("unlimited".to_owned(), Protection::Most),
            History::Revisions(count) => (format!("{count} revisions"), Protection::Revisions(count)),
            History::Seconds(seconds) => (format_seconds(seconds), Protection::Seconds(seconds)),
        };
        Effect { text, protection }
    }
}

/// Groups the members by the effect of a setting. Returns `None` unless there are several groups.
fn find_difference<'a>(setting: &str, effects: impl Iterator<Item = (&'a str, Effect)>) -> Option<SettingDifference> {
    let mut groups: Vec<(Effect, Vec<String>)> = Vec::new();
    for (name, effect) in effects {
        match groups.iter_mut().find(|(known, _)| *known == effect) {
            Some((_, nodes)) => nodes.push(name.to_owned()),
            None => groups.push((effect, vec![name.to_owned()])),
        }
    }
    if groups.len() < 2 {
        return None;
    }

    let mut values = Vec::from_iter(groups.iter().map(|(effect, nodes)| {
        SettingValue {
            value: effect.text.clone(),
            nodes: nodes.clone(),
            less_protected: groups
                .iter()
                .any(|(other, _)| effect.protection.is_below(other.protection)),
        }
    }));
    values.sort_by_key(|value| (!value.less_protected, value.nodes.len()));
    let parts = Vec::from_iter(values.iter().map(SettingValue::to_string));
    Some(SettingDifference {
        setting: setting.to_owned(),
        summary: format!("{setting} is {}", parts.join("; ")),
        values,
    })
}

/// Formats a duration as in the settings file, in the largest unit that divides it.
fn format_seconds(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let fitting = units.into_iter().find(|(size, _)| seconds.is_multiple_of(*size));
    let (size, unit) = fitting.unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

#[cfg(test)]
mod tests;
