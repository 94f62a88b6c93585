//! `GET /v1/cluster`: the state of the cluster, from this node's view and the status of the others.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use client::findings::{Survey, Vantage};
use client::survey::availability::Availability;
use client::survey::connections::correct_verdict;
use client::survey::verdict::VerdictError;
use control::verdict::Verdict;
use engine::metrics::LastCommit;
use quorum::{Member, NodeId, Role as Part};
use serde::Serialize;
use serde_json::Value;
use status::settings_comparison::SettingsComparison;
use status::{DiskStatus, KeyspaceStatus, LatencyQuantiles, MemoryStatus, Role, SnapshotTransferStatus};

use super::ConsoleState;
use super::health::Health;
use super::keyspaces::KeyspaceRow;
use super::peers::{PeerKeyspaces, console_url};
use super::protection::{self, Protection};
use super::reads::{self, ReadLatencies};
use super::survey::ClusterSurvey;
use crate::calls::overviews::{NodeOverview, ReplicaOverview};
use crate::http::AdminState;

/// The response of `/v1/cluster`.
#[derive(Serialize)]
struct ClusterResponse {
    cluster: String,
    /// The node that responds.
    node: NodeId,
    /// The state of all keyspaces; `None` while this node cannot judge them.
    verdict: Option<Verdict>,
    /// The settings in which the members differ; `None` while this node cannot compare them.
    settings: Option<SettingsComparison>,
    /// Whether writes and elections work, the losses that the cluster can still survive, and the nodes that are down.
    now: Value,
    /// What `synod status` says.
    health: Health,
    /// The single failures with which the quorum system can lose acknowledged writes.
    risks: Vec<String>,
    /// The current quorum system.
    system: String,
    /// The next quorum system, during a configuration change.
    next_system: Option<String>,
    epoch: u64,
    leader: Option<NodeId>,
    last_commit: Option<LastCommit>,
    regions: Vec<String>,
    /// The round-trip times between regions in milliseconds, as a matrix in the order of `regions`. The diagonal has
    /// the time between two nodes of the same region.
    round_trips_ms: Vec<Vec<Option<f64>>>,
    members: Vec<MemberView>,
    /// All keyspaces, or nothing if `default` is the only one.
    keyspaces: Vec<KeyspaceRow>,
    /// The read latencies of all keyspaces.
    reads: Vec<ReadLatencies>,
    /// The survival goals and backups of all keyspaces.
    protection: Vec<Protection>,
}

/// A member, described by the configuration and by its own status.
#[derive(Serialize)]
struct MemberView {
    node: NodeId,
    name: String,
    region: String,
    zone: String,
    part: Part,
    up: bool,
    /// The address of its console, if it has reported one that other machines can reach.
    console_url: Option<String>,
    /// The reason why the member does not vote although it is up.
    abstains: Option<String>,
    on_leave: bool,
    page: Option<MemberSelfReport>,
}

/// The status that a member reports about itself.
#[derive(Serialize)]
struct MemberSelfReport {
    role: Role,
    version: String,
    uptime_seconds: u64,
    /// The number of chosen slots that the node has not applied.
    lag: u64,
    catching_up: Option<SnapshotTransferStatus>,
    draining: bool,
    /// Whether the node avoids leadership because it is much slower than a peer.
    slow: bool,
    handing_over: Option<NodeId>,
    disk: DiskStatus,
    /// The node's memory budget and its use.
    memory: Option<MemoryStatus>,
    store_bytes: u64,
    requests_per_second: f64,
    commit_ms: Option<LatencyQuantiles>,
    /// The setting `backup.url`.
    backup_url: Option<String>,
}

/// What the response is computed from.
struct ViewInput {
    survey: ClusterSurvey,
    verdict: Option<Verdict>,
    settings: Option<SettingsComparison>,
    /// This node's entries for the keyspaces other than `default`.
    own_keyspaces: Vec<KeyspaceStatus>,
    peer_keyspaces: Arc<PeerKeyspaces>,
}

pub(super) async fn cluster(
    State(default): State<Arc<AdminState>>,
    Extension(console): Extension<Arc<ConsoleState>>,
) -> Response {
    let (status, catalogue) = (default.requests.status(), default.state.keyspaces().unwrap_or_default());
    let rows = catalogue.catalogue.values().filter(|row| row.deleted.is_none());
    let names = Vec::from_iter(rows.map(|row| row.name.clone()));
    let (survey, verdict, settings, peer_keyspaces) = tokio::join!(
        ClusterSurvey::collect(&default, &console.peers),
        default.verdict(),
        default.compare_settings(),
        console.peers.keyspaces(&status, &names)
    );
    let survey = match survey {
        Ok(survey) => survey,
        Err(error) => return error.into_response(),
    };

    // Computing the fault tolerance of a large quorum system is slow.
    let keyspaces = console.keyspaces.clone();
    let view = move || {
        let input = ViewInput {
            survey,
            verdict: verdict.ok(),
            settings,
            own_keyspaces: keyspaces.local_statuses(&names),
            peer_keyspaces,
        };
        ClusterResponse::new(&default, input)
    };
    console.views.run(view).await.map(Json).into_response()
}

impl ClusterResponse {
    fn new(default: &AdminState, mut input: ViewInput) -> ClusterResponse {
        let (survey, live, own) = (&input.survey, &input.survey.live, input.survey.own());
        if let Some(verdict) = &mut input.verdict {
            correct_verdict(live, verdict);
        }
        let verdict = input.verdict.as_ref();
        let now = Availability::new(live, verdict.cloned());
        let keyspaces = survey.summarize_keyspaces(default, &input.own_keyspaces, &input.peer_keyspaces, verdict);
        let known = Survey {
            live,
            now: &now,
            verdict: verdict.ok_or(&VerdictError::NotCurrent),
            keyspaces: &keyspaces,
            settings: input.settings.as_ref(),
            vantage: Vantage::Node,
        };
        let protection = protection::list(&known);
        let rows = keyspaces.iter().map(|summary| {
            let local = input.own_keyspaces.iter().find(|local| local.name == summary.name);
            KeyspaceRow::new(summary, local, &own.name, verdict)
        });

        let (regions, leader) = (survey.regions(), live.leadership().leader);
        let millis = |micros: Option<u64>| micros.map(|micros| micros as f64 / 1000.0);
        let round_trips = survey.round_trips(&regions).into_iter();
        let mut members: Vec<&Member> = live.newest().members().iter().collect();
        members.sort_by_key(|member| regions.iter().position(|region| *region == member.region));
        ClusterResponse {
            cluster: own.cluster.clone(),
            node: own.node,
            health: Health::of(&known),
            risks: protection[0].risks.clone(),
            keyspaces: rows.collect(),
            system: own.quorum_system.clone(),
            next_system: own.is_changing().then(|| live.newest().spec().to_string()),
            epoch: own.epoch,
            last_commit: leader.and_then(|leader| survey.node(leader)?.last_commit.clone()),
            leader,
            members: Vec::from_iter(members.into_iter().map(|member| MemberView::new(member, survey, &now))),
            round_trips_ms: round_trips.map(|row| row.into_iter().map(millis).collect()).collect(),
            regions,
            now: now.json(),
            reads: reads::list(default, live, &now.down),
            protection,
            verdict: input.verdict,
            settings: input.settings,
        }
    }
}

impl MemberView {
    fn new(member: &Member, survey: &ClusterSurvey, now: &Availability) -> MemberView {
        let overview = survey.node(member.node);
        MemberView {
            node: member.node,
            name: member.name.clone(),
            region: member.region.clone(),
            zone: member.zone.clone(),
            part: member.role,
            up: !now.down.contains(&member.node),
            console_url: overview.and_then(|it| console_url(&member.address, it.admin_address, it.has_admin_tls)),
            abstains: now.abstention(member.node).map(|reason| reason.to_string()),
            on_leave: now.in_maintenance.contains(&member.node),
            page: overview.map(own_status),
        }
    }
}

fn own_status(overview: &NodeOverview) -> MemberSelfReport {
    let ReplicaOverview { status, recent } = &overview.default;
    MemberSelfReport {
        role: status.role,
        version: status.version.clone(),
        uptime_seconds: status.uptime_seconds,
        lag: status.lag(),
        catching_up: status.catching_up.clone(),
        draining: status.draining,
        slow: status.member(status.node).is_some_and(|member| member.slow),
        handing_over: status.handing_over,
        disk: status.disk,
        memory: status.memory,
        store_bytes: status.store_bytes,
        requests_per_second: recent.throughput_rps,
        commit_ms: recent.consensus_latency_ms,
        backup_url: status.backup.as_ref().map(|backup| backup.url.clone()),
    }
}
