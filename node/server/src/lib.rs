//! A running node: starts and stops all its parts.
//!
//! At the start, the node opens its disk, recovers, binds every port, and then runs the group. It makes no Paxos
//! promise until every startup step that can fail has succeeded. At shutdown, it transfers leadership, finishes the
//! requests of current clients without accepting new ones, stops the group, and closes the disk. A failure of the
//! journal or the state machine makes the node exit at once with an error (A5).
//!
//! This module has the parts that exist once per node. Each log has a [`Group`], which also installs snapshots (C3). A
//! [`KeyspaceSupervisor`] runs the keyspaces other than `default`.

pub mod admin;
mod advertise;
mod announcements;
mod audit;
mod call_access;
mod call_server;
mod calls;
mod certificates;
mod cluster_logs;
mod comparison;
pub mod directory;
pub mod group;
pub mod http;
pub mod keyspaces;
mod links;
mod listeners;
mod maintenance;
mod number_file;
mod options;
mod peer_port;
mod recovery;
mod recovery_messages;
mod recovery_state;
mod relay_messages;
mod revoked_nodes;
mod self_join;
mod serving_check;
mod stop;
mod superseded;
mod tls_reports;
mod zone_reports;

use std::sync::Arc;
use std::time::Duration;

use base::clock::Clock;
use base::failure::during;
use engine::comparison::HashResources;
use engine::drain::{DrainHandle, DrainTimeouts, TRANSFER_TIMEOUT};
use engine::driver::{NodePeers, UnmeasuredBytes};
use engine::metrics::{MaintenanceMetrics, RenewalMetrics};
use engine::peer_versions::PeerVersions;
use engine::requests::RequestHandle;
use paxos::MemberId;
use settings::Settings;
use tokio::sync::{Semaphore, watch};
use tracing::{info, warn};
use transport::wire::VersionRange;

use crate::admin::assessor::ClusterAssessor;
use crate::calls::CallClient;
use crate::certificates::monitor::ExpiryMonitor;
use crate::certificates::renewal;
use crate::cluster_logs::ClusterLogs;
use crate::directory::KeyspaceDirectory;
use crate::group::{
    ArchiverRuntime, BackgroundPools, FrameRouter, Group, MAX_CONCURRENT_GOAL_CHANGES, NodeParts, disk,
};
use crate::keyspaces::{KeyspaceRoster, KeyspaceSupervisor, ServingParts};
use crate::maintenance::MaintenanceManager;
use crate::recovery::monitor::GenerationMonitor;
use crate::recovery_state::RecoveryState;
use crate::serving_check::{JoinGate, ServingCheck};
use listeners::ServiceBuilder;

pub use base::failure::FatalError;
pub use certificates::check::{certificate_warnings, check_certificates};

/// How long a stopping node waits for its clients after the leadership transfer, and then for the tasks of its runtime.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long clients have to receive the "node is stopping" error before they are disconnected.
const CLIENT_LINGER: Duration = Duration::from_millis(500);

/// The options of `synod start` that are not settings.
#[derive(Copy, Clone, Debug, Default)]
pub struct StartOptions {
    /// Whether the node may create its data directory as an initial member.
    pub bootstrap: bool,
    /// Whether the node stops when its standard input is closed.
    pub exit_with_stdin: bool,
    /// For tests: wire versions to use instead of this build's.
    pub wire_versions: Option<VersionRange>,
    /// Makes the program's allocator return freed memory to the OS.
    pub release_memory: Option<fn()>,
    /// Is called once, when the node serves clients and has a leader.
    pub on_ready: Option<fn(&Settings)>,
}

/// Runs a node until it gets a signal to stop.
///
/// # Errors
/// [`FatalError`] if it cannot start, or if its disk fails.
pub fn run(mut settings: Settings, start: StartOptions) -> Result<(), FatalError> {
    let stop_signal = stop::listen(start.exit_with_stdin).map_err(during("cannot listen for signals"))?;
    let was_fenced = recovery::fenced::wait_if_fenced(&mut settings)?;
    let bootstrap = !was_fenced && self_join::joiner::join_if_empty(&mut settings, start.bootstrap)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads())
        .enable_all()
        .thread_name("tokio")
        .build()
        .map_err(during("cannot start the runtime"))?;
    let ended = runtime.block_on(serve(
        Arc::new(settings),
        StartOptions { bootstrap, ..start },
        stop_signal,
    ));
    // After a failure, do not wait for threads, because a failed disk may block them (A5).
    runtime.shutdown_timeout(if ended.is_ok() {
        SHUTDOWN_TIMEOUT
    } else {
        Duration::ZERO
    });
    ended
}

/// Returns the number of tokio workers: half the number of CPUs. The journal, the applier and readers have their own
/// threads, and fewer workers mean fewer idle wake-ups.
fn worker_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

/// Serves until a signal to stop, or until a part fails.
async fn serve(settings: Arc<Settings>, start: StartOptions, stop_signal: stop::StopSignal) -> Result<(), FatalError> {
    for aid in options::test_only_settings(&settings) {
        warn!("test-only setting is enabled, do not use it in production: {aid}");
    }
    let clock = Clock::with_drift(settings.clock_rate_ppm);
    let me = options::me(&settings)?;
    let registry = options::registry();
    let ports = listeners::bind(&settings)?;
    let (memory, _memory_thread) =
        engine::memory::start(settings.limits.memory_budget, start.release_memory, &registry)
            .map_err(during("cannot start the thread of the memory budget"))?;
    let peer_bytes = engine::memory::QueueLimits::new(&settings.limits, memory.usage().budget).peer_frames;
    let switch = FrameRouter::new(peer_bytes);
    let certified = renewal::content(&settings.certificates).await;
    let transport = peer_port::bind(&settings, switch.clone(), &registry, |options| {
        options.limit_buffers(peer_bytes);
        options.wire_versions = start.wire_versions.unwrap_or(options.wire_versions);
    })
    .await?;
    let recovery = RecoveryState::load(&settings.data_dir, transport.clone())
        .map_err(during("cannot read the record of the last recovery"))?;
    let mismatches = transport.watch_generation_mismatches();
    let (stop, stopping) = watch::channel(false);
    let (drain, signs) = DrainHandle::new();
    let on_leave = watch::Sender::default();
    let api_memory = listeners::ApiMemory::new(&settings.limits, &memory);
    let node = NodeParts {
        clock,
        memory,
        unmeasured_bytes: UnmeasuredBytes::default(),
        transport: transport.clone(),
        peers: NodePeers::default(),
        peer_versions: PeerVersions::load(&settings.data_dir),
        frame_router: switch,
        pools: BackgroundPools::start()?,
        hashes: HashResources::default(),
        archivers: ArchiverRuntime::start(&settings, CallClient::new(&settings, transport.clone()))?,
        recovery: recovery.clone(),
        draining: signs.begun.clone(),
        in_maintenance: on_leave.subscribe(),
        goal_changes: Arc::new(Semaphore::new(MAX_CONCURRENT_GOAL_CHANGES)),
        default: None,
        shut: signs.shut.clone(),
        stopping: stopping.clone(),
    };
    node.peers.slow_node.start(&registry);
    let mut roster = None;
    let found = |hooks| {
        let store = disk::open(&settings, me, start.bootstrap, hooks, &registry, &node.memory)?;
        let opened = KeyspaceRoster::open(&settings.data_dir, me.node, &store);
        roster = Some(opened.map_err(during("cannot read the keyspace roster"))?);
        Ok(store)
    };
    let mut group = Group::start(node.clone(), settings.clone(), me, &registry, found)?;
    let roster = roster.expect("the store was opened");
    // The audit file may be in the data directory, which must stay empty until the store is created.
    let _audit_log = audit::AuditLog::start(&settings, &registry).map_err(during("cannot start the audit log"))?;
    stop_signal.enable_graceful_shutdown();
    tokio::spawn(revoked_nodes::enforce(
        group.handles.current_state.clone(),
        settings.cluster.clone(),
        transport.clone(),
        ports.client_tls.iter().chain(&ports.http_tls).cloned().collect(),
    ));
    let renewals = RenewalMetrics::new(&registry);
    let (loaded, peer_files) = watch::channel(certified.clone().unwrap_or_default());
    tokio::spawn(renewal::run(
        settings.certificates.clone(),
        certified,
        loaded,
        transport.clone(),
        renewals.clone(),
        stopping.clone(),
    ));
    let logs = ClusterLogs {
        me: me.node,
        cluster_id: settings.cluster_id(),
        default: group.handles.requests.clone(),
        state: group.handles.current_state.clone(),
        directory: KeyspaceDirectory::default(),
        caller: CallClient::new(&settings, transport.clone()),
        announcements: announcements::Announcements::default(),
        zone_reports: zone_reports::ZoneReports::default(),
        tls_reports: tls_reports::TlsReports::default(),
    };
    let generation_monitor = GenerationMonitor {
        settings: settings.clone(),
        me,
        state: recovery.clone(),
        logs: logs.clone(),
        mismatches,
    };
    let fenced = tokio::spawn(generation_monitor.clone().run());
    let expiry_monitor = ExpiryMonitor {
        peer: peer_files,
        ports: [ports.client_tls.clone(), ports.http_tls.clone()],
        data_dir: settings.data_dir.clone(),
        metrics: renewals.clone(),
        logs: logs.clone(),
    };
    tokio::spawn(expiry_monitor.run(stopping.clone()));
    tokio::spawn(admin::removal::log_until_dispensable(
        logs.default.clone(),
        logs.directory.clone(),
    ));
    tokio::spawn(superseded::disconnect_when_superseded(
        logs.default.clone(),
        me,
        logs.caller.clone(),
        transport.clone(),
        drain.clone(),
    ));
    let absence = Arc::new(MaintenanceManager::new(
        logs.clone(),
        on_leave,
        MaintenanceMetrics::new(&registry),
    ));
    tokio::spawn(absence.clone().run());
    let edges = ServiceBuilder {
        memory: api_memory,
        budget: node.memory.clone(),
        recovery,
        hashes: node.hashes.clone(),
        serving_check: ServingCheck::new(&settings, ports.keyspace_cas.clone(), &node, &logs),
        drain: drain.clone(),
        transport: transport.clone(),
        renewals,
        assessor: Arc::new(ClusterAssessor(logs.clone())),
        logs,
        maintenance: absence,
    };
    let (halt, halting) = watch::channel(false);
    let others = tokio::spawn(keyspace_supervisor(&settings, me, roster, node, &group, edges.clone()).run(halting));
    let requests = group.handles.requests.clone();
    generation_monitor.wait_for_other_regions(&transport).await;
    let edges = edges.serve(&settings, group.handles.clone(), registry, ports, signs, &stopping);
    info!(
        node = %me.node,
        clients = %settings.listen.clients,
        http = %settings.listen.http,
        peers = %settings.listen.peers,
        "ready to serve client requests"
    );
    if let Some(on_ready) = start.on_ready {
        tokio::spawn(report_ready(requests.clone(), settings.clone(), on_ready));
    }

    let left = async {
        let reason = stop_signal.wait().await;
        info!(reason, "stopping node");
        // All other parts are still running, so requests in flight can complete. If this node was the leader, they go
        // through the new leader.
        let timeouts = DrainTimeouts {
            linger: Duration::ZERO,
            timeout: TRANSFER_TIMEOUT + SHUTDOWN_TIMEOUT,
        };
        drain.run(&requests, timeouts).await
    };
    let ended = tokio::select! {
        _ = left => Ok(()),
        ended = group.wait() => ended,
        Ok(failure) = fenced => Err(failure),
    };
    stop.send_replace(true);
    drain.shut();
    // Remaining requests fail with the error that the node is stopping. Clients that do not read it are disconnected.
    requests.close();
    halt.send_replace(true);
    if ended.is_ok() {
        // Wait for clients only on a clean stop. A failed node exits without closing its connections cleanly (A5).
        let _ = tokio::time::timeout(CLIENT_LINGER, edges).await;
        // Each keyspace has its own timeout for closing.
        let _ = others.await;
    }
    group.stop(ended.is_err()).await;
    transport.shutdown().await;
    ended
}

async fn report_ready(requests: RequestHandle, settings: Arc<Settings>, on_ready: fn(&Settings)) {
    requests
        .wait_for_status(|status| status.recovered && status.leader.is_some())
        .await;
    on_ready(&settings);
}

/// Creates the supervisor of the keyspaces other than `default`.
fn keyspace_supervisor(
    settings: &Arc<Settings>,
    me: MemberId,
    roster: KeyspaceRoster,
    node: NodeParts,
    default: &Group,
    edges: ServiceBuilder,
) -> KeyspaceSupervisor {
    let logs = edges.logs.clone();
    let join_gate = JoinGate::new(edges.serving_check.clone());
    let offer = move |settings: &Settings, handles, registry, stop: &watch::Receiver<bool>| {
        edges.open_keyspace(settings, handles, registry, stop)
    };
    let (settings, handles) = (settings.clone(), default.handles.clone());
    let serving = ServingParts {
        logs,
        build_services: Box::new(offer),
        join_gate,
    };
    KeyspaceSupervisor::new(settings, me, roster, node, handles, serving)
}
