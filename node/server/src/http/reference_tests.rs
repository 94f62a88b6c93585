//! Checks that the reference of the HTTP API lists every route and every field of `/v1/status`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use engine::metrics::{LastCommit, QuorumAnalyzer};
use quorum::goal::Survive;
use quorum::{NodeId, Proposal};
use serde_json::Value;
use status::{
    BackupStatus, ConfigurationStatus, GoalChangeStatus, GoalStatus, KeyspaceStatus, LatencyQuantiles, MemberStatus,
    MemoryStatus, MigrationStatus, NodeStatus, RequestSummary, SnapshotTransferStatus,
};

use super::StatusResponse;

const REFERENCE: &str = include_str!("../../../../docs/reference/http-api.md");

/// String literals that start with a slash but are only parts of routes, or paths of Kubernetes.
const NOT_ROUTES: [&str; 4] = [
    "/v3",
    "/keyspaces/",
    "/api/v1/nodes/{name}",
    "/var/run/secrets/kubernetes.io/serviceaccount",
];

/// Objects that the reference describes by pointing to another object with the same fields.
const DESCRIBED_ELSEWHERE: [&str; 4] = [
    "genesis",
    "configurations[].configuration",
    "outlook.phase1.slack_of_all",
    "outlook.phase2",
];

/// Finds the routes by collecting the string literals that start with a slash from the non-test code in `dir`. This is
/// necessary because a router cannot list its routes.
fn collect_routes(dir: &Path, routes: &mut Vec<String>) {
    for entry in fs::read_dir(dir).expect("the sources are readable") {
        let path = entry.expect("the sources are readable").path();
        let name = path.to_string_lossy();
        if path.is_dir() && !path.ends_with("tests") {
            collect_routes(&path, routes);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
            let source = fs::read_to_string(&path).expect("the sources are readable");
            let code = source.split("mod tests {").next().unwrap_or_default();
            let literals = code.split("\"/").skip(1).filter_map(|rest| rest.split_once('"'));
            routes.extend(literals.map(|(literal, _)| format!("/{literal}")));
        }
    }
}

/// Collects the paths of the innermost fields of `value`, such as `members[].name`.
fn collect_fields(path: &str, value: &Value, fields: &mut Vec<String>) {
    match value {
        Value::Object(object) if !object.is_empty() && !DESCRIBED_ELSEWHERE.contains(&path) => {
            for (name, value) in object {
                collect_fields(format!("{path}.{name}").trim_start_matches('.'), value, fields);
            }
        }
        Value::Array(items) if !items.is_empty() => collect_fields(&format!("{path}[]"), &items[0], fields),
        _ => fields.push(path.to_owned()),
    }
}

fn assert_documented(value: &Value) {
    let mut fields = Vec::new();
    collect_fields("", value, &mut fields);
    fields.retain(|field| !REFERENCE.contains(&format!("`{field}`")));
    assert!(fields.is_empty(), "add these fields to http-api.md: {fields:?}");
}

#[test]
fn every_route_is_documented() {
    let mut routes = Vec::new();
    collect_routes(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut routes);
    assert!(routes.iter().any(|route| route == "/v1/status"), "{routes:?}");
    let is_documented = |route: &str| {
        ["`", "/{"]
            .iter()
            .any(|end| REFERENCE.contains(&format!("{route}{end}")))
    };
    routes.retain(|route| !NOT_ROUTES.contains(&route.as_str()) && !is_documented(route));
    assert!(routes.is_empty(), "add these routes to http-api.md: {routes:?}");
}

#[test]
fn every_route_has_a_role() {
    let mut paths = Vec::new();
    collect_routes(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut paths);
    // Some literals lack their parameter, and the console's calls lack their prefix.
    let has_row = |path: &String| {
        let forms = [path.clone(), format!("{path}/a"), path.replace("/v3/", "/console/v3/")];
        forms.iter().any(|form| super::routes::with_path(form).next().is_some())
    };
    paths.retain(|path| !NOT_ROUTES.contains(&path.as_str()) && !has_row(path));
    assert!(paths.is_empty(), "add these routes to routes.rs: {paths:?}");
}

#[test]
fn every_status_field_is_documented() {
    let member = "[[member]]\nnode = 1\nname = \"n1\"\nregion = \"r\"\naddress = \"h:1\"\n";
    let configuration: Proposal = toml::from_str(member).expect("a valid configuration");
    // Every optional object is present, so that its fields are checked too.
    let node = NodeStatus {
        node: NodeId(1),
        genesis: Some(configuration.clone()),
        configurations: vec![ConfigurationStatus {
            from_slot: 1,
            configuration,
        }],
        members: vec![MemberStatus {
            connection_error: Some(status::ConnectionErrorStatus::default()),
            ..MemberStatus::default()
        }],
        catching_up: Some(SnapshotTransferStatus::default()),
        backup: Some(BackupStatus::default()),
        goal: Some(GoalStatus {
            last_change: Some(GoalChangeStatus::default()),
            ..GoalStatus::new(Survive::Zone, true)
        }),
        take_over: Some(MigrationStatus::default()),
        memory: Some(MemoryStatus::default()),
        ..NodeStatus::default()
    };
    let response = StatusResponse {
        node: &node,
        recent: RequestSummary {
            consensus_latency_ms: Some(LatencyQuantiles { p50: 1.0, p99: 2.0 }),
            ..RequestSummary::default()
        },
        outlook: QuorumAnalyzer::new(Box::new(|_| None)).health(&node),
        last_commit: Some(LastCommit {
            slot: 1,
            took_ms: 1.0,
            last: 1,
            voters: Vec::new(),
        }),
        command_format: 1,
        admitted_since: BTreeMap::new(),
    };
    assert!(response.outlook.is_some());
    assert_documented(&serde_json::to_value(response).expect("plain data"));
    assert_documented(&serde_json::to_value(KeyspaceStatus::default()).expect("plain data"));
}
