//! The admin port: metrics, probes, status and administration over HTTP. `docs/reference/http-api.md` is the reference.
//!
//! * `/livez`, `/readyz`: whether the node works, and whether clients should use it ([`probes`](api::probes)). On
//!   this port they do not depend on a quorum, because a partitioned node that serves stale reads must stay reachable.
//! * `/health`: whether requests succeed, as in etcd. It fails without a leader; `?serializable=true` checks local
//!   reads only.
//! * `/metrics`, `/version`, `/v1/status`.
//! * `/v1/verdict`: whether every keyspace works, and which failures all of them survive.
//! * `/v1/settings/differences`: the settings in which the members differ.
//! * `/v1/links`: the links between all members.
//! * `/v1/slow-writes`: the recent slow writes of all members, by cause ([`slow_writes`]).
//! * `/console/`: the console and its API (`console`).
//! * `POST /v1/bootstrap`: creates the cluster ([`bootstrap`]).
//! * `POST /v1/reconfigure`: changes the configuration ([`reconfigure`]).
//! * `/v1/backup`: downloads a backup of the log.
//! * `/v1/hash`, `POST /v1/drill`: restore drills ([`drill`]).
//! * `/v1/comparison`: compares the replicas ([`comparison`]).
//! * `/v1/usage`, `/v1/traffic`: the keys that fill a keyspace, and the clients that load it ([`usage`]).
//! * `/v1/diagnostics`: the settings and the recent warnings ([`diagnostics`]).
//! * `/v1/migration`: restores a backup, or migrates from etcd ([`import`]).
//! * `/v1/rollback` and `/v1/tombstones`: return a keyspace to an earlier state ([`rollback`]).
//! * `POST /v1/drain`: drains this node ([`drain`]).
//! * `/v1/log-level`: the log level of this process ([`log_level`]).
//! * `/v1/maintenance`: the nodes that may stop ([`maintenance`]).
//! * `/v1/keyspaces`: lists and changes keyspaces ([`keyspaces`]).
//! * `/v1/listeners`: how clients reach the keyspaces (`listeners`).
//! * `/v1/certificates`: the loaded certificates and CAs ([`certificates`]).
//! * `POST /v1/move-leader`: transfers leadership ([`leadership`]).
//! * `/v1/tokens`, `POST /v1/token-replacement`: admin tokens ([`tokens`]).
//! * `/keyspaces/NAME/…`: the routes of one keyspace (`dispatch`).
//!
//! Any client that reaches the port may read the cluster's status. Everything else needs a role ([`routes`]), which
//! `authorization` checks before a request reaches any handler.

mod admin_auth;
mod audit;
mod authorization;
pub(crate) mod bootstrap;
pub(crate) mod certificates;
mod comparison;
mod console;
pub(crate) mod diagnostics;
mod dispatch;
mod drain;
mod drain_access;
mod drill;
mod import;
mod keyspaces;
pub(crate) mod leadership;
pub(crate) mod listeners;
mod log_level;
pub(crate) mod maintenance;
mod node_key;
mod overview;
mod reconfigure;
pub(crate) mod recovery;
#[cfg(test)]
mod reference_tests;
pub(crate) mod revocations;
mod rollback;
pub mod routes;
mod slow_writes;
mod token_guard;
mod tokens;
mod usage;

pub use crate::admin::keyspaces::KeyspaceRouteSources;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_api::{BACKUP_PATH, FailureBody};
use api::listen::{self, AcceptedConnection, HttpVersion, Port, RequestRejection};
use api::probes::{CheckNameParam, ProbeRequest, UrlQuery, live_checks, ready_checks};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use engine::metrics::{LastCommit, QuorumHealth, etcd, openmetrics};
use prometheus::TextEncoder;
use prometheus::proto::MetricFamily;
use quorum::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use status::{NodeStatus, RequestSummary, settings_comparison};
use tokio::sync::watch;
use tonic::codegen::Service as _;

use crate::admin::keyspaces::KeyspaceAdmin;
use crate::directory::AdminState;

/// Serves the admin port until `stop` becomes true. `more` has additional node-wide routes.
pub async fn serve(
    admin_state: Arc<AdminState>,
    keyspaces: KeyspaceRouteSources,
    more: Router,
    port: Port,
    stop: watch::Receiver<bool>,
) {
    let directory = keyspaces.directory.clone();
    let keyspaces = KeyspaceAdmin::new(admin_state.clone(), keyspaces);
    let console = console::router(&admin_state, keyspaces.clone()).with_state(admin_state.clone());
    let own = router(admin_state.clone())
        .merge(console)
        .merge(keyspaces::router(keyspaces));
    let router = dispatch::router(own.merge(more), admin_state.clone(), directory, port.resolver.clone());
    let (clients, stopping) = (admin_state.listen.clients, stop.clone());
    let serve = move |guest: AcceptedConnection| {
        let (router, stop) = (router.clone(), listen::stopped(stopping.clone()));
        async move {
            match guest.version {
                HttpVersion::Http1 => {
                    listen::http::serve(guest, move |request| router.clone().call(request), stop).await
                }
                HttpVersion::Http2 => {
                    let reason = format!(
                        "this is the admin port (listen.http); clients are served at {clients} (listen.clients)"
                    );
                    listen::http::reject(guest, RequestRejection::wrong_port(&reason)).await;
                }
            }
        }
    };
    tokio::spawn(run_stats_sampler(admin_state, stop.clone()));
    listen::accept(port, stop, serve).await;
}

/// Samples the statistics of the last minute until `stop` becomes true.
pub async fn run_stats_sampler(admin_state: Arc<AdminState>, stop: watch::Receiver<bool>) {
    tokio::select! {
        () = admin_state.recent.run_sampler() => {}
        () = listen::stopped(stop) => {}
    }
}

/// Returns the HTTP routes of the client port, except the health routes, which the API serves itself.
pub fn client_port_routes(admin_state: Arc<AdminState>) -> Router {
    let elsewhere = format!(
        "This is the client port (listen.clients): the etcd API, /health, /livez, /readyz, /version, /metrics. Everything else is at listen.http, {}\n",
        admin_state.listen.http
    );
    Router::new()
        .route("/version", get(version))
        .route("/metrics", get(metrics_with_etcd_names))
        .with_state(admin_state)
        .fallback(async move || (StatusCode::NOT_FOUND, elsewhere.clone()))
}

/// Returns the response to a request that had no effect. After status 503 it may succeed later, or on another node.
fn refusal(code: StatusCode, reason: &impl ToString) -> Response {
    let again = code == StatusCode::SERVICE_UNAVAILABLE;
    let body = FailureBody::refused(reason, again);
    (code, Json(body)).into_response()
}

fn router(admin_state: Arc<AdminState>) -> Router {
    let of_the_node = Router::new()
        .route(admin_api::bootstrap::PATH, post(bootstrap::report_existing))
        .route("/v1/drain", post(drain::drain))
        .route(admin_api::log_level::PATH, get(log_level::show).post(log_level::change))
        .route(settings_comparison::PATH, get(settings_differences))
        .merge(slow_writes::router())
        .merge(tokens::router())
        .with_state(admin_state.clone());
    log_routes(admin_state.clone())
        .merge(of_the_node)
        .route("/v1/links", get(links).with_state(admin_state.clone()))
        .route("/v1/verdict", get(verdict).with_state(admin_state))
}

/// Returns the routes that every log has. They must be served through [`serve`], which authorizes the requests.
pub fn log_routes(admin_state: Arc<AdminState>) -> Router {
    Router::new()
        .route("/v1/reconfigure", post(reconfigure::reconfigure))
        .route_service(BACKUP_PATH, admin_state.backup.clone())
        .route("/livez", get(livez))
        .route("/livez/{check}", get(livez))
        .route("/readyz", get(readyz))
        .route("/readyz/{check}", get(readyz))
        .route("/version", get(version))
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/v1/status", get(status))
        .merge(comparison::router())
        .merge(drill::router())
        .merge(import::router())
        .merge(rollback::router())
        .merge(usage::router())
        .with_state(admin_state.clone())
        .merge(admin_state.checks.clone())
}

/// The response of `/v1/status`: the node's status, and the statistics of the last minute.
#[derive(Serialize)]
struct StatusResponse<'a> {
    #[serde(flatten)]
    node: &'a NodeStatus,
    #[serde(flatten)]
    recent: RequestSummary,
    /// The health of the quorums, as seen from this node.
    outlook: Option<QuorumHealth>,
    /// At the leader: the last commit, and the quorum that it used.
    last_commit: Option<LastCommit>,
    /// The newest format of commands that this build writes.
    command_format: u8,
    /// For each removed or revoked node, the start of validity from which on its certificates may join.
    admitted_since: BTreeMap<NodeId, i64>,
}

async fn status(State(admin_state): State<Arc<AdminState>>) -> Response {
    run_blocking(move || {
        let node = admin_state.reported_status();
        let access = admin_state.state.access().unwrap_or_default();
        let barred = access.revoked_nodes.iter();
        Json(StatusResponse {
            command_format: storage::machine::FORMAT,
            admitted_since: (barred.map(|(node, it)| (*node, it.issued_before.max(it.revoked_at)))).collect(),
            node: &node,
            recent: admin_state.recent.summary(),
            outlook: admin_state.quorums.health(&node),
            last_commit: admin_state.commits.last(&node),
        })
        .into_response()
    })
    .await
}

async fn links(State(admin_state): State<Arc<AdminState>>) -> Response {
    let links = Vec::from_iter(admin_state.links().iter().map(crate::links::LinkStatus::from));
    Json(serde_json::json!({ "links": links })).into_response()
}

async fn verdict(State(admin_state): State<Arc<AdminState>>) -> Response {
    match admin_state.confirmed_verdict().await {
        Ok(verdict) => Json(verdict).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    }
}

async fn settings_differences(State(admin_state): State<Arc<AdminState>>) -> Response {
    let reason = "this node is starting or removed, and cannot compare the members: try again, or use another node";
    match admin_state.compare_settings().await {
        Some(comparison) => Json(comparison).into_response(),
        None => refusal(StatusCode::SERVICE_UNAVAILABLE, &reason),
    }
}

async fn metrics(State(admin_state): State<Arc<AdminState>>, headers: HeaderMap) -> Response {
    let open = wants_openmetrics(&headers);
    let verdict = admin_state.verdict().await.ok();
    run_blocking(move || exposition(&admin_state.with_others(admin_state.gather(), verdict.as_ref()), open)).await
}

/// Serves the metrics together with their etcd names.
async fn metrics_with_etcd_names(State(admin_state): State<Arc<AdminState>>, headers: HeaderMap) -> Response {
    let open = wants_openmetrics(&headers);
    let verdict = admin_state.verdict().await.ok();
    let all = move || {
        let own = admin_state.gather();
        // Only `default` gets etcd's names, because an etcd has a single keyspace.
        let renamed = etcd::with_etcd_names(&own);
        let mut families = admin_state.with_others(own, verdict.as_ref());
        families.extend(renamed);
        families.extend(etcd::versions(admin_state.etcd_version));
        exposition(&families, open)
    };
    run_blocking(all).await
}

fn wants_openmetrics(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(openmetrics::is_accepted)
}

/// Runs `work` on a blocking thread, because the first analysis of a large quorum system is slow.
async fn run_blocking(work: impl FnOnce() -> Response + Send + 'static) -> Response {
    match tokio::task::spawn_blocking(work).await {
        Ok(response) => response,
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("internal error: {error}\n")).into_response(),
    }
}

fn exposition(families: &[MetricFamily], open: bool) -> Response {
    if open {
        return (
            [(header::CONTENT_TYPE, openmetrics::CONTENT_TYPE)],
            openmetrics::encode(families),
        )
            .into_response();
    }
    match TextEncoder::new().encode_to_string(families) {
        Ok(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot encode the metrics: {error}\n"),
        )
            .into_response(),
    }
}

async fn version(State(admin_state): State<Arc<AdminState>>) -> Response {
    let (etcd, synod) = (admin_state.etcd_version, env!("CARGO_PKG_VERSION"));
    let mut versions = json!({ "etcdserver": etcd.to_string(), "etcdcluster": etcd.cluster(), "synod": synod });
    if let Some(storage) = etcd.storage() {
        versions["storage"] = storage.into();
    }
    Json(versions).into_response()
}

async fn livez(State(admin_state): State<Arc<AdminState>>, only: CheckNameParam, query: UrlQuery) -> Response {
    ProbeRequest::new(only, query).respond(live_checks(&admin_state.requests.status()))
}

async fn readyz(State(admin_state): State<Arc<AdminState>>, only: CheckNameParam, query: UrlQuery) -> Response {
    let status = admin_state.requests.status();
    let mut checks = live_checks(&status);
    let others = admin_state.others.as_ref().map(|others| &others.directory as _);
    checks.extend(ready_checks(&status, admin_state.ready_lag, others));
    ProbeRequest::new(only, query).respond(checks)
}

#[derive(Deserialize)]
struct HealthQuery {
    serializable: Option<String>,
}

async fn health(State(admin_state): State<Arc<AdminState>>, Query(query): Query<HealthQuery>) -> Response {
    let status = admin_state.requests.status();
    let serializable = query.serializable.is_some_and(|value| value == "true");
    let mut errors = Vec::new();
    if !serializable {
        errors.extend(status.errors());
        errors.extend(status.alarms.iter().map(|alarm| format!("ALARM {alarm}")));
    }
    errors.extend(status.health_errors(serializable));
    match errors.first() {
        None => Json(json!({ "health": "true", "reason": "" })).into_response(),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            Json(json!({ "health": "false", "reason": reason })),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::drain::DrainHandle;
    use engine::metrics::{CommitTracker, NodeGauges, QuorumAnalyzer, QuorumGauges, RecentStats};
    use engine::throttle::KeyspaceThrottle;
    use prometheus::Registry;
    use settings::ListenAddresses;

    use super::*;
    use crate::directory::{DrillRecord, KeyspaceDirectory, OtherKeyspaces};

    async fn page(address: std::net::SocketAddr, path: &str) -> String {
        ask(
            address,
            &format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"),
        )
        .await
    }

    async fn ask(address: std::net::SocketAddr, request: &str) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("it listens");
        stream.write_all(request.as_bytes()).await.expect("written");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("text");
        answer
    }

    /// Returns the admin state of a node with this status. The node has no core, so nothing is ever committed.
    pub(super) fn test_state(status: NodeStatus) -> Arc<AdminState> {
        let (requests, _inbox) = engine::requests::open(base::clock::Clock::start(), 1, status);
        let registry = Registry::new();
        let metrics = engine::metrics::ApiMetrics::new(&registry);
        let (gauges, recent) = (NodeGauges::new(&registry), RecentStats::new(metrics, requests.clone()));
        let quorums = Arc::new(QuorumAnalyzer::new(Box::new(|_| None)));
        let quorum_gauges = QuorumGauges::new(&registry, quorums.clone());
        let (drain, signs) = DrainHandle::new();
        signs.empty.send_replace(true);
        let nowhere = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        Arc::new(AdminState {
            requests,
            registry,
            gauges,
            quorum_gauges,
            quorums,
            drain,
            recent,
            ready_lag: 0,
            checks: Router::new(),
            request_timeout: Duration::from_secs(1),
            listen: ListenAddresses {
                peers: nowhere,
                clients: nowhere,
                http: nowhere,
            },
            etcd_version: settings::EtcdVersion::DEFAULT,
            admin_token_file: None,
            secrets: None,
            caller: None,
            slow_writes: None,
            commits: CommitTracker::default(),
            backup: get(async || "keys"),
            drill: DrillRecord::default(),
            state: Arc::default(),
            comparison: Arc::default(),
            callers: api::RecentClients::default(),
            largest_request: 1 << 20,
            throttle: KeyspaceThrottle::new(&Registry::new()),
            gateway: Router::new().route("/v3/kv/range", post(async || "keys")),
            others: Some(OtherKeyspaces {
                address_warning: crate::address_warning::AddressWarning::default(),
                initial_goal_error: Arc::default(),
                journal_syncs: Arc::default(),
                directory: KeyspaceDirectory::default(),
                present: Arc::default(),
                node: quorum::NodeId(3),
                names: Arc::new(api::DefaultKeyspaceResolver),
                observer: Arc::default(),
                settings: None,
            }),
        })
    }

    #[tokio::test]
    async fn every_page_answers() {
        let status = NodeStatus {
            recovered: true,
            node: quorum::NodeId(3),
            name: "c".to_owned(),
            ..NodeStatus::default()
        };
        let admin_state = test_state(status);
        let listener = listen::bind(admin_state.listen.http).expect("loopback has ports");
        let address = listener.local_addr().expect("it is bound");
        let (stop, stopped) = watch::channel(false);
        let catalogue = KeyspaceRouteSources {
            directory: KeyspaceDirectory::default(),
            present: Arc::default(),
            node: quorum::NodeId(3),
            caller: None,
            serving_check: None,
            has_backup_url: false,
        };
        let server = tokio::spawn(serve(admin_state, catalogue, Router::new(), listener.into(), stopped));
        for (path, code, part) in [
            ("/livez", "200", "ok"),
            ("/readyz?verbose", "200", "[+]caught_up ok"),
            ("/health", "503", "\"reason\":\"etcdserver: no leader\""),
            ("/health?serializable=true", "200", "\"health\":\"true\""),
            ("/version", "200", "\"etcdserver\":\"3.7."),
            ("/v1/status", "200", "\"consensus_latency_ms\":null"),
            ("/v1/status", "200", "\"name\":\"c\""),
            ("/metrics", "200", "synod_leader_known 0"),
            ("/metrics", "200", "synod_reconfiguration_in_progress 0"),
            ("/metrics", "200", "synod_keyspaces_left_out 0"),
            ("/nowhere", "404", ""),
            ("/", "307", "location: /console/"),
            ("/console/", "200", "content-security-policy: default-src 'none'"),
            ("/console/main.js", "200", "content-type: text/javascript"),
            ("/console/../mod.rs", "404", ""),
            ("/v1/migration/address/orders", "200", "false"),
            ("/v1/migration/address/orders", "200", "false"),
            ("/v1/migration", "503", "this node is starting"),
            ("/v1/migration", "503", "this node is starting"),
            ("/v1/backup", "403", "by its address"),
            ("/v1/hash", "403", "by its address"),
            ("/v1/verdict", "503", "cannot judge the cluster"),
            ("/v1/settings/differences", "503", "cannot compare the members"),
            ("/v1/cluster", "503", "has not read its disk yet"),
            ("/console/v3/kv/range", "403", "by its address"),
        ] {
            let answer = page(address, path).await;
            assert!(
                answer.starts_with(&format!("HTTP/1.1 {code} ")) && answer.contains(part),
                "{path}: {answer}"
            );
        }
        let open = "GET /metrics HTTP/1.1\r\nHost: x\r\nAccept: application/openmetrics-text;version=1.0.0\r\nConnection: close\r\n\r\n";
        let answer = ask(address, open).await;
        assert!(
            answer.contains("content-type: application/openmetrics-text") && answer.ends_with("# EOF\n"),
            "{answer}"
        );
        for (host, json, code, part) in [
            (
                "example.org",
                r#"{"linger_ms":0,"timeout_ms":60000}"#,
                "403",
                "by its address",
            ),
            (
                "127.0.0.1",
                r#"{"linger_ms":0,"timeout_ms":60000}"#,
                "200",
                "\"done\":true",
            ),
            (
                "localhost:1",
                r#"{"linger_ms":2,"timeout_ms":1}"#,
                "400",
                "at least linger_ms",
            ),
        ] {
            let length = json.len();
            let answer = ask(
                address,
                &format!(
                    "POST /v1/drain HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{json}"
                ),
            )
            .await;
            assert!(
                answer.starts_with(&format!("HTTP/1.1 {code} ")) && answer.contains(part),
                "{json}: {answer}"
            );
        }
        for path in ["migration", "migration/check", "migration/page", "migration/rollback"] {
            let request = format!("POST /v1/{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
            let answer = ask(address, &request).await;
            assert!(answer.starts_with("HTTP/1.1 403 "), "{path}: {answer}");
        }
        drop(stop);
        server.await.expect("no panic");
    }
}
