//! The files of one node in a support bundle. Everything is redacted here, because public routes redact nothing.

use std::time::Duration;

use admin_api::diagnostics::{self, Diagnostics};
use anyhow::{Result, bail};
use base::text::is_unprintable;
use client::admin_http::{fetch, get, in_keyspace, request};
use serde_json::{Map, Value, json};
use server::diagnostics::Redactor;
use settings::keyspace::DEFAULT;
use status::{NodeStatus, settings_comparison, slow_writes};
use time::OffsetDateTime;

use crate::keyspace_client::AdminTarget;

/// How long a node may wait for its peers before it responds, as for its verdict.
const PROCESSING_TIME: Duration = Duration::from_secs(5);

/// The public routes that return JSON, and their files.
const JSON_ROUTES: [(&str, &str); 6] = [
    ("/version", "version.json"),
    ("/v1/status", "status.json"),
    ("/v1/verdict", "verdict.json"),
    ("/v1/links", "links.json"),
    ("/v1/maintenance", "maintenance.json"),
    ("/v1/keyspaces", "keyspaces.json"),
];

pub(super) struct NodeFiles {
    pub(super) name: String,
    pub(super) directory: String,
    /// The name and the content of each file.
    pub(super) files: Vec<(&'static str, String)>,
    /// Why files are missing.
    pub(super) failures: Vec<String>,
}

impl NodeFiles {
    pub(super) fn collect(endpoint: &str, status: &NodeStatus, admin: &AdminTarget, redactor: &Redactor) -> NodeFiles {
        let mut node = NodeFiles {
            name: status.name.clone(),
            directory: format!("node-{}", status.node),
            files: Vec::new(),
            failures: Vec::new(),
        };
        let timeout = admin.nodes.timeout.saturating_add(PROCESSING_TIME);
        let read = |path: &str| check_response(fetch(endpoint, path, timeout)?);
        for (path, file) in JSON_ROUTES {
            let response = read(path).and_then(|text| Ok(serde_json::from_str::<Value>(&text)?));
            if let (Ok(Value::Array(keyspaces)), "/v1/keyspaces") = (&response, path) {
                let statuses = read_keyspace_statuses(endpoint, keyspaces, timeout);
                node.add("keyspace-status.json", Ok(format_json(statuses, redactor)));
            }
            node.add(file, response.map(|json| format_json(json, redactor)));
        }
        let slow_writes = format!(
            "{}?local=true&writes=true&max_age_seconds={}",
            slow_writes::PATH,
            u32::MAX
        );
        for (path, file) in [
            (settings_comparison::PATH, "settings-differences.json"),
            (&slow_writes, "slow-writes.json"),
        ] {
            let json = read(path).and_then(|text| Ok(format_json(serde_json::from_str(&text)?, redactor)));
            node.add(file, json);
        }
        let metrics = read("/metrics").map(|metrics| redactor.redact_secrets(&metrics));
        node.add("metrics.txt", metrics);
        match read_diagnostics(endpoint, admin, timeout) {
            Ok(diagnostics) => node.add_diagnostics(&diagnostics, redactor),
            Err(error) => node.add("settings.json and warnings.log", Err(error)),
        }
        node
    }

    fn add_diagnostics(&mut self, diagnostics: &Diagnostics, redactor: &Redactor) {
        let settings = json!({ "platform": diagnostics.platform, "settings": diagnostics.settings });
        self.add("settings.json", Ok(format_json(settings, redactor)));
        let lines = diagnostics.warnings.iter().map(|warning| {
            let text = redactor.redact(&warning.text).replace(is_unprintable, " ");
            format!("{} {text}\n", format_time(warning.unix_ms))
        });
        self.add("warnings.log", Ok(lines.collect()));
    }

    fn add(&mut self, file: &'static str, content: Result<String>) {
        match content {
            Ok(content) => self.files.push((file, content)),
            Err(error) => self.failures.push(format!("{} lacks {file}: {error:#}", self.name)),
        }
    }
}

/// Returns the status of each keyspace other than `default` that the node serves, by name.
fn read_keyspace_statuses(endpoint: &str, keyspaces: &[Value], timeout: Duration) -> Value {
    let is_served = |keyspace: &&Value| keyspace["remote"] != true && keyspace["deleted"].is_null();
    let names = keyspaces.iter().filter(is_served);
    let mut statuses = Map::new();
    for name in names.filter_map(|keyspace| keyspace["name"].as_str().filter(|name| *name != DEFAULT)) {
        let read = || -> Result<Value> {
            let text = get(&in_keyspace(endpoint, name)?, "/v1/status", timeout)?;
            Ok(serde_json::from_str(&text)?)
        };
        let status = read().unwrap_or_else(|error| json!({ "error": format!("{error:#}") }));
        statuses.insert(name.to_owned(), status);
    }
    Value::Object(statuses)
}

fn read_diagnostics(endpoint: &str, admin: &AdminTarget, timeout: Duration) -> Result<Diagnostics> {
    let response = request("GET", endpoint, diagnostics::PATH, "", &admin.credentials, timeout)?;
    Ok(serde_json::from_str(&check_response(response)?)?)
}

fn check_response((code, body): (u16, String)) -> Result<String> {
    match code {
        200 => Ok(body),
        _ => {
            let json = serde_json::from_str::<Value>(&body).unwrap_or_default();
            bail!("HTTP status {code}: {}", json["reason"].as_str().unwrap_or(body.trim()))
        }
    }
}

/// Returns the content of a JSON file, with all strings redacted.
pub(super) fn format_json(mut json: Value, redactor: &Redactor) -> String {
    redact_strings(&mut json, redactor);
    format!("{json:#}\n")
}

fn redact_strings(json: &mut Value, redactor: &Redactor) {
    match json {
        Value::String(text) => *text = redactor.redact(text),
        Value::Array(items) => items.iter_mut().for_each(|item| redact_strings(item, redactor)),
        Value::Object(fields) => fields.values_mut().for_each(|field| redact_strings(field, redactor)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Formats a Unix time as in RFC 3339.
fn format_time(unix_ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp((unix_ms / 1000).cast_signed());
    let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second) = time.to_hms();
    format!(
        "{}T{hour:02}:{minute:02}:{second:02}.{:03}Z",
        time.date(),
        unix_ms % 1000
    )
}
